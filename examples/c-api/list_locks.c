/* Lists the names in use, with their holders and waiters. */
#include <quorlock.h>
#include <stdio.h>

static void print_status(void *name, const quorlock_name_status *status) {
    const char *language = status->lock->holder_language;
    printf("%s: held in %s, %llu waiting\n", (char *)name, language ? language : "-", (unsigned long long)status->waiters);
}

static void print_name(void *client, const char *name) { quorlock_client_status(client, name, print_status, (void *)name); }

int main(void) {
    const char *url = "redis://localhost";
    quorlock_client *client = NULL;
    quorlock_lease *lease = NULL;
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.language = "zig"; /* what others see instead of "c" */
    if (quorlock_client_new(&url, 1, &options, &client) || quorlock_client_acquire(client, "orders/42", NULL, &lease)) return 1;
    quorlock_status status = quorlock_client_names(client, "orders/", print_name, client);
    quorlock_lease_free(lease);
    quorlock_client_free(client);
    return status != QUORLOCK_OK;
}
