/* Leader election: a scheduler that is active in one process, and stands by in the others. */
#include <quorlock.h>
#include <stdatomic.h>
#include <stdio.h>

static atomic_int stopping;

/* Makes schedule return, in a leader and in a standby. Call it from another thread, and not from a signal handler. */
void stop_scheduling(const quorlock_client *client) {
    stopping = 1;
    quorlock_client_close(client, 20000);
}

/* Runs the scheduler while this process is the leader, and stands by otherwise. */
int schedule(const quorlock_client *client, void (*tick)(uint64_t term)) {
    quorlock_lock_options options = QUORLOCK_LOCK_OPTIONS_INIT;
    quorlock_election *election = NULL;
    char leader[QUORLOCK_LABEL_SIZE];
    uint64_t term;
    options.label = "node-7";
    int status = quorlock_election_new(client, "scheduler", &options, 0, &election);
    if (status == QUORLOCK_OK && quorlock_election_leader(election, &term, leader, sizeof leader) == QUORLOCK_OK)
        printf("%s leads\n", term ? leader : "nobody");
    while (status == QUORLOCK_OK || status == QUORLOCK_UNAVAILABLE) { /* campaigns again after a loss or an outage */
        quorlock_lease *lease = NULL;
        status = quorlock_election_campaign(election, &lease);
        while (!stopping && quorlock_lease_held(lease)) tick(quorlock_lease_fence(lease));
        quorlock_lease_free(lease);
    }
    quorlock_election_free(election);
    return status == QUORLOCK_CLOSED ? QUORLOCK_OK : status;
}
