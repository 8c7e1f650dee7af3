/* quorlock_client_for_request: a request has its own interrupts, and its own last error, which any thread can read. */
#include "testbed.h"

static quorlock_client *for_request(const quorlock_client *client) {
    quorlock_client *request = NULL;
    GIVES(OK, quorlock_client_for_request(client, &request));
    CHECK(request);
    return request;
}

static quorlock_error last_error(const quorlock_client *request) {
    quorlock_error error;
    error.size = sizeof error;
    GIVES(OK, quorlock_last_error(request, &error));
    return error;
}

static quorlock_stats stats_of(quorlock_client *client) {
    quorlock_stats stats;
    GIVES(OK, quorlock_client_stats(client, &stats, sizeof stats, NULL, NULL));
    return stats;
}

/* A service has one client. Two requests wait for different locks, and the user of one closes the page. */
static void interrupting_a_request_ends_only_its_own_wait(void) {
    quorlock_client *client = patient_client(ask("server"));
    quorlock_client *requests[2] = {for_request(client), for_request(client)};
    const char *names[2] = {"a", "b"};
    quorlock_lease *held[2];
    waiter waiters[2];
    for (int i = 0; i < 2; i++) held[i] = take(client, names[i], lock_options(30000, 0));
    for (int i = 0; i < 2; i++) waiter_start(&waiters[i], requests[i], names[i], lock_options(30000, QUORLOCK_FOREVER));
    UNTIL(10000, stats_of(client).waiting == 2);
    quorlock_client_interrupt(requests[0]);
    CHECK(waiter_join(&waiters[0]) == QUORLOCK_CANCELLED && waiters[0].lease == NULL);
    CHECK(last_error(requests[0]).status == QUORLOCK_CANCELLED && last_error(requests[1]).status == QUORLOCK_OK);
    GIVES(OK, quorlock_lease_release(held[1]));
    CHECK(waiter_join(&waiters[1]) == QUORLOCK_OK);

    GIVES(OK, quorlock_lease_release(held[0]));
    quorlock_lock_options forever = lock_options(30000, QUORLOCK_FOREVER);
    quorlock_lease *later = NULL;
    GIVES(CANCELLED, quorlock_client_acquire(requests[0], "a", &forever, &later)); /* The interrupt is permanent. */
    later = take(requests[1], "a", forever);
    for (int i = 0; i < 2; i++) quorlock_client_free(requests[i]);
    GIVES(OK, quorlock_lease_release(later)); /* A lease outlives its request. */
    quorlock_lease_free(later);
    quorlock_lease_free(waiters[1].lease);
    for (int i = 0; i < 2; i++) quorlock_lease_free(held[i]);
    quorlock_client_free(client);
}

static void check_matches_thread_local_error(quorlock_error e) {
    char message[2048], name[1032];
    quorlock_last_error_message(message, sizeof message);
    quorlock_last_error_name(name, sizeof name);
    CHECK(strcmp(message, e.message) == 0 && strcmp(name, e.name) == 0);
    CHECK(quorlock_last_error_status() == e.status && quorlock_last_error_outcome() == e.outcome);
    CHECK(quorlock_last_error_attempts() == e.attempts && quorlock_last_error_elapsed_ms() == e.elapsed_ms);
    CHECK(quorlock_last_error_current_fence() == e.current_fence);
}

static void *read_last_error(void *request) {
    quorlock_error *e = malloc(sizeof *e);
    CHECK(e);
    CHECK(quorlock_last_error_status() == QUORLOCK_OK);
    *e = last_error(request);
    check_matches_thread_local_error(*e);
    return e;
}

/* Reads the request's last error on another thread, and compares it with the error of the thread that failed. */
static quorlock_error on_another_thread(quorlock_client *request) {
    pthread_t thread;
    void *result;
    CHECK(pthread_create(&thread, NULL, read_last_error, request) == 0 && pthread_join(thread, &result) == 0);
    quorlock_error e = *(quorlock_error *)result;
    free(result);
    check_matches_thread_local_error(e);
    return e;
}

static void any_thread_can_read_the_last_error_of_a_request(void) {
    quorlock_client *client = patient_client(ask("server")), *request = for_request(client);
    quorlock_lease *held = take(client, "job", lock_options(30000, 0)), *lease;
    CHECK(last_error(request).status == QUORLOCK_OK && !*last_error(request).message && !*last_error(request).name);

    GIVES(BUSY, quorlock_client_try_acquire(request, "job", NULL, &lease));
    quorlock_error e = on_another_thread(request);
    CHECK(e.status == QUORLOCK_BUSY && strcmp(e.name, "job") == 0 && e.attempts == 1);

    GIVES(OK, quorlock_atomic_fenced_set(request, "k", "a", 1, 7, 0));
    GIVES(STALE, quorlock_atomic_fenced_set(request, "k", "a", 1, 6, 0));
    e = on_another_thread(request);
    CHECK(e.current_fence == 7 && e.outcome == QUORLOCK_OUTCOME_NOT_APPLIED);
    GIVES(OK, quorlock_atomic_fenced_set(request, "k", "a", 1, 8, 0));
    CHECK(last_error(request).status == QUORLOCK_STALE); /* Like errno, a success does not reset it. */

    quorlock_client *other = for_request(client);
    CHECK(last_error(other).status == QUORLOCK_OK);
    quorlock_client_free(other);
    quorlock_client_free(request);
    quorlock_lease_free(held);
    quorlock_client_free(client);
}

static void the_last_error_lists_every_server(void) {
    char *urls = strdup(ask("servers 3"));
    quorlock_client *client = quick_client(urls), *request = for_request(client);
    quorlock_lock_options options = lock_options(1000, 0);
    quorlock_lease *lease;
    char address[100];
    for (int i = 0; i < 3; i++) ask("kill %d", i);
    GIVES(UNAVAILABLE, quorlock_client_acquire(request, "job", &options, &lease));
    GIVES(INVALID, quorlock_lease_release(NULL)); /* Replaces this thread's last error. */
    CHECK(quorlock_last_error_server_count() == 0);
    quorlock_error e = last_error(request);
    CHECK(e.status == QUORLOCK_UNAVAILABLE && quorlock_last_error_server_count() == 3);
    for (size_t i = 0; i < 3; i++)
        CHECK(quorlock_last_error_server_address(i, address, sizeof address) > 0 && strstr(e.message, address));
    quorlock_client_free(request);
    quorlock_client_free(client);
    free(urls);
}

static void invalid_arguments_to_last_error_are_refused(void) {
    quorlock_client *client = patient_client(ask("server")), *request = for_request(client);
    quorlock_error e = QUORLOCK_ERROR_INIT;
    GIVES(INVALID, quorlock_last_error(client, &e)); /* A shared client has no last error. */
    CHECK(error_says("request = ") && error_says("quorlock_client_for_request"));
    CHECK(e.status == QUORLOCK_INVALID && error_says(e.message));
    e.size = 8;
    GIVES(INVALID, quorlock_last_error(request, &e));
    CHECK(error_says("error.size = 8"));
    CHECK(strstr(last_error(NULL).message, "error.size = 8")); /* NULL selects this thread's error. */
    CHECK(last_error(request).status == QUORLOCK_OK);
    quorlock_client_free(request);
    quorlock_client_free(client);
}

typedef struct {
    quorlock_client *client;
    int number;
} worker;

/* As in a service whose calls change threads, one thread causes each failure and another reads it. */
static void *check_own_errors(void *arg) {
    worker *w = arg;
    quorlock_client *request = for_request(w->client);
    char name[20], quoted[24];
    quorlock_lease *lease;
    snprintf(name, sizeof name, "order-%d", w->number);
    snprintf(quoted, sizeof quoted, "\"%s\"", name);
    quorlock_lease *held = take(request, name, lock_options(30000, 0));
    for (int n = 0; n < 50; n++) {
        waiter failing;
        waiter_start(&failing, request, name, lock_options(30000, 0));
        CHECK(waiter_join(&failing) == QUORLOCK_BUSY);
        CHECK(strstr(last_error(request).message, quoted));
        GIVES(INVALID, quorlock_client_acquire(w->client, "", NULL, &lease));
        CHECK(strstr(last_error(request).message, quoted));
    }
    GIVES(OK, quorlock_lease_release(held));
    quorlock_lease_free(held);
    quorlock_client_free(request);
    return NULL;
}

static void concurrent_requests_see_only_their_own_errors(void) {
    quorlock_client *client = patient_client(ask("server"));
    pthread_t threads[8];
    worker workers[8];
    for (int i = 0; i < 8; i++) {
        workers[i] = (worker){client, i};
        CHECK(pthread_create(&threads[i], NULL, check_own_errors, &workers[i]) == 0);
    }
    for (int i = 0; i < 8; i++) CHECK(pthread_join(threads[i], NULL) == 0);
    quorlock_client_free(client);
}

static const test_case cases[] = {
    CASE(interrupting_a_request_ends_only_its_own_wait),
    CASE(any_thread_can_read_the_last_error_of_a_request),
    CASE(the_last_error_lists_every_server),
    CASE(invalid_arguments_to_last_error_are_refused),
    CASE(concurrent_requests_see_only_their_own_errors),
};

int main(int argc, char **argv) {
    return RUN_CASES(argc, argv);
}
