/* The features of libquorlock, with one thread for each caller (protocol: ../../README.md). A failed call ends the worker. */
#define _POSIX_C_SOURCE 200809L
#include "../protocol.h"
#include <pthread.h>
#include <quorlock.h>
#include <stdatomic.h>

constexpr size_t MAX_NAME = 160;
constexpr uint32_t KEEP_MS = 600'000;
/* Holders outlast the run without a renewal. */
constexpr uint32_t HOLDER_TTL_MS = 3'600'000;

struct caller {
    pthread_t thread;
    char own[MAX_NAME];
    const char **names;
    int64_t calls;
};

static struct {
    quorlock_client *client;
    void (*call)(const struct caller *);
    char key[64], script[256], *result;
    size_t size, tasks;
    quorlock_rate rate;
    quorlock_rate_limit *limiter;
    struct caller *callers;
} setup;
static int64_t least_calls, deadline;
static atomic_size_t serial;

static void ok(quorlock_status status) {
    if (status == QUORLOCK_OK) return;
    char why[512];
    quorlock_last_error_message(why, sizeof why);
    die(why);
}

static void check(bool succeeded) {
    if (!succeeded) die("a call was refused, or returned a wrong result");
}

static void release(quorlock_lease *lease) {
    ok(quorlock_lease_release(lease));
    quorlock_lease_free(lease);
}

/* ---- the features */

static void lock(const struct caller *caller) {
    quorlock_lease *lease;
    ok(quorlock_client_acquire(setup.client, caller->own, nullptr, &lease));
    release(lease);
}

static void multi_lock(const struct caller *caller) {
    quorlock_lease *lease;
    ok(quorlock_client_acquire_all(setup.client, caller->names, setup.size, nullptr, &lease));
    release(lease);
}

static quorlock_lease *permit(const quorlock_lock_options *options) {
    quorlock_lease *lease;
    ok(quorlock_client_acquire_permit(setup.client, setup.key, (uint32_t)setup.size, options, &lease));
    return lease;
}

static quorlock_lease *reader(const quorlock_lock_options *options) {
    quorlock_lease *lease;
    ok(quorlock_client_acquire_read(setup.client, setup.key, options, &lease));
    return lease;
}

static quorlock_lock_options holder_options = QUORLOCK_LOCK_OPTIONS_INIT;

static void semaphore(const struct caller *) { release(permit(nullptr)); }
static void hold_permit(const struct caller *) { permit(&holder_options); }
static void read_lock(const struct caller *) { release(reader(nullptr)); }
static void hold_reader(const struct caller *) { reader(&holder_options); }

static void write_lock(const struct caller *caller) {
    quorlock_lease *lease;
    ok(quorlock_client_acquire_write(setup.client, caller->own, nullptr, &lease));
    release(lease);
}

static void take(const quorlock_rate_limit *limiter) {
    quorlock_decision decision;
    ok(quorlock_rate_limit_take(limiter, 1, &decision));
    check(decision.allowed);
}

static void rate_limit(const struct caller *) { take(setup.limiter); }

static void user_limits(const struct caller *) {
    char name[MAX_NAME];
    snprintf(name, sizeof name, "%s/%zu", setup.key, serial++ % setup.size);
    quorlock_rate_limit *limiter;
    ok(quorlock_rate_limit_new(setup.client, name, &setup.rate, &limiter));
    take(limiter);
    quorlock_rate_limit_free(limiter);
}

static void run_once(const char *name) {
    quorlock_run_once *job;
    quorlock_lease *lease;
    quorlock_value *cached = nullptr;
    ok(quorlock_run_once_new(setup.client, name, nullptr, KEEP_MS, 0, 0, &job));
    ok(quorlock_run_once_begin(job, &lease, &cached));
    size_t length;
    if (lease) {
        ok(quorlock_run_once_finish(job, lease, setup.result, setup.size));
        quorlock_lease_free(lease);
    } else {
        check(quorlock_value_bytes(cached, &length) && length == setup.size);
    }
    quorlock_value_free(cached);
    quorlock_run_once_free(job);
}

static void cached_job(const struct caller *) { run_once(setup.key); }

static void new_job(const struct caller *) {
    char name[MAX_NAME];
    snprintf(name, sizeof name, "%s/%zu", setup.key, serial++);
    run_once(name);
}

static void transaction(const struct caller *caller) {
    quorlock_transaction *transaction;
    ok(quorlock_transaction_begin(setup.client, caller->names, setup.size, nullptr, &transaction));
    ok(quorlock_transaction_attempt(transaction));
    for (size_t i = 0; i < setup.size; i++) {
        quorlock_value *value;
        ok(quorlock_transaction_get(transaction, caller->names[i], &value));
        size_t length = 0;
        const char *digits = quorlock_value_bytes(value, &length);
        char text[24];
        snprintf(text, sizeof text, "%.*s", (int)length, digits ? digits : "");
        snprintf(text, sizeof text, "%lld", atoll(text) + 1);
        quorlock_value_free(value);
        ok(quorlock_transaction_queue(transaction, 3, (const char *[]){"SET", caller->names[i], text}, nullptr));
    }
    bool committed;
    ok(quorlock_transaction_commit(transaction, &committed));
    check(committed);
    quorlock_transaction_free(transaction);
}

static void script(const struct caller *caller) {
    quorlock_value *value;
    ok(quorlock_atomic_eval(setup.client, caller->names, setup.size, setup.script, 0, nullptr, nullptr, &value));
    check(quorlock_value_integer(value) == (int64_t)setup.size);
    quorlock_value_free(value);
}

static const struct {
    const char *name;
    void (*call)(const struct caller *);
} FEATURES[] = {
    {"lock", lock},           {"multi-lock", multi_lock},   {"semaphore", semaphore},   {"hold-permit", hold_permit},
    {"read-lock", read_lock}, {"hold-reader", hold_reader}, {"write-lock", write_lock}, {"rate-limit", rate_limit},
    {"new-job", new_job},     {"user-limits", user_limits}, {"cached-job", cached_job}, {"transaction", transaction},
    {"script", script},
};

/* ---- the commands */

static quorlock_client *client_for(const char *config, int64_t port) {
    /* The server, and the proxy before it. */
    static quorlock_client *clients[2];
    quorlock_client **client = &clients[port != atoll(find(config, "ports") + 1)];
    if (!*client) {
        char url[48];
        snprintf(url, sizeof url, "redis://127.0.0.1:%d", (int)port);
        quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
        options.server_timeout_ms = (uint32_t)number(config, "server_timeout_ms", QUORLOCK_DEFAULT);
        ok(quorlock_client_new((const char *[]){url}, 1, &options, client));
    }
    return *client;
}

/* The previous setup is not freed, because a run has only a few hundred. */
static void set_up(const char *config, const char *line) {
    char feature[32];
    string(line, "feature", feature, sizeof feature);
    string(line, "key", setup.key, sizeof setup.key);
    string(line, "script", setup.script, sizeof setup.script);
    setup.call = nullptr;
    for (size_t i = 0; i < sizeof FEATURES / sizeof *FEATURES; i++) {
        if (strcmp(feature, FEATURES[i].name) == 0) setup.call = FEATURES[i].call;
    }
    if (!setup.call) die("unknown feature");
    setup.client = client_for(config, number(line, "port", 0));
    setup.size = (size_t)number(line, "size", 0);
    setup.tasks = (size_t)number(line, "tasks", 1);
    setup.result = memset(must(malloc(setup.size + 1)), 'x', setup.size);
    setup.rate = (quorlock_rate)QUORLOCK_RATE_INIT;
    setup.rate.limit = (uint64_t)number(line, "limit", 0);
    setup.rate.per_ms = (uint32_t)number(line, "per_ms", 0);
    setup.rate.strict = (uint32_t)number(line, "strict", 0);
    if (setup.call == rate_limit) ok(quorlock_rate_limit_new(setup.client, setup.key, &setup.rate, &setup.limiter));
    setup.callers = must(calloc(setup.tasks, sizeof *setup.callers));
    size_t names = (size_t)number(line, "names", 0);
    for (size_t i = 0; i < setup.tasks; i++) {
        struct caller *caller = &setup.callers[i];
        snprintf(caller->own, MAX_NAME, "%s/%zu", setup.key, i);
        caller->names = must(calloc(names + 1, sizeof *caller->names));
        for (size_t j = 0; j < names; j++) {
            char name[MAX_NAME];
            snprintf(name, sizeof name, "%s/%zu/%zu", setup.key, i, j);
            caller->names[j] = must(strdup(name));
        }
    }
    puts("{}");
}

static void *repeat(void *argument) {
    struct caller *caller = argument;
    for (caller->calls = 0; caller->calls < least_calls || now() < deadline; caller->calls++) setup.call(caller);
    return nullptr;
}

static void calls(const char *line) {
    least_calls = number(line, "n", 1);
    deadline = now() + number(line, "ms", 0) * 1'000'000;
    for (size_t i = 0; i < setup.tasks; i++) {
        if (pthread_create(&setup.callers[i].thread, nullptr, repeat, &setup.callers[i]) != 0) die("cannot start a thread");
    }
    long long total = 0;
    for (size_t i = 0; i < setup.tasks; i++) {
        pthread_join(setup.callers[i].thread, nullptr);
        total += setup.callers[i].calls;
    }
    printf("{\"calls\": %lld}\n", total);
}

int main(int argc, char **argv) {
    if (argc != 2) die("usage: worker CONFIG");
    holder_options.ttl_ms = HOLDER_TTL_MS;
    setvbuf(stdout, nullptr, _IOLBF, 0);
    printf("{\"event\": \"ready\", \"info\": \"libquorlock %s\"}\n", quorlock_version());
    for (char line[1024], name[16]; fgets(line, sizeof line, stdin);) {
        string(line, "cmd", name, sizeof name);
        if (strcmp(name, "setup") == 0) {
            set_up(argv[1], line);
        } else {
            calls(line);
        }
    }
}
