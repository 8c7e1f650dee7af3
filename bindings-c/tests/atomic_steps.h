/* A part of conformance.c: the steps of an actor that are atomic updates, and its gate for fences. */

/* ---- bytes, commands and replies ---- */

typedef struct {
    size_t n;
    const char *at[1000];
    size_t len[1000];
} list;

/* The bytes of a word, in which `\xHH` is one. */
static char *raw(const char *word, size_t *len) {
    char *bytes = malloc(strlen(word) + 1);
    size_t n = 0;
    while (*word) {
        unsigned byte = (unsigned char)*word;
        word += strncmp(word, "\\x", 2) == 0 && sscanf(word + 2, "%2x", &byte) == 1 ? 4 : 1;
        bytes[n++] = (char)byte;
    }
    bytes[n] = 0;
    *len = n;
    return bytes;
}

static char *value_or_none(const char *word, size_t *len) {
    *len = 0;
    return strcmp(word, "none") == 0 ? NULL : raw(word, len);
}

static void push(list *l, const char *word) {
    l->at[l->n] = raw(word, &l->len[l->n]);
    l->n++;
}

/* What stands between the separators. */
static list parts_of(const char *text, char separator) {
    list l = {0};
    char *copy = strdup(text), *part = copy;
    for (char *end; (end = strchr(part, separator)); part = end + 1) {
        *end = 0;
        push(&l, part);
    }
    push(&l, part);
    free(copy);
    return l;
}

static list keys_of(const char *text) {
    return parts_of(text, ',');
}

/* The words of a command; none of an empty text. */
static list command_of(const char *text) {
    return *text ? parts_of(text, ' ') : (list){0};
}

static void show(const quorlock_value *value, FILE *out) {
    size_t n = 0;
    const char *bytes;
    switch (quorlock_value_type(value)) {
    case QUORLOCK_TYPE_NIL:
        fputs("none", out);
        break;
    case QUORLOCK_TYPE_INTEGER:
        fprintf(out, ":%lld", (long long)quorlock_value_integer(value));
        break;
    case QUORLOCK_TYPE_BYTES:
        bytes = quorlock_value_bytes(value, &n);
        for (size_t i = 0; i < n; i++)
            fprintf(out, bytes[i] > 0x20 && bytes[i] < 0x7f && bytes[i] != '\\' ? "%c" : "\\x%02x",
                    (unsigned char)bytes[i]);
        break;
    case QUORLOCK_TYPE_ARRAY:
        n = quorlock_value_count(value);
        fputc('[', out);
        for (size_t i = 0; i < n; i++) {
            if (i > 0) fputc(',', out);
            show(quorlock_value_item(value, i), out);
        }
        fputc(']', out);
        break;
    }
}

/* A step of the testbed in the midst of another. */
static void bed_must(const char *command) {
    const char *answer = bed_line(command);
    if (strncmp(answer, "ok", 2) == 0) return;
    fprintf(stderr, "%s: %s\n", command, answer);
    exit(2);
}

static long long number(const char *text) {
    return strtoll(text, NULL, 10);
}

/* ---- the verbs ---- */

static int cas(actor *a, const words *w, result *r) {
    size_t expected_len, value_len;
    char *expected = value_or_none(w->at[3], &expected_len), *value = value_or_none(w->at[4], &value_len);
    bool applied;
    int status = quorlock_atomic_compare_and_set(a->client, w->at[2], expected, expected_len, value, value_len,
                                                 ms_of(option(w, 5, "ttl"), 0), &applied);
    if (status == QUORLOCK_OK) strcpy(r->value, applied ? "true" : "false");
    return status;
}

static void counted(result *r, int status, bool applied, int64_t value) {
    if (status != QUORLOCK_OK) return;
    if (applied) sprintf(r->value, "%lld", (long long)value);
    else strcpy(r->value, "none");
}

static int decrement(actor *a, const words *w, result *r) {
    const char *floor = option(w, 4, "floor"), *start = option(w, 4, "start"), *key = w->at[2];
    long long n = number(w->at[3]), least = floor ? number(floor) : 0;
    int64_t value;
    bool applied;
    int status = start ? quorlock_atomic_decrement_from(a->client, key, n, least, number(start), ms_of(option(w, 4, "ttl"), 0), &value, &applied)
                       : quorlock_atomic_decrement_if_at_least(a->client, key, n, least, &value, &applied);
    return counted(r, status, applied, value), status;
}

static int increment(actor *a, const words *w, result *r) {
    const char *start = option(w, 5, "start"), *key = w->at[2];
    long long n = number(w->at[3]), most = number(w->at[4]);
    int64_t value;
    bool applied;
    int status = start ? quorlock_atomic_increment_from(a->client, key, n, most, number(start), ms_of(option(w, 5, "ttl"), 0), &value, &applied)
                       : quorlock_atomic_increment_if_at_most(a->client, key, n, most, &value, &applied);
    return counted(r, status, applied, value), status;
}

static int transfer(actor *a, const words *w, result *r) {
    int64_t from, to;
    bool applied;
    int status = quorlock_atomic_transfer(a->client, w->at[2], w->at[3], number(w->at[4]), &from, &to, &applied);
    if (status == QUORLOCK_OK && applied) sprintf(r->value, "%lld,%lld", (long long)from, (long long)to);
    if (status == QUORLOCK_OK && !applied) strcpy(r->value, "none");
    return status;
}

/* What the body of a transaction does, with what it has read in r->value; `failed` if it gives up. */
static int body(const quorlock_transaction *tx, const words *w, result *r) {
    char *text;
    size_t length, reads = 0;
    int status = QUORLOCK_OK;
    FILE *read = open_memstream(&text, &length);
    bool failed = false;
    for (int i = 3; i < w->n && status == QUORLOCK_OK && !failed; i++) {
        const char *what = strchr(w->at[i], '=') + 1;
        quorlock_value *value = NULL;
#define IS(name) (strncmp(w->at[i], name "=", sizeof name) == 0)
        if (IS("get")) {
            status = quorlock_transaction_get(tx, what, &value);
        } else if (IS("read")) {
            list command = command_of(what);
            status = quorlock_transaction_read(tx, command.n, command.at, command.len, &value);
        } else if (IS("queue")) {
            list command = command_of(what);
            status = quorlock_transaction_queue(tx, command.n, command.at, command.len);
        } else if (IS("do") || (IS("once") && quorlock_transaction_attempts(tx) == 1)) {
            bed_must(what);
        } else if (IS("fail")) {
            failed = true;
        }
        if (status == QUORLOCK_OK && (IS("get") || IS("read"))) {
            if (reads++ > 0) fputc(',', read);
            show(value, read);
            quorlock_value_free(value);
        }
#undef IS
    }
    fclose(read);
    snprintf(r->value, sizeof r->value, "%s", failed ? "failed" : reads > 0 ? text : "ok");
    free(text);
    return status;
}

static int transaction(actor *a, const words *w, result *r) {
    list keys = keys_of(w->at[2]);
    quorlock_transaction_options o = QUORLOCK_TRANSACTION_OPTIONS_INIT;
    o.max_attempts = ms_of(option(w, 3, "max_attempts"), QUORLOCK_DEFAULT);
    o.wait_ms = ms_of(option(w, 3, "wait"), QUORLOCK_DEFAULT);
    quorlock_transaction *tx = NULL;
    bool committed = false;
    int status = quorlock_transaction_begin(a->client, keys.at, keys.n, &o, &tx);
    if (status != QUORLOCK_OK) return status;
    while (status == QUORLOCK_OK && !committed) {
        status = quorlock_transaction_attempt(tx);
        if (status == QUORLOCK_OK) status = body(tx, w, r);
        if (strcmp(r->value, "failed") == 0) break;
        if (status == QUORLOCK_OK) status = quorlock_transaction_commit(tx, &committed);
    }
    r->attempts = quorlock_transaction_attempts(tx);
    quorlock_transaction_free(tx);
    return status;
}

static int add(quorlock_replacement *new, list *parts) {
    int status = parts->n == 0 ? QUORLOCK_OK : quorlock_replacement_add(new, parts->at, parts->len, parts->n, NULL);
    parts->n = 0;
    return status;
}

static int replace(actor *a, const words *w, result *r) {
    static const char *const names[] = {"", "string", "hash", "list", "set", "sorted_set"};
    int kind = 5, first = w->n > 4 && strncmp(w->at[4], "ttl=", 4) == 0 ? 5 : 4;
    while (kind > 0 && strcmp(w->at[3], names[kind]) != 0) kind--;
    int width = kind == QUORLOCK_KIND_HASH || kind == QUORLOCK_KIND_SORTED_SET ? 2 : 1;
    quorlock_replacement *new = NULL;
    uint64_t size = 0;
    list parts = {0};
    int status = quorlock_replacement_begin(a->client, w->at[2], kind, ms_of(option(w, 4, "ttl"), 0), &new);
    for (int i = first; i < w->n && status == QUORLOCK_OK; i++) {
        const char *item = w->at[i];
        if (strncmp(item, "items=", 6) == 0) {
            long long last = number(strstr(item, "..") + 2);
            for (long long n = number(item + 6); n <= last && status == QUORLOCK_OK; n++) {
                char digits[30];
                sprintf(digits, "%lld", n);
                for (int times = 0; times < width; times++) push(&parts, digits);
                if (parts.n == 1000) status = add(new, &parts);
            }
        } else if (strncmp(item, "do=", 3) == 0) {
            status = add(new, &parts);
            bed_must(item + 3);
        } else {
            push(&parts, item);
        }
    }
    if (status == QUORLOCK_OK) status = add(new, &parts);
    if (status == QUORLOCK_OK) status = quorlock_replacement_commit(new, &size);
    sprintf(r->value, "%llu", (unsigned long long)size);
    quorlock_replacement_free(new);
    return status;
}

static int fenced_set(actor *a, const words *w, result *r) {
    size_t len;
    char *value = raw(w->at[3], &len);
    (void)r;
    return quorlock_atomic_fenced_set(a->client, w->at[2], value, len, (uint64_t)number(w->at[4]),
                                      ms_of(option(w, 5, "ttl"), 0));
}

/* Reports a call's value, and frees it. */
static int report_value(int status, quorlock_value *value, result *r) {
    if (status == QUORLOCK_OK) {
        FILE *out = fmemopen(r->value, sizeof r->value, "w");
        show(value, out);
        fclose(out);
    }
    quorlock_value_free(value);
    return status;
}

static int eval(actor *a, const words *w, result *r) {
    list keys = keys_of(w->at[2]), args = {0};
    quorlock_value *value = NULL;
    for (int i = 4; i < w->n; i++) push(&args, w->at[i]);
    int status = quorlock_atomic_eval(a->client, keys.at, keys.n, w->at[3], args.n, args.at, args.len, &value);
    return report_value(status, value, r);
}

static int fenced_get(actor *a, const words *w, result *r) {
    quorlock_value *value = NULL;
    int status = quorlock_atomic_fenced_get(a->client, w->at[2], (uint64_t)number(w->at[3]), &value);
    return report_value(status, value, r);
}

static int fenced_update(actor *a, const words *w, result *r) {
    list keys = keys_of(w->at[2]), args = {0};
    quorlock_value *value = NULL;
    for (int i = 5; i < w->n; i++) push(&args, w->at[i]);
    int status = quorlock_atomic_fenced_update(a->client, keys.at, keys.n, (uint64_t)number(w->at[3]), w->at[4], args.n,
                                               args.at, args.len, &value);
    return report_value(status, value, r);
}

static int gate(actor *a, const words *w, result *r) {
    const char *capacity = option(w, 4, "capacity");
    int status = QUORLOCK_OK;
    (void)r;
    if (!a->gate) status = quorlock_fence_gate_new(capacity ? (size_t)number(capacity) : 10000, &a->gate);
    return status == QUORLOCK_OK ? quorlock_fence_gate_admit(a->gate, w->at[2], (uint64_t)number(w->at[3])) : status;
}

static const named_verb atomic_verbs[] = {
    {"cas", cas},
    {"decrement", decrement},
    {"increment", increment},
    {"transfer", transfer},
    {"transaction", transaction},
    {"replace", replace},
    {"eval", eval},
    {"fenced_get", fenced_get},
    {"fenced_set", fenced_set},
    {"fenced_update", fenced_update},
    {"gate", gate},
    {NULL, NULL},
};
