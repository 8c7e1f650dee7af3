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

static int step(uint64_t fence) {
    log_work(fence, "step");
    poll(NULL, 0, 25);
    int finished = access("finish", F_OK) == 0;
    if (finished) log_work(fence, "done");
    return !finished;
}

static int new_client(const char *url, quorlock_client **client) {
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.ttl_ms = TTL_MS;
    return quorlock_client_new(&url, 1, &options, client);
}
