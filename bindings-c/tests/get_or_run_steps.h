/* A part of conformance.c: the steps for get_or_run. C has no such function, so they run the manual's example. */
#include "../../examples/c-api/get_or_run.c"

typedef struct {
    char name[40], value[40];
    int reads, makes;
} stored_entry;

static stored_entry store[10];
static pthread_mutex_t store_mutex = PTHREAD_MUTEX_INITIALIZER;

/* Locks the store, and returns the entry for a name. */
static stored_entry *lock_entry(const char *name) {
    pthread_mutex_lock(&store_mutex);
    stored_entry *entry = store;
    while (entry->name[0] && strcmp(entry->name, name) != 0) entry++;
    snprintf(entry->name, sizeof entry->name, "%s", name);
    return entry;
}

typedef struct {
    const quorlock_client *client;
    const words *step;
    result *result;
} get_or_run_call;

static bool read_stored(void *user) {
    const get_or_run_call *call = user;
    stored_entry *entry = lock_entry(call->step->at[2]);
    entry->reads++;
    strcpy(call->result->value, entry->value);
    pthread_mutex_unlock(&store_mutex);
    return call->result->value[0] != 0;
}

static bool make_stored(void *user, [[maybe_unused]] const quorlock_lease *lease) {
    const get_or_run_call *call = user;
    const char *name = call->step->at[2], *value = option(call->step, 3, "make");
    const char *after = option(call->step, 3, "after"), *ends = option(call->step, 3, "ends");
    lock_entry(name)->makes++;
    pthread_mutex_unlock(&store_mutex);
    if (after) {
        quorlock_lease *other;
        GIVES(OK, quorlock_client_acquire(call->client, after, NULL, &other));
        GIVES(OK, quorlock_lease_release(other));
        quorlock_lease_free(other);
    }
    if (!ends) {
        stored_entry *entry = lock_entry(name);
        snprintf(entry->value, sizeof entry->value, "%s", value);
        pthread_mutex_unlock(&store_mutex);
    }
    strcpy(call->result->value, value);
    return !ends || strcmp(ends, "fails") != 0;
}

static int get_or_run_step(actor *a, const words *w, result *r) {
    const quorlock_lock_options options = lock_options_of(w);
    get_or_run_call call = {a->client, w, r};
    bool found;
    const int status = get_or_run(a->client, w->at[2], &options, read_stored, make_stored, &call, &found);
    if (!found) strcpy(r->value, "failed");
    return status;
}

static int count_calls([[maybe_unused]] actor *a, const words *w, result *r) {
    const stored_entry *entry = lock_entry(w->at[2]);
    sprintf(r->value, "%d,%d", entry->reads, entry->makes);
    pthread_mutex_unlock(&store_mutex);
    return QUORLOCK_OK;
}

/* Whether the scenario is about what the example does not do: queue a client's callers, and check arguments before the first read. */
static bool needs_get_or_run(const char *path) {
    return strstr(path, "/get_or_run_shares_a_failure.") || strstr(path, "/get_or_run_invalid.");
}

static const named_verb get_or_run_verbs[] = {{"get-or-run", get_or_run_step}, {"calls", count_calls}, {NULL, NULL}};
