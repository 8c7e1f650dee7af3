/* A handle for one request: cancel its waits without affecting others, and read its last error from any thread. */
#include <quorlock.h>
#include <stdio.h>

int serve(const quorlock_client *client, void (*work)(void)) {
    quorlock_client *request = NULL; /* to cancel the request, call quorlock_client_interrupt(request) */
    quorlock_lease *lease = NULL;
    int status = quorlock_client_for_request(client, &request);
    if (status == QUORLOCK_OK) status = quorlock_client_acquire(request, "orders/42", NULL, &lease);
    if (status == QUORLOCK_OK) {
        work();
        status = quorlock_lease_release(lease);
    }
    if (status != QUORLOCK_OK) {
        quorlock_error why = QUORLOCK_ERROR_INIT;
        quorlock_last_error(request, &why); /* includes errors from the request's leases and other handles */
        fprintf(stderr, "%s: %s\n", why.name, why.message);
    }
    quorlock_lease_free(lease);
    quorlock_client_free(request);
    return status;
}
