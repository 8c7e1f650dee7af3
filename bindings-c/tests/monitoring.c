/* What others see of a client: the names in use, their holders and waiters, and the holder's language. */
#include "testbed.h"

enum { LIMIT_MS = 60000 };

static quorlock_client *client_in(const char *url, const char *language) {
    quorlock_client_options options;
    GIVES(OK, quorlock_client_options_init(&options));
    options.server_timeout_ms = 5000, options.language = language, options.label = "worker";
    return client_with(url, &options);
}

static void check_busy(void *visited, const quorlock_name_status *status) {
    CHECK(status->lock->held && strcmp(status->lock->holder_language, "go") == 0 && status->since_ms > 0);
    CHECK(status->permits_len == 2 && status->rw_len == 1 && status->waiters == 1 && status->queue_len == 1);
    CHECK(strcmp(status->permits[1].label, "worker") == 0 && status->permits[1].pid == (uint32_t)getpid());
    CHECK(status->rw[0].host && status->rw[0].since_ms > 0 && strcmp(status->rw[0].version, QUORLOCK_VERSION) == 0);
    CHECK(strcmp(status->queue[0].language, "c") == 0);
    *(bool *)visited = true;
}

static void check_unused(void *visited, const quorlock_name_status *status) {
    CHECK(!status->lock->held && status->since_ms + status->waiters + status->permits_len + status->rw_len + status->queue_len == 0);
    *(bool *)visited = true;
}

static void status_lists_holders_and_waiters_with_their_languages(void) {
    char *url = strdup(ask("servers 1"));
    quorlock_client *go = client_in(url, "go"), *c = client_in(url, NULL);
    quorlock_lease *leases[4];
    quorlock_call *waits;
    GIVES(OK, quorlock_client_acquire(go, "a", NULL, &leases[0]));
    GIVES(OK, quorlock_client_acquire_permit(go, "a", 5, NULL, &leases[1]));
    GIVES(OK, quorlock_client_acquire_permit(c, "a", 5, NULL, &leases[2]));
    GIVES(OK, quorlock_client_acquire_read(c, "a", NULL, &leases[3]));
    GIVES(OK, quorlock_client_acquire_start(c, "a", NULL, &waits));
    UNTIL(LIMIT_MS, ASK_NUMBER("cmd 0 ZCARD lock:{a}:queue") == 1);
    bool busy = false, unused = false;
    GIVES(OK, quorlock_client_status(c, "a", check_busy, &busy));
    GIVES(OK, quorlock_client_status(c, "b", check_unused, &unused));
    CHECK(busy && unused);
    quorlock_call_cancel(waits);
    for (int i = 0; i < 4; i++) quorlock_lease_free(leases[i]);
    quorlock_client_free(go), quorlock_client_free(c), free(url);
}

static void append(void *list, const char *name) { strcat(strcat(list, name), " "); }

static void names_are_sorted_and_filtered_by_prefix(void) {
    quorlock_client *client = client_in(ask("servers 1"), NULL);
    quorlock_lease *leases[3];
    char all[100] = "", orders[100] = "";
    GIVES(OK, quorlock_client_acquire(client, "orders/2", NULL, &leases[0]));
    GIVES(OK, quorlock_client_acquire_permit(client, "orders/1", 5, NULL, &leases[1]));
    GIVES(OK, quorlock_client_acquire_read(client, "cache", NULL, &leases[2]));
    GIVES(OK, quorlock_client_names(client, "", append, all));
    GIVES(OK, quorlock_client_names(client, "orders/", append, orders));
    CHECK(strcmp(all, "cache orders/1 orders/2 ") == 0 && strcmp(orders, "orders/1 orders/2 ") == 0);
    for (int i = 0; i < 3; i++) quorlock_lease_free(leases[i]);
    quorlock_client_free(client);
}

static void rate_limit_calls_are_counted(void) {
    quorlock_client *client = client_in(ask("servers 1"), NULL);
    quorlock_rate rate = QUORLOCK_RATE_INIT;
    quorlock_rate_limit *limit;
    quorlock_decision decision;
    quorlock_rate_limit_stats stats;
    char page[8192];
    rate.limit = 2, rate.per_ms = 3600000;
    GIVES(OK, quorlock_rate_limit_new(client, "a", &rate, &limit));
    for (int i = 0; i < 3; i++) GIVES(OK, quorlock_rate_limit_take(limit, 1, &decision));
    GIVES(OK, quorlock_client_rate_limit_stats(client, &stats, sizeof stats));
    CHECK(stats.allowed == 2 && stats.denied == 1 && stats.unavailable + stats.refused + stats.cancelled + stats.waiting == 0);
    REFUSES(INVALID, "size = 8", quorlock_client_rate_limit_stats(client, &stats, 8));
    CHECK(quorlock_client_prometheus(client, NULL, 0, page, sizeof page) < 5000);
    CHECK(strstr(page, "quorlock_rate_limit_calls_total{outcome=\"denied\"} 1\n"));
    quorlock_rate_limit_free(limit), quorlock_client_free(client);
}

static void a_malformed_language_is_refused(void) {
    const char *url = "memory://language", *malformed[] = {"", "go\npid=1", "two words", "\xff", "123456789012345678901234567890123"};
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    quorlock_client *client;
    for (size_t i = 0; i < sizeof malformed / sizeof *malformed; i++) {
        options.language = malformed[i];
        REFUSES(INVALID, "language = ", quorlock_client_new(&url, 1, &options, &client));
    }
    quorlock_client_free(client_in(url, "c++")), quorlock_client_free(client_in(url, "c#"));
}

static void a_repeated_zookeeper_scheme_is_refused(void) {
    const char *url = "zk://127.0.0.1:1,zk://127.0.0.1:2";
    quorlock_client *client;
    REFUSES(INVALID, "repeats its scheme", quorlock_client_new(&url, 1, NULL, &client));
}

static void count_escaped_names(void *count, int level, const char *message) {
    *(int *)count += level == QUORLOCK_LOG_WARN && strstr(message, "lock broken name=a\\nforged\\u{1b}[2J ");
}

static void a_name_is_escaped_in_the_log(void) {
    int count = 0;
    uint64_t fence;
    const char *name = "a\nforged\033[2J";
    GIVES(OK, quorlock_set_log(count_escaped_names, &count));
    quorlock_client *client = client_with("memory://log-text", NULL);
    quorlock_lease *lease = take(client, name, lock_options(30000, LIMIT_MS));
    GIVES(OK, quorlock_client_break_lock(client, name, &fence));
    quorlock_lease_free(lease);
    quorlock_client_free(client);
    GIVES(OK, quorlock_set_log(NULL, NULL));
    CHECK(count == 1);
}

int main(int argc, char **argv) {
    static const test_case cases[] = {
        CASE(status_lists_holders_and_waiters_with_their_languages),
        CASE(names_are_sorted_and_filtered_by_prefix),
        CASE(rate_limit_calls_are_counted),
        CASE(a_malformed_language_is_refused),
        CASE(a_repeated_zookeeper_scheme_is_refused),
        CASE(a_name_is_escaped_in_the_log),
    };
    return RUN_CASES(argc, argv);
}
