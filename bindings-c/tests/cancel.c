/* pthread_cancel of a thread inside a call takes effect after the call has returned, and affects no other thread. */
#include "testbed.h"

static quorlock_client *client;
static quorlock_lease *granted;

static int waiting(void) {
    quorlock_stats stats;
    GIVES(OK, quorlock_client_stats(client, &stats, sizeof stats, NULL, NULL));
    return (int)stats.waiting;
}

static int cancel_state(void) {
    int state;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    pthread_setcancelstate(state, NULL);
    return state;
}

static void *wait_forever(void *unused) {
    GIVES(OK, quorlock_client_acquire(client, "job", NULL, &granted));
    pthread_testcancel();
    return unused;
}

/* Unwinding through the library would abort the whole process. */
static void cancelling_a_waiting_thread_takes_effect_after_the_call(void) {
    pthread_t thread;
    void *end;
    client = patient_client(ask("server"));
    quorlock_lease *held = take(client, "job", lock_options(30000, 0));
    CHECK(pthread_create(&thread, NULL, wait_forever, NULL) == 0);
    UNTIL(10000, waiting() == 1);
    CHECK(pthread_cancel(thread) == 0);
    CHECK(waiting() == 1);
    GIVES(OK, quorlock_lease_release(held));
    CHECK(pthread_join(thread, &end) == 0 && end == PTHREAD_CANCELED);
    CHECK(quorlock_lease_held(granted)); /* The program has the lease, so it can release the lock. */
    GIVES(OK, quorlock_lease_release(granted));
    quorlock_lease_free(held);
    quorlock_lease_free(granted);
    quorlock_client_free(client);
}

static void cancel_self(void *called, const char *address, uint64_t round_trip_us, const char *cause) {
    (void)address, (void)round_trip_us, (void)cause;
    pthread_cancel(pthread_self());
    pthread_testcancel();
    ++*(int *)called;
}

static void *pings(void *called) {
    GIVES(OK, quorlock_client_ping(client, 10000, cancel_self, called));
    CHECK(*(int *)called == 1);
    pthread_testcancel();
    return NULL;
}

static void cancellation_is_deferred_in_a_callback_on_the_calling_thread(void) {
    pthread_t thread;
    void *end;
    int called = 0;
    client = patient_client(ask("server"));
    CHECK(pthread_create(&thread, NULL, pings, &called) == 0);
    CHECK(pthread_join(thread, &end) == 0 && end == PTHREAD_CANCELED);
    quorlock_client_free(client);
}

static pthread_t main_thread;
static int lost, events;

/* A program that manages its threads by pthread_self() may get a library thread in a callback. */
static void cancel_library_thread(int *called) {
    if (!pthread_equal(pthread_self(), main_thread)) pthread_cancel(pthread_self());
    __atomic_add_fetch(called, 1, __ATOMIC_SEQ_CST);
}

static void on_lost(void *unused, int reason) {
    (void)unused, (void)reason;
    cancel_library_thread(&lost);
}

static void on_event(void *unused, int level, const char *message) {
    (void)unused, (void)level;
    if (strstr(message, "lease lost")) cancel_library_thread(&events);
}

static void library_threads_ignore_cancellation(void) {
    main_thread = pthread_self();
    client = quick_client(ask("server"));
    for (int round = 1; round <= 4; round++) {
        quorlock_lock_options options = lock_options(1000, 10000);
        options.max_hold_ms = 400;
        GIVES(OK, quorlock_set_log(round <= 2 ? on_event : NULL, NULL));
        quorlock_lease *lease = take(client, "job", options);
        if (round > 2) GIVES(OK, quorlock_lease_on_lost(lease, on_lost, NULL));
        UNTIL(10000, __atomic_load_n(&events, __ATOMIC_SEQ_CST) + __atomic_load_n(&lost, __ATOMIC_SEQ_CST) == round);
        quorlock_lease_free(lease);
    }
    quorlock_client_free(client);
}

static void calls_restore_the_cancel_state(void) {
    client = patient_client(ask("server"));
    CHECK(cancel_state() == PTHREAD_CANCEL_ENABLE);
    quorlock_lease *lease = take(client, "job", lock_options(30000, 0));
    CHECK(cancel_state() == PTHREAD_CANCEL_ENABLE);
    GIVES(INVALID, quorlock_client_acquire(client, NULL, NULL, &granted));
    CHECK(cancel_state() == PTHREAD_CANCEL_ENABLE);
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, NULL);
    CHECK(quorlock_lease_held(lease) && cancel_state() == PTHREAD_CANCEL_DISABLE);
    pthread_setcancelstate(PTHREAD_CANCEL_ENABLE, NULL);
    quorlock_lease_free(lease);
    quorlock_client_free(client);
}

static const test_case cases[] = {
    CASE(cancelling_a_waiting_thread_takes_effect_after_the_call),
    CASE(cancellation_is_deferred_in_a_callback_on_the_calling_thread),
    CASE(library_threads_ignore_cancellation),
    CASE(calls_restore_the_cancel_state),
};

int main(int argc, char **argv) {
    return RUN_CASES(argc, argv);
}
