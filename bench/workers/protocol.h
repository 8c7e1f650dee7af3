/* What the C workers share: failing, the clock, and reading commands (protocol: ../README.md). */
#pragma once
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static void die(const char *why) {
    fprintf(stderr, "%s\n", why);
    exit(1);
}

static void *must(void *allocated) {
    if (!allocated) die("out of memory");
    return allocated;
}

static int64_t now(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * INT64_C(1000000000) + t.tv_nsec;
}

/* ---- the flat JSON of the protocol: names occur once, strings hold no escapes */

static const char *find(const char *json, const char *name) {
    char quoted[64];
    snprintf(quoted, sizeof quoted, "\"%s\":", name);
    const char *at = strstr(json, quoted);
    return at ? at + strlen(quoted) + strspn(at + strlen(quoted), " ") : NULL;
}

/* `fallback` if it is missing or null */
static int64_t number(const char *json, const char *name, int64_t fallback) {
    const char *at = find(json, name);
    char *end = NULL;
    long long value = at ? strtoll(at, &end, 10) : 0;
    return at && end != at ? value : fallback;
}

static void string(const char *json, const char *name, char *out, size_t size) {
    const char *at = find(json, name);
    size_t length = at && *at == '"' ? strcspn(at + 1, "\"") : size;
    if (length >= size) die("bad string in the command");
    memcpy(out, at + 1, length);
    out[length] = '\0';
}
