/* A cache in a file that many processes read. Whoever finds it too old writes it anew, in place, while nobody reads.
 *
 *     cache prices.txt [seconds]
 *
 * (A file that is small can be replaced by rename, without a lock. This is for what cannot: large files, or several that
 * belong together.)
 */
#include <quorlock.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "redis_urls.h"

static const int ARTICLES = 1000, LIFETIME_MS = 500;

static int reads, refreshes, halves;

static void die(const char *what, const char *why) {
    fprintf(stderr, "%s: %s\n", what, why);
    exit(1);
}

static void check(quorlock_status status) {
    char message[512];
    if (status == QUORLOCK_OK) return;
    quorlock_last_error_message(message, sizeof message);
    die(quorlock_status_name(status), message);
}

static long long now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

/* Reads all of the cache. Whether it can be used: it is there, whole, and not too old; and the lock was ours to the end. */
static bool read_cache(const char *path, const quorlock_lease *lease) {
    char line[64] = "";
    FILE *file = fopen(path, "r");
    if (!file) return false;
    while (fgets(line, sizeof line, file)) {
    }
    fclose(file);
    if (!quorlock_lease_held(lease)) return false;
    long long made = 0;
    halves += sscanf(line, "made %lld", &made) != 1; /* its writer has died */
    return now_ms() - made < LIFETIME_MS;
}

static void refresh_cache(const char *path, const quorlock_lease *lease) {
    FILE *file = fopen(path, "w");
    if (!file) die(path, "cannot be written");
    /* Who has lost the lock stops writing. One that is frozen in between could still write late: where that matters, let
     * the store look at the fence, as fenced_write.c does. */
    for (int i = 0; i < ARTICLES && quorlock_lease_held(lease); i++) {
        fprintf(file, "article %d costs %d\n", i, rand() % 100);
        if (i % 100 == 0) fflush(file), usleep(10000); /* where the prices come from is slow */
    }
    if (quorlock_lease_held(lease)) fprintf(file, "made %lld\n", now_ms());
    fclose(file);
    refreshes++;
}

/* Reads the cache under a lock for reading, after refreshing it if need be. */
static void read_fresh(quorlock_client *client, const char *path) {
    quorlock_lock_options options = QUORLOCK_LOCK_OPTIONS_INIT;
    options.ttl_ms = 3000; /* so long others wait for a writer that has died */
    options.wait_ms = 30000;
    quorlock_lease *reader = NULL, *writer = NULL;
    check(quorlock_client_acquire_read(client, "prices", &options, &reader));
    bool found = read_cache(path, reader);
    quorlock_lease_free(reader);
    if (!found) {
        check(quorlock_client_acquire_write(client, "prices", &options, &writer));
        if (!read_cache(path, writer)) refresh_cache(path, writer); /* unless somebody else was first */
        /* Other readers come in, but no writer before we have read. */
        if (quorlock_lease_downgrade(writer, &reader) == QUORLOCK_OK) found = read_cache(path, reader);
        quorlock_lease_free(writer);
        quorlock_lease_free(reader);
    }
    reads += found;
}

int main(int argc, char **argv) {
    if (argc < 2) die("usage", "cache FILE [SECONDS]");
    const char *urls[16];
    quorlock_client *client = NULL;
    check(quorlock_client_new(urls, redis_urls(urls, 16), NULL, &client));

    for (long long end = now_ms() + 1000 * (argc > 2 ? atoi(argv[2]) : 3); now_ms() < end || reads == 0; usleep(1000))
        read_fresh(client, argv[1]);
    printf("%d reads, %d refreshes, %d times half-written\n", reads, refreshes, halves);
    check(quorlock_client_close(client, 0));
    quorlock_client_free(client);
    return 0;
}
