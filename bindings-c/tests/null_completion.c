/* Like null.c, for the completion queue, abandoning and monitoring: NULL in each place or, with the argument "panic", a panic in each body. */
#include "testbed.h"

static bool panics;

/* `failed` is what the function returns on an error. */
#define REPORTS(parameter, failed, call)                                                           \
    do {                                                                                           \
        if (panics) setenv("QUORLOCK_TEST_PANIC", "injected", 1);                                  \
        bool has_failed = (call) == (failed);                                                      \
        unsetenv("QUORLOCK_TEST_PANIC");                                                           \
        CHECK(has_failed && quorlock_last_error_status() == (panics ? QUORLOCK_INTERNAL : QUORLOCK_INVALID)); \
        CHECK(error_says(panics ? "injected" : parameter " = NULL"));                              \
    } while (0)
#define FAILS_FOR(parameter, call) REPORTS(parameter, panics ? QUORLOCK_INTERNAL : QUORLOCK_INVALID, call)

static void ignore_status(void *user, const quorlock_name_status *status) { (void)user, (void)status; }
static void ignore_name(void *user, const char *name) { (void)user, (void)name; }

int main(int argc, char **argv) {
    panics = argc > 1 && strcmp(argv[1], "panic") == 0;
    quorlock_client *client = patient_client("memory://null");
    quorlock_call *call;
    void *user = &call;
    int fd;
    REPORTS("client", NULL, quorlock_client_async(NULL, user, &call));
    REPORTS("call", NULL, quorlock_client_async(client, user, NULL));
    REPORTS("lease", NULL, quorlock_lease_async(NULL, user, &call));
    REPORTS("election", NULL, quorlock_election_async(NULL, user, &call));
    REPORTS("job", NULL, quorlock_run_once_async(NULL, user, &call));
    REPORTS("job", NULL, quorlock_scheduled_job_async(NULL, user, &call));
    REPORTS("run", NULL, quorlock_job_run_async(NULL, user, &call));
    REPORTS("rate_limit", NULL, quorlock_rate_limit_async(NULL, user, &call));
    REPORTS("transaction", NULL, quorlock_transaction_async(NULL, user, &call));
    REPORTS("replacement", NULL, quorlock_replacement_async(NULL, user, &call));

    FAILS_FOR("call", quorlock_call_enqueue(NULL, user));
    GIVES(OK, quorlock_client_acquire_start(client, "a", NULL, &call));
    FAILS_FOR("user", quorlock_call_enqueue(call, NULL));
    quorlock_call_cancel(call);
    FAILS_FOR("client", quorlock_client_next_completion(NULL, 0, &user));
    FAILS_FOR("user", quorlock_client_next_completion(client, 0, NULL));
    FAILS_FOR("client", quorlock_client_completion_fd(NULL, &fd));
    FAILS_FOR("fd", quorlock_client_completion_fd(client, NULL));
    FAILS_FOR("client", quorlock_client_on_completion(NULL, NULL, NULL));

    FAILS_FOR("client", quorlock_client_status(NULL, "a", ignore_status, NULL));
    FAILS_FOR("name", quorlock_client_status(client, NULL, ignore_status, NULL));
    FAILS_FOR("found", quorlock_client_status(client, "a", NULL, NULL));
    FAILS_FOR("client", quorlock_client_names(NULL, "", ignore_name, NULL));
    FAILS_FOR("prefix", quorlock_client_names(client, NULL, ignore_name, NULL));
    FAILS_FOR("each", quorlock_client_names(client, "", NULL, NULL));
    FAILS_FOR("options", quorlock_client_options_init_language(NULL));

    quorlock_lease_abandon(NULL);
    if (panics) {
        /* Not even a panic makes a finalizer release the lock. */
        quorlock_lease *lease = take(client, "b", lock_options(600000, 60000));
        REPORTS("", true, (quorlock_lease_abandon(lease), true));
        quorlock_lock_options briefly = lock_options(600000, 200);
        GIVES(BUSY, quorlock_client_acquire(client, "b", &briefly, &lease));
    }
    quorlock_client_free(client);
    puts("ok null_completion");
}
