/* The work that test_graceful_shutdown.py puts into the manual's C daemon. work.py describes it. */
#include <poll.h>
#include <quorlock.h>
#include <stdio.h>
#include <unistd.h>

static void log_event(const char *event) {
    FILE *events = fopen("events", "a");
    fprintf(events, "%s\n", event);
    fclose(events);
}

static void work(const quorlock_client *client, const quorlock_lease *lease) {
    quorlock_lease *nested = NULL;
    log_event("begin");
    while (access("finish", F_OK) != 0) {
        poll(NULL, 0, 10);
        log_event(quorlock_lease_held(lease) ? "held" : "lost");
    }
    if (quorlock_lease_held(lease) && quorlock_client_acquire(client, "audit", NULL, &nested) == QUORLOCK_OK) {
        log_event("nested");
        quorlock_lease_release(nested);
        quorlock_lease_free(nested);
    }
    log_event("end");
}
