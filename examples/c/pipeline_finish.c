/* The last stage of the pipeline that python/pipeline_take.py begins: adopts each lease, finishes, and releases it. */
#include <quorlock.h>
#include <stdio.h>
#include <stdlib.h>

#include "redis_urls.h"

/* What is wrong with this parcel, on standard error; the others go on. */
static int failed(const char *name, quorlock_status status) {
    fprintf(stderr, "%s: %s\n", name, quorlock_status_name(status));
    return 1;
}

int main(void) {
    const char *urls[16];
    char name[1025], export[QUORLOCK_EXPORT_SIZE];
    size_t count = redis_urls(urls, 16);
    quorlock_client *client = NULL;
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.server_timeout_ms = 2000;
    quorlock_status status = quorlock_client_new(urls, count, &options, &client);
    int failures = status == QUORLOCK_OK ? 0 : failed("client", status);

    while (client && scanf("%1024s %2047s", name, export) == 2) {
        quorlock_lease *lease = NULL;
        status = quorlock_client_adopt(client, export, &lease);
        if (status == QUORLOCK_OK) {
            printf("%s finished with fence %llu\n", name, (unsigned long long)quorlock_lease_fence(lease));
            fflush(stdout);
            status = quorlock_lease_release(lease);
        }
        if (status != QUORLOCK_OK) failures += failed(name, status);
        quorlock_lease_free(lease);
    }
    quorlock_client_free(client);
    return failures > 0;
}
