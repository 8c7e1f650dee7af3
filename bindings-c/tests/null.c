/*
 * o67: what a wrong call and a bug of ours do: never more than a status and a text. Every exported function is here,
 * with NULL in each place, and (in the library with the feature test-panic) with a panic in its body.
 */
#include "testbed.h"

#define INVALID_FOR(parameter, call)                                                               \
    do {                                                                                           \
        GIVES(INVALID, call);                                                                      \
        CHECK(error_says(parameter " = NULL"));                                                    \
        CHECK(quorlock_last_error_status() == QUORLOCK_INVALID);                                   \
    } while (0)

static void ignore_lock(void *user, const quorlock_lock_info *lock) { (void)user, (void)lock; }

static void ignore_server(void *user, const quorlock_server_state *state) { (void)user, (void)state; }

static void ignore_ping(void *user, const char *address, uint64_t round_trip_us, const char *cause) {
    (void)user, (void)address, (void)round_trip_us, (void)cause;
}

static void ignore_loss(void *user, int reason) {
    (void)user, (void)reason;
}

static void null_in_each_place_of_atomic(quorlock_client *client) {
    const char *keys[] = {"n", NULL}, *none[] = {NULL}, *get[] = {"GET", "n"};
    const size_t too_long[] = {SIZE_MAX};
    int64_t a = 1, b = 1;
    bool applied = true;
    INVALID_FOR("client", quorlock_atomic_compare_and_set(NULL, "k", NULL, 0, "a", 1, 0, &applied));
    CHECK(!applied);
    INVALID_FOR("key", quorlock_atomic_compare_and_set(client, NULL, NULL, 0, "a", 1, 0, &applied));
    INVALID_FOR("expected", quorlock_atomic_compare_and_set(client, "k", NULL, 1, "a", 1, 0, &applied));
    INVALID_FOR("value", quorlock_atomic_compare_and_set(client, "k", "a", 1, NULL, 1, 0, &applied));
    INVALID_FOR("applied", quorlock_atomic_compare_and_set(client, "k", NULL, 0, "a", 1, 0, NULL));
    GIVES(INVALID, quorlock_atomic_compare_and_set(client, "k", "a", SIZE_MAX, "b", 1, 0, &applied));
    CHECK(error_says("expected"));
    INVALID_FOR("client", quorlock_atomic_decrement_if_at_least(NULL, "n", 1, 0, &a, &applied));
    INVALID_FOR("key", quorlock_atomic_decrement_if_at_least(client, NULL, 1, 0, &a, &applied));
    INVALID_FOR("applied", quorlock_atomic_decrement_if_at_least(client, "n", 1, 0, &a, NULL));
    INVALID_FOR("client", quorlock_atomic_increment_if_at_most(NULL, "n", 1, 0, &a, &applied));
    INVALID_FOR("key", quorlock_atomic_increment_if_at_most(client, NULL, 1, 0, &a, &applied));
    INVALID_FOR("applied", quorlock_atomic_increment_if_at_most(client, "n", 1, 0, &a, NULL));
    INVALID_FOR("client", quorlock_atomic_decrement_from(NULL, "n", 1, 0, 1, 0, &a, &applied));
    INVALID_FOR("key", quorlock_atomic_decrement_from(client, NULL, 1, 0, 1, 0, &a, &applied));
    INVALID_FOR("applied", quorlock_atomic_decrement_from(client, "n", 1, 0, 1, 0, &a, NULL));
    INVALID_FOR("client", quorlock_atomic_increment_from(NULL, "n", 1, 0, 1, 0, &a, &applied));
    INVALID_FOR("key", quorlock_atomic_increment_from(client, NULL, 1, 0, 1, 0, &a, &applied));
    INVALID_FOR("applied", quorlock_atomic_increment_from(client, "n", 1, 0, 1, 0, &a, NULL));
    GIVES(INVALID, quorlock_atomic_increment_from(client, "n", 1, 0, 1, QUORLOCK_FOREVER, &a, &applied));
    CHECK(a == 0);
    a = 1;
    INVALID_FOR("client", quorlock_atomic_transfer(NULL, "n", "m", 1, &a, &b, &applied));
    CHECK(a == 0 && b == 0);
    INVALID_FOR("from", quorlock_atomic_transfer(client, NULL, "m", 1, &a, &b, &applied));
    INVALID_FOR("to", quorlock_atomic_transfer(client, "n", NULL, 1, &a, &b, &applied));
    INVALID_FOR("applied", quorlock_atomic_transfer(client, "n", "m", 1, &a, &b, NULL));
    INVALID_FOR("client", quorlock_atomic_fenced_set(NULL, "k", "a", 1, 1, 0));
    INVALID_FOR("key", quorlock_atomic_fenced_set(client, NULL, "a", 1, 1, 0));
    INVALID_FOR("value", quorlock_atomic_fenced_set(client, "k", NULL, 0, 1, 0));
    GIVES(INVALID, quorlock_atomic_fenced_set(client, "k", "a", 1, 1, QUORLOCK_FOREVER));
    quorlock_value *value = (quorlock_value *)-1;
    INVALID_FOR("client", quorlock_atomic_fenced_update(NULL, keys, 1, 1, "return 1", 0, NULL, NULL, &value));
    CHECK(value == NULL);
    INVALID_FOR("client", quorlock_atomic_eval(NULL, keys, 1, "return 1", 0, NULL, NULL, &value));
    INVALID_FOR("keys", quorlock_atomic_eval(client, NULL, 1, "return 1", 0, NULL, NULL, &value));
    INVALID_FOR("script", quorlock_atomic_eval(client, keys, 1, NULL, 0, NULL, NULL, &value));
    INVALID_FOR("argv", quorlock_atomic_eval(client, keys, 1, "return 1", 1, NULL, NULL, &value));
    INVALID_FOR("value", quorlock_atomic_eval(client, keys, 1, "return 1", 0, NULL, NULL, NULL));
    INVALID_FOR("client", quorlock_atomic_fenced_get(NULL, "k", 1, &value));
    INVALID_FOR("key", quorlock_atomic_fenced_get(client, NULL, 1, &value));
    INVALID_FOR("value", quorlock_atomic_fenced_get(client, "k", 1, NULL));
    INVALID_FOR("keys", quorlock_atomic_fenced_update(client, NULL, 1, 1, "return 1", 0, NULL, NULL, &value));
    INVALID_FOR("keys[1]", quorlock_atomic_fenced_update(client, keys, 2, 1, "return 1", 0, NULL, NULL, &value));
    INVALID_FOR("script", quorlock_atomic_fenced_update(client, keys, 1, 1, NULL, 0, NULL, NULL, &value));
    INVALID_FOR("argv", quorlock_atomic_fenced_update(client, keys, 1, 1, "return 1", 1, NULL, NULL, &value));
    INVALID_FOR("argv[0]", quorlock_atomic_fenced_update(client, keys, 1, 1, "return 1", 1, none, NULL, &value));
    INVALID_FOR("value", quorlock_atomic_fenced_update(client, keys, 1, 1, "return 1", 0, NULL, NULL, NULL));

    quorlock_transaction *tx = NULL, *no_tx = (quorlock_transaction *)-1;
    INVALID_FOR("client", quorlock_transaction_begin(NULL, keys, 1, NULL, &no_tx));
    CHECK(no_tx == NULL);
    INVALID_FOR("keys", quorlock_transaction_begin(client, NULL, 1, NULL, &no_tx));
    INVALID_FOR("keys[1]", quorlock_transaction_begin(client, keys, 2, NULL, &no_tx));
    INVALID_FOR("transaction", quorlock_transaction_begin(client, keys, 1, NULL, NULL));
    GIVES(OK, quorlock_transaction_begin(client, keys, 1, NULL, &tx));
    INVALID_FOR("transaction", quorlock_transaction_attempt(NULL));
    GIVES(OK, quorlock_transaction_attempt(tx));
    INVALID_FOR("transaction", quorlock_transaction_get(NULL, "n", &value));
    INVALID_FOR("key", quorlock_transaction_get(tx, NULL, &value));
    INVALID_FOR("value", quorlock_transaction_get(tx, "n", NULL));
    INVALID_FOR("transaction", quorlock_transaction_read(NULL, 2, get, NULL, &value));
    INVALID_FOR("argv", quorlock_transaction_read(tx, 2, NULL, NULL, &value));
    INVALID_FOR("argv[1]", quorlock_transaction_read(tx, 2, keys, NULL, &value));
    INVALID_FOR("value", quorlock_transaction_read(tx, 2, get, NULL, NULL));
    GIVES(INVALID, quorlock_transaction_read(tx, 1, get, too_long, &value));
    CHECK(error_says("argv[0]") && value == NULL);
    INVALID_FOR("transaction", quorlock_transaction_queue(NULL, 2, get, NULL));
    INVALID_FOR("argv", quorlock_transaction_queue(tx, 2, NULL, NULL));
    INVALID_FOR("argv[0]", quorlock_transaction_queue(tx, 1, none, NULL));
    GIVES(INVALID, quorlock_transaction_queue(tx, 0, NULL, NULL));
    INVALID_FOR("transaction", quorlock_transaction_commit(NULL, &applied));
    INVALID_FOR("committed", quorlock_transaction_commit(tx, NULL));
    INVALID_FOR("transaction", quorlock_transaction_discard(NULL));
    CHECK(quorlock_transaction_attempts(NULL) == 0 && quorlock_transaction_attempts(tx) == 1);
    GIVES(OK, quorlock_transaction_commit(tx, &applied)); /* nothing was queued */
    quorlock_transaction_free(tx);
    quorlock_transaction_free(NULL);

    quorlock_replacement *new = NULL, *no_new = (quorlock_replacement *)-1;
    uint64_t size = 1;
    INVALID_FOR("client", quorlock_replacement_begin(NULL, "k", QUORLOCK_KIND_LIST, 0, &no_new));
    CHECK(no_new == NULL);
    INVALID_FOR("key", quorlock_replacement_begin(client, NULL, QUORLOCK_KIND_LIST, 0, &no_new));
    INVALID_FOR("replacement", quorlock_replacement_begin(client, "k", QUORLOCK_KIND_LIST, 0, NULL));
    GIVES(OK, quorlock_replacement_begin(client, "k", QUORLOCK_KIND_LIST, 0, &new));
    INVALID_FOR("replacement", quorlock_replacement_add(NULL, keys, NULL, 1, &size));
    CHECK(size == 0);
    INVALID_FOR("parts", quorlock_replacement_add(new, NULL, NULL, 1, &size));
    INVALID_FOR("parts[1]", quorlock_replacement_add(new, keys, NULL, 2, &size));
    GIVES(OK, quorlock_replacement_add(new, NULL, NULL, 0, NULL));
    INVALID_FOR("replacement", quorlock_replacement_commit(NULL, &size));
    GIVES(OK, quorlock_replacement_commit(new, NULL));
    INVALID_FOR("replacement", quorlock_replacement_discard(NULL));
    quorlock_replacement_free(new);
    quorlock_replacement_free(NULL);

    size_t len = 1;
    CHECK(quorlock_value_type(NULL) == QUORLOCK_TYPE_NIL && error_says("value = NULL"));
    CHECK(quorlock_value_integer(NULL) == 0 && quorlock_value_bytes(NULL, &len) == NULL && len == 0);
    CHECK(quorlock_value_count(NULL) == 0 && quorlock_value_item(NULL, 0) == NULL);
    quorlock_value_free(NULL);

    quorlock_fence_gate *gate = NULL;
    INVALID_FOR("gate", quorlock_fence_gate_new(1, NULL));
    GIVES(OK, quorlock_fence_gate_new(1, &gate));
    INVALID_FOR("gate", quorlock_fence_gate_admit(NULL, "a", 1));
    INVALID_FOR("resource", quorlock_fence_gate_admit(gate, NULL, 1));
    quorlock_fence_gate_free(gate);
    quorlock_fence_gate_free(NULL);

    quorlock_call *call;
    INVALID_FOR("client", quorlock_client_acquire_start(NULL, "a", NULL, &call));
    INVALID_FOR("client", quorlock_client_acquire_all_start(NULL, (const char *[]){"a"}, 1, NULL, &call));
    INVALID_FOR("client", quorlock_client_acquire_permits_start(NULL, "a", 1, 1, NULL, &call));
    INVALID_FOR("client", quorlock_client_acquire_read_start(NULL, "a", NULL, &call));
    INVALID_FOR("client", quorlock_client_acquire_write_start(NULL, "a", NULL, &call));
    INVALID_FOR("election", quorlock_election_campaign_start(NULL, &call));
    INVALID_FOR("job", quorlock_run_once_begin_start(NULL, &call));
    INVALID_FOR("rate_limit", quorlock_rate_limit_acquire_start(NULL, 1, 0, &call));
    INVALID_FOR("lease", quorlock_lease_wait_lost_start(NULL, &call));
    INVALID_FOR("lease", quorlock_lease_wait_wanted_start(NULL, &call));
    INVALID_FOR("lease", quorlock_lease_release_start(NULL, &call));
    INVALID_FOR("call", quorlock_call_fd(NULL, &(int){0}));
    INVALID_FOR("call", quorlock_call_finish(NULL, NULL));
    INVALID_FOR("name", quorlock_client_acquire_start(client, NULL, NULL, &call));
    INVALID_FOR("call", quorlock_client_acquire_start(client, "a", NULL, NULL));
    INVALID_FOR("fd", quorlock_call_fd(NULL, NULL));
    quorlock_call_cancel(NULL);
    CHECK(quorlock_client_prometheus(NULL, NULL, 0, NULL, 0) == 0 && error_says("client = NULL"));
    CHECK(quorlock_client_prometheus(client, NULL, 1, NULL, 0) == 0 && error_says("labels = NULL"));
    INVALID_FOR("name", quorlock_memory_expire("a", NULL));
    INVALID_FOR("server", quorlock_memory_expire(NULL, "a"));
    INVALID_FOR("server", quorlock_memory_freeze(NULL));
    INVALID_FOR("server", quorlock_memory_thaw(NULL));
    INVALID_FOR("server", quorlock_memory_drop_answers(NULL, 0));
    INVALID_FOR("server", quorlock_memory_clock_forward(NULL, 0));
    INVALID_FOR("server", quorlock_memory_clock_back(NULL, 0));
    INVALID_FOR("server", quorlock_memory_reset(NULL));
}

static void null_for_rate_limits(quorlock_client *client) {
    quorlock_rate rate = QUORLOCK_RATE_INIT;
    rate.limit = 1;
    rate.per_ms = 1000;
    quorlock_rate_limit *limit = NULL, *none = (quorlock_rate_limit *)-1;
    quorlock_decision decision;
    INVALID_FOR("rate", quorlock_rate_init_strict(NULL));
    INVALID_FOR("client", quorlock_rate_limit_new(NULL, "a", &rate, &limit));
    INVALID_FOR("name", quorlock_rate_limit_new(client, NULL, &rate, &limit));
    INVALID_FOR("rate", quorlock_rate_limit_new(client, "a", NULL, &limit));
    INVALID_FOR("rate_limit", quorlock_rate_limit_new(client, "a", &rate, NULL));
    GIVES(OK, quorlock_rate_limit_new(client, "a", &rate, &limit));
    INVALID_FOR("rate_limit", quorlock_rate_limit_take(NULL, 1, &decision));
    INVALID_FOR("decision", quorlock_rate_limit_take(limit, 1, NULL));
    INVALID_FOR("rate_limit", quorlock_rate_limit_acquire(NULL, 1, 0, &decision));
    GIVES(OK, quorlock_rate_limit_acquire(limit, 1, 0, NULL));
    INVALID_FOR("rate_limit", quorlock_rate_limit_peek(NULL, &decision));
    INVALID_FOR("decision", quorlock_rate_limit_peek(limit, NULL));
    INVALID_FOR("rate_limit", quorlock_rate_limit_reset(NULL));
    INVALID_FOR("rate_limit", quorlock_rate_limit_give_back(NULL, 1));
    INVALID_FOR("rate_limit", quorlock_rate_limit_plus(NULL, limit, 1, &none));
    CHECK(none == NULL);
    INVALID_FOR("other", quorlock_rate_limit_plus(limit, NULL, 1, &none));
    INVALID_FOR("both", quorlock_rate_limit_plus(limit, limit, 1, NULL));
    quorlock_rate_limit_free(limit);
    quorlock_rate_limit_free(NULL);
}

static void null_for_leases_of_other_kinds(quorlock_client *client) {
    const char *names[] = {"b", "c", NULL};
    quorlock_lock_options options = lock_options(30000, 0);
    quorlock_lease *lease = NULL, *none = (quorlock_lease *)-1;
    INVALID_FOR("client", quorlock_client_acquire_all(NULL, names, 2, &options, &none));
    CHECK(none == NULL);
    INVALID_FOR("names", quorlock_client_acquire_all(client, NULL, 2, &options, &none));
    INVALID_FOR("names[2]", quorlock_client_acquire_all(client, names, 3, &options, &none));
    INVALID_FOR("lease", quorlock_client_acquire_all(client, names, 2, &options, NULL));
    GIVES(INVALID, quorlock_client_acquire_all(client, names, 0, &options, &none));
    GIVES(OK, quorlock_client_acquire_all(client, names, 2, NULL, &lease));
    CHECK(quorlock_lease_name_at(NULL, 0, NULL, 0) == 0 && quorlock_lease_name_at(lease, 1, NULL, 5) == 1);
    CHECK(quorlock_lease_name_at(lease, 2, NULL, 5) == 0 && quorlock_lease_name_at(lease, SIZE_MAX, NULL, 5) == 0);
    quorlock_lease_free(lease);

    INVALID_FOR("client", quorlock_client_acquire_permit(NULL, "b", 1, &options, &none));
    INVALID_FOR("name", quorlock_client_acquire_permit(client, NULL, 1, &options, &none));
    INVALID_FOR("lease", quorlock_client_acquire_permit(client, "b", 1, &options, NULL));
    INVALID_FOR("client", quorlock_client_acquire_permits(NULL, "b", 1, 1, &options, &none));
    INVALID_FOR("name", quorlock_client_acquire_permits(client, NULL, 1, 1, &options, &none));
    INVALID_FOR("lease", quorlock_client_acquire_permits(client, "b", 1, 1, &options, NULL));
    uint32_t available = 1;
    INVALID_FOR("client", quorlock_client_available(NULL, "b", 1, &available));
    CHECK(available == 0);
    INVALID_FOR("name", quorlock_client_available(client, NULL, 1, &available));
    INVALID_FOR("available", quorlock_client_available(client, "b", 1, NULL));
    INVALID_FOR("client", quorlock_client_holders(NULL, "b", ignore_lock, NULL));
    INVALID_FOR("name", quorlock_client_holders(client, NULL, ignore_lock, NULL));
    INVALID_FOR("each", quorlock_client_holders(client, "b", NULL, NULL));

    INVALID_FOR("client", quorlock_client_acquire_read(NULL, "b", &options, &none));
    INVALID_FOR("name", quorlock_client_acquire_read(client, NULL, &options, &none));
    INVALID_FOR("lease", quorlock_client_acquire_read(client, "b", &options, NULL));
    quorlock_client *nested;
    INVALID_FOR("client", quorlock_client_acquire_within(NULL, NULL, "b", &options, &none));
    INVALID_FOR("outer", quorlock_client_acquire_within(client, NULL, "b", &options, &none));
    INVALID_FOR("name", quorlock_client_acquire_within(client, NULL, NULL, &options, &none));
    INVALID_FOR("lease", quorlock_client_acquire_within(client, NULL, "b", &options, NULL));
    INVALID_FOR("client", quorlock_client_within(NULL, NULL, &nested));
    INVALID_FOR("outer", quorlock_client_within(client, NULL, &nested));
    INVALID_FOR("nested", quorlock_client_within(client, NULL, NULL));
    INVALID_FOR("client", quorlock_client_acquire_reentrant(NULL, "b", &options, &none));
    INVALID_FOR("name", quorlock_client_acquire_reentrant(client, NULL, &options, &none));
    INVALID_FOR("lease", quorlock_client_acquire_reentrant(client, "b", &options, NULL));
    INVALID_FOR("client", quorlock_client_acquire_read_reentrant(NULL, "b", &options, &none));
    INVALID_FOR("name", quorlock_client_acquire_read_reentrant(client, NULL, &options, &none));
    INVALID_FOR("lease", quorlock_client_acquire_read_reentrant(client, "b", &options, NULL));
    INVALID_FOR("client", quorlock_client_acquire_write_reentrant(NULL, "b", &options, &none));
    INVALID_FOR("name", quorlock_client_acquire_write_reentrant(client, NULL, &options, &none));
    INVALID_FOR("lease", quorlock_client_acquire_write_reentrant(client, "b", &options, NULL));
    INVALID_FOR("client", quorlock_client_acquire_all_reentrant(NULL, (const char *[]){"b"}, 1, &options, &none));
    INVALID_FOR("names", quorlock_client_acquire_all_reentrant(client, NULL, 1, &options, &none));
    INVALID_FOR("lease", quorlock_client_acquire_all_reentrant(client, (const char *[]){"b"}, 1, &options, NULL));
    INVALID_FOR("client", quorlock_client_acquire_write(NULL, "b", &options, &none));
    INVALID_FOR("name", quorlock_client_acquire_write(client, NULL, &options, &none));
    INVALID_FOR("lease", quorlock_client_acquire_write(client, "b", &options, NULL));
    GIVES(OK, quorlock_client_acquire_write(client, "b", NULL, &lease));
    none = (quorlock_lease *)-1;
    INVALID_FOR("lease", quorlock_lease_downgrade(NULL, &none));
    CHECK(none == NULL);
    INVALID_FOR("reader", quorlock_lease_downgrade(lease, NULL));
    GIVES(OK, quorlock_lease_release(lease));
    quorlock_lease_free(lease);
}

static void null_for_elections_and_jobs(quorlock_client *client) {
    quorlock_election *election = NULL, *no_election = (quorlock_election *)-1;
    quorlock_lease *lease = NULL, *none = (quorlock_lease *)-1;
    uint64_t term = 1;
    char label[QUORLOCK_LABEL_SIZE] = "x";
    INVALID_FOR("client", quorlock_election_new(NULL, "b", NULL, 0, &no_election));
    CHECK(no_election == NULL);
    INVALID_FOR("name", quorlock_election_new(client, NULL, NULL, 0, &no_election));
    INVALID_FOR("election", quorlock_election_new(client, "b", NULL, 0, NULL));
    GIVES(OK, quorlock_election_new(client, "b", NULL, 0, &election));
    INVALID_FOR("election", quorlock_election_campaign(NULL, &none));
    CHECK(none == NULL);
    INVALID_FOR("lease", quorlock_election_campaign(election, NULL));
    INVALID_FOR("election", quorlock_election_leader(NULL, &term, label, sizeof label));
    CHECK(term == 0 && label[0] == 0);
    INVALID_FOR("term", quorlock_election_leader(election, NULL, label, sizeof label));
    GIVES(OK, quorlock_election_leader(election, &term, NULL, 0));
    INVALID_FOR("election", quorlock_election_watch(NULL, &term, label, sizeof label));
    INVALID_FOR("term", quorlock_election_watch(election, NULL, label, sizeof label));
    GIVES(OK, quorlock_election_watch(election, &term, NULL, 0));
    quorlock_election_free(election);
    quorlock_election_free(NULL);

    quorlock_run_once *job = NULL, *no_job = (quorlock_run_once *)-1;
    quorlock_value *value = (quorlock_value *)-1;
    INVALID_FOR("client", quorlock_run_once_new(NULL, "b", NULL, 60000, 0, 0, &no_job));
    CHECK(no_job == NULL);
    INVALID_FOR("name", quorlock_run_once_new(client, NULL, NULL, 60000, 0, 0, &no_job));
    INVALID_FOR("job", quorlock_run_once_new(client, "b", NULL, 60000, 0, 0, NULL));
    INVALID_FOR("job", quorlock_run_once_set_max_attempts(NULL, 1));
    GIVES(OK, quorlock_run_once_new(client, "b", NULL, 60000, 0, 0, &job));
    none = (quorlock_lease *)-1;
    INVALID_FOR("job", quorlock_run_once_begin(NULL, &none, &value));
    CHECK(none == NULL && value == NULL);
    INVALID_FOR("lease", quorlock_run_once_begin(job, NULL, &value));
    GIVES(OK, quorlock_run_once_begin(job, &lease, NULL));
    INVALID_FOR("job", quorlock_run_once_finish(NULL, lease, NULL, 0));
    INVALID_FOR("lease", quorlock_run_once_finish(job, NULL, NULL, 0));
    INVALID_FOR("result", quorlock_run_once_finish(job, lease, NULL, 1));
    INVALID_FOR("job", quorlock_run_once_result(NULL, &value));
    INVALID_FOR("result", quorlock_run_once_result(job, NULL));
    INVALID_FOR("job", quorlock_run_once_forget(NULL));
    GIVES(OK, quorlock_run_once_finish(job, lease, NULL, 0));
    quorlock_lease_free(lease);
    GIVES(OK, quorlock_run_once_begin(job, &lease, NULL)); /* it has run */
    CHECK(lease == NULL);
    quorlock_run_once_free(job);
    quorlock_run_once_free(NULL);
}

static void o67_null_in_each_place(void) {
    char *url = strdup(ask("server"));
    const char *urls[] = {url, NULL};
    quorlock_client *client = patient_client(url), *no_client;
    quorlock_lease *lease = take(client, "a", lock_options(30000, 10000)), *no_lease;
    quorlock_lock_options options = lock_options(30000, 0);

    INVALID_FOR("options", quorlock_lock_options_init(NULL));
    INVALID_FOR("options", quorlock_client_options_init(NULL));
    INVALID_FOR("credentials", quorlock_credentials_set(NULL, "app", "password"));
    INVALID_FOR("options", quorlock_transaction_options_init(NULL));

    INVALID_FOR("urls", quorlock_client_new(NULL, 1, NULL, &no_client));
    INVALID_FOR("urls[1]", quorlock_client_new(urls, 2, NULL, &no_client));
    INVALID_FOR("client", quorlock_client_new(urls, 1, NULL, NULL));
    GIVES(INVALID, quorlock_client_new(urls, 0, NULL, &no_client));
    CHECK(no_client == NULL);
    no_client = (quorlock_client *)-1;
    INVALID_FOR("client", quorlock_client_for_request(NULL, &no_client));
    CHECK(no_client == NULL);
    INVALID_FOR("request", quorlock_client_for_request(client, NULL));
    INVALID_FOR("error", quorlock_last_error(NULL, NULL));
    INVALID_FOR("client", quorlock_client_acquire(NULL, "b", &options, &no_lease));
    INVALID_FOR("name", quorlock_client_acquire(client, NULL, &options, &no_lease));
    INVALID_FOR("lease", quorlock_client_acquire(client, "b", &options, NULL));
    INVALID_FOR("client", quorlock_client_acquire_n(NULL, "b", 1, &options, &no_lease));
    INVALID_FOR("name", quorlock_client_acquire_n(client, NULL, 1, &options, &no_lease));
    INVALID_FOR("lease", quorlock_client_acquire_n(client, "b", 1, &options, NULL));
    GIVES(INVALID, quorlock_client_acquire_n(client, "b", 0, &options, &no_lease));
    INVALID_FOR("client", quorlock_client_try_acquire(NULL, "b", &options, &no_lease));
    INVALID_FOR("name", quorlock_client_try_acquire(client, NULL, &options, &no_lease));
    INVALID_FOR("lease", quorlock_client_try_acquire(client, "b", &options, NULL));
    CHECK(no_lease == NULL);
    INVALID_FOR("client", quorlock_client_ping(NULL, 0, ignore_ping, NULL));
    INVALID_FOR("each", quorlock_client_ping(client, 0, NULL, NULL));
    INVALID_FOR("client", quorlock_client_servers(NULL, 0, ignore_server, NULL));
    INVALID_FOR("each", quorlock_client_servers(client, 0, NULL, NULL));
    uint64_t fence;
    quorlock_stats stats;
    quorlock_rate_limit_stats limits;
    INVALID_FOR("client", quorlock_client_rate_limit_stats(NULL, &limits, sizeof limits));
    INVALID_FOR("stats", quorlock_client_rate_limit_stats(client, NULL, sizeof limits));
    INVALID_FOR("client", quorlock_client_inspect(NULL, "b", ignore_lock, NULL));
    INVALID_FOR("name", quorlock_client_inspect(client, NULL, ignore_lock, NULL));
    INVALID_FOR("found", quorlock_client_inspect(client, "b", NULL, NULL));
    INVALID_FOR("client", quorlock_client_break_lock(NULL, "b", &fence));
    INVALID_FOR("name", quorlock_client_break_lock(client, NULL, &fence));
    INVALID_FOR("fence", quorlock_client_break_lock(client, "b", NULL));
    INVALID_FOR("client", quorlock_client_adopt(NULL, "b", &no_lease));
    INVALID_FOR("export", quorlock_client_adopt(client, NULL, &no_lease));
    INVALID_FOR("lease", quorlock_client_adopt(client, "b", NULL));
    char export[QUORLOCK_EXPORT_SIZE];
    INVALID_FOR("lease", quorlock_lease_export(NULL, export, sizeof export));
    INVALID_FOR("buf", quorlock_lease_export(NULL, NULL, sizeof export));
    GIVES(INVALID, quorlock_lease_export(NULL, export, sizeof export - 1));
    INVALID_FOR("lease", quorlock_lease_claim_sql(NULL, "sqlite", export, sizeof export));
    INVALID_FOR("dialect", quorlock_lease_claim_sql(NULL, NULL, export, sizeof export));
    INVALID_FOR("buf", quorlock_lease_claim_sql(NULL, "sqlite", NULL, sizeof export));
    INVALID_FOR("client", quorlock_client_stats(NULL, &stats, sizeof stats, NULL, NULL));
    INVALID_FOR("stats", quorlock_client_stats(client, NULL, sizeof stats, NULL, NULL));
    INVALID_FOR("client", quorlock_client_close(NULL, 0));
    quorlock_client_interrupt(NULL);
    quorlock_client_free(NULL);

    CHECK(quorlock_lease_fence(NULL) == 0 && error_says("lease = NULL"));
    CHECK(quorlock_lease_name(NULL, NULL, 0) == 0 && quorlock_lease_name(lease, NULL, 5) == 1);
    CHECK(!quorlock_lease_held(NULL) && quorlock_lease_remaining_ms(NULL) == 0);
    CHECK(quorlock_lease_lost_reason(NULL) == QUORLOCK_REASON_NONE);
    INVALID_FOR("lease", quorlock_lease_ensure_held(NULL));
    INVALID_FOR("lease", quorlock_lease_confirm(NULL));
    uint32_t remaining = 1;
    INVALID_FOR("lease", quorlock_lease_extend(NULL, 30000, &remaining));
    CHECK(remaining == 0);
    GIVES(OK, quorlock_lease_extend(lease, 30000, NULL));
    quorlock_lost_reason reason = QUORLOCK_REASON_TAKEN;
    INVALID_FOR("lease", quorlock_lease_wait_lost(NULL, 0, &reason));
    CHECK(reason == QUORLOCK_REASON_NONE);
    GIVES(OK, quorlock_lease_wait_lost(lease, 0, NULL));
    bool is_wanted = true;
    INVALID_FOR("lease", quorlock_lease_wait_wanted(NULL, 0, &is_wanted));
    CHECK(!is_wanted);
    INVALID_FOR("wanted", quorlock_lease_wait_wanted(lease, 0, NULL));
    INVALID_FOR("lease", quorlock_lease_on_lost(NULL, ignore_loss, NULL));
    GIVES(OK, quorlock_lease_on_lost(lease, NULL, NULL));
    INVALID_FOR("lease", quorlock_lease_release(NULL));
    quorlock_lease_free(NULL);

    null_in_each_place_of_atomic(client);
    null_for_rate_limits(client);
    null_for_leases_of_other_kinds(client);
    null_for_elections_and_jobs(client);

    GIVES(OK, quorlock_set_log(NULL, NULL));
    GIVES(INVALID, quorlock_lease_release(NULL));
    CHECK(quorlock_last_error_message(NULL, 0) > 0 && quorlock_last_error_message(NULL, 10) > 0);
    CHECK(quorlock_last_error_name(NULL, 10) == 0);
    CHECK(quorlock_last_error_server_count() == 0);
    CHECK(quorlock_last_error_server_address(SIZE_MAX, NULL, 10) == 0);
    CHECK(quorlock_last_error_server_cause(0, NULL, 10) == 0);
    CHECK(quorlock_last_error_attempts() == 0 && quorlock_last_error_elapsed_ms() == 0);
    CHECK(quorlock_last_error_outcome() == QUORLOCK_OUTCOME_NONE && quorlock_last_error_current_fence() == 0);
    CHECK(quorlock_status_name(INT32_MIN) && quorlock_version());

    GIVES(OK, quorlock_lease_release(lease)); /* all of it did no harm */
    quorlock_lease_free(lease);
    quorlock_client_free(client);
    free(url);
}

/* The client that all handles of this test come from. */
static quorlock_client *request;

/* Whether a call is one on a handle that belongs to a request, and does more than free it. */
static bool for_the_request(const char *call) {
    const char *others[] = {"_init", "_free", "quorlock_value_", "quorlock_fence_gate_", "quorlock_last_error", "quorlock_client_new",
                            "quorlock_set_log", "quorlock_release_on_signal", "quorlock_memory_", "_start(NULL", "quorlock_call_",
                            "quorlock_credentials_"};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        if (strstr(call, others[i])) return false;
    return true;
}

/* Runs a call while every body panics; `says` is what the call must give. The request remembers it, if it is one of its own. */
#define PANICS(says)                                                                               \
    do {                                                                                           \
        static char reason_[20];                                                                   \
        quorlock_error told_ = QUORLOCK_ERROR_INIT;                                                \
        snprintf(reason_, sizeof reason_, "panic %d.", __LINE__);                                  \
        setenv("QUORLOCK_TEST_PANIC", reason_, 1);                                                 \
        bool as_expected = (says);                                                                 \
        unsetenv("QUORLOCK_TEST_PANIC");                                                           \
        CHECK(as_expected && #says);                                                               \
        CHECK(quorlock_last_error_status() == QUORLOCK_INTERNAL && error_says(reason_));           \
        GIVES(OK, quorlock_last_error(request, &told_));                                           \
        CHECK(!strstr(told_.message, reason_) == !for_the_request(#says) && #says);                \
    } while (0)

static void panic_in_each_body_of_atomic(quorlock_client *client) {
    const char *keys[] = {"n"}, *get[] = {"GET", "n"};
    int64_t a, b;
    bool applied;
    uint64_t size;
    quorlock_value *value = NULL, *no_value = NULL;
    quorlock_transaction *tx = NULL, *no_tx = NULL;
    quorlock_replacement *new = NULL, *no_new = NULL;
    quorlock_fence_gate *gate = NULL, *no_gate = NULL;
    PANICS(quorlock_atomic_compare_and_set(client, "k", NULL, 0, "a", 1, 0, &applied) == QUORLOCK_INTERNAL);
    PANICS(quorlock_atomic_decrement_if_at_least(client, "n", 1, 0, &a, &applied) == QUORLOCK_INTERNAL);
    PANICS(quorlock_atomic_increment_if_at_most(client, "n", 1, 0, &a, &applied) == QUORLOCK_INTERNAL);
    PANICS(quorlock_atomic_decrement_from(client, "n", 1, 0, 1, 0, &a, &applied) == QUORLOCK_INTERNAL);
    PANICS(quorlock_atomic_increment_from(client, "n", 1, 0, 1, 0, &a, &applied) == QUORLOCK_INTERNAL);
    PANICS(quorlock_atomic_transfer(client, "n", "m", 1, &a, &b, &applied) == QUORLOCK_INTERNAL);
    PANICS(quorlock_atomic_eval(client, keys, 1, "return 1", 0, NULL, NULL, &no_value) == QUORLOCK_INTERNAL);
    PANICS(quorlock_atomic_fenced_get(client, "k", 1, &no_value) == QUORLOCK_INTERNAL);
    PANICS(quorlock_atomic_fenced_set(client, "k", "a", 1, 1, 0) == QUORLOCK_INTERNAL);
    PANICS(quorlock_atomic_fenced_update(client, keys, 1, 1, "return 1", 0, NULL, NULL, &no_value) ==
           QUORLOCK_INTERNAL);

    GIVES(OK, quorlock_transaction_begin(client, keys, 1, NULL, &tx));
    PANICS(quorlock_transaction_begin(client, keys, 1, NULL, &no_tx) == QUORLOCK_INTERNAL);
    PANICS(quorlock_transaction_attempt(tx) == QUORLOCK_INTERNAL);
    GIVES(OK, quorlock_transaction_attempt(tx));
    PANICS(quorlock_transaction_get(tx, "n", &no_value) == QUORLOCK_INTERNAL);
    PANICS(quorlock_transaction_read(tx, 2, get, NULL, &no_value) == QUORLOCK_INTERNAL);
    PANICS(quorlock_transaction_queue(tx, 2, get, NULL) == QUORLOCK_INTERNAL);
    PANICS(quorlock_transaction_commit(tx, &applied) == QUORLOCK_INTERNAL);
    PANICS(quorlock_transaction_discard(tx) == QUORLOCK_INTERNAL);
    PANICS(quorlock_transaction_attempts(tx) == 0);
    GIVES(OK, quorlock_transaction_read(tx, 2, get, NULL, &value));
    GIVES(OK, quorlock_transaction_commit(tx, &applied));
    PANICS((quorlock_transaction_free(tx), true));

    PANICS(quorlock_value_type(value) == QUORLOCK_TYPE_NIL);
    PANICS(quorlock_value_integer(value) == 0);
    PANICS(quorlock_value_bytes(value, NULL) == NULL);
    PANICS(quorlock_value_count(value) == 0);
    PANICS(quorlock_value_item(value, 0) == NULL);
    PANICS((quorlock_value_free(value), true));

    GIVES(OK, quorlock_replacement_begin(client, "k", QUORLOCK_KIND_LIST, 0, &new));
    PANICS(quorlock_replacement_begin(client, "k", QUORLOCK_KIND_LIST, 0, &no_new) == QUORLOCK_INTERNAL);
    PANICS(quorlock_replacement_add(new, keys, NULL, 1, &size) == QUORLOCK_INTERNAL);
    PANICS(quorlock_replacement_commit(new, &size) == QUORLOCK_INTERNAL);
    PANICS(quorlock_replacement_discard(new) == QUORLOCK_INTERNAL);
    GIVES(OK, quorlock_replacement_commit(new, &size));
    PANICS((quorlock_replacement_free(new), true));

    GIVES(OK, quorlock_fence_gate_new(1, &gate));
    PANICS(quorlock_fence_gate_new(1, &no_gate) == QUORLOCK_INTERNAL);
    PANICS(quorlock_fence_gate_admit(gate, "a", 1) == QUORLOCK_INTERNAL);
    PANICS((quorlock_fence_gate_free(gate), true));
    quorlock_call *call;
    PANICS(quorlock_client_acquire_start(request, "a", NULL, &call) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_all_start(request, (const char *[]){"a"}, 1, NULL, &call) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_permits_start(request, "a", 1, 1, NULL, &call) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_read_start(request, "a", NULL, &call) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_write_start(request, "a", NULL, &call) == QUORLOCK_INTERNAL);
    PANICS(quorlock_election_campaign_start(NULL, &call) == QUORLOCK_INTERNAL);
    PANICS(quorlock_run_once_begin_start(NULL, &call) == QUORLOCK_INTERNAL);
    PANICS(quorlock_rate_limit_acquire_start(NULL, 1, 0, &call) == QUORLOCK_INTERNAL);
    PANICS(quorlock_lease_wait_lost_start(NULL, &call) == QUORLOCK_INTERNAL);
    PANICS(quorlock_lease_wait_wanted_start(NULL, &call) == QUORLOCK_INTERNAL);
    PANICS(quorlock_lease_release_start(NULL, &call) == QUORLOCK_INTERNAL);
    PANICS(quorlock_call_fd(NULL, &(int){0}) == QUORLOCK_INTERNAL);
    PANICS(quorlock_call_finish(NULL, NULL) == QUORLOCK_INTERNAL);
    PANICS((quorlock_call_cancel(NULL), true));
    PANICS(quorlock_client_rate_limit_stats(request, NULL, 0) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_prometheus(request, NULL, 0, NULL, 0) == 0);
    PANICS(quorlock_memory_expire("a", "a") == QUORLOCK_INTERNAL);
    PANICS(quorlock_memory_freeze("a") == QUORLOCK_INTERNAL);
    PANICS(quorlock_memory_thaw("a") == QUORLOCK_INTERNAL);
    PANICS(quorlock_memory_drop_answers("a", 0) == QUORLOCK_INTERNAL);
    PANICS(quorlock_memory_clock_forward("a", 0) == QUORLOCK_INTERNAL);
    PANICS(quorlock_memory_clock_back("a", 0) == QUORLOCK_INTERNAL);
    PANICS(quorlock_memory_reset("a") == QUORLOCK_INTERNAL);
    CHECK(no_value == NULL && no_tx == NULL && no_new == NULL && no_gate == NULL);
}

static void panic_in_each_body_of_rate_limits(quorlock_client *client) {
    quorlock_rate rate = QUORLOCK_RATE_INIT, other;
    rate.limit = 1;
    rate.per_ms = 1000;
    quorlock_rate_limit *limit = NULL, *none = NULL;
    quorlock_decision decision;
    PANICS(quorlock_rate_init_strict(&other) == QUORLOCK_INTERNAL);
    PANICS(quorlock_rate_limit_new(client, "a", &rate, &none) == QUORLOCK_INTERNAL);
    GIVES(OK, quorlock_rate_limit_new(client, "a", &rate, &limit));
    PANICS(quorlock_rate_limit_take(limit, 1, &decision) == QUORLOCK_INTERNAL);
    PANICS(quorlock_rate_limit_acquire(limit, 1, 0, &decision) == QUORLOCK_INTERNAL);
    PANICS(quorlock_rate_limit_peek(limit, &decision) == QUORLOCK_INTERNAL);
    PANICS(quorlock_rate_limit_reset(limit) == QUORLOCK_INTERNAL);
    PANICS(quorlock_rate_limit_give_back(limit, 1) == QUORLOCK_INTERNAL);
    PANICS(quorlock_rate_limit_plus(limit, limit, 1, &none) == QUORLOCK_INTERNAL);
    PANICS((quorlock_rate_limit_free(limit), true));
    CHECK(none == NULL);
}

static void panic_in_each_body_of_uses(quorlock_client *client) {
    const char *names[] = {"b", "c"};
    quorlock_lease *lease = NULL, *none = NULL;
    quorlock_election *election = NULL, *no_election = NULL;
    quorlock_run_once *job = NULL, *no_job = NULL;
    quorlock_value *value = NULL;
    uint64_t term;
    uint32_t available;
    PANICS(quorlock_client_acquire_all(client, names, 2, NULL, &none) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_permit(client, "b", 1, NULL, &none) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_permits(client, "b", 1, 1, NULL, &none) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_available(client, "b", 1, &available) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_holders(client, "b", ignore_lock, NULL) == QUORLOCK_INTERNAL);
    quorlock_client *nested;
    PANICS(quorlock_client_acquire_within(client, NULL, "b", NULL, &none) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_within(client, NULL, &nested) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_reentrant(client, "b", NULL, &none) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_read_reentrant(client, "b", NULL, &none) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_write_reentrant(client, "b", NULL, &none) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_all_reentrant(client, (const char *[]){"b"}, 1, NULL, &none) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_read(client, "b", NULL, &none) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_write(client, "b", NULL, &none) == QUORLOCK_INTERNAL);
    GIVES(OK, quorlock_client_acquire_write(client, "b", NULL, &lease));
    PANICS(quorlock_lease_name_at(lease, 0, NULL, 0) == 0);
    PANICS(quorlock_lease_downgrade(lease, &none) == QUORLOCK_INTERNAL);
    quorlock_lease_free(lease);

    PANICS(quorlock_election_new(client, "b", NULL, 0, &no_election) == QUORLOCK_INTERNAL);
    GIVES(OK, quorlock_election_new(client, "b", NULL, 0, &election));
    PANICS(quorlock_election_campaign(election, &none) == QUORLOCK_INTERNAL);
    PANICS(quorlock_election_leader(election, &term, NULL, 0) == QUORLOCK_INTERNAL);
    PANICS(quorlock_election_watch(election, &term, NULL, 0) == QUORLOCK_INTERNAL);
    PANICS((quorlock_election_free(election), true));

    PANICS(quorlock_run_once_new(client, "b", NULL, 0, 0, 0, &no_job) == QUORLOCK_INTERNAL);
    GIVES(OK, quorlock_run_once_new(client, "b", NULL, 0, 0, 0, &job));
    PANICS(quorlock_run_once_set_max_attempts(job, 1) == QUORLOCK_INTERNAL);
    PANICS(quorlock_run_once_begin(job, &none, &value) == QUORLOCK_INTERNAL);
    GIVES(OK, quorlock_run_once_begin(job, &lease, NULL));
    PANICS(quorlock_run_once_finish(job, lease, NULL, 0) == QUORLOCK_INTERNAL);
    PANICS(quorlock_run_once_result(job, &value) == QUORLOCK_INTERNAL);
    PANICS(quorlock_run_once_forget(job) == QUORLOCK_INTERNAL);
    quorlock_lease_free(lease);
    PANICS((quorlock_run_once_free(job), true));
    CHECK(none == NULL && no_election == NULL && no_job == NULL && value == NULL);
}

#include "null_scheduled.h"

static void o67_panic_in_each_body(void) {
    const char *url = strdup(ask("server"));
    quorlock_client *whole = patient_client(url), *client = NULL, *no_client = NULL;
    GIVES(OK, quorlock_client_for_request(whole, &client));
    request = client;
    quorlock_lease *lease = take(client, "a", lock_options(30000, 10000)), *no_lease = NULL;
    quorlock_lock_options options;
    quorlock_client_options client_options;
    quorlock_transaction_options transaction_options;
    quorlock_lost_reason reason;
    uint32_t remaining;
    char text[100];

    PANICS(quorlock_lock_options_init(&options) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_options_init(&client_options) == QUORLOCK_INTERNAL);
    PANICS(quorlock_credentials_set(NULL, "app", "password") == QUORLOCK_INTERNAL);
    PANICS(quorlock_transaction_options_init(&transaction_options) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_new(&url, 1, NULL, &no_client) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_for_request(client, &no_client) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire(client, "b", NULL, &no_lease) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_acquire_n(client, "b", 1, NULL, &no_lease) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_try_acquire(client, "b", NULL, &no_lease) == QUORLOCK_INTERNAL);
    CHECK(no_client == NULL && no_lease == NULL);
    PANICS(quorlock_client_ping(client, 1000, ignore_ping, NULL) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_servers(client, 1000, ignore_server, NULL) == QUORLOCK_INTERNAL);
    PANICS(quorlock_client_close(client, 0) == QUORLOCK_INTERNAL);
    panic_in_each_body_of_atomic(client);
    panic_in_each_body_of_rate_limits(client);
    panic_in_each_body_of_uses(client);
    panic_in_each_body_of_scheduled_jobs(client);
    PANICS((quorlock_client_interrupt(client), true));
    PANICS(quorlock_lease_fence(lease) == 0);
    PANICS(quorlock_lease_name(lease, text, sizeof text) == 0);
    PANICS(!quorlock_lease_held(lease));
    PANICS(quorlock_lease_remaining_ms(lease) == 0);
    PANICS(quorlock_lease_lost_reason(lease) == QUORLOCK_REASON_NONE);
    PANICS(quorlock_lease_ensure_held(lease) == QUORLOCK_INTERNAL);
    PANICS(quorlock_lease_confirm(lease) == QUORLOCK_INTERNAL);
    PANICS(quorlock_lease_extend(lease, 30000, &remaining) == QUORLOCK_INTERNAL);
    PANICS(quorlock_lease_wait_lost(lease, 0, &reason) == QUORLOCK_INTERNAL);
    PANICS(quorlock_lease_wait_wanted(lease, 0, NULL) == QUORLOCK_INTERNAL);
    PANICS(quorlock_lease_on_lost(lease, ignore_loss, NULL) == QUORLOCK_INTERNAL);
    PANICS(quorlock_lease_release(lease) == QUORLOCK_INTERNAL);
    PANICS(quorlock_set_log(NULL, NULL) == QUORLOCK_INTERNAL);
    PANICS(quorlock_release_on_signal() == QUORLOCK_INTERNAL);
    quorlock_error error = QUORLOCK_ERROR_INIT;
    PANICS(quorlock_last_error(client, &error) == QUORLOCK_INTERNAL);
    PANICS(quorlock_last_error_message(text, sizeof text) == 0);
    PANICS(quorlock_last_error_status() == QUORLOCK_INTERNAL);
    PANICS(quorlock_last_error_name(text, sizeof text) == 0);
    PANICS(quorlock_last_error_attempts() == 0);
    PANICS(quorlock_last_error_elapsed_ms() == 0);
    PANICS(quorlock_last_error_outcome() == QUORLOCK_OUTCOME_NONE);
    PANICS(quorlock_last_error_current_fence() == 0);
    PANICS(quorlock_last_error_server_count() == 0);
    PANICS(quorlock_last_error_server_address(0, text, sizeof text) == 0);
    PANICS(quorlock_last_error_server_cause(0, text, sizeof text) == 0);

    GIVES(OK, quorlock_lease_ensure_held(lease)); /* nothing of it reached the lease, and the library goes on */
    GIVES(OK, quorlock_lease_release(lease));
    PANICS((quorlock_lease_free(lease), true));
    lease = take(client, "c", lock_options(30000, 10000));
    quorlock_lease_free(lease);
    PANICS((quorlock_client_free(whole), true));
    quorlock_client_free(client);
}

static const test_case cases[] = {CASE(o67_null_in_each_place), CASE(null_for_scheduled_jobs)};
static const test_case panic_cases[] = {CASE(o67_panic_in_each_body)};

int main(int argc, char **argv) {
    bool panic = argc > 1 && strcmp(argv[1], "panic") == 0;
    return run_cases(panic ? panic_cases : cases, panic ? 1 : 2, 1, argv);
}
