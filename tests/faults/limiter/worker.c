/* Hammers a rate limit: worker-c URL take|acquire SECONDS LIMIT BURST. run.py says what it tells. */
#include <quorlock.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static double now(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static void check(quorlock_status status) {
    if (status == QUORLOCK_OK) return;
    fprintf(stderr, "%s\n", quorlock_status_name(status));
    exit(1);
}

int main(int argc, char **argv) {
    if (argc != 6) return 2;
    const char *urls[] = {argv[1]};
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.server_timeout_ms = 5000;
    options.ttl_ms = 10000;
    quorlock_rate rate = QUORLOCK_RATE_INIT;
    rate.limit = strtoull(argv[4], NULL, 10);
    rate.per_ms = 1000;
    rate.burst = strtoull(argv[5], NULL, 10);
    quorlock_client *client = NULL;
    quorlock_rate_limit *limiter = NULL;
    quorlock_decision decision;
    check(quorlock_client_new(urls, 1, &options, &client));
    check(quorlock_rate_limit_new(client, "api", &rate, &limiter));
    check(quorlock_rate_limit_peek(limiter, &decision));
    printf("ready\n");
    fflush(stdout);
    getchar();
    double end = now() + strtod(argv[3], NULL);
    long admitted = 0, decisions = 0;
    while (now() < end) {
        if (strcmp(argv[2], "take") == 0) {
            check(quorlock_rate_limit_take(limiter, 1, &decision));
            decisions++;
        } else {
            check(quorlock_rate_limit_acquire(limiter, 1, QUORLOCK_FOREVER, &decision));
        }
        admitted += decision.allowed;
    }
    printf("%ld %ld\n", admitted, decisions);
    quorlock_rate_limit_free(limiter);
    quorlock_client_free(client);
    return 0;
}
