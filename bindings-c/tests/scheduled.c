/* What only C has of scheduled jobs: structs, buffers, handles and requests. The scenarios cover what a tick means. */
#include "testbed.h"

#define LONG_MS 60000

static const uint64_t tick_ms = 1750000020123;

static quorlock_client *new_client(void) {
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.server_timeout_ms = 10000;
    options.ttl_ms = 600000;
    return client_with(ask("server"), &options);
}

/* A call of a job without a schedule. Its handle is freed before the run is used. */
typedef struct {
    quorlock_client *client;
    quorlock_job_run *run;
    quorlock_lease *lease;
    quorlock_skip_reason reason;
    int status;
} job_call;

static job_call begin(quorlock_client *client, const char *name, uint64_t at_ms) {
    job_call call = {.client = client};
    quorlock_scheduled_job *job;
    GIVES(OK, quorlock_scheduled_job_new(client, name, NULL, NULL, &job));
    call.status = quorlock_scheduled_job_begin(job, at_ms, &call.run, &call.lease, &call.reason);
    quorlock_scheduled_job_free(job);
    return call;
}

static void free_call(job_call call) {
    quorlock_job_run_free(call.run);
    quorlock_lease_free(call.lease);
}

/* A copy of a record, without the strings. A missing run has tick 0. */
typedef struct {
    quorlock_run_record success, attempt;
    uint64_t success_age_ms;
} record_copy;

static void copy_record(void *user, const quorlock_job_record *record) {
    record_copy *copy = user;
    if (record->last_success) copy->success = *record->last_success;
    if (record->last_attempt) copy->attempt = *record->last_attempt;
    if (record->last_attempt) CHECK(record->last_attempt->host[0] && !record->last_attempt->error_type);
    copy->success_age_ms = record->success_age_ms;
}

static record_copy read_record(quorlock_client *client) {
    record_copy copy = {0};
    GIVES(OK, quorlock_client_job_record(client, "report", copy_record, &copy));
    return copy;
}

static void the_record_has_the_exit_status_and_the_times(void) {
    quorlock_client *client = new_client();
    record_copy record = read_record(client);
    CHECK(record.success.tick_ms == 0 && record.attempt.tick_ms == 0 && record.success_age_ms == UINT64_MAX);

    const int32_t statuses[] = {3, 0, INT32_MIN};
    for (uint32_t i = 0; i < 3; i++) {
        job_call call = begin(client, "report", tick_ms);
        CHECK(call.reason == QUORLOCK_SKIP_NONE && quorlock_job_run_tick_ms(call.run) == tick_ms);
        record = read_record(client);
        CHECK(record.attempt.outcome == QUORLOCK_RUN_RUNNING && !record.attempt.has_exit_status && record.attempt.duration_ms == 0);
        GIVES(OK, quorlock_job_run_fail(call.run, call.lease, statuses[i]));
        record = read_record(client);
        CHECK(record.attempt.outcome == QUORLOCK_RUN_FAILED && record.attempt.attempt == i + 1);
        CHECK(record.attempt.has_exit_status && record.attempt.exit_status == statuses[i]);
        CHECK(record.attempt.fence == quorlock_lease_fence(call.lease) && record.success_age_ms == UINT64_MAX);
        free_call(call);
    }

    double began = now_ms(), wall_ms = (double)time(NULL) * 1000;
    job_call call = begin(client, "report", tick_ms);
    GIVES(OK, quorlock_job_run_succeed(call.run, call.lease));
    record = read_record(client);
    double took = now_ms() - began;
    CHECK(record.success.tick_ms == tick_ms && record.success.outcome == QUORLOCK_RUN_SUCCEEDED && !record.success.has_exit_status);
    CHECK_RANGE(wall_ms - 1000, wall_ms + took + 2000, record.success.started_ms);
    CHECK_RANGE(0, took + 1000, record.success.duration_ms + record.success_age_ms);
    free_call(call);
    quorlock_client_free(client);
}

static void a_run_ends_once_and_only_with_its_own_lease(void) {
    quorlock_client *client = new_client();
    job_call report = begin(client, "report", tick_ms), backup = begin(client, "backup", tick_ms);
    REFUSES(INVALID, "does not belong to this run", quorlock_job_run_succeed(report.run, backup.lease));
    CHECK(quorlock_lease_held(report.lease) && quorlock_lease_held(backup.lease));
    GIVES(OK, quorlock_job_run_succeed(report.run, report.lease));
    GIVES(CLOSED, quorlock_job_run_fail(report.run, report.lease, 1));
    CHECK(read_record(client).attempt.outcome == QUORLOCK_RUN_SUCCEEDED);
    free_call(report), free_call(backup);
    quorlock_client_free(client);
}

static void a_run_that_is_freed_without_an_outcome_is_lost(void) {
    quorlock_client *client = new_client();
    job_call call = begin(client, "report", tick_ms);
    quorlock_job_run_free(call.run);
    CHECK(quorlock_lease_held(call.lease));
    quorlock_lease_free(call.lease);
    UNTIL(LONG_MS, read_record(client).attempt.outcome == QUORLOCK_RUN_LOST);
    call = begin(client, "report", tick_ms);
    CHECK(quorlock_job_run_attempt(call.run) == 2);
    free_call(call);
    quorlock_client_free(client);
}

#define REFUSES_OPTION(field, value, text)                                                         \
    do {                                                                                           \
        quorlock_schedule_options wrong = QUORLOCK_SCHEDULE_OPTIONS_INIT;                          \
        quorlock_scheduled_job *none;                                                              \
        wrong.field = value;                                                                       \
        REFUSES(INVALID, text, quorlock_scheduled_job_new(client, "report", &wrong, NULL, &none)); \
    } while (0)

static void invalid_options_and_times_are_refused(void) {
    quorlock_client *client = new_client();
    quorlock_schedule_options by_macro = QUORLOCK_SCHEDULE_OPTIONS_INIT, by_function;
    GIVES(OK, quorlock_schedule_options_init(&by_function));
    CHECK(memcmp(&by_macro, &by_function, sizeof by_macro) == 0);
    /* Without trailing padding, appending a field changes the size. */
    CHECK(sizeof by_macro == offsetof(quorlock_schedule_options, retry_after_ms) + sizeof(uint32_t));

    REFUSES_OPTION(size, 0, "schedule.size = 0");
    REFUSES_OPTION(cron, "\xff", "cron = ");
    REFUSES_OPTION(tz, "\xff", "tz = ");
    REFUSES_OPTION(every_ms, 0, "every");
    REFUSES_OPTION(every_ms, QUORLOCK_FOREVER, "every_ms = ");
    REFUSES_OPTION(every_ms, (uint32_t)-5, "every_ms = ");
    REFUSES_OPTION(overlap, 2, "overlap = 2");
    REFUSES_OPTION(max_attempts, 0, "max_attempts = 0");
    REFUSES_OPTION(retry_after_ms, QUORLOCK_FOREVER, "retry_after_ms = ");

    const uint64_t times[] = {0, 1, tick_ms / 1000, tick_ms * 1000, INT64_MAX, UINT64_MAX};
    for (size_t i = 0; i < sizeof times / sizeof *times; i++) {
        job_call call = begin(client, "report", times[i]);
        CHECK(call.status == QUORLOCK_INVALID && !call.run && !call.lease && call.reason == QUORLOCK_SKIP_NONE);
    }
    quorlock_client_free(client);
}

static void metrics_report_their_full_length_when_truncated(void) {
    quorlock_client *client = new_client();
    const char *names[] = {"report", "backup"};
    char whole[4000], part[20];
    size_t length, same;
    GIVES(OK, quorlock_client_job_metrics(client, names, 2, whole, sizeof whole, &length));
    CHECK(length == strlen(whole) && strstr(whole, "{name=\"report\"} 0") && strstr(whole, "{name=\"backup\"} 0"));
    GIVES(OK, quorlock_client_job_metrics(client, names, 2, part, sizeof part, &same));
    CHECK(same == length && strlen(part) == sizeof part - 1 && strncmp(part, whole, sizeof part - 1) == 0);
    quorlock_client_free(client);
}

static void *begin_in_thread(void *arg) {
    job_call *call = arg;
    *call = begin(call->client, "report", tick_ms);
    return NULL;
}

static void note_waiters(void *waiters, const quorlock_lock_info *lock) { *(uint64_t *)waiters = lock->waiters; }

static uint64_t waiters(quorlock_client *client) {
    uint64_t count = 0;
    GIVES(OK, quorlock_client_inspect(client, "report", note_waiters, &count));
    return count;
}

static void a_request_can_be_interrupted_and_keeps_the_errors_of_its_runs(void) {
    quorlock_client *client = new_client(), *runner, *standby;
    quorlock_error error = QUORLOCK_ERROR_INIT;
    GIVES(OK, quorlock_client_for_request(client, &runner));
    GIVES(OK, quorlock_client_for_request(client, &standby));
    job_call running = begin(runner, "report", tick_ms), waiting = {.client = standby};
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, begin_in_thread, &waiting) == 0);
    UNTIL(LONG_MS, waiters(client) == 1);
    quorlock_client_interrupt(standby);
    CHECK(pthread_join(thread, NULL) == 0 && waiting.status == QUORLOCK_CANCELLED);
    GIVES(OK, quorlock_last_error(standby, &error));
    CHECK(error.status == QUORLOCK_CANCELLED && strcmp(error.name, "report") == 0);
    UNTIL(LONG_MS, waiters(client) == 0);

    uint64_t fence;
    GIVES(OK, quorlock_client_break_lock(client, "report", &fence));
    GIVES(LOST, quorlock_job_run_succeed(running.run, running.lease));
    GIVES(OK, quorlock_last_error(runner, &error));
    CHECK(error.status == QUORLOCK_LOST);
    free_call(running);
    quorlock_client_free(runner), quorlock_client_free(standby), quorlock_client_free(client);
}

static void a_job_within_a_lease_needs_another_name(void) {
    quorlock_client *client = new_client(), *nested;
    job_call outer = begin(client, "report", tick_ms);
    GIVES(OK, quorlock_client_within(client, outer.lease, &nested));
    CHECK(begin(nested, "report", tick_ms).status == QUORLOCK_INVALID);
    job_call inner = begin(nested, "mail", tick_ms);
    GIVES(OK, quorlock_job_run_succeed(inner.run, inner.lease));
    GIVES(OK, quorlock_job_run_succeed(outer.run, outer.lease));
    free_call(inner), free_call(outer);
    quorlock_client_free(nested), quorlock_client_free(client);
}

static int end_the_run_of_the_parent(void *arg) {
    job_call *call = arg;
    GIVES(CLOSED, quorlock_job_run_succeed(call->run, call->lease));
    free_call(*call);
    return 0;
}

static void a_forked_child_cannot_end_the_run_of_its_parent(void) {
    quorlock_client *client = new_client();
    job_call call = begin(client, "report", tick_ms);
    CHECK(child_wait(child_start(end_the_run_of_the_parent, &call), LONG_MS) == 0);
    CHECK(read_record(client).attempt.outcome == QUORLOCK_RUN_RUNNING);
    GIVES(OK, quorlock_job_run_succeed(call.run, call.lease));
    free_call(call);
    quorlock_client_free(client);
}

static const test_case cases[] = {
    CASE(the_record_has_the_exit_status_and_the_times),
    CASE(a_run_ends_once_and_only_with_its_own_lease),
    CASE(a_run_that_is_freed_without_an_outcome_is_lost),
    CASE(invalid_options_and_times_are_refused),
    CASE(metrics_report_their_full_length_when_truncated),
    CASE(a_request_can_be_interrupted_and_keeps_the_errors_of_its_runs),
    CASE(a_job_within_a_lease_needs_another_name),
    CASE(a_forked_child_cannot_end_the_run_of_its_parent),
};

int main(int argc, char **argv) {
    return RUN_CASES(argc, argv);
}
