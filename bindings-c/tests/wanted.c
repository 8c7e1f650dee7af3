/* The signal that a lock is wanted, as a call with a descriptor and in a forked child. The scenarios have the rest. */
#include "testbed.h"

#include <poll.h>
#include <sys/wait.h>

static quorlock_client *memory_client(const char *url) {
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    quorlock_client *client;
    options.server_timeout_ms = 10000;
    GIVES(OK, quorlock_client_new(&url, 1, &options, &client));
    return client;
}

static quorlock_status finish_when_ready(quorlock_call *call, quorlock_lease **lease) {
    struct pollfd ready = {.events = POLLIN};
    GIVES(OK, quorlock_call_fd(call, &ready.fd));
    CHECK(poll(&ready, 1, 30000) == 1);
    return quorlock_call_finish(call, lease);
}

static void a_started_call_ends_with_a_waiter_or_with_the_lease(void) {
    quorlock_client *client = memory_client("memory://started");
    quorlock_lease *lease, *next;
    quorlock_call *wanted, *waiter;
    uint64_t fence;
    GIVES(OK, quorlock_client_acquire(client, "a", NULL, &lease));
    GIVES(OK, quorlock_lease_wait_wanted_start(lease, &wanted));
    GIVES(OK, quorlock_client_acquire_start(client, "a", NULL, &waiter));
    GIVES(OK, finish_when_ready(wanted, NULL));
    GIVES(OK, quorlock_lease_release(lease));
    quorlock_lease_free(lease);
    GIVES(OK, finish_when_ready(waiter, &next));

    GIVES(OK, quorlock_lease_wait_wanted_start(next, &wanted));
    quorlock_lease_free(next);
    GIVES(CLOSED, finish_when_ready(wanted, NULL));

    GIVES(OK, quorlock_client_acquire(client, "b", NULL, &lease));
    GIVES(OK, quorlock_lease_wait_wanted_start(lease, &wanted));
    GIVES(OK, quorlock_client_break_lock(client, "b", &fence));
    GIVES(LOST, quorlock_lease_confirm(lease));
    GIVES(LOST, finish_when_ready(wanted, NULL));
    quorlock_lease_free(lease);
    quorlock_client_free(client);
}

static void a_forked_child_cannot_ask_about_its_parents_lease(void) {
    quorlock_client *client = memory_client("memory://forked");
    quorlock_lease *lease;
    quorlock_call *waiter;
    bool wanted = true;
    int ended;
    GIVES(OK, quorlock_client_acquire(client, "a", NULL, &lease));
    GIVES(OK, quorlock_lease_wait_wanted(lease, 0, &wanted));
    CHECK(!wanted);
    const pid_t child = fork();
    if (child == 0) _exit(quorlock_lease_wait_wanted(lease, QUORLOCK_FOREVER, &wanted));
    CHECK(waitpid(child, &ended, 0) == child && WIFEXITED(ended) && WEXITSTATUS(ended) == QUORLOCK_CLOSED);
    GIVES(OK, quorlock_client_acquire_start(client, "a", NULL, &waiter));
    GIVES(OK, quorlock_lease_wait_wanted(lease, 30000, &wanted));
    CHECK(wanted);
    quorlock_call_cancel(waiter);
    quorlock_lease_free(lease);
    quorlock_client_free(client);
}

int main(int argc, char **argv) {
    static const test_case cases[] = {
        CASE(a_started_call_ends_with_a_waiter_or_with_the_lease),
        CASE(a_forked_child_cannot_ask_about_its_parents_lease),
    };
    return RUN_CASES(argc, argv);
}
