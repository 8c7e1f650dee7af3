/* See work.py. */
#include <poll.h>
#include <quorlock.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static void log_work(uint64_t fence, const char *what) {
    FILE *journal = fopen("journal", "a");
    fprintf(journal, "%s %llu %s\n", getenv("INSTANCE"), (unsigned long long)fence, what);
    fclose(journal);
}

static inline int step(uint64_t fence) {
    log_work(fence, "step");
    poll(NULL, 0, 25);
    int finished = access("finish", F_OK) == 0;
    if (finished) log_work(fence, "done");
    return !finished;
}

static inline int observed_step(const quorlock_client *client, const quorlock_lease *lease) {
    uint64_t fence = quorlock_lease_fence(lease);
    quorlock_lease *nested = NULL;
    log_work(fence, quorlock_lease_held(lease) ? "step" : "lost");
    poll(NULL, 0, 25);
    if (access("finish", F_OK) != 0) return 1;
    if (access("nest", F_OK) == 0 && quorlock_lease_held(lease) && quorlock_client_acquire(client, "audit", NULL, &nested) == QUORLOCK_OK) {
        log_work(fence, "nested");
        quorlock_lease_release(nested);
        quorlock_lease_free(nested);
    }
    log_work(fence, "done");
    return 0;
}

static int new_client(const char *url, int ttl, quorlock_client **client) {
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.ttl_ms = 1000 * ttl;
    return quorlock_client_new(&url, 1, &options, client);
}
