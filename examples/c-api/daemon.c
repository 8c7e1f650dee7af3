/* A worker that finishes its work on SIGTERM, and then exits. Compile it with -pthread. */
#define _POSIX_C_SOURCE 200809L
#include <pthread.h>
#include <quorlock.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

static sigset_t signals;

static void *close_on_sigterm(void *client) {
    int number;
    sigwait(&signals, &number);
    quorlock_client_close(client, 20000);
    return NULL;
}

int main(void) {
    const char *url = "redis://localhost";
    quorlock_client *client = NULL;
    quorlock_lease *lease = NULL;
    quorlock_status status;
    pthread_t closer;

    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &signals, NULL); /* before you start any thread */
    if (quorlock_client_new(&url, 1, NULL, &client) || pthread_create(&closer, NULL, close_on_sigterm, client)) return 1;

    while ((status = quorlock_client_acquire(client, "report", NULL, &lease)) == QUORLOCK_OK || status == QUORLOCK_UNAVAILABLE) {
        if (status == QUORLOCK_UNAVAILABLE) continue; /* the acquire has retried for one TTL */
        puts("report"); /* the work; stop it if quorlock_lease_held(lease) is false */
        kill(getpid(), SIGTERM); /* simulates a deploy */
        if (quorlock_lease_release(lease) == QUORLOCK_LOST) fputs("the lease was lost\n", stderr);
        quorlock_lease_free(lease);
    }
    if (status != QUORLOCK_CLOSED) {
        fprintf(stderr, "cannot acquire: %s\n", quorlock_status_name(status));
        return 1;
    }
    pthread_join(closer, NULL);
    quorlock_client_free(client);
}
