/* A run-once job, whose result is kept for a day.
 *
 * max_hold_ms is one of the lock options, and quorlock_run_once_set_max_attempts limits the attempts.
 * quorlock_run_once_result reads the cached result, and quorlock_run_once_forget lets the job run again.
 */
#include <quorlock.h>

int send_report(const quorlock_client *client, void (*send)(void)) {
    quorlock_run_once *job = NULL;
    quorlock_lease *lease = NULL;
    const uint32_t keep_ms = 24 * 3600 * 1000, retry_after_ms = 60 * 1000;
    int status = quorlock_run_once_new(client, "report/2026-05-01", NULL, keep_ms, retry_after_ms, 0, &job);
    if (status == QUORLOCK_OK) status = quorlock_run_once_begin(job, &lease, NULL);
    if (lease) { /* NULL if the job has already run */
        send();
        status = quorlock_run_once_finish(job, lease, "sent", 4); /* without this call, the job counts as failed */
    }
    quorlock_lease_free(lease);
    quorlock_run_once_free(job);
    return status;
}
