/* A part of null.c: the functions of scheduled jobs, with NULL in each place and with a panic in each body. */

static const uint64_t some_tick_ms = 1750000020000;

static void ignore_record(void *user, const quorlock_job_record *record) { (void)user, (void)record; }

static void null_for_scheduled_jobs(void) {
    quorlock_client *client = patient_client(ask("server"));
    quorlock_scheduled_job *job = (quorlock_scheduled_job *)-1;
    INVALID_FOR("schedule", quorlock_schedule_options_init(NULL));
    INVALID_FOR("client", quorlock_scheduled_job_new(NULL, "a", NULL, NULL, &job));
    CHECK(job == NULL);
    INVALID_FOR("name", quorlock_scheduled_job_new(client, NULL, NULL, NULL, &job));
    INVALID_FOR("job", quorlock_scheduled_job_new(client, "a", NULL, NULL, NULL));
    GIVES(OK, quorlock_scheduled_job_new(client, "a", NULL, NULL, &job));

    quorlock_job_run *run = (quorlock_job_run *)-1;
    quorlock_lease *lease = (quorlock_lease *)-1;
    quorlock_skip_reason reason = QUORLOCK_SKIP_DONE;
    INVALID_FOR("run", quorlock_scheduled_job_begin(job, some_tick_ms, NULL, &lease, &reason));
    CHECK(lease == NULL && reason == QUORLOCK_SKIP_NONE);
    INVALID_FOR("lease", quorlock_scheduled_job_begin(job, some_tick_ms, &run, NULL, &reason));
    CHECK(run == NULL);
    INVALID_FOR("job", quorlock_scheduled_job_begin(NULL, some_tick_ms, &run, &lease, &reason));
    INVALID_FOR("job", quorlock_scheduled_job_begin_again(NULL, some_tick_ms, &run, &lease, &reason));
    INVALID_FOR("run", quorlock_scheduled_job_begin_again(job, some_tick_ms, NULL, &lease, &reason));
    INVALID_FOR("lease", quorlock_scheduled_job_begin_again(job, some_tick_ms, &run, NULL, &reason));
    INVALID_FOR("job", quorlock_scheduled_job_forget(NULL));
    GIVES(OK, quorlock_scheduled_job_begin(job, some_tick_ms, &run, &lease, NULL));
    CHECK(quorlock_job_run_tick_ms(NULL) == 0 && error_says("run = NULL"));
    CHECK(quorlock_job_run_last_tick_ms(NULL) == 0 && quorlock_job_run_attempt(NULL) == 0);
    INVALID_FOR("run", quorlock_job_run_succeed(NULL, lease));
    INVALID_FOR("lease", quorlock_job_run_succeed(run, NULL));
    INVALID_FOR("run", quorlock_job_run_fail(NULL, lease, 1));
    INVALID_FOR("lease", quorlock_job_run_fail(run, NULL, 1));
    GIVES(OK, quorlock_job_run_succeed(run, lease));
    quorlock_job_run_free(run), quorlock_job_run_free(NULL);
    quorlock_lease_free(lease);
    GIVES(OK, quorlock_scheduled_job_begin(job, some_tick_ms, &run, &lease, NULL));
    CHECK(run == NULL && lease == NULL);
    quorlock_scheduled_job_free(job), quorlock_scheduled_job_free(NULL);

    const char *names[] = {"a", NULL};
    char page[] = "stale";
    size_t length = 1;
    INVALID_FOR("client", quorlock_client_job_record(NULL, "a", ignore_record, NULL));
    INVALID_FOR("name", quorlock_client_job_record(client, NULL, ignore_record, NULL));
    INVALID_FOR("found", quorlock_client_job_record(client, "a", NULL, NULL));
    INVALID_FOR("client", quorlock_client_job_metrics(NULL, names, 1, page, sizeof page, &length));
    CHECK(length == 0 && page[0] == 0);
    INVALID_FOR("names", quorlock_client_job_metrics(client, NULL, 1, page, sizeof page, &length));
    INVALID_FOR("names[1]", quorlock_client_job_metrics(client, names, 2, page, sizeof page, &length));
    INVALID_FOR("length", quorlock_client_job_metrics(client, names, 1, page, sizeof page, NULL));
    GIVES(OK, quorlock_client_job_metrics(client, names, 1, NULL, 100, &length));
    CHECK(length > 100);
    quorlock_client_free(client);
}

static void panic_in_each_body_of_scheduled_jobs(quorlock_client *client) {
    const char *name = "scheduled";
    quorlock_schedule_options schedule;
    quorlock_scheduled_job *job;
    quorlock_job_run *run;
    quorlock_lease *lease;
    size_t length;
    PANICS(quorlock_schedule_options_init(&schedule) == QUORLOCK_INTERNAL);
    PANICS(quorlock_scheduled_job_new(client, name, NULL, NULL, &job) == QUORLOCK_INTERNAL);
    GIVES(OK, quorlock_scheduled_job_new(client, name, NULL, NULL, &job));
    PANICS(quorlock_scheduled_job_begin(job, some_tick_ms, &run, &lease, NULL) == QUORLOCK_INTERNAL);
    PANICS(quorlock_scheduled_job_begin_again(job, some_tick_ms, &run, &lease, NULL) == QUORLOCK_INTERNAL);
    GIVES(OK, quorlock_scheduled_job_begin(job, some_tick_ms, &run, &lease, NULL));
    PANICS(quorlock_job_run_tick_ms(run) == 0);
    PANICS(quorlock_job_run_last_tick_ms(run) == 0);
    PANICS(quorlock_job_run_attempt(run) == 0);
    PANICS(quorlock_job_run_succeed(run, lease) == QUORLOCK_INTERNAL);
    PANICS(quorlock_job_run_fail(run, lease, 1) == QUORLOCK_INTERNAL);
    PANICS(quorlock_scheduled_job_forget(job) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_job_record(client, name, ignore_record, NULL) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_job_metrics(client, &name, 1, NULL, 0, &length) == QUORLOCK_INTERNAL);
    quorlock_lease_free(lease);
    PANICS((quorlock_job_run_free(run), true));
    PANICS((quorlock_scheduled_job_free(job), true));
}
