/* A scheduled job. Run it from every machine's crontab.
 *
 * A skip is QUORLOCK_OK, and the last argument of quorlock_scheduled_job_begin can receive its reason. A run without a
 * reported outcome counts as lost. quorlock_client_job_record reads the last success and the last attempt, and
 * quorlock_client_job_metrics formats them for Prometheus.
 */
#include <quorlock.h>
#include <stdio.h>

static int report(uint64_t from_ms, uint64_t to_ms) {
    return printf("report from %llu to %llu\n", (unsigned long long)from_ms, (unsigned long long)to_ms) < 0;
}

int main(void) {
    const char *url = "redis://localhost";
    quorlock_client *client = NULL;
    quorlock_scheduled_job *job = NULL;
    quorlock_job_run *run = NULL;
    quorlock_lease *lease = NULL;
    int error = 0;
    quorlock_schedule_options schedule = QUORLOCK_SCHEDULE_OPTIONS_INIT;
    schedule.cron = "0 3 * * *";
    schedule.tz = "Europe/Berlin";

    quorlock_status status = quorlock_client_new(&url, 1, NULL, &client);
    if (status == QUORLOCK_OK) status = quorlock_scheduled_job_new(client, "report", &schedule, NULL, &job);
    if (status == QUORLOCK_OK) status = quorlock_scheduled_job_begin(job, 0 /* by the clock */, &run, &lease, NULL);
    if (run) { /* NULL if the tick was skipped */
        error = report(quorlock_job_run_last_tick_ms(run), quorlock_job_run_tick_ms(run));
        status = error ? quorlock_job_run_fail(run, lease, error) : quorlock_job_run_succeed(run, lease);
    }
    quorlock_job_run_free(run);
    quorlock_lease_free(lease);
    quorlock_scheduled_job_free(job);
    quorlock_client_free(client);
    return error || status != QUORLOCK_OK;
}
