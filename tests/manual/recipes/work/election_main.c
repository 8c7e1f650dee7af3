/* The program around the manual's election loop. */
#define _POSIX_C_SOURCE 200809L
#include <pthread.h>
#include <signal.h>

#include "election.c"
#include "work.h"

static sigset_t signals;

static void *stop_on_sigterm(void *client) {
    int number;
    sigwait(&signals, &number);
    stop_scheduling(client);
    return NULL;
}

static void tick(uint64_t term) { step(term); }

int main(void) {
    quorlock_client *client = NULL;
    pthread_t stopper;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    if (new_client(getenv("QUORLOCK_URL"), TTL, &client) || pthread_create(&stopper, NULL, stop_on_sigterm, client)) return 1;
    int status = schedule(client, tick);
    if (status != QUORLOCK_OK) return status != QUORLOCK_CANCELLED;
    pthread_join(stopper, NULL);
    quorlock_client_free(client);
}
