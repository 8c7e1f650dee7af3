/* Single-flight across processes, as get_or_run does it in the other languages: read, lock, read again, and only then make. */
#include <quorlock.h>

/* `read` returns whether it has found the value, and must see the latest write. `make` stores the value before it returns, and
 * returns whether it has succeeded. Both put the value into `value`, and `found` says whether it is there. */
quorlock_status get_or_run(const quorlock_client *client, const char *name, const quorlock_lock_options *options,
                           bool (*read)(void *value), bool (*make)(void *value, const quorlock_lease *lease), void *value,
                           bool *found) {
    *found = read(value);
    if (*found) return QUORLOCK_OK; /* a hit does not contact the lock server */
    quorlock_lease *lease = NULL;
    quorlock_status status = quorlock_client_acquire(client, name, options, &lease);
    if (status != QUORLOCK_OK) return status;
    *found = read(value) || make(value, lease); /* the previous holder may have made it */
    status = quorlock_lease_release(lease);
    quorlock_lease_free(lease);
    return status;
}
