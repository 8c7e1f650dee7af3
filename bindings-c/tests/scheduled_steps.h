/* A part of conformance.c: the steps for scheduled jobs. An actor keeps the run of its last `tick` for the steps that follow. */

static int scheduled_tick(actor *a, const words *w, result *r) {
    static const char *const reasons[] = {"none", "done", "overlap", "busy", "retry_after", "max_attempts"};
    const char *overlap = option(w, 3, "overlap");
    quorlock_lock_options options = lock_options_of(w);
    quorlock_schedule_options schedule = QUORLOCK_SCHEDULE_OPTIONS_INIT;
    schedule.cron = option(w, 3, "cron");
    schedule.tz = option(w, 3, "tz");
    schedule.every_ms = ms_of(option(w, 3, "every"), QUORLOCK_DEFAULT);
    schedule.max_attempts = (uint32_t)count_of(option(w, 3, "max_attempts"), QUORLOCK_DEFAULT);
    schedule.retry_after_ms = ms_of(option(w, 3, "retry_after"), QUORLOCK_DEFAULT);
    if (overlap) schedule.overlap = strcmp(overlap, "wait") == 0 ? QUORLOCK_OVERLAP_WAIT : QUORLOCK_OVERLAP_SKIP;

    quorlock_scheduled_job *scheduled;
    quorlock_job_run *run;
    quorlock_lease *lease;
    quorlock_skip_reason reason;
    int status = quorlock_scheduled_job_new(a->client, w->at[2], &schedule, &options, &scheduled);
    if (status != QUORLOCK_OK) return status;
    const uint64_t at_ms = 1000 * count_of(option(w, 3, "at"), 0);
    status = (option(w, 3, "again") ? quorlock_scheduled_job_begin_again : quorlock_scheduled_job_begin)(scheduled, at_ms, &run, &lease, &reason);
    quorlock_scheduled_job_free(scheduled);
    if (!run) return sprintf(r->value, "skipped,%s", reasons[reason]), status;
    used *u = used_named(a, w->at[2]);
    quorlock_job_run_free(u->run);
    u->run = run;
    return granted(a, w, r, status, &lease);
}

/* Appends a tick in seconds, or "none" for 0, and then `after`. */
static void append_tick(result *r, uint64_t tick_ms, const char *after) {
    char *end = r->value + strlen(r->value);
    if (tick_ms) sprintf(end, "%llu%s", (unsigned long long)(tick_ms / 1000), after);
    else sprintf(end, "none%s", after);
}

static int scheduled_ticks(actor *a, const words *w, result *r) {
    const quorlock_job_run *run = used_named(a, w->at[2])->run;
    r->value[0] = 0;
    append_tick(r, quorlock_job_run_tick_ms(run), ",");
    append_tick(r, quorlock_job_run_last_tick_ms(run), ",");
    sprintf(r->value + strlen(r->value), "%u", (unsigned)quorlock_job_run_attempt(run));
    return QUORLOCK_OK;
}

static int scheduled_succeed(actor *a, const words *w, result *r) {
    (void)r;
    return quorlock_job_run_succeed(used_named(a, w->at[2])->run, *slot_of(a, w));
}

static int scheduled_fail(actor *a, const words *w, result *r) {
    (void)r;
    return quorlock_job_run_fail(used_named(a, w->at[2])->run, *slot_of(a, w), 1);
}

static void show_record(void *user, const quorlock_job_record *record) {
    static const char *const outcomes[] = {"running", "succeeded", "failed", "lost"};
    const quorlock_run_record *last = record->last_attempt;
    result *r = user;
    r->value[0] = 0;
    append_tick(r, record->last_success ? record->last_success->tick_ms : 0, ",");
    append_tick(r, last ? last->tick_ms : 0, "");
    if (last) sprintf(r->value + strlen(r->value), "/%u/%s", (unsigned)last->attempt, outcomes[last->outcome]);
}

static int scheduled_record(actor *a, const words *w, result *r) {
    return quorlock_client_job_record(a->client, w->at[2], show_record, r);
}

static int scheduled_metrics(actor *a, const words *w, result *r) {
    const char *name = w->at[2];
    char page[4000];
    size_t length;
    int status = quorlock_client_job_metrics(a->client, &name, 1, page, sizeof page, &length);
    for (const char *label = page; (label = strstr(label, "outcome=\"")); label++) {
        int value;
        if (sscanf(label, "outcome=\"%20[a-z]\"} %d", r->value, &value) == 2 && value == 1) return status;
    }
    strcpy(r->value, "none");
    return status;
}

static int scheduled_forget(actor *a, const words *w, result *r) {
    quorlock_scheduled_job *scheduled;
    (void)r;
    int status = quorlock_scheduled_job_new(a->client, w->at[2], NULL, NULL, &scheduled);
    if (status == QUORLOCK_OK) status = quorlock_scheduled_job_forget(scheduled);
    quorlock_scheduled_job_free(scheduled);
    return status;
}

static const named_verb scheduled_verbs[] = {
    {"tick", scheduled_tick},     {"ticks", scheduled_ticks},     {"succeed", scheduled_succeed},     {"fail", scheduled_fail},
    {"record", scheduled_record}, {"metrics", scheduled_metrics}, {"forget-ticks", scheduled_forget}, {NULL, NULL},
};
