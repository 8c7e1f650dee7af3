/*
 * Every function that waits for a server returns while that server is frozen, and delivers its result through the completion queue.
 * test.sh checks that each function of the header is either here, or in no_async_form.txt.
 */
#include "testbed.h"

enum { LIMIT_MS = 60000 };

static quorlock_client *client;
static quorlock_call *call;
static int visits;

#define ASYNC(type, handle) quorlock_##type##_async(handle, &call, &call)
#define CLIENT ASYNC(client, client)

static quorlock_status complete(void) {
    void *user;
    GIVES(OK, quorlock_client_next_completion(client, LIMIT_MS, &user));
    CHECK(user == &call && visits == 0);
    return quorlock_call_finish(call, NULL);
}

#define COMPLETES(status, start)                                                                   \
    do {                                                                                           \
        visits = 0;                                                                                \
        ask("freeze 0");                                                                           \
        GIVES(PENDING, start);                                                                     \
        ask("thaw 0");                                                                             \
        GIVES(status, complete());                                                                 \
    } while (0)

static void connect_to_a_new_server(void) {
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.server_timeout_ms = 15000;
    client = client_with(ask("servers 1"), &options);
}

static void release(quorlock_lease *lease) {
    COMPLETES(OK, quorlock_lease_release(ASYNC(lease, lease)));
    quorlock_lease_free(lease);
}

static void acquires_do_not_block(void) {
    connect_to_a_new_server();
    quorlock_lease *lease, *other;
    char name[] = "a";
    GIVES(PENDING, quorlock_client_acquire(CLIENT, name, NULL, &lease));
    name[0] = 'x'; /* inputs are copied */
    GIVES(OK, complete());
    COMPLETES(BUSY, quorlock_client_try_acquire(CLIENT, "a", NULL, &other));
    CHECK(other == NULL && error_says("\"a\""));
    COMPLETES(OK, quorlock_client_acquire_within(CLIENT, lease, "a", NULL, &other));
    CHECK(quorlock_lease_fence(other) == quorlock_lease_fence(lease));
    release(other), release(lease);
    COMPLETES(OK, quorlock_client_acquire(CLIENT, "a", NULL, &lease));
    release(lease);
    COMPLETES(OK, quorlock_client_acquire_n(CLIENT, "ab", 1, NULL, &lease));
    release(lease);
    COMPLETES(OK, quorlock_client_acquire_all(CLIENT, (const char *[]){"a", "b"}, 2, NULL, &lease));
    release(lease);
    COMPLETES(OK, quorlock_client_acquire_permit(CLIENT, "a", 3, NULL, &lease));
    COMPLETES(OK, quorlock_client_acquire_permits(CLIENT, "a", 3, 2, NULL, &other));
    release(other), release(lease);
    COMPLETES(OK, quorlock_client_acquire_write(CLIENT, "a", NULL, &lease));
    COMPLETES(OK, quorlock_lease_downgrade(ASYNC(lease, lease), &other));
    quorlock_lease_free(lease);
    COMPLETES(OK, quorlock_client_acquire_read(CLIENT, "a", NULL, &lease));
    release(other), release(lease);
    COMPLETES(OK, quorlock_client_close(CLIENT, 1000));
    COMPLETES(CLOSED, quorlock_client_acquire(CLIENT, "a", NULL, &lease));
    quorlock_client_free(client);
}

static void lease_operations_do_not_block(void) {
    connect_to_a_new_server();
    quorlock_lease *lease = take(client, "a", lock_options(60000, LIMIT_MS)), *adopted;
    quorlock_lost_reason reason;
    uint32_t remaining_ms;
    char exported[QUORLOCK_EXPORT_SIZE];
    COMPLETES(OK, quorlock_lease_confirm(ASYNC(lease, lease)));
    COMPLETES(OK, quorlock_lease_extend(ASYNC(lease, lease), 600000, &remaining_ms));
    CHECK(remaining_ms > 60000);
    COMPLETES(OK, quorlock_lease_wait_lost(ASYNC(lease, lease), 1, &reason));
    CHECK(reason == QUORLOCK_REASON_NONE);
    bool is_wanted = true;
    COMPLETES(OK, quorlock_lease_wait_wanted(ASYNC(lease, lease), 1, &is_wanted));
    CHECK(!is_wanted);
    COMPLETES(OK, quorlock_lease_export(ASYNC(lease, lease), exported, sizeof exported));
    COMPLETES(OK, quorlock_client_adopt(CLIENT, exported, &adopted));
    CHECK(quorlock_lease_fence(adopted) == quorlock_lease_fence(lease));
    COMPLETES(CLOSED, quorlock_lease_release(ASYNC(lease, lease)));
    release(adopted);
    quorlock_lease_free(lease), quorlock_client_free(client);
}

static void visit_lock(void *count, const quorlock_lock_info *lock) { *(int *)count += (int)lock->held; }
static void visit_server(void *count, const quorlock_server_state *state) { *(int *)count += !state->cause; }
static void visit_status(void *count, const quorlock_name_status *status) { *(int *)count += (int)status->permits_len; }
static void visit_name(void *count, const char *name) { *(int *)count += strcmp(name, "a") == 0; }
static void visit_record(void *count, const quorlock_job_record *record) { *(int *)count += record->last_success != NULL; }

static void monitoring_does_not_block(void) {
    connect_to_a_new_server();
    quorlock_lease *lease = take(client, "a", lock_options(60000, LIMIT_MS)), *permit;
    uint32_t available;
    uint64_t fence;
    GIVES(OK, quorlock_client_acquire_permit(client, "a", 3, NULL, &permit));
    COMPLETES(OK, quorlock_client_ping(CLIENT, LIMIT_MS, count_up, &visits));
    CHECK(visits == 1);
    COMPLETES(OK, quorlock_client_servers(CLIENT, LIMIT_MS, visit_server, &visits));
    CHECK(visits == 1);
    COMPLETES(OK, quorlock_client_inspect(CLIENT, "a", visit_lock, &visits));
    CHECK(visits == 1);
    COMPLETES(OK, quorlock_client_holders(CLIENT, "a", visit_lock, &visits));
    CHECK(visits == 1);
    COMPLETES(OK, quorlock_client_status(CLIENT, "a", visit_status, &visits));
    CHECK(visits == 1);
    COMPLETES(OK, quorlock_client_names(CLIENT, "", visit_name, &visits));
    CHECK(visits == 1);
    COMPLETES(OK, quorlock_client_available(CLIENT, "a", 3, &available));
    COMPLETES(OK, quorlock_client_break_lock(CLIENT, "a", &fence));
    CHECK(available == 2 && fence > quorlock_lease_fence(lease));
    quorlock_lease_free(lease), quorlock_lease_free(permit), quorlock_client_free(client);
}

static void elections_do_not_block(void) {
    connect_to_a_new_server();
    quorlock_election *election;
    quorlock_lease *lease;
    quorlock_lock_options options = QUORLOCK_LOCK_OPTIONS_INIT;
    uint64_t term;
    char label[QUORLOCK_LABEL_SIZE];
    options.label = "east";
    GIVES(OK, quorlock_election_new(client, "a", &options, 0, &election));
    COMPLETES(OK, quorlock_election_campaign(ASYNC(election, election), &lease));
    COMPLETES(OK, quorlock_election_leader(ASYNC(election, election), &term, label, sizeof label));
    CHECK(term == quorlock_lease_fence(lease) && strcmp(label, "east") == 0);
    COMPLETES(OK, quorlock_election_watch(ASYNC(election, election), &term, NULL, 0));
    CHECK(term == quorlock_lease_fence(lease));
    release(lease);
    COMPLETES(OK, quorlock_election_watch(ASYNC(election, election), &term, NULL, 0));
    CHECK(term == 0);
    quorlock_election_free(election), quorlock_client_free(client);
}

static void check_bytes(quorlock_value *value, const char *expected) {
    CHECK(value && strcmp(quorlock_value_bytes(value, NULL), expected) == 0);
    quorlock_value_free(value);
}

static void run_once_jobs_do_not_block(void) {
    connect_to_a_new_server();
    quorlock_run_once *job;
    quorlock_lease *lease;
    quorlock_value *result;
    GIVES(OK, quorlock_run_once_new(client, "a", NULL, 600000, 0, 0, &job));
    COMPLETES(OK, quorlock_run_once_begin(ASYNC(run_once, job), &lease, &result));
    COMPLETES(OK, quorlock_run_once_finish(ASYNC(run_once, job), lease, "first", 5));
    quorlock_lease_free(lease);
    COMPLETES(OK, quorlock_run_once_result(ASYNC(run_once, job), &result));
    check_bytes(result, "first");
    COMPLETES(OK, quorlock_run_once_forget(ASYNC(run_once, job)));

    /* Neither a cancel nor a free releases the lock before the result is stored. */
    GIVES(OK, quorlock_run_once_begin(job, &lease, NULL));
    ask("freeze 0");
    GIVES(PENDING, quorlock_run_once_finish(ASYNC(run_once, job), lease, "second", 6));
    quorlock_call_cancel(call), quorlock_lease_free(lease);
    ask("thaw 0");
    COMPLETES(OK, quorlock_run_once_begin(ASYNC(run_once, job), &lease, &result));
    CHECK(lease == NULL);
    check_bytes(result, "second");
    quorlock_run_once_free(job), quorlock_client_free(client);
}

static void scheduled_jobs_do_not_block(void) {
    connect_to_a_new_server();
    const uint64_t tick_ms = 1750000020000;
    quorlock_scheduled_job *job;
    quorlock_job_run *run;
    quorlock_lease *lease;
    quorlock_skip_reason skipped;
    char page[4000];
    size_t length;
    GIVES(OK, quorlock_scheduled_job_new(client, "a", NULL, NULL, &job));
    COMPLETES(OK, quorlock_scheduled_job_begin(ASYNC(scheduled_job, job), tick_ms, &run, &lease, &skipped));
    COMPLETES(OK, quorlock_job_run_fail(ASYNC(job_run, run), lease, 3));
    quorlock_job_run_free(run), quorlock_lease_free(lease);
    COMPLETES(OK, quorlock_scheduled_job_begin(ASYNC(scheduled_job, job), tick_ms, &run, &lease, &skipped));
    CHECK(quorlock_job_run_attempt(run) == 2);
    COMPLETES(OK, quorlock_job_run_succeed(ASYNC(job_run, run), lease));
    quorlock_job_run_free(run), quorlock_lease_free(lease);
    COMPLETES(OK, quorlock_scheduled_job_begin(ASYNC(scheduled_job, job), tick_ms, &run, &lease, &skipped));
    CHECK(run == NULL && lease == NULL && skipped == QUORLOCK_SKIP_DONE);
    COMPLETES(OK, quorlock_scheduled_job_begin_again(ASYNC(scheduled_job, job), tick_ms, &run, &lease, &skipped));
    CHECK(quorlock_job_run_attempt(run) == 3);
    GIVES(OK, quorlock_job_run_succeed(run, lease));
    quorlock_job_run_free(run), quorlock_lease_free(lease);
    COMPLETES(OK, quorlock_client_job_record(CLIENT, "a", visit_record, &visits));
    CHECK(visits == 1);
    COMPLETES(OK, quorlock_client_job_metrics(CLIENT, (const char *[]){"a"}, 1, page, sizeof page, &length));
    CHECK(length > 0 && length == strlen(page));
    COMPLETES(OK, quorlock_scheduled_job_forget(ASYNC(scheduled_job, job)));
    quorlock_scheduled_job_free(job), quorlock_client_free(client);
}

static void rate_limits_do_not_block(void) {
    connect_to_a_new_server();
    quorlock_rate rate = QUORLOCK_RATE_INIT;
    quorlock_rate_limit *limit;
    quorlock_decision decision;
    rate.limit = 10, rate.per_ms = 86400000;
    GIVES(OK, quorlock_rate_limit_new(client, "a", &rate, &limit));
    COMPLETES(OK, quorlock_rate_limit_take(ASYNC(rate_limit, limit), 4, &decision));
    CHECK(decision.allowed && decision.remaining == 6);
    COMPLETES(OK, quorlock_rate_limit_acquire(ASYNC(rate_limit, limit), 6, LIMIT_MS, &decision));
    CHECK(decision.allowed && decision.remaining == 0);
    COMPLETES(OK, quorlock_rate_limit_give_back(ASYNC(rate_limit, limit), 3));
    COMPLETES(OK, quorlock_rate_limit_peek(ASYNC(rate_limit, limit), &decision));
    CHECK(decision.allowed && decision.remaining <= 3);
    COMPLETES(OK, quorlock_rate_limit_reset(ASYNC(rate_limit, limit)));
    GIVES(OK, quorlock_rate_limit_take(limit, 10, &decision));
    CHECK(decision.allowed);
    quorlock_rate_limit_free(limit), quorlock_client_free(client);
}

static void atomic_updates_do_not_block(void) {
    connect_to_a_new_server();
    quorlock_value *value;
    int64_t a, b;
    bool applied;
    COMPLETES(OK, quorlock_atomic_compare_and_set(CLIENT, "k", NULL, 0, "v", 1, 0, &applied));
    CHECK(applied && holds("k", "v"));
    COMPLETES(OK, quorlock_atomic_increment_from(CLIENT, "a", 1, 100, 10, 0, &a, &applied));
    COMPLETES(OK, quorlock_atomic_decrement_from(CLIENT, "b", 1, 0, 10, 0, &b, &applied));
    CHECK(a == 11 && b == 9);
    COMPLETES(OK, quorlock_atomic_increment_if_at_most(CLIENT, "a", 1, 100, &a, &applied));
    COMPLETES(OK, quorlock_atomic_decrement_if_at_least(CLIENT, "b", 10, 0, &b, &applied));
    CHECK(a == 12 && !applied);
    COMPLETES(OK, quorlock_atomic_transfer(CLIENT, "a", "b", 2, &a, &b, &applied));
    CHECK(a == 10 && b == 11 && applied);
    COMPLETES(OK, quorlock_atomic_fenced_set(CLIENT, "f", "v", 1, 7, 0));
    COMPLETES(STALE, quorlock_atomic_fenced_set(CLIENT, "f", "v", 1, 6, 0));
    CHECK(quorlock_last_error_current_fence() == 7);
    COMPLETES(OK, quorlock_atomic_eval(CLIENT, (const char *[]){"e"}, 1, "return redis.call('SET', KEYS[1], ARGV[1])", WORDS("y"), NULL, &value));
    check_bytes(value, "OK");
    COMPLETES(OK, quorlock_atomic_fenced_get(CLIENT, "e", 7, &value));
    check_bytes(value, "y");
    COMPLETES(OK, quorlock_atomic_fenced_update(CLIENT, (const char *[]){"f"}, 1, 7, "return ARGV[1]", WORDS("x"), NULL, &value));
    check_bytes(value, "x");

    quorlock_transaction *transaction;
    GIVES(OK, quorlock_transaction_begin(client, (const char *[]){"k"}, 1, NULL, &transaction));
    COMPLETES(OK, quorlock_transaction_attempt(ASYNC(transaction, transaction)));
    COMPLETES(OK, quorlock_transaction_discard(ASYNC(transaction, transaction)));
    COMPLETES(OK, quorlock_transaction_attempt(ASYNC(transaction, transaction)));
    COMPLETES(OK, quorlock_transaction_get(ASYNC(transaction, transaction), "k", &value));
    check_bytes(value, "v");
    COMPLETES(OK, quorlock_transaction_read(ASYNC(transaction, transaction), WORDS("GET", "k"), NULL, &value));
    check_bytes(value, "v");
    GIVES(OK, quorlock_transaction_queue(transaction, WORDS("SET", "k", "w"), NULL));
    COMPLETES(OK, quorlock_transaction_commit(ASYNC(transaction, transaction), &applied));
    CHECK(applied && holds("k", "w"));
    quorlock_transaction_free(transaction);

    quorlock_replacement *replacement;
    uint64_t size;
    GIVES(OK, quorlock_replacement_begin(client, "k", QUORLOCK_KIND_STRING, 0, &replacement));
    COMPLETES(OK, quorlock_replacement_add(ASYNC(replacement, replacement), (const char *[]){"ne", "w"}, NULL, 2, NULL));
    COMPLETES(OK, quorlock_replacement_commit(ASYNC(replacement, replacement), &size));
    COMPLETES(OK, quorlock_replacement_discard(ASYNC(replacement, replacement)));
    CHECK(size == 3 && holds("k", "new"));
    quorlock_replacement_free(replacement), quorlock_client_free(client);
}

int main(int argc, char **argv) {
    static const test_case cases[] = {
        CASE(acquires_do_not_block),      CASE(lease_operations_do_not_block), CASE(monitoring_does_not_block),
        CASE(elections_do_not_block),     CASE(run_once_jobs_do_not_block),    CASE(scheduled_jobs_do_not_block),
        CASE(rate_limits_do_not_block),   CASE(atomic_updates_do_not_block),
    };
    return RUN_CASES(argc, argv);
}
