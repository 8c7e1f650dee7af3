/* What a program of another language meets: interop-c URL. run.py says what it is asked. */
#include <quorlock.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define KEEP_MS 60000

static void check(quorlock_status status) {
    if (status == QUORLOCK_OK) return;
    char message[512];
    quorlock_last_error_message(message, sizeof message);
    fprintf(stderr, "%s: %s\n", quorlock_status_name(status), message);
    exit(1);
}

static quorlock_run_once *job_of(quorlock_client *client, const char *name) {
    quorlock_run_once *job = NULL;
    check(quorlock_run_once_new(client, name, NULL, KEEP_MS, 0, 0, &job));
    return job;
}

static quorlock_election *election_of(quorlock_client *client, const char *name) {
    quorlock_election *election = NULL;
    check(quorlock_election_new(client, name, NULL, 0, &election));
    return election;
}

/* Takes it if the verb says so. */
static int take(quorlock_client *client, const char *verb, char *given, quorlock_lease **lease) {
    if (strcmp(verb, "lock") == 0) {
        check(quorlock_client_acquire(client, given, NULL, lease));
    } else if (strcmp(verb, "all") == 0) {
        const char *names[8];
        size_t n = 0;
        for (char *name = strtok(given, ","); name != NULL; name = strtok(NULL, ",")) names[n++] = name;
        check(quorlock_client_acquire_all(client, names, n, NULL, lease));
    } else if (strcmp(verb, "permit") == 0) {
        check(quorlock_client_acquire_permit(client, given, 2, NULL, lease));
    } else if (strcmp(verb, "read") == 0) {
        check(quorlock_client_acquire_read(client, given, NULL, lease));
    } else if (strcmp(verb, "write") == 0) {
        check(quorlock_client_acquire_write(client, given, NULL, lease));
    } else if (strcmp(verb, "lead") == 0) {
        quorlock_election *election = election_of(client, given);
        check(quorlock_election_campaign(election, lease));
        quorlock_election_free(election);
    } else if (strcmp(verb, "adopt") == 0) {
        check(quorlock_client_adopt(client, given, lease));
    } else {
        return 0;
    }
    return 1;
}

int main(int argc, char **argv) {
    if (argc != 2) return 2;
    const char *urls[] = {argv[1]};
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.server_timeout_ms = 5000;
    quorlock_client *client = NULL;
    check(quorlock_client_new(urls, 1, &options, &client));
    quorlock_lease *lease = NULL;
    char line[4096];
    while (fgets(line, sizeof line, stdin) != NULL) {
        line[strcspn(line, "\n")] = 0;
        char *given = line + strcspn(line, " ");
        if (*given != 0) *given++ = 0;
        quorlock_lease *taken = NULL;
        if (take(client, line, given, &taken)) {
            puts("held");
        } else if (strcmp(line, "begin") == 0) {
            quorlock_run_once *job = job_of(client, given);
            quorlock_value *result = NULL;
            check(quorlock_run_once_begin(job, &taken, &result));
            if (taken != NULL) {
                puts("held");
            } else {
                size_t len = 0;
                const char *text = quorlock_value_bytes(result, &len);
                printf("done %.*s\n", (int)len, text);
            }
            quorlock_value_free(result);
            quorlock_run_once_free(job);
        } else if (strcmp(line, "finish") == 0) {
            char name[64];
            quorlock_lease_name(lease, name, sizeof name);
            quorlock_run_once *job = job_of(client, name);
            check(quorlock_run_once_finish(job, lease, given, strlen(given)));
            quorlock_run_once_free(job);
            puts("ok");
        } else if (strcmp(line, "leader") == 0) {
            quorlock_election *election = election_of(client, given);
            uint64_t term = 0;
            check(quorlock_election_leader(election, &term, NULL, 0));
            quorlock_election_free(election);
            printf("%llu\n", (unsigned long long)term);
        } else if (strcmp(line, "fence") == 0) {
            printf("%llu\n", (unsigned long long)quorlock_lease_fence(lease));
        } else if (strcmp(line, "export") == 0) {
            char text[QUORLOCK_EXPORT_SIZE];
            check(quorlock_lease_export(lease, text, sizeof text));
            puts(text);
        } else {
            check(quorlock_lease_release(lease));
            puts("true");
        }
        fflush(stdout);
        if (taken != NULL) {
            quorlock_lease_free(lease);
            lease = taken;
        }
    }
    quorlock_lease_free(lease);
    quorlock_client_free(client);
    return 0;
}
