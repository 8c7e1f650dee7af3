/* quorlock_lease_abandon, for finalizers: the lease stays held, and the call never blocks. */
#include "testbed.h"
#include <stdatomic.h>

enum { LIMIT_MS = 60000, LONG_TTL_MS = 600000 };

static quorlock_lease *hold(quorlock_client *client, const char *name) { return take(client, name, lock_options(LONG_TTL_MS, LIMIT_MS)); }

static bool is_taken(const char *name) { return ASK_NUMBER("cmd 0 EXISTS lock:{%s}", name) == 1; }

static void an_abandoned_lease_without_renewal_expires_with_its_ttl(void) {
    quorlock_client *client = quick_client(ask("servers 1"));
    quorlock_lock_options options = lock_options(1500, LIMIT_MS);
    options.renew = 0;
    double before = now_ms();
    quorlock_lease_abandon(take(client, "a", options));
    quorlock_lease_free(take(client, "a", lock_options(LONG_TTL_MS, LIMIT_MS)));
    CHECK(now_ms() - before >= 1490);
    quorlock_client_free(client);
}

static void an_abandoned_lease_is_renewed_until_its_client_closes(void) {
    quorlock_client *client = patient_client(ask("servers 1"));
    quorlock_lease_abandon(take(client, "a", lock_options(4000, LIMIT_MS)));
    UNTIL(LIMIT_MS, ASK_NUMBER("cmd 0 PTTL lock:{a}") < 3500);
    UNTIL(LIMIT_MS, ASK_NUMBER("cmd 0 PTTL lock:{a}") > 3500);
    GIVES(OK, quorlock_client_close(client, 0));
    UNTIL(LIMIT_MS, !is_taken("a"));
    quorlock_client_free(client);
}

static int abandon_and_exit(void *url) {
    quorlock_client *open = patient_client(url), *closed = patient_client(url), *freed = patient_client(url);
    quorlock_lease *outer = hold(open, "nested"), *inner, *several;
    quorlock_lock_options options = lock_options(LONG_TTL_MS, LIMIT_MS);
    GIVES(OK, quorlock_client_acquire_within(open, outer, "nested", NULL, &inner));
    quorlock_lease_abandon(outer);
    CHECK(quorlock_lease_held(inner));
    GIVES(OK, quorlock_client_acquire_all(open, (const char *[]){"x", "y"}, 2, &options, &several));
    quorlock_lease_abandon(several);
    quorlock_lease_abandon(hold(open, "open")), quorlock_lease_abandon(hold(closed, "closed")), quorlock_lease_abandon(hold(freed, "freed"));
    GIVES(OK, quorlock_client_close(closed, 0));
    quorlock_client_free(freed);

    /* A finalizer that runs after the release changes nothing, so the exit releases this lock. */
    outer = hold(open, "forgotten");
    GIVES(OK, quorlock_client_acquire_within(open, outer, "forgotten", NULL, &inner));
    GIVES(OK, quorlock_lease_release(inner));
    quorlock_lease_abandon(inner);
    return 0;
}

static void neither_exit_nor_close_releases_an_abandoned_lock(void) {
    char *url = strdup(ask("servers 1"));
    CHECK(child_wait(child_start(abandon_and_exit, url), LIMIT_MS) == 0);
    UNTIL(LIMIT_MS, !is_taken("forgotten"));
    CHECK(is_taken("open") && is_taken("closed") && is_taken("freed") && is_taken("nested") && is_taken("x") && is_taken("y"));
    free(url);
}

static void the_last_nested_lease_does_not_release_an_abandoned_lock(void) {
    quorlock_client *client = patient_client(ask("servers 1"));
    quorlock_lease *outer = hold(client, "a"), *inner;
    GIVES(OK, quorlock_client_acquire_within(client, outer, "a", NULL, &inner));
    quorlock_lease_abandon(inner);
    GIVES(OK, quorlock_lease_release(outer));
    quorlock_lease_free(outer);
    GIVES(OK, quorlock_client_close(client, 0)); /* waits for releases in the background */
    CHECK(is_taken("a"));
    quorlock_client_free(client);
}

static void a_pending_call_does_not_release_an_abandoned_lock(void) {
    quorlock_client *client = patient_client(ask("servers 1"));
    quorlock_lease *lease = hold(client, "a");
    quorlock_call *call;
    GIVES(PENDING, quorlock_lease_wait_lost(quorlock_lease_async(lease, &call, &call), QUORLOCK_FOREVER, NULL));
    quorlock_lease_abandon(lease);
    GIVES(OK, quorlock_client_close(client, 0));
    GIVES(OK, quorlock_call_finish(call, NULL));
    CHECK(is_taken("a"));
    quorlock_client_free(client);
}

static atomic_int stage;

static void hang(void *unused, int reason) {
    (void)unused, (void)reason;
    stage = 1;
    UNTIL(LIMIT_MS, stage == 2);
    stage = 3;
}

static void abandoning_waits_for_neither_a_callback_nor_a_server(void) {
    quorlock_client *client = patient_client(ask("servers 1"));
    quorlock_lease *lost = hold(client, "a"), *held = hold(client, "b");
    GIVES(OK, quorlock_lease_on_lost(lost, hang, NULL));
    quorlock_call *call;
    GIVES(PENDING, quorlock_lease_wait_lost(quorlock_lease_async(lost, &call, &call), QUORLOCK_FOREVER, NULL));
    ask("cmd 0 DEL lock:{a}");
    GIVES(LOST, quorlock_lease_confirm(lost));
    UNTIL(LIMIT_MS, stage == 1);
    ask("freeze 0");
    quorlock_lease_abandon(lost), quorlock_lease_abandon(held);
    GIVES(OK, quorlock_call_finish(call, NULL)); /* it has the last reference to the lease */
    ask("thaw 0");
    quorlock_lease_free(hold(client, "c")); /* the library's own thread is not waiting either */
    stage = 2;
    UNTIL(LIMIT_MS, stage == 3);
    GIVES(OK, quorlock_client_close(client, 0));
    quorlock_client_free(client);
}

static int abandon_in_a_child(void *lease) { return quorlock_lease_abandon(lease), 0; }

static void abandoning_in_a_forked_child_leaves_the_lease_held(void) {
    quorlock_client *client = patient_client(ask("servers 1"));
    quorlock_lease *lease = hold(client, "a");
    CHECK(child_wait(child_start(abandon_in_a_child, lease), LIMIT_MS) == 0);
    GIVES(OK, quorlock_lease_release(lease));
    quorlock_lease_free(lease), quorlock_client_free(client);
}

int main(int argc, char **argv) {
    static const test_case cases[] = {
        CASE(an_abandoned_lease_without_renewal_expires_with_its_ttl),
        CASE(an_abandoned_lease_is_renewed_until_its_client_closes),
        CASE(neither_exit_nor_close_releases_an_abandoned_lock),
        CASE(the_last_nested_lease_does_not_release_an_abandoned_lock),
        CASE(a_pending_call_does_not_release_an_abandoned_lock),
        CASE(abandoning_waits_for_neither_a_callback_nor_a_server),
        CASE(abandoning_in_a_forked_child_leaves_the_lease_held),
    };
    return RUN_CASES(argc, argv);
}
