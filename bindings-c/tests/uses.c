/* What locks are used for, in C: several at once, permits, readers and writers, elections, jobs that run once. */
#include "testbed.h"

/* ---- interrupts: each of these waits until one comes ---- */

typedef struct {
    quorlock_client *client;
    quorlock_election *election;
    quorlock_run_once *job;
    int status, done;
} waits;

static void ended(waits *w, int status) {
    w->status = status;
    __atomic_store_n(&w->done, 1, __ATOMIC_SEQ_CST);
}

static void *campaign(void *arg) {
    quorlock_lease *none = (quorlock_lease *)-1;
    ended(arg, quorlock_election_campaign(((waits *)arg)->election, &none));
    CHECK(none == NULL);
    return NULL;
}

static void *watch(void *arg) {
    uint64_t term;
    ended(arg, quorlock_election_watch(((waits *)arg)->election, &term, NULL, 0));
    CHECK(term == 0);
    return NULL;
}

static void *begin(void *arg) {
    quorlock_lease *none = (quorlock_lease *)-1;
    quorlock_value *nothing = (quorlock_value *)-1;
    ended(arg, quorlock_run_once_begin(((waits *)arg)->job, &none, &nothing));
    CHECK(none == NULL && nothing == NULL);
    return NULL;
}

static void *acquire_all(void *arg) {
    const char *names[] = {"free", "job"};
    quorlock_lease *none = (quorlock_lease *)-1;
    ended(arg, quorlock_client_acquire_all(((waits *)arg)->client, names, 2, NULL, &none));
    CHECK(none == NULL);
    return NULL;
}

static void *acquire_permits(void *arg) {
    quorlock_lease *none = (quorlock_lease *)-1;
    ended(arg, quorlock_client_acquire_permits(((waits *)arg)->client, "pool", 4, 3, NULL, &none));
    CHECK(none == NULL);
    return NULL;
}

static void an_interrupt_ends_every_wait(void) {
    char *url = strdup(ask("server"));
    quorlock_client *holder = patient_client(url);
    waits w = {.client = patient_client(url)};
    quorlock_lease *held = take(holder, "job", lock_options(30000, 0)), *permits, *lease;
    quorlock_value *gave;
    uint64_t term;
    GIVES(OK, quorlock_election_new(w.client, "job", NULL, 0, &w.election));
    GIVES(OK, quorlock_run_once_new(w.client, "job", NULL, 60000, 0, 0, &w.job));
    GIVES(OK, quorlock_election_watch(w.election, &term, NULL, 0));
    CHECK(term == quorlock_lease_fence(held));
    GIVES(OK, quorlock_client_acquire_permits(holder, "pool", 4, 2, NULL, &permits));
    void *(*const calls[])(void *) = {campaign, watch, begin, acquire_all, acquire_permits};
    for (int i = 0; i < 5; i++) {
        pthread_t thread;
        w.done = 0;
        CHECK(pthread_create(&thread, NULL, calls[i], &w) == 0);
        /* Whether the wait has begun cannot be seen from outside: interrupt until it has. */
        UNTIL(10000, (quorlock_client_interrupt(w.client), __atomic_load_n(&w.done, __ATOMIC_SEQ_CST)));
        CHECK(pthread_join(thread, NULL) == 0 && w.status == QUORLOCK_CANCELLED);
    }
    UNTIL(10000, ASK_NUMBER("cmd 0 EXISTS lock:{free} lock:{job}:queue") == 0); /* nothing is left of them */
    UNTIL(10000, ASK_NUMBER("cmd 0 EXISTS lock:{pool}:semaphore:queue") == 0);
    GIVES(OK, quorlock_lease_release(held));
    GIVES(OK, quorlock_lease_release(permits));
    GIVES(OK, quorlock_run_once_begin(w.job, &lease, &gave)); /* later calls are as before */
    CHECK(lease && !gave);
    quorlock_lease_free(held), quorlock_lease_free(permits), quorlock_lease_free(lease);
    quorlock_election_free(w.election), quorlock_run_once_free(w.job);
    quorlock_client_free(holder), quorlock_client_free(w.client);
    free(url);
}

/* ---- fork ---- */

typedef struct {
    quorlock_election *election;
    quorlock_run_once *job;
    quorlock_lease *all, *permit, *writer, *running;
} made_before;

static int use_in_child(void *arg) {
    made_before *m = arg;
    quorlock_lease *inherited[] = {m->all, m->permit, m->writer, m->running}, *lease = NULL;
    GIVES(CLOSED, quorlock_lease_downgrade(m->writer, &lease));
    GIVES(CLOSED, quorlock_run_once_finish(m->job, m->running, "x", 1));
    for (int i = 0; i < 4; i++) {
        GIVES(CLOSED, quorlock_lease_release(inherited[i]));
        quorlock_lease_free(inherited[i]);
    }
    uint64_t term;
    GIVES(OK, quorlock_election_watch(m->election, &term, NULL, 0));
    CHECK(term == 0);
    GIVES(OK, quorlock_election_campaign(m->election, &lease));
    GIVES(OK, quorlock_lease_release(lease));
    quorlock_lease_free(lease);
    quorlock_value *none;
    GIVES(OK, quorlock_run_once_result(m->job, &none));
    CHECK(none == NULL);
    quorlock_election_free(m->election), quorlock_run_once_free(m->job);
    return 0;
}

static void o40_a_child_leaves_the_parents_leases_alone_and_uses_the_rest(void) {
    quorlock_client *client = patient_client(ask("server"));
    quorlock_lock_options options = lock_options(3000000, 0); /* no renewal meanwhile */
    const char *names[] = {"a", "b"};
    made_before m;
    GIVES(OK, quorlock_election_new(client, "scheduler", NULL, 0, &m.election));
    GIVES(OK, quorlock_run_once_new(client, "report", NULL, 60000, 0, 0, &m.job));
    GIVES(OK, quorlock_client_acquire_all(client, names, 2, &options, &m.all));
    GIVES(OK, quorlock_client_acquire_permit(client, "pool", 1, &options, &m.permit));
    GIVES(OK, quorlock_client_acquire_write(client, "cache", &options, &m.writer));
    GIVES(OK, quorlock_run_once_begin(m.job, &m.running, NULL));
    CHECK(child_wait(child_start(use_in_child, &m), 20000) == 0);
    quorlock_lease *mine[] = {m.all, m.permit, m.writer, m.running};
    for (int i = 0; i < 4; i++) {
        GIVES(OK, quorlock_lease_confirm(mine[i]));
        GIVES(OK, quorlock_lease_release(mine[i]));
        quorlock_lease_free(mine[i]);
    }
    quorlock_election_free(m.election), quorlock_run_once_free(m.job);
    quorlock_client_free(client);
}

/* ---- several locks ---- */

static void count_loss(void *runs, int reason) {
    CHECK(reason == QUORLOCK_REASON_TAKEN);
    __atomic_add_fetch((int *)runs, 1, __ATOMIC_SEQ_CST);
}

static void the_loss_of_one_of_several_locks_ends_the_lease(void) {
    quorlock_client *client = patient_client(ask("server"));
    const char *names[] = {"b", "a", "c"};
    quorlock_lock_options options = lock_options(6000, 0);
    quorlock_lease *lease, *none = (quorlock_lease *)-1;
    int runs = 0;
    GIVES(OK, quorlock_client_acquire_all(client, names, 3, &options, &lease));
    GIVES(OK, quorlock_lease_on_lost(lease, count_loss, &runs));
    GIVES(BUSY, quorlock_client_acquire_all(client, names + 1, 2, &options, &none));
    CHECK(none == NULL && ASK_NUMBER("cmd 0 EXISTS lock:{a} lock:{b} lock:{c}") == 3);
    ask("cmd 0 DEL lock:{a}");
    quorlock_lost_reason reason;
    GIVES(OK, quorlock_lease_wait_lost(lease, 10000, &reason)); /* seen by the next renewal */
    CHECK(reason == QUORLOCK_REASON_TAKEN && quorlock_lease_lost_reason(lease) == reason);
    CHECK(!quorlock_lease_held(lease) && quorlock_lease_remaining_ms(lease) == 0);
    GIVES(LOST, quorlock_lease_ensure_held(lease));
    char name[10];
    CHECK(quorlock_last_error_name(name, sizeof name) == 1 && strcmp(name, "a") == 0);
    UNTIL(10000, __atomic_load_n(&runs, __ATOMIC_SEQ_CST) == 1);
    GIVES(LOST, quorlock_lease_release(lease)); /* which frees the others */
    UNTIL(3000, ASK_NUMBER("cmd 0 EXISTS lock:{a} lock:{b} lock:{c}") == 0);
    quorlock_lease_free(lease);
    CHECK(runs == 1);
    quorlock_client_free(client);
}

/* ---- several permits ---- */

typedef struct {
    quorlock_client *client;
    int in_use;
} pool;

static void *take_three_of_four(void *arg) {
    pool *p = arg;
    quorlock_lock_options options = lock_options(30000, 60000);
    for (int i = 0; i < 50; i++) {
        quorlock_lease *lease;
        GIVES(OK, quorlock_client_acquire_permits(p->client, "pool", 4, 3, &options, &lease));
        CHECK(__atomic_add_fetch(&p->in_use, 3, __ATOMIC_SEQ_CST) <= 4);
        /* It stays in use for a round trip, in which a second holder would show. */
        GIVES(OK, quorlock_lease_confirm(lease));
        __atomic_sub_fetch(&p->in_use, 3, __ATOMIC_SEQ_CST);
        GIVES(OK, quorlock_lease_release(lease));
        quorlock_lease_free(lease);
    }
    return NULL;
}

static void those_who_need_3_of_4_never_wait_for_each_other(void) {
    char *url = strdup(ask("server"));
    pool p = {patient_client(url), 0};
    pthread_t threads[4];
    for (int i = 0; i < 4; i++) CHECK(pthread_create(&threads[i], NULL, take_three_of_four, &p) == 0);
    for (int i = 0; i < 4; i++) CHECK(pthread_join(threads[i], NULL) == 0);
    uint32_t available = 0;
    GIVES(OK, quorlock_client_available(p.client, "pool", 4, &available));
    CHECK(available == 4);
    quorlock_lease *lease = (quorlock_lease *)-1;
    REFUSES(INVALID, "n = 0", quorlock_client_acquire_permits(p.client, "pool", 4, 0, NULL, &lease));
    REFUSES(INVALID, "n = 5", quorlock_client_acquire_permits(p.client, "pool", 4, 5, NULL, &lease));
    REFUSES(INVALID, "permits = 0", quorlock_client_available(p.client, "pool", 0, &available));
    CHECK(lease == NULL && available == 0);
    quorlock_client_free(p.client);
    free(url);
}

/* ---- who waits for itself ---- */

#define IS_BUSY(text, call)                                                                        \
    do {                                                                                           \
        GIVES(BUSY, call);                                                                         \
        CHECK(error_says(text));                                                                   \
    } while (0)

static void what_this_client_holds_itself_is_told(void) {
    char *url = strdup(ask("server"));
    quorlock_client *client = patient_client(url), *other = patient_client(url);
    quorlock_lock_options soon = lock_options(30000, 500);
    quorlock_run_once *job;
    quorlock_lease *ours, *writer, *none;
    GIVES(OK, quorlock_run_once_new(client, "orders/42", NULL, 60000, 0, 0, &job));
    GIVES(OK, quorlock_run_once_begin(job, &ours, NULL));
    IS_BUSY("this client already holds it", quorlock_client_acquire(client, "orders/42", &soon, &none));
    IS_BUSY("another client holds it", quorlock_client_acquire(other, "orders/42", &soon, &none));
    GIVES(OK, quorlock_client_acquire_write(client, "cache", NULL, &writer));
    IS_BUSY("this client already holds it", quorlock_client_acquire_read(client, "cache", &soon, &none));
    IS_BUSY("another client holds it", quorlock_client_acquire_read(other, "cache", &soon, &none));
    CHECK(none == NULL);
    quorlock_lease_free(ours), quorlock_lease_free(writer);
    quorlock_run_once_free(job);
    quorlock_client_free(client), quorlock_client_free(other);
    free(url);
}

/* ---- what a job gives, and what is wrong ---- */

static void note_warning(void *warned, int level, const char *message) {
    if (level == QUORLOCK_LOG_WARN && strstr(message, "64 KiB") && strstr(message, "name=report"))
        __atomic_add_fetch((int *)warned, 1, __ATOMIC_SEQ_CST);
}

static void a_job_whose_result_is_too_large_has_run(void) {
    static char big[64 * 1024 + 1];
    quorlock_client *client = patient_client(ask("server"));
    quorlock_run_once *job;
    quorlock_lease *lease;
    quorlock_value *gave;
    int warned = 0;
    GIVES(OK, quorlock_run_once_new(client, "report", NULL, 60000, 0, 0, &job));
    GIVES(OK, quorlock_run_once_begin(job, &lease, NULL));
    GIVES(OK, quorlock_set_log(note_warning, &warned));
    GIVES(OK, quorlock_run_once_finish(job, lease, big, sizeof big));
    GIVES(OK, quorlock_set_log(NULL, NULL));
    CHECK(warned == 1);
    quorlock_lease_free(lease);
    GIVES(INVALID, quorlock_run_once_begin(job, &lease, &gave));
    CHECK(!lease && !gave);
    GIVES(OK, quorlock_run_once_begin(job, &lease, NULL));
    CHECK(!lease);
    quorlock_run_once_free(job);
    quorlock_client_free(client);
}

static void what_a_job_gave_as_json_is_its_text(void) {
    quorlock_client *client = patient_client(ask("server"));
    quorlock_run_once *job;
    quorlock_lease *lease;
    quorlock_value *gave;
    GIVES(OK, quorlock_run_once_new(client, "report", NULL, 60000, 0, 0, &job));
    ask("cmd 0 SET lock:{report}:result 17j[1,true] PX 60000"); /* as a job in Python keeps it */
    GIVES(OK, quorlock_run_once_begin(job, &lease, &gave));
    CHECK(!lease && strcmp(quorlock_value_bytes(gave, NULL), "[1,true]") == 0);
    quorlock_value_free(gave);
    GIVES(OK, quorlock_run_once_result(job, &gave));
    CHECK(strcmp(quorlock_value_bytes(gave, NULL), "[1,true]") == 0);
    quorlock_value_free(gave);
    quorlock_run_once_free(job);
    quorlock_client_free(client);
}

static void the_end_of_a_job_is_told_until_its_lease_is_over(void) {
    quorlock_client *client = quick_client(ask("server"));
    quorlock_lock_options options = lock_options(3000, 0);
    quorlock_run_once *job;
    quorlock_lease *lease;
    GIVES(OK, quorlock_run_once_new(client, "report", &options, 60000, 0, 0, &job));
    GIVES(OK, quorlock_run_once_begin(job, &lease, NULL));
    ask("kill 0");
    double began = now_ms(), left = quorlock_lease_remaining_ms(lease);
    GIVES(LOST, quorlock_run_once_finish(job, lease, "sent", 4)); /* never QUORLOCK_UNAVAILABLE */
    CHECK(error_says("may run again"));
    CHECK_RANGE(left - 1, left + SLACK_MS, now_ms() - began);
    quorlock_lease_free(lease);
    quorlock_run_once_free(job);
    quorlock_client_free(client);
}

static void a_job_gives_any_bytes(void) {
    quorlock_client *client = patient_client(ask("server"));
    static char big[64 * 1024];
    const size_t sizes[] = {0, 3, 64 * 1024};
    for (size_t i = 0; i < sizeof big; i++) big[i] = (char)i;
    for (int i = 0; i < 3; i++) {
        quorlock_run_once *job;
        quorlock_lease *lease;
        quorlock_value *gave;
        size_t len = 1;
        GIVES(OK, quorlock_run_once_new(client, "report", NULL, 60000, 0, 0, &job));
        GIVES(OK, quorlock_run_once_begin(job, &lease, &gave));
        CHECK(lease && !gave);
        GIVES(OK, quorlock_run_once_finish(job, lease, big, sizes[i])); /* an empty one is not none */
        quorlock_lease_free(lease);
        GIVES(OK, quorlock_run_once_begin(job, &lease, &gave));
        CHECK(!lease && quorlock_value_type(gave) == QUORLOCK_TYPE_BYTES);
        CHECK(memcmp(quorlock_value_bytes(gave, &len), big, sizes[i]) == 0 && len == sizes[i]);
        quorlock_value_free(gave);
        GIVES(OK, quorlock_run_once_forget(job));
        quorlock_run_once_free(job);
    }
    quorlock_client_free(client);
}

static void wrong_times_are_told(void) {
    quorlock_client *client = patient_client(ask("server"));
    const uint32_t ever = QUORLOCK_FOREVER;
    quorlock_lock_options wrong = lock_options(1, 0);
    quorlock_election *election;
    quorlock_run_once *job;
    REFUSES(INVALID, "lock_delay_ms", quorlock_election_new(client, "a", NULL, ever, &election));
    REFUSES(INVALID, "ttl", quorlock_election_new(client, "a", &wrong, 0, &election));
    REFUSES(INVALID, "keep_ms", quorlock_run_once_new(client, "a", NULL, ever, 0, 0, &job));
    REFUSES(INVALID, "retry_after_ms", quorlock_run_once_new(client, "a", NULL, 0, ever, 0, &job));
    REFUSES(INVALID, "at_least_for_ms", quorlock_run_once_new(client, "a", NULL, 0, 0, ever, &job));
    REFUSES(INVALID, "ttl", quorlock_run_once_new(client, "a", &wrong, 0, 0, 0, &job));
    CHECK(!election && !job);
    GIVES(OK, quorlock_run_once_new(client, "a", NULL, 0, 0, 0, &job));
    REFUSES(INVALID, "max_attempts = 3", quorlock_run_once_set_max_attempts(job, 3)); /* nothing is kept */
    quorlock_run_once_free(job);
    GIVES(OK, quorlock_run_once_new(client, "a", NULL, 60000, 0, 0, &job));
    REFUSES(INVALID, "max_attempts = 0", quorlock_run_once_set_max_attempts(job, 0));
    quorlock_run_once_free(job);
    quorlock_client_free(client);
}

/* ---- reentrant locks ---- */

static void *try_reentrant(void *arg) {
    quorlock_lock_options once = lock_options(30000, 0);
    quorlock_lease *none;
    ended(arg, quorlock_client_acquire_reentrant(((waits *)arg)->client, "job", &once, &none));
    return NULL;
}

static void count_level_loss(void *user, int reason) {
    CHECK(reason == QUORLOCK_REASON_TAKEN);
    __atomic_add_fetch((int *)user, 1, __ATOMIC_SEQ_CST);
}

static void a_reentrant_lock_belongs_to_its_thread_and_every_level_hears_of_the_loss(void) {
    waits w = {.client = patient_client(ask("server"))};
    quorlock_lease *levels[3];
    int losses[3] = {0, 0, 0};
    for (int i = 0; i < 3; i++) {
        GIVES(OK, quorlock_client_acquire_reentrant(w.client, "job", NULL, &levels[i]));
        GIVES(OK, quorlock_lease_on_lost(levels[i], count_level_loss, &losses[i]));
    }
    quorlock_lease_free(levels[1]); /* leaves one level, and removes only that level's callback */
    pthread_t other;
    pthread_create(&other, NULL, try_reentrant, &w);
    pthread_join(other, NULL);
    CHECK(w.status == QUORLOCK_BUSY);

    uint64_t fence;
    GIVES(OK, quorlock_client_break_lock(w.client, "job", &fence));
    GIVES(LOST, quorlock_lease_confirm(levels[2]));
    double end = now_ms() + 20000;
    while (!__atomic_load_n(&losses[0], __ATOMIC_SEQ_CST) || !__atomic_load_n(&losses[2], __ATOMIC_SEQ_CST)) {
        CHECK(now_ms() < end);
        sleep_ms(1);
    }
    quorlock_lease_free(levels[0]);
    quorlock_lease_free(levels[2]);
    CHECK(losses[0] == 1 && losses[1] == 0 && losses[2] == 1);
    quorlock_client_free(w.client);
}

static void count_reply(void *user, const char *address, uint64_t round_trip_us, const char *cause) {
    (void)address, (void)round_trip_us, (void)cause;
    ++*(int *)user;
}

static void ping_has_a_default_timeout(void) {
    quorlock_client *client = patient_client(ask("server"));
    int servers = 0;
    GIVES(OK, quorlock_client_ping(client, QUORLOCK_DEFAULT, count_reply, &servers));
    CHECK(servers == 1);
    quorlock_client_free(client);
}

static void a_claim_statement_has_the_row_and_the_token_and_is_never_truncated(void) {
    quorlock_client *client = patient_client(ask("server"));
    quorlock_lease *lease = NULL;
    const char *dialects[] = {"postgresql", "mysql", "sqlite"};
    char sql[QUORLOCK_CLAIM_SQL_SIZE], fence[32];
    GIVES(OK, quorlock_client_acquire(client, "a", NULL, &lease));
    snprintf(fence, sizeof fence, "%llu", (unsigned long long)quorlock_lease_fence(lease));
    for (size_t i = 0; i < 3; i++) {
        GIVES(OK, quorlock_lease_claim_sql(lease, dialects[i], sql, sizeof sql));
        CHECK(strstr(sql, fence) && strstr(sql, "64c61e830b64e5db3efa6adbeb1515aae193e3d7c3314f9c5eace9826e77e193")); /* the SHA-256 of lock:{a} */
        GIVES(INVALID, quorlock_lease_claim_sql(lease, dialects[i], sql, strlen(sql)));
        CHECK(sql[0] == 0);
    }
    quorlock_lease_free(lease);
    GIVES(OK, quorlock_client_acquire_read(client, "a", NULL, &lease));
    GIVES(INVALID, quorlock_lease_claim_sql(lease, "sqlite", sql, sizeof sql));
    quorlock_lease_free(lease);
    quorlock_client_free(client);
}

int main(int argc, char **argv) {
    static const test_case cases[] = {
        CASE(an_interrupt_ends_every_wait),
        CASE(o40_a_child_leaves_the_parents_leases_alone_and_uses_the_rest),
        CASE(the_loss_of_one_of_several_locks_ends_the_lease),
        CASE(those_who_need_3_of_4_never_wait_for_each_other),
        CASE(what_this_client_holds_itself_is_told),
        CASE(a_job_gives_any_bytes),
        CASE(a_job_whose_result_is_too_large_has_run),
        CASE(what_a_job_gave_as_json_is_its_text),
        CASE(the_end_of_a_job_is_told_until_its_lease_is_over),
        CASE(wrong_times_are_told),
        CASE(a_reentrant_lock_belongs_to_its_thread_and_every_level_hears_of_the_loss),
        CASE(a_claim_statement_has_the_row_and_the_token_and_is_never_truncated),
        CASE(ping_has_a_default_timeout),
    };
    return RUN_CASES(argc, argv);
}
