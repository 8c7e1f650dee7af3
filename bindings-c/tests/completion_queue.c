/* The completion queue: its descriptor, its callback, and what happens to calls that are cancelled, forgotten or inherited. */
#include "testbed.h"
#include <stdatomic.h>
#ifdef _WIN32
#include <winsock2.h>
#else
#include <poll.h>
#include <sys/resource.h>
#endif

enum { LIMIT_MS = 60000, LOCKS = 100 };
#ifdef _WIN32
enum { MANY = 1000 }; /* Wine is slow, and has no limit to exceed */
#elif defined(SLOW) /* set by the slow step of test.sh */
enum { MANY = 10000 };
#else
enum { MANY = 2000 };
#endif

typedef struct {
    quorlock_call *call;
    quorlock_lease *lease;
    quorlock_lost_reason reason;
} job;

static bool is_readable(int fd, int timeout_ms) {
#ifdef _WIN32
    fd_set sockets = {1, {(SOCKET)fd}};
    struct timeval timeout = {timeout_ms / 1000, timeout_ms % 1000 * 1000};
    return select(0, &sockets, NULL, NULL, &timeout) == 1;
#else
    return poll(&(struct pollfd){fd, POLLIN, 0}, 1, timeout_ms) == 1;
#endif
}

static quorlock_client *new_client(const char *urls) {
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.server_timeout_ms = 15000, options.ttl_ms = 600000;
    return client_with(urls, &options);
}

static int queue_fd(const quorlock_client *client) {
    int fd;
    GIVES(OK, quorlock_client_completion_fd(client, &fd));
    return fd;
}

static job *next(const quorlock_client *client, uint32_t timeout_ms) {
    void *user;
    GIVES(OK, quorlock_client_next_completion(client, timeout_ms, &user));
    return user;
}

static void start_acquire(const quorlock_client *client, const char *name, job *j) {
    GIVES(PENDING, quorlock_client_acquire(quorlock_client_async(client, j, &j->call), name, NULL, &j->lease));
}

static quorlock_lease *hold(quorlock_client *client, const char *name) { return take(client, name, lock_options(600000, LIMIT_MS)); }

static bool is_taken(const char *name) { return ASK_NUMBER("cmd 0 EXISTS lock:{%s}", name) == 1; }

static uint64_t waiting(const quorlock_client *client) {
    quorlock_stats stats;
    GIVES(OK, quorlock_client_stats(client, &stats, sizeof stats, NULL, NULL));
    return stats.waiting;
}

/* Call it after the servers have started, which would inherit the limit. */
static void limit_open_files(void) {
#ifndef _WIN32
    struct rlimit limit;
    CHECK(getrlimit(RLIMIT_NOFILE, &limit) == 0);
    limit.rlim_cur = 1024;
    CHECK(setrlimit(RLIMIT_NOFILE, &limit) == 0);
#endif
}

static void thousands_of_calls_are_pending_with_1024_descriptors(void) {
    quorlock_client *client = new_client(ask("servers 1"));
    limit_open_files();
    static job jobs[MANY];
    quorlock_lease *holders[LOCKS];
    char names[LOCKS][16];
    bool inside[LOCKS] = {false};
    for (int i = 0; i < LOCKS; i++) {
        snprintf(names[i], sizeof names[i], "job/%d", i);
        holders[i] = hold(client, names[i]);
    }
    int fd = queue_fd(client);
    for (int i = 0; i < MANY; i++) start_acquire(client, names[i % LOCKS], &jobs[i]);
    UNTIL(LIMIT_MS, waiting(client) == MANY);
    CHECK(!is_readable(fd, 0));

    for (int i = 0; i < LOCKS; i++) quorlock_lease_free(holders[i]);
    for (int served = 0; served < MANY;) {
        job *batch[LOCKS], *j;
        int count = 0;
        CHECK(is_readable(fd, LIMIT_MS));
        while ((j = next(client, 0))) {
            GIVES(OK, quorlock_call_finish(j->call, NULL));
            CHECK(quorlock_lease_held(j->lease) && !inside[(j - jobs) % LOCKS]);
            inside[(j - jobs) % LOCKS] = true, batch[count++] = j;
        }
        for (; count > 0; served++) {
            j = batch[--count];
            inside[(j - jobs) % LOCKS] = false;
            quorlock_lease_free(j->lease);
        }
    }
    CHECK(next(client, 0) == NULL);
    quorlock_client_free(client);
}

static void start_functions_use_no_descriptor_until_asked(void) {
    quorlock_client *client = new_client(ask("servers 1"));
    limit_open_files();
    quorlock_lease *lease = hold(client, "a");
    static job jobs[MANY];
    for (job *j = jobs; j < jobs + MANY; j++) GIVES(OK, quorlock_lease_wait_lost_start(lease, &j->call));
    for (job *j = jobs + 2; j < jobs + MANY; j++) GIVES(OK, quorlock_call_enqueue(j->call, j));
    GIVES(INVALID, quorlock_call_enqueue(jobs[2].call, jobs));
    int early, late;
    GIVES(OK, quorlock_call_fd(jobs[0].call, &early));
    CHECK(!is_readable(early, 0));

    quorlock_lease_free(lease);
    for (int i = 2; i < MANY; i++) GIVES(OK, quorlock_call_finish(next(client, LIMIT_MS)->call, NULL));
    GIVES(OK, quorlock_call_fd(jobs[1].call, &late));
    CHECK(is_readable(early, LIMIT_MS) && is_readable(late, LIMIT_MS));
    GIVES(OK, quorlock_call_enqueue(jobs[1].call, &jobs[1])); /* it has completed already */
    CHECK(next(client, 0) == &jobs[1]);
    GIVES(OK, quorlock_call_finish(jobs[0].call, NULL));
    GIVES(OK, quorlock_call_finish(jobs[1].call, NULL));
    quorlock_client_free(client);
}

static void the_descriptor_is_readable_only_while_the_queue_has_entries(void) {
    quorlock_client *client = new_client(ask("servers 1")), *request;
    GIVES(OK, quorlock_client_for_request(client, &request));
    int fd = queue_fd(client);
    CHECK(queue_fd(request) == fd && next(client, 1) == NULL);
    for (int round = 0; round < 3; round++) {
        job j;
        CHECK(!is_readable(fd, 0));
        start_acquire(request, "a", &j);
        CHECK(is_readable(fd, LIMIT_MS) && is_readable(fd, 0));
        CHECK(j.lease == NULL); /* only the finish writes outputs */
        CHECK(next(client, 0) == &j && next(client, 0) == NULL);
        GIVES(OK, quorlock_call_finish(j.call, &j.lease)); /* the same variable twice does no harm */
        GIVES(OK, quorlock_lease_release(j.lease));
        quorlock_lease_free(j.lease);
    }
    quorlock_client_free(request), quorlock_client_free(client);
}

static void a_cancelled_call_is_not_reported_and_its_lease_is_released(void) {
    quorlock_client *client = new_client(ask("servers 1"));
    int fd = queue_fd(client);
    for (int i = 0; i < 150; i++) {
        job j;
        start_acquire(client, "a", &j);
        if (i % 3 == 0) CHECK(is_readable(fd, LIMIT_MS));
        if (i % 6 == 0) CHECK(next(client, 0) == &j);
        quorlock_call_cancel(j.call);
        CHECK(j.lease == NULL && next(client, 0) == NULL && !is_readable(fd, 0));
    }
    UNTIL(LIMIT_MS, ASK_NUMBER("cmd 0 EXISTS lock:{a} lock:{a}:queue") == 0);
    quorlock_client_free(client);
}

static void a_cancelled_release_continues(void) {
    quorlock_client *client = new_client(ask("servers 1"));
    job j = {.lease = hold(client, "a")};
    GIVES(PENDING, quorlock_lease_release(quorlock_lease_async(j.lease, &j, &j.call)));
    quorlock_call_cancel(j.call);
    CHECK(!quorlock_lease_held(j.lease));
    UNTIL(LIMIT_MS, !is_taken("a"));
    quorlock_lease_free(j.lease), quorlock_client_free(client);
}

static void a_call_that_does_not_start_is_not_reported(void) {
    quorlock_client *client = new_client(ask("servers 1"));
    job j;
    GIVES(INVALID, quorlock_client_acquire(quorlock_client_async(client, &j, &j.call), "", NULL, &j.lease));
    GIVES(INVALID, quorlock_call_finish(j.call, NULL));
    CHECK(error_says("never started"));
    GIVES(INVALID, quorlock_client_acquire(quorlock_client_async(client, NULL, &j.call), "a", NULL, &j.lease));
    CHECK(error_says("user = NULL"));
    quorlock_call_cancel(j.call);
    const quorlock_client *once = quorlock_client_async(client, &j, &j.call);
    GIVES(INVALID, quorlock_client_acquire_reentrant(once, "a", NULL, &j.lease));
    CHECK(error_says("quorlock_client_acquire_within") && next(client, 0) == NULL);

    quorlock_lease *second;
    GIVES(PENDING, quorlock_client_acquire(once, "a", NULL, &j.lease));
    GIVES(INVALID, quorlock_client_acquire(once, "b", NULL, &second));
    GIVES(OK, quorlock_call_finish(j.call, NULL)); /* waits, and takes the call off the queue */
    CHECK(quorlock_lease_held(j.lease) && !is_taken("b") && next(client, 0) == NULL);
    quorlock_lease_free(j.lease), quorlock_client_free(client);
}

static void a_loss_arrives_through_the_queue(void) {
    quorlock_client *client = new_client(ask("servers 1"));
    job lost = {.lease = hold(client, "a")}, freed = {.lease = hold(client, "b")};
    GIVES(PENDING, quorlock_lease_wait_lost(quorlock_lease_async(lost.lease, &lost, &lost.call), QUORLOCK_FOREVER, &lost.reason));
    GIVES(PENDING, quorlock_lease_wait_lost(quorlock_lease_async(freed.lease, &freed, &freed.call), QUORLOCK_FOREVER, &freed.reason));
    ask("cmd 0 DEL lock:{a}");
    GIVES(LOST, quorlock_lease_confirm(lost.lease));
    CHECK(next(client, LIMIT_MS) == &lost);
    GIVES(OK, quorlock_call_finish(lost.call, NULL));
    CHECK(lost.reason == QUORLOCK_REASON_TAKEN);

    quorlock_lease_free(freed.lease); /* the pending call does not keep the lock */
    UNTIL(LIMIT_MS, !is_taken("b"));
    CHECK(next(client, LIMIT_MS) == &freed);
    GIVES(OK, quorlock_call_finish(freed.call, NULL));
    CHECK(freed.reason == QUORLOCK_REASON_NONE);
    quorlock_lease_free(lost.lease), quorlock_client_free(client);
}

static void closing_completes_waits_and_keeps_the_locks_of_the_loop(void) {
    quorlock_client *client = new_client(ask("servers 1"));
    quorlock_lease *working = hold(client, "a");
    job waits, granted, closing;
    start_acquire(client, "b", &granted);
    CHECK(next(client, LIMIT_MS) == &granted);
    start_acquire(client, "a", &waits);
    GIVES(PENDING, quorlock_client_close(quorlock_client_async(client, &closing, &closing.call), 0));
    job *first = next(client, LIMIT_MS), *second = next(client, LIMIT_MS);
    CHECK((first == &waits && second == &closing) || (first == &closing && second == &waits));
    GIVES(CLOSED, quorlock_call_finish(waits.call, NULL));
    GIVES(OK, quorlock_call_finish(closing.call, NULL));

    GIVES(LOST, quorlock_call_finish(granted.call, NULL));
    CHECK(granted.lease == NULL);
    UNTIL(LIMIT_MS, !is_taken("b"));
    CHECK(!quorlock_lease_held(working) && is_taken("a"));
    quorlock_lease_free(working);
    UNTIL(LIMIT_MS, !is_taken("a"));
    quorlock_client_free(client);
}

static void a_blocking_close_keeps_the_lock_of_an_async_lease(void) {
    quorlock_client *client = new_client(ask("servers 1"));
    job j;
    start_acquire(client, "a", &j);
    GIVES(OK, quorlock_call_finish(j.call, NULL));
    GIVES(OK, quorlock_client_close(client, 0));
    CHECK(!quorlock_lease_held(j.lease) && is_taken("a"));
    quorlock_lease_free(j.lease);
    UNTIL(LIMIT_MS, !is_taken("a"));
    quorlock_client_free(client);
}

static void a_queued_start_call_follows_the_rules_of_the_queue(void) {
    quorlock_client *client = new_client(ask("servers 1"));
    job taken, late;
    GIVES(OK, quorlock_client_acquire_start(client, "a", NULL, &taken.call));
    GIVES(OK, quorlock_call_enqueue(taken.call, &taken));
    GIVES(OK, quorlock_call_finish(taken.call, &taken.lease));
    GIVES(OK, quorlock_client_acquire_start(client, "b", NULL, &late.call));
    GIVES(OK, quorlock_call_enqueue(late.call, &late));
    CHECK(next(client, LIMIT_MS) == &late);
    GIVES(OK, quorlock_client_close(client, 0));
    GIVES(LOST, quorlock_call_finish(late.call, &late.lease));
    CHECK(late.lease == NULL && is_taken("a"));
    quorlock_lease_free(taken.lease), quorlock_client_free(client);
}

#ifdef SLOW
static void a_drain_ends_waits_in_a_time_that_does_not_grow_with_the_leases(void) {
    enum { COUNT = 5000 };
    static job holders[COUNT], waiters[COUNT];
    quorlock_client *client = new_client(ask("servers 1"));
    static quorlock_client *requests[COUNT];
    char name[16];
    job closing;
    clock_t start = clock();
    for (int i = 0; i < COUNT; i++) {
        snprintf(name, sizeof name, "%d", i);
        GIVES(OK, quorlock_client_for_request(client, &requests[i]));
        start_acquire(requests[i], name, &holders[i]);
        GIVES(OK, quorlock_call_finish(holders[i].call, NULL));
        start_acquire(i % 2 ? requests[i] : client, "0", &waiters[i]); /* every other waiter is a holder, which goes on waiting */
    }
    clock_t set_up = clock();
    GIVES(PENDING, quorlock_client_close(quorlock_client_async(client, &closing, &closing.call), 600000));
    for (int i = 0; i < COUNT; i += 2) GIVES(CLOSED, quorlock_call_finish(waiters[i].call, NULL));
    CHECK(clock() - set_up < 2 * (set_up - start));
    UNTIL(LIMIT_MS, waiting(client) == COUNT / 2);
    for (int i = 1; i < COUNT; i += 2) quorlock_call_cancel(waiters[i].call);
    for (int i = 0; i < COUNT; i++) quorlock_lease_free(holders[i].lease), quorlock_client_free(requests[i]);
    GIVES(OK, quorlock_call_finish(closing.call, NULL));
    quorlock_client_free(client);
}
#endif

static void freeing_the_client_releases_the_leases_that_nobody_took(void) {
    quorlock_client *client = new_client(ask("servers 1")), *request;
    GIVES(OK, quorlock_client_for_request(client, &request));
    quorlock_lease *kept = hold(client, "a");
    job waits, granted, late;
    start_acquire(client, "a", &waits), start_acquire(client, "b", &granted);
    quorlock_client_free(client);
    CHECK(is_readable(queue_fd(request), LIMIT_MS) && is_taken("b")); /* one handle is left */
    UNTIL(LIMIT_MS, ASK_NUMBER("cmd 0 ZCARD lock:{a}:queue") == 1);

    quorlock_client_free(request);
    UNTIL(LIMIT_MS, ASK_NUMBER("cmd 0 EXISTS lock:{b} lock:{a}:queue") == 0);
    GIVES(CLOSED, quorlock_call_finish(waits.call, NULL));
    GIVES(CLOSED, quorlock_call_finish(granted.call, NULL));
    GIVES(CLOSED, quorlock_lease_release(quorlock_lease_async(kept, &late, &late.call)));
    quorlock_call_cancel(late.call);
    GIVES(OK, quorlock_lease_release(kept));
    quorlock_lease_free(kept);
}

/* ---- the callback ---- */

static atomic_int running, served, runs;
static atomic_bool may_return;

static void serve_all(void *client) {
    CHECK(running++ == 0);
    for (job *j; (j = next(client, 0));) {
        bool was_acquire = j->lease == NULL;
        GIVES(OK, quorlock_call_finish(j->call, NULL));
        if (was_acquire) GIVES(PENDING, quorlock_lease_release(quorlock_lease_async(j->lease, j, &j->call)));
        else quorlock_lease_free(j->lease), served++;
    }
    GIVES(INVALID, quorlock_client_next_completion(client, 1, &(void *){NULL}));
    running--;
}

static void the_callback_can_finish_and_start_calls(void) {
    quorlock_client *client = new_client(ask("servers 1"));
    static job jobs[200];
    start_acquire(client, "a", jobs);
    CHECK(is_readable(queue_fd(client), LIMIT_MS));
    GIVES(OK, quorlock_client_on_completion(client, serve_all, client));
    UNTIL(LIMIT_MS, served == 1); /* it had completed before the callback was set */
    for (int i = 1; i < 200; i++) start_acquire(client, i % 2 ? "a" : "b", &jobs[i]);
    UNTIL(LIMIT_MS, served == 200);
    quorlock_client_free(client);
    CHECK(running == 0);
}

static void hang(void *unused) {
    (void)unused;
    CHECK(running++ == 0);
    runs++;
    UNTIL(LIMIT_MS, may_return);
    running--;
}

static void note_loss(void *flag, int reason) { *(atomic_int *)flag = reason; }

static void *free_client(void *client) {
    quorlock_client_free(client);
    CHECK(running == 0);
    return NULL;
}

static void a_hanging_callback_delays_no_renewal_loss_or_cancel(void) {
    quorlock_client *client = patient_client(ask("servers 1"));
    quorlock_lease *renewed = take(client, "a", lock_options(4000, LIMIT_MS)), *broken = hold(client, "b");
    job j, later;
    atomic_int reason = 0;
    GIVES(OK, quorlock_lease_on_lost(broken, note_loss, &reason));
    GIVES(OK, quorlock_client_on_completion(client, hang, NULL));
    start_acquire(client, "c", &j);
    UNTIL(LIMIT_MS, running == 1);

    quorlock_call_cancel(j.call);
    UNTIL(LIMIT_MS, !is_taken("c"));
    start_acquire(client, "d", &later);
    ask("cmd 0 DEL lock:{b}");
    GIVES(LOST, quorlock_lease_confirm(broken));
    UNTIL(LIMIT_MS, reason == QUORLOCK_REASON_TAKEN);
    for (uint32_t before = UINT32_MAX, left; (left = quorlock_lease_remaining_ms(renewed)) <= before; before = left) {
        CHECK(left > 0);
        sleep_ms(2);
    }

    pthread_t thread; /* freeing the client waits for the callback, which does not run again */
    CHECK(pthread_create(&thread, NULL, free_client, client) == 0);
    UNTIL(LIMIT_MS, quorlock_lease_confirm(quorlock_lease_async(renewed, &j, &j.call)) == QUORLOCK_CLOSED || (quorlock_call_cancel(j.call), false));
    may_return = true;
    CHECK(pthread_join(thread, NULL) == 0 && runs == 1);
    quorlock_call_cancel(j.call), quorlock_call_cancel(later.call);
    quorlock_lease_free(renewed), quorlock_lease_free(broken);
}

#ifndef _WIN32
/* ---- processes ---- */

static quorlock_client *inherited;

static int use_the_queue_in_a_child(void *parents) {
    job *granted = parents, own;
    int fd = queue_fd(inherited);
    CHECK(!is_readable(fd, 0) && next(inherited, 0) == NULL);
    GIVES(CLOSED, quorlock_call_finish(granted[0].call, NULL));
    quorlock_call_cancel(granted[1].call);
    start_acquire(inherited, "child", &own);
    CHECK(is_readable(fd, LIMIT_MS) && next(inherited, 0) == &own);
    GIVES(OK, quorlock_call_finish(own.call, NULL));
    quorlock_client_free(inherited);
    return 0;
}

static void a_forked_child_has_its_own_queue(void) {
    inherited = new_client(ask("servers 1"));
    job granted[2];
    int fd = queue_fd(inherited);
    start_acquire(inherited, "a", &granted[0]), start_acquire(inherited, "b", &granted[1]);
    CHECK(is_readable(fd, LIMIT_MS));
    CHECK(child_wait(child_start(use_the_queue_in_a_child, granted), LIMIT_MS) == 0);
    CHECK(is_readable(fd, 0));
    for (int i = 0; i < 2; i++) {
        job *j = next(inherited, LIMIT_MS);
        GIVES(OK, quorlock_call_finish(j->call, NULL));
        GIVES(OK, quorlock_lease_release(j->lease));
        quorlock_lease_free(j->lease);
    }
    quorlock_client_free(inherited);
}

static int exit_with_pending_calls(void *unused) {
    static job granted, waits;
    start_acquire(inherited, "b", &granted), start_acquire(inherited, "a", &waits);
    CHECK(is_readable(queue_fd(inherited), LIMIT_MS));
    UNTIL(LIMIT_MS, ASK_NUMBER("cmd 0 ZCARD lock:{a}:queue") == 1);
    return unused != NULL;
}

static void an_exit_undoes_pending_calls(void) {
    inherited = new_client(ask("servers 1"));
    quorlock_lease *lease = hold(inherited, "a");
    CHECK(child_wait(child_start(exit_with_pending_calls, NULL), LIMIT_MS) == 0);
    UNTIL(LIMIT_MS, ASK_NUMBER("cmd 0 EXISTS lock:{b} lock:{a}:queue") == 0);
    quorlock_lease_free(lease), quorlock_client_free(inherited);
}
#endif

int main(int argc, char **argv) {
    static const test_case cases[] = {
        CASE(the_descriptor_is_readable_only_while_the_queue_has_entries),
        CASE(a_cancelled_call_is_not_reported_and_its_lease_is_released),
        CASE(a_cancelled_release_continues),
        CASE(a_call_that_does_not_start_is_not_reported),
        CASE(a_loss_arrives_through_the_queue),
        CASE(closing_completes_waits_and_keeps_the_locks_of_the_loop),
        CASE(a_blocking_close_keeps_the_lock_of_an_async_lease),
        CASE(a_queued_start_call_follows_the_rules_of_the_queue),
        CASE(freeing_the_client_releases_the_leases_that_nobody_took),
        CASE(the_callback_can_finish_and_start_calls),
        CASE(a_hanging_callback_delays_no_renewal_loss_or_cancel),
#ifndef _WIN32
        CASE(a_forked_child_has_its_own_queue),
        CASE(an_exit_undoes_pending_calls),
#endif
#ifdef SLOW
        CASE(a_drain_ends_waits_in_a_time_that_does_not_grow_with_the_leases),
#endif
        CASE(start_functions_use_no_descriptor_until_asked),
        CASE(thousands_of_calls_are_pending_with_1024_descriptors),
    };
    return RUN_CASES(argc, argv);
}
