/*
 * A libuv daemon that processes orders on one thread, each under its account's lock. One descriptor reports all acquires, losses
 * and releases. On SIGTERM it stops waiting, and lets the orders in progress finish.
 *
 *     libuv_daemon [ORDERS [WORK_MS]]
 */
#include "redis_urls.h"
#include <quorlock.h>
#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

enum { ACCOUNTS = 10, DRAIN_MS = 20000 };

typedef struct order order;

/* A pending call. Its address is what the completion queue reports. */
typedef struct {
    quorlock_call *call;
    void (*done)(order *, quorlock_status);
    order *order;
} operation;

struct order {
    int number;
    operation locking, watching; /* the acquire and later the release; the wait for a loss */
    quorlock_lease *lease;
    uv_timer_t work;
};

static quorlock_client *client;
static operation closing;
static uv_poll_t completions;
static uv_signal_t sigterm;
static int unfinished, work_ms, exit_status;

static void report(const char *what) {
    char message[512];
    quorlock_last_error_message(message, sizeof message);
    fprintf(stderr, "%s: %s\n", what, message);
    exit_status = 1;
}

/* Takes the status of a function that starts `op`. A call that did not start is never reported, so it ends here. */
static void started(operation *op, quorlock_status status) {
    if (status == QUORLOCK_PENDING) return;
    quorlock_call_cancel(op->call);
    op->call = NULL;
    op->done(op->order, status);
}

static void on_completions(uv_poll_t *poll, int error, int events) {
    (void)poll, (void)error, (void)events;
    void *user;
    while (quorlock_client_next_completion(client, 0, &user) == QUORLOCK_OK && user) {
        operation *op = user;
        quorlock_status status = quorlock_call_finish(op->call, NULL);
        op->call = NULL;
        op->done(op->order, status);
    }
}

static void count_finished(void) {
    if (--unfinished > 0) return;
    uv_close((uv_handle_t *)&completions, NULL);
    uv_close((uv_handle_t *)&sigterm, NULL);
}

static void end_order(order *o) {
    quorlock_call_cancel(o->watching.call);
    o->watching.call = NULL;
    quorlock_lease_free(o->lease);
    uv_close((uv_handle_t *)&o->work, NULL); /* also stops the work */
    count_finished();
}

static void on_released(order *o, quorlock_status status) {
    if (status == QUORLOCK_OK) printf("order %d done\n", o->number);
    else report("cannot release");
    end_order(o);
}

static void on_worked(uv_timer_t *timer) {
    order *o = timer->data;
    quorlock_call_cancel(o->watching.call); /* from here on, the release reports a loss */
    o->watching.call = NULL;
    o->locking.done = on_released;
    started(&o->locking, quorlock_lease_release(quorlock_lease_async(o->lease, &o->locking, &o->locking.call)));
}

static void on_lost(order *o, quorlock_status status) {
    if (status == QUORLOCK_OK) quorlock_lease_ensure_held(o->lease); /* makes the loss the last error */
    report("order stopped");
    end_order(o);
}

static void on_acquired(order *o, quorlock_status status) {
    if (status != QUORLOCK_OK) {
        if (status != QUORLOCK_CLOSED) report("cannot acquire");
        end_order(o);
        return;
    }
    printf("order %d started, fencing token %llu\n", o->number, (unsigned long long)quorlock_lease_fence(o->lease));
    uv_timer_start(&o->work, on_worked, (uint64_t)work_ms, 0); /* stands for the work */
    const quorlock_lease *async = quorlock_lease_async(o->lease, &o->watching, &o->watching.call);
    started(&o->watching, quorlock_lease_wait_lost(async, QUORLOCK_FOREVER, NULL));
}

static void begin_order(order *o, int number) {
    char name[32];
    snprintf(name, sizeof name, "accounts/%d", number % ACCOUNTS);
    *o = (order){.number = number, .locking = {NULL, on_acquired, o}, .watching = {NULL, on_lost, o}};
    uv_timer_init(uv_default_loop(), &o->work);
    o->work.data = o;
    started(&o->locking, quorlock_client_acquire(quorlock_client_async(client, &o->locking, &o->locking.call), name, NULL, &o->lease));
}

static void on_closed(order *none, quorlock_status status) {
    (void)none;
    if (status != QUORLOCK_OK) report("cannot close");
    count_finished();
}

static void on_sigterm(uv_signal_t *signal, int number) {
    (void)number;
    uv_signal_stop(signal);
    unfinished++;
    closing.done = on_closed;
    started(&closing, quorlock_client_close(quorlock_client_async(client, &closing, &closing.call), DRAIN_MS));
}

int main(int argc, char **argv) {
    int count = argc > 1 ? atoi(argv[1]) : 100, fd;
    work_ms = argc > 2 ? atoi(argv[2]) : 10;
    order *orders = count > 0 ? calloc((size_t)count, sizeof *orders) : NULL;
    if (!orders) return fputs("usage: libuv_daemon [ORDERS [WORK_MS]]\n", stderr), 2;
    setvbuf(stdout, NULL, _IOLBF, 0);

    const char *urls[16];
    size_t n = redis_urls(urls, 16);
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.ttl_ms = 10000;
    if (quorlock_client_new(urls, n, &options, &client) || quorlock_client_completion_fd(client, &fd)) return report("cannot start"), 1;
    uv_poll_init_socket(uv_default_loop(), &completions, (uv_os_sock_t)fd);
    uv_poll_start(&completions, UV_READABLE, on_completions);
    uv_signal_init(uv_default_loop(), &sigterm);
    uv_signal_start(&sigterm, on_sigterm, SIGTERM);

    unfinished = count;
    for (int i = 0; i < count; i++) begin_order(&orders[i], i);
    uv_run(uv_default_loop(), UV_RUN_DEFAULT);

    quorlock_client_free(client); /* closes the descriptor, which the loop no longer watches */
    free(orders);
    return exit_status;
}
