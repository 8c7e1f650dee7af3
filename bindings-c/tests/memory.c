/* memory://NAME, and the faults that a test can inject into it. */
#include "testbed.h"

static void each_injected_fault_takes_effect(void) {
    const char *url = "memory://test";
    quorlock_client_options options;
    quorlock_client *client;
    quorlock_lease *lease;
    bool done;
    GIVES(OK, quorlock_client_options_init(&options));
    options.server_timeout_ms = 500;
    GIVES(OK, quorlock_client_new(&url, 1, &options, &client));
    GIVES(OK, quorlock_memory_drop_answers(url, 1));
    GIVES(UNAVAILABLE, quorlock_atomic_compare_and_set(client, "k", NULL, 0, "1", 1, 0, &done));
    GIVES(OK, quorlock_client_acquire(client, "a", NULL, &lease));
    GIVES(OK, quorlock_memory_freeze("test"));
    GIVES(UNAVAILABLE, quorlock_lease_confirm(lease));
    GIVES(OK, quorlock_memory_thaw(url));
    GIVES(OK, quorlock_memory_clock_back(url, 600000));
    GIVES(OK, quorlock_memory_clock_forward(url, 600000));
    GIVES(OK, quorlock_lease_confirm(lease));
    GIVES(OK, quorlock_memory_clock_forward(url, 600000));
    GIVES(LOST, quorlock_lease_confirm(lease));
    GIVES(OK, quorlock_memory_reset(url));
    GIVES(OK, quorlock_atomic_compare_and_set(client, "k", NULL, 0, "1", 1, 0, &done));
    CHECK(done);
    REFUSES(INVALID, "by_ms = ", quorlock_memory_clock_back(url, (uint32_t)-5));
    quorlock_lease_free(lease);
    quorlock_client_free(client);
}

int main(int argc, char **argv) {
    static const test_case cases[] = {CASE(each_injected_fault_takes_effect)};
    return RUN_CASES(argc, argv);
}
