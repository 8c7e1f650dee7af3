/* Non-blocking calls that the program's own event loop completes: poll, epoll and libuv. */
#include "testbed.h"
#include <poll.h>
#include <sys/epoll.h>
#include <uv.h>

enum { WAITERS = 20, LIMIT_MS = 20000 };

static int fd_of(const quorlock_call *call) {
    int fd;
    GIVES(OK, quorlock_call_fd(call, &fd));
    return fd;
}

static bool ends_within(const quorlock_call *call, int ms) { return poll(&(struct pollfd){fd_of(call), POLLIN, 0}, 1, ms) == 1; }

static quorlock_call *start(quorlock_client *client, uint32_t wait_ms) {
    quorlock_lock_options options = lock_options(60000, wait_ms);
    quorlock_call *call;
    GIVES(OK, quorlock_client_acquire_start(client, "job", &options, &call));
    return call;
}

static quorlock_lease *lease_of(quorlock_call *call) {
    quorlock_lease *lease;
    GIVES(OK, quorlock_call_finish(call, &lease));
    CHECK(quorlock_lease_held(lease));
    return lease;
}

static void epoll_serves_waiters_in_order_on_one_thread(void) {
    quorlock_client *client = patient_client(ask("servers 1"));
    quorlock_lease *lease = lease_of(start(client, LIMIT_MS));
    quorlock_call *calls[WAITERS];
    int loop = epoll_create1(0);
    struct epoll_event events[WAITERS];
    for (uint32_t i = 0; i < WAITERS; i++) {
        calls[i] = start(client, QUORLOCK_FOREVER);
        CHECK(epoll_ctl(loop, EPOLL_CTL_ADD, fd_of(calls[i]), &(struct epoll_event){EPOLLIN | EPOLLET, {.u32 = i}}) == 0);
        UNTIL(LIMIT_MS, ASK_NUMBER("cmd 0 ZCARD lock:{job}:queue") == i + 1);
    }
    for (uint32_t i = 0; i < WAITERS; i++) {
        CHECK(epoll_wait(loop, events, WAITERS, 0) == 0);
        quorlock_lease_free(lease);
        CHECK(epoll_wait(loop, events, WAITERS, LIMIT_MS) == 1 && events[0].data.u32 == i);
        CHECK(epoll_ctl(loop, EPOLL_CTL_DEL, fd_of(calls[i]), NULL) == 0);
        lease = lease_of(calls[i]);
    }
    close(loop);
    quorlock_lease_free(lease);
    quorlock_client_free(client);
}

typedef struct {
    uv_poll_t poll;
    uv_timer_t work;
    quorlock_call *call;
    quorlock_lease *lease;
} visitor;
static int inside, served;

static void worked(uv_timer_t *timer) {
    inside--, served++;
    quorlock_lease_free(((visitor *)timer->data)->lease);
    uv_close((uv_handle_t *)timer, NULL);
}

static void granted(uv_poll_t *poll, int status, int events) {
    visitor *v = poll->data;
    CHECK(status == 0 && events == UV_READABLE && inside++ == 0);
    uv_close((uv_handle_t *)poll, NULL);
    v->lease = lease_of(v->call);
    uv_timer_start(&v->work, worked, 2, 0);
}

static void libuv_runs_its_timers_while_others_wait(void) {
    quorlock_client *client = patient_client(ask("servers 3"));
    visitor visitors[WAITERS];
    for (visitor *v = visitors; v < visitors + WAITERS; v++) {
        v->call = start(client, 3 * LIMIT_MS);
        v->poll.data = v->work.data = v;
        uv_timer_init(uv_default_loop(), &v->work);
        CHECK(uv_poll_init(uv_default_loop(), &v->poll, fd_of(v->call)) == 0 && uv_poll_start(&v->poll, UV_READABLE, granted) == 0);
    }
    quorlock_client_free(client);
    CHECK(uv_run(uv_default_loop(), UV_RUN_DEFAULT) == 0 && served == WAITERS);
}

static void a_cancelled_call_leaves_neither_lock_nor_descriptor(void) {
    quorlock_client *client = patient_client(ask("servers 1"));
    int lowest = 0;
    for (int i = 0; i < 300; i++) {
        quorlock_call *call = start(client, LIMIT_MS);
        if (i == 0) lowest = fd_of(call);
        CHECK(fd_of(call) < lowest + 20);
        if (i % 3 == 0) CHECK(ends_within(call, LIMIT_MS));
        nanosleep(&(struct timespec){0, i * 1000}, NULL);
        quorlock_call_cancel(call);
    }
    UNTIL(LIMIT_MS, ASK_NUMBER("cmd 0 EXISTS lock:{job} lock:{job}:queue") == 0);
    quorlock_client_free(client);
}

static int finish_in_a_child(void *call) { return quorlock_call_finish(call, NULL) != QUORLOCK_CLOSED; }

static void failures_and_losses_are_reported_through_the_descriptor(void) {
    quorlock_client *client = patient_client(ask("servers 1"));
    quorlock_lease *lease = lease_of(start(client, LIMIT_MS));
    quorlock_call *call;
    uint64_t fence;
    GIVES(BUSY, quorlock_call_finish(start(client, 0), NULL));
    CHECK(error_says("another client holds it"));
    GIVES(OK, quorlock_lease_wait_lost_start(lease, &call));
    CHECK(child_wait(child_start(finish_in_a_child, call), LIMIT_MS) == 0);
    CHECK(!ends_within(call, 0));
    GIVES(OK, quorlock_client_break_lock(client, "job", &fence));
    GIVES(LOST, quorlock_lease_confirm(lease));
    GIVES(LOST, quorlock_call_finish(call, NULL));
    GIVES(OK, quorlock_lease_release_start(lease, &call));
    GIVES(LOST, quorlock_call_finish(call, NULL));

    lease = lease_of(start(client, LIMIT_MS));
    GIVES(OK, quorlock_lease_wait_lost_start(lease, &call));
    quorlock_lease_free(lease);
    GIVES(OK, quorlock_call_finish(call, &lease));
    CHECK(lease == NULL);
    quorlock_client_free(client);
}

static void release(quorlock_call *call, const char *key) {
    quorlock_lease *lease = lease_of(call);
    CHECK(ASK_NUMBER("cmd 0 EXISTS %s", key) == 1);
    GIVES(OK, quorlock_lease_release_start(lease, &call));
    GIVES(OK, quorlock_call_finish(call, NULL));
    CHECK(ASK_NUMBER("cmd 0 EXISTS %s", key) == 0);
}

static void every_blocking_call_has_a_start_variant(void) {
    quorlock_client *client = patient_client(ask("servers 1"));
    quorlock_call *call;
    GIVES(OK, quorlock_client_acquire_all_start(client, (const char *[]){"a", "b"}, 2, NULL, &call));
    release(call, "lock:{b}");
    GIVES(OK, quorlock_client_acquire_permits_start(client, "a", 3, 2, NULL, &call));
    release(call, "lock:{a}:semaphore");
    GIVES(OK, quorlock_client_acquire_read_start(client, "a", NULL, &call));
    release(call, "lock:{a}:rw");
    GIVES(OK, quorlock_client_acquire_write_start(client, "a", NULL, &call));
    release(call, "lock:{a}:rw");

    quorlock_election *election;
    GIVES(OK, quorlock_election_new(client, "a", NULL, 0, &election));
    GIVES(OK, quorlock_election_campaign_start(election, &call));
    quorlock_election_free(election);
    release(call, "lock:{a}");

    quorlock_run_once *job;
    GIVES(OK, quorlock_run_once_new(client, "a", NULL, 60000, 0, 0, &job));
    GIVES(OK, quorlock_run_once_begin_start(job, &call));
    quorlock_lease *lease = lease_of(call);
    GIVES(OK, quorlock_run_once_finish(job, lease, NULL, 0));
    quorlock_lease_free(lease);
    GIVES(OK, quorlock_run_once_begin_start(job, &call));
    GIVES(OK, quorlock_call_finish(call, &lease));
    CHECK(lease == NULL);
    quorlock_run_once_free(job);

    quorlock_rate rate = QUORLOCK_RATE_INIT;
    quorlock_rate_limit *limit;
    rate.limit = 1, rate.per_ms = 3600000;
    GIVES(OK, quorlock_rate_limit_new(client, "a", &rate, &limit));
    GIVES(OK, quorlock_rate_limit_acquire_start(limit, 1, LIMIT_MS, &call));
    GIVES(OK, quorlock_call_finish(call, NULL));
    GIVES(OK, quorlock_rate_limit_acquire_start(limit, 1, LIMIT_MS, &call));
    GIVES(BUSY, quorlock_call_finish(call, NULL));
    quorlock_rate_limit_free(limit);

    char page[16384];
    size_t length = quorlock_client_prometheus(client, (const char *[]){"app", "shop"}, 1, page, sizeof page);
    CHECK(length == strlen(page) && strstr(page, "quorlock_released_total{app=\"shop\"} 7\n"));
    quorlock_client_free(client);
}

int main(int argc, char **argv) {
    static const test_case cases[] = {
        CASE(epoll_serves_waiters_in_order_on_one_thread),
        CASE(libuv_runs_its_timers_while_others_wait),
        CASE(a_cancelled_call_leaves_neither_lock_nor_descriptor),
        CASE(failures_and_losses_are_reported_through_the_descriptor),
        CASE(every_blocking_call_has_a_start_variant),
    };
    return RUN_CASES(argc, argv);
}
