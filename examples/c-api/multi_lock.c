/* Acquires two locks, all or none. */
#include <quorlock.h>

int swap_seats(const quorlock_client *client) {
    const char *seats[] = {"seat/12A", "seat/3F"};
    quorlock_lease *lease = NULL;
    int status = quorlock_client_acquire_all(client, seats, 2, NULL, &lease);
    if (status == QUORLOCK_OK) {
        /* write both, with quorlock_lease_fence(lease) */
        status = quorlock_lease_release(lease);
    }
    quorlock_lease_free(lease);
    return status;
}
