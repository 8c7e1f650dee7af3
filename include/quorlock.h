/**
 * @file
 * quorlock: distributed locks on Redis and Valkey.
 *
 * - A function that can fail returns a quorlock_status; QUORLOCK_OK is 0. The quorlock_last_error
 *   functions tell more about the last failure on the same thread. Where calls change threads, as in
 *   Go, take a client for each request: see quorlock_client_for_request and quorlock_last_error.
 * - The object comes first, then inputs, then outputs. Outputs are set to NULL or 0 first, and filled
 *   only on QUORLOCK_OK.
 * - Durations are whole milliseconds, in uint32_t with a name that ends in _ms. 0 means 0;
 *   QUORLOCK_FOREVER and QUORLOCK_DEFAULT are the two special values. Where a value is written, a
 *   ttl_ms of 0 says that the key keeps the TTL that it has.
 * - Strings that go in are UTF-8, end in NUL, and are copied. Strings that come out go to a buffer of
 *   the caller, as with snprintf: ended by NUL if len is not 0, cut at a whole character, and the full
 *   length without the NUL is returned. Only handles have to be freed, each by its own _free.
 * - Values of keys are any bytes: a pointer that is not NULL and a length. Arrays of them come with an
 *   array of lengths, or with NULL for that if each of them ends in NUL.
 * - Handles may be used by any thread, and by several at once: that is what const says here. The call
 *   of _free comes after every other one, once; NULL is fine.
 * - NULL where it is not allowed, bad UTF-8, or an unknown value gives QUORLOCK_INVALID and a message
 *   that names the parameter. A bug in the library is QUORLOCK_INTERNAL; it does not end the process.
 * - Loss and log callbacks run on threads of the library, where a slow one delays no renewal. They must
 *   not throw a C++ exception. Functions that block return QUORLOCK_INVALID there.
 * - pthread_cancel of a thread inside a call takes effect when the call has returned.
 * - After fork, a client works in the child too. A lease, a transaction and a replacement belong to the
 *   process that made them: in the child their functions give QUORLOCK_CLOSED, and freeing them does
 *   nothing.
 * - exit releases the leases of the exiting thread and of threads that have ended, after it has flushed the
 *   streams. A signal, _exit and a crash leave leases to their TTL.
 * - The library installs no signal handler, unless you call quorlock_release_on_signal. It raises no SIGPIPE,
 *   and its threads block all signals.
 */


#ifndef QUORLOCK_H
#define QUORLOCK_H

/* Made by cbindgen from bindings-c/src: QUORLOCK_BLESS=1 cargo test -p quorlock-c makes it anew. */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/** The version of this header. quorlock_version() gives that of the library. */
#define QUORLOCK_VERSION "0.1.0"
/** Its first number: it rises with a change that breaks programs. */
#define QUORLOCK_VERSION_MAJOR 0
/** Its second number. */
#define QUORLOCK_VERSION_MINOR 1
/** Its third number. */
#define QUORLOCK_VERSION_PATCH 0


/** Fields in order, see quorlock_lock_options. */
#define QUORLOCK_LOCK_OPTIONS_INIT                                                      \
    {                                                                                   \
        sizeof(quorlock_lock_options), QUORLOCK_DEFAULT, QUORLOCK_DEFAULT,              \
            QUORLOCK_DEFAULT, QUORLOCK_DEFAULT, NULL                                    \
    }

/** Fields in order, see quorlock_client_options. */
#define QUORLOCK_CLIENT_OPTIONS_INIT                                                    \
    {                                                                                   \
        sizeof(quorlock_client_options), QUORLOCK_DEFAULT, QUORLOCK_DEFAULT,            \
            QUORLOCK_DEFAULT, QUORLOCK_DEFAULT, QUORLOCK_DEFAULT, QUORLOCK_DEFAULT,     \
            NULL, NULL, NULL, NULL, NULL, QUORLOCK_DEFAULT, QUORLOCK_DEFAULT,           \
            QUORLOCK_DEFAULT, QUORLOCK_DEFAULT                                          \
    }

/** Fields in order, see quorlock_transaction_options. */
#define QUORLOCK_TRANSACTION_OPTIONS_INIT                                               \
    {                                                                                   \
        sizeof(quorlock_transaction_options), QUORLOCK_DEFAULT, QUORLOCK_DEFAULT        \
    }

/** Fields in order, see quorlock_error. */
#define QUORLOCK_ERROR_INIT                                                             \
    {                                                                                   \
        sizeof(quorlock_error), QUORLOCK_OK, QUORLOCK_OUTCOME_NONE, 0, 0, 0, "", ""     \
    }

/** Fields in order, see quorlock_rate. */
#define QUORLOCK_RATE_INIT                                                              \
    {                                                                                   \
        sizeof(quorlock_rate), 0, 0, 0, 0, 0                                            \
    }

/** The function quorlock_rate_init() itself is for programs that were compiled before quorlock_rate had `strict`. */
#define quorlock_rate_init quorlock_rate_init_strict

/** The function quorlock_client_options_init() itself is for programs that were compiled before quorlock_client_options had `max_ttl_ms`;
 *  quorlock_client_options_init_guard() for those before `confirm_replicas`. */
#define quorlock_client_options_init quorlock_client_options_init_replicas

/**
 * No limit, where a duration may be without one. Any other duration above 49 days is QUORLOCK_INVALID, in every function
 * and option: that is what a negative number of up to 17 hours becomes as a uint32_t.
 */
#define QUORLOCK_FOREVER 4294967295u

/**
 * In any numeric field of options, and as the ttl_ms of quorlock_lease_extend: the default.
 */
#define QUORLOCK_DEFAULT 4294967294u

/**
 * So many bytes hold every text that quorlock_lease_export gives, with its NUL.
 */
#define QUORLOCK_EXPORT_SIZE 2048

/**
 * So many bytes hold every label, with its NUL.
 */
#define QUORLOCK_LABEL_SIZE 257

/**
 * What came of a call. The numbers stay as they are; new ones may be added.
 */
enum quorlock_status
#if (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L
  : int32_t
#endif /* (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L */
 {
    /**
     * It worked.
     */
    QUORLOCK_OK = 0,
    /**
     * Others held the lock for the whole wait: try later. After a wait the message says so if it was this client itself.
     */
    QUORLOCK_BUSY = 1,
    /**
     * The lease is over, expired or taken by others: stop the protected work.
     */
    QUORLOCK_LOST = 2,
    /**
     * Too few servers answered usefully in time: retry with back-off.
     */
    QUORLOCK_UNAVAILABLE = 3,
    /**
     * A store refused our fencing token: stop, a newer holder exists.
     */
    QUORLOCK_STALE = 4,
    /**
     * A value kept changing and the retries are spent: read again, decide again.
     */
    QUORLOCK_CONFLICT = 5,
    /**
     * The servers said no for good (rights, password, type of the key): mend the server or the key.
     */
    QUORLOCK_REFUSED = 6,
    /**
     * A wrong argument or option; nothing was sent: mend the code.
     */
    QUORLOCK_INVALID = 7,
    /**
     * The client is closed, or the handle is of no more use: it was released, committed or discarded, or made in
     * another process.
     */
    QUORLOCK_CLOSED = 8,
    /**
     * A bug of ours: report it.
     */
    QUORLOCK_INTERNAL = 9,
    /**
     * quorlock_client_interrupt ended the wait.
     */
    QUORLOCK_CANCELLED = 10
};
#ifndef __cplusplus
#if __STDC_VERSION__ >= 202311L
typedef enum quorlock_status quorlock_status;
#else
typedef int32_t quorlock_status;
#endif /* __STDC_VERSION__ >= 202311L */
#endif /* __cplusplus */

/**
 * For a write that failed: whether it took effect.
 */
enum quorlock_outcome
#if (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L
  : int32_t
#endif /* (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L */
 {
    /**
     * The error is not about a write.
     */
    QUORLOCK_OUTCOME_NONE = 0,
    /**
     * It was never sent, or the server refused it.
     */
    QUORLOCK_OUTCOME_NOT_APPLIED = 1,
    /**
     * It was sent and no reply came: it may have happened.
     */
    QUORLOCK_OUTCOME_UNKNOWN = 2,
    /**
     * Some of the commands of a transaction ran, others were refused.
     */
    QUORLOCK_OUTCOME_PARTLY = 3
};
#ifndef __cplusplus
#if __STDC_VERSION__ >= 202311L
typedef enum quorlock_outcome quorlock_outcome;
#else
typedef int32_t quorlock_outcome;
#endif /* __STDC_VERSION__ >= 202311L */
#endif /* __cplusplus */

/**
 * Why a lease was lost.
 */
enum quorlock_lost_reason
#if (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L
  : int32_t
#endif /* (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L */
 {
    /**
     * It is not lost.
     */
    QUORLOCK_REASON_NONE = 0,
    /**
     * Its deadline passed without a confirmed renewal.
     */
    QUORLOCK_REASON_EXPIRED = 1,
    /**
     * The servers say that it is not ours any more.
     */
    QUORLOCK_REASON_TAKEN = 2,
    /**
     * max_hold_ms is over.
     */
    QUORLOCK_REASON_MAX_HOLD = 3,
    /**
     * The client was closed while it was held.
     */
    QUORLOCK_REASON_CLOSED = 4
};
#ifndef __cplusplus
#if __STDC_VERSION__ >= 202311L
typedef enum quorlock_lost_reason quorlock_lost_reason;
#else
typedef int32_t quorlock_lost_reason;
#endif /* __STDC_VERSION__ >= 202311L */
#endif /* __cplusplus */

/**
 * What a quorlock_value is.
 */
enum quorlock_type
#if (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L
  : int32_t
#endif /* (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L */
 {
    /**
     * Nothing there: no such key or field.
     */
    QUORLOCK_TYPE_NIL = 0,
    /**
     * An integer, exact to 64 bits. What GET reads is never one: bytes, even if they are digits.
     */
    QUORLOCK_TYPE_INTEGER = 1,
    /**
     * A text or any bytes; also a status such as OK, and a floating point number as the server writes it.
     */
    QUORLOCK_TYPE_BYTES = 2,
    /**
     * Several values, in order; a map as key, value, key, value.
     */
    QUORLOCK_TYPE_ARRAY = 3
};
#ifndef __cplusplus
#if __STDC_VERSION__ >= 202311L
typedef enum quorlock_type quorlock_type;
#else
typedef int32_t quorlock_type;
#endif /* __STDC_VERSION__ >= 202311L */
#endif /* __cplusplus */

/**
 * How grave an event is.
 */
enum quorlock_log_level
#if (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L
  : int32_t
#endif /* (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L */
 {
    /**
     * For tracking down a fault.
     */
    QUORLOCK_LOG_DEBUG = 1,
    /**
     * Normal, but worth knowing.
     */
    QUORLOCK_LOG_INFO = 2,
    /**
     * Something that somebody should look at.
     */
    QUORLOCK_LOG_WARN = 3,
    /**
     * Something failed for good.
     */
    QUORLOCK_LOG_ERROR = 4
};
#ifndef __cplusplus
#if __STDC_VERSION__ >= 202311L
typedef enum quorlock_log_level quorlock_log_level;
#else
typedef int32_t quorlock_log_level;
#endif /* __STDC_VERSION__ >= 202311L */
#endif /* __cplusplus */

/**
 * What a replaced key holds.
 */
enum quorlock_kind
#if (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L
  : int32_t
#endif /* (defined(__cplusplus) && __cplusplus >= 201103L) || __STDC_VERSION__ >= 202311L */
 {
    /**
     * A string.
     */
    QUORLOCK_KIND_STRING = 1,
    /**
     * Fields with values.
     */
    QUORLOCK_KIND_HASH = 2,
    /**
     * Elements in order.
     */
    QUORLOCK_KIND_LIST = 3,
    /**
     * Distinct members.
     */
    QUORLOCK_KIND_SET = 4,
    /**
     * Members in the order of their scores.
     */
    QUORLOCK_KIND_SORTED_SET = 5
};
#ifndef __cplusplus
#if __STDC_VERSION__ >= 202311L
typedef enum quorlock_kind quorlock_kind;
#else
typedef int32_t quorlock_kind;
#endif /* __STDC_VERSION__ >= 202311L */
#endif /* __cplusplus */

/**
 * A call that a function ending in _start has begun. Watch the descriptor of quorlock_call_fd; when it is readable, stop watching
 * it and call quorlock_call_finish. That or quorlock_call_cancel frees the call. Until then it takes two descriptors.
 */
typedef struct quorlock_call quorlock_call;

/**
 * Its servers, and the entry to everything.
 */
typedef struct quorlock_client quorlock_client;

/**
 * An election by its name. To lead is to hold a lease: its fence is the term, which rises; that it is lost is the
 * demotion; to release it is to resign, and the next candidate leads at once.
 */
typedef struct quorlock_election quorlock_election;

/**
 * Remembers the largest fencing token of each resource, and refuses smaller ones: for a service that guards
 * something in its memory, or behind it.
 */
typedef struct quorlock_fence_gate quorlock_fence_gate;

/**
 * A lock that is held, until it is released, lost or freed.
 */
typedef struct quorlock_lease quorlock_lease;

/**
 * A rate limit by its name.
 */
typedef struct quorlock_rate_limit quorlock_rate_limit;

/**
 * A new value in the making; the key keeps the old one until quorlock_replacement_commit.
 */
typedef struct quorlock_replacement quorlock_replacement;

/**
 * A job that runs once, by its name.
 */
typedef struct quorlock_run_once quorlock_run_once;

/**
 * Reads and writes that take effect only if what was read has not changed meanwhile.
 */
typedef struct quorlock_transaction quorlock_transaction;

/**
 * What a server answered to a command or script of your choice. It never changes, and stays until it is
 * freed.
 */
typedef struct quorlock_value quorlock_value;

/**
 * How to take a lock. Begin with QUORLOCK_LOCK_OPTIONS_INIT (or quorlock_lock_options_init) and set what you
 * want.
 */
typedef struct quorlock_lock_options {
    /**
     * sizeof(quorlock_lock_options): tells which fields your program knows.
     */
    size_t size;
    /**
     * How long the servers keep the lock without renewal: at least twice server_timeout_ms. Default: that of
     * the client.
     */
    uint32_t ttl_ms;
    /**
     * How long an acquire may take in all; 0 tries once, QUORLOCK_FOREVER has no limit. Default: that of the
     * client.
     */
    uint32_t wait_ms;
    /**
     * 1 renews the lease at every third of its TTL; 0 lets it end. Default: 1.
     */
    uint32_t renew;
    /**
     * Renewal stops this long after the grant, and the lease is lost. Default: QUORLOCK_FOREVER.
     */
    uint32_t max_hold_ms;
    /**
     * A text for people, at most 256 bytes, shown in errors and events; NULL for that of the client.
     */
    const char *label;
} quorlock_lock_options;

/**
 * Options of a client. Begin with QUORLOCK_CLIENT_OPTIONS_INIT (or quorlock_client_options_init).
 */
typedef struct quorlock_client_options {
    /**
     * sizeof(quorlock_client_options): tells which fields your program knows.
     */
    size_t size;
    /**
     * TTL of its locks. Default: 30000.
     */
    uint32_t ttl_ms;
    /**
     * Wait of its locks. Default: QUORLOCK_FOREVER.
     */
    uint32_t wait_ms;
    /**
     * Limit for one server and one call, connecting included. Default: 50, and more for a server that is measured to be far away.
     */
    uint32_t server_timeout_ms;
    /**
     * 1: the lock's key is the name itself, shared with other libraries that use a plain string key. Default:
     * 0.
     */
    uint32_t exact_keys;
    /**
     * How long a waiter to whom the lock is handed may take to claim it. Default: 1000.
     */
    uint32_t claim_window_ms;
    /**
     * Part of the TTL set aside for clocks that run at different rates, from 0 to 0.5. Default: 0.01.
     */
    double drift;
    /**
     * Label of its locks; NULL for none.
     */
    const char *label;
    /**
     * What every key begins with, without braces; NULL for "lock:".
     */
    const char *prefix;
    /**
     * What to trust (with rediss://), as a PEM file or its text; NULL: the system's authorities.
     */
    const char *ca_file;
    /**
     * The client's certificate, as a PEM file or its text, or NULL.
     */
    const char *client_cert;
    /**
     * Its private key, likewise, or NULL.
     */
    const char *client_key;
    /**
     * The longest TTL that a server may have forgotten when it comes back. Given, it bounds every TTL of this client. Default: 60000.
     */
    uint32_t max_ttl_ms;
    /**
     * 1: a server that came back has no vote until each lock that it may have forgotten has ended; 0: it has one at once. By default a
     * quorum is guarded against a minority that restarts, and a single server is not.
     */
    uint32_t restart_guard;
    /**
     * How many replicas must have a lock, or its extension, before it counts. With one server only. Default: 0.
     */
    uint32_t confirm_replicas;
    /**
     * How long the servers remember the fence of a lock beyond its TTL, which is how far their clocks may be set back. Default: 1 h.
     */
    uint32_t keep_fence_ms;
} quorlock_client_options;

/**
 * What quorlock_client_ping tells of one server: its address (host:port or a socket's path, never a password),
 * and either the round trip in microseconds with `cause` NULL, or why there was no answer. The strings live
 * during the call.
 */
typedef void (*quorlock_ping_fn)(void *user, const char *address, uint64_t round_trip_us, const char *cause);

/**
 * What one server says of itself. The strings live during the call.
 */
typedef struct quorlock_server_state {
    /**
     * host:port or a socket's path, never a password.
     */
    const char *address;
    /**
     * Why there was no answer; NULL if there was one.
     */
    const char *cause;
    /**
     * The round trip, if it has answered.
     */
    uint64_t round_trip_us;
    /**
     * "primary", "replica" (which takes no lock) or "loading"; NULL if it does not say so.
     */
    const char *role;
    /**
     * For so long it makes no majority with others, or gives no new lock: it came back lately, perhaps without its locks. 0: it
     * counts as others do.
     */
    uint64_t guarded_ms;
} quorlock_server_state;

/**
 * Takes what quorlock_client_servers tells of one server.
 */
typedef void (*quorlock_server_fn)(void *user, const struct quorlock_server_state *state);

/**
 * Why a call failed: all that the quorlock_last_error functions tell, but for what each server said, which is in the
 * message too. Begin with QUORLOCK_ERROR_INIT, or set the size.
 */
typedef struct quorlock_error {
    /**
     * sizeof(quorlock_error): tells which fields your program knows.
     */
    size_t size;
    /**
     * QUORLOCK_OK if no call has failed. All else is 0 and "" then.
     */
    quorlock_status status;
    /**
     * For a write that failed: whether it took effect.
     */
    quorlock_outcome outcome;
    /**
     * As quorlock_last_error_attempts.
     */
    uint32_t attempts;
    /**
     * How long the failed call took.
     */
    uint32_t elapsed_ms;
    /**
     * For QUORLOCK_STALE: the largest fencing token that the store or the gate has seen.
     */
    uint64_t current_fence;
    /**
     * As quorlock_last_error_message, cut at a whole character.
     */
    char message[2048];
    /**
     * The name of the lock, or the key, that it is about; "" if it is about none.
     */
    char name[1032];
} quorlock_error;

/**
 * What is called when a lease is lost; `reason` is one of quorlock_lost_reason.
 */
typedef void (*quorlock_lost_fn)(void *user, int reason);

/**
 * A lock as the servers see it, for people: it may have changed when you read this. What is not known of the holder is
 * NULL or 0: all but the label, if another library holds the lock.
 */
typedef struct quorlock_lock_info {
    /**
     * 1 if somebody holds it: on a quorum, the same owner on a majority of the servers.
     */
    uint32_t held;
    /**
     * The holder's process id on its machine.
     */
    uint32_t holder_pid;
    /**
     * For how long they will keep it, if it is not renewed; 0 if it is not held.
     */
    uint64_t remaining_ms;
    /**
     * How many stand in its queue, in all processes; those who can only poll do not.
     */
    uint64_t waiters;
    /**
     * The largest fencing token given out so far; 0 if the servers remember none.
     */
    uint64_t fence;
    /**
     * When the holder's client came into use, by its own clock: milliseconds since 1970.
     */
    uint64_t holder_since_ms;
    /**
     * The name of the holder's machine (of its container).
     */
    const char *holder_host;
    /**
     * "rust", "python", "node" or "c".
     */
    const char *holder_language;
    /**
     * The version of quorlock that the holder uses.
     */
    const char *holder_version;
    /**
     * The label of the lock.
     */
    const char *label;
} quorlock_lock_info;

/**
 * Takes what quorlock_client_inspect or quorlock_client_holders found. The struct and its strings live during the call.
 */
typedef void (*quorlock_inspect_fn)(void *user, const struct quorlock_lock_info *lock);

/**
 * How often and for how long a transaction is tried. Begin with QUORLOCK_TRANSACTION_OPTIONS_INIT (or
 * quorlock_transaction_options_init).
 */
typedef struct quorlock_transaction_options {
    /**
     * sizeof(quorlock_transaction_options).
     */
    size_t size;
    /**
     * Attempts, the first among them: at least 1. Default: 100.
     */
    uint32_t max_attempts;
    /**
     * No attempt begins later than this after the first; QUORLOCK_FOREVER has no limit. Default: 10000.
     */
    uint32_t wait_ms;
} quorlock_transaction_options;

/**
 * How many tokens there are in a time. Begin with QUORLOCK_RATE_INIT (or quorlock_rate_init) and set limit and
 * per_ms.
 */
typedef struct quorlock_rate {
    /**
     * sizeof(quorlock_rate): tells which fields your program knows.
     */
    size_t size;
    /**
     * So many tokens come back … With 0 there are none, and every take is refused.
     */
    uint64_t limit;
    /**
     * … in this time, evenly.
     */
    uint32_t per_ms;
    /**
     * So many can be taken at once after a rest; 0: as many as limit. So in the first per_ms after a rest up to burst +
     * limit are given: for at most limit in any such time see strict.
     */
    uint64_t burst;
    /**
     * A client takes up to so many from the servers in one call, and decides its next calls by what it has left,
     * without a command; 0: 1. What it has left counts as used, so never more are used than the limit allows; but
     * each client may use up to batch - 1 of them later, beside a burst.
     */
    uint64_t batch;
    /**
     * 1: in no time of the length per_ms, wherever it begins, are more than limit given. All of them can be taken at once;
     * then there are none for per_ms. Goes with neither a burst nor a batch, and does not count what is taken without it.
     */
    uint32_t strict;
} quorlock_rate;

/**
 * What a limiter says. Times are rounded up.
 */
typedef struct quorlock_decision {
    /**
     * Whether the tokens were taken. Otherwise none was.
     */
    bool allowed;
    /**
     * How many could be taken now.
     */
    uint64_t remaining;
    /**
     * If not allowed: when so many will be there, if nobody takes others. 0 if allowed. Of a limit of 0: per_ms.
     */
    uint64_t retry_after_ms;
    /**
     * When all will be there again, if nobody takes any.
     */
    uint64_t full_after_ms;
} quorlock_decision;

/**
 * How often something took how long. The bounds are 1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10000, 30000
 * and 60000 ms; a count is of what took at most as long as the bound of the same place, and longer than the one
 * before, the last of what took longer than all.
 */
typedef struct quorlock_histogram {
    /**
     * How often it took how long, as above.
     */
    uint64_t counts[16];
    /**
     * How often in all.
     */
    uint64_t count;
    /**
     * How long in all.
     */
    uint64_t sum_ms;
} quorlock_histogram;

/**
 * What a client has done so far in this process. All but `waiting` and `holding` only grow.
 */
typedef struct quorlock_stats {
    /**
     * Acquires under way now.
     */
    uint64_t waiting;
    /**
     * Leases held now.
     */
    uint64_t holding;
    /**
     * How often acquires have asked the servers for a lock.
     */
    uint64_t attempts;
    /**
     * Acquires that gave a lease.
     */
    uint64_t acquired;
    /**
     * Acquires that others made wait for too long.
     */
    uint64_t busy;
    /**
     * Acquires that too few servers answered.
     */
    uint64_t unavailable;
    /**
     * Acquires that the servers refused for good.
     */
    uint64_t refused;
    /**
     * Acquires that ended otherwise: interrupted, or the client was closed.
     */
    uint64_t cancelled;
    /**
     * Leases that were released or freed.
     */
    uint64_t released;
    /**
     * Lost leases whose deadline had passed.
     */
    uint64_t lost_expired;
    /**
     * Lost leases that others had taken.
     */
    uint64_t lost_taken;
    /**
     * Lost leases whose max_hold_ms was over.
     */
    uint64_t lost_max_hold;
    /**
     * Lost leases of a client that was closed.
     */
    uint64_t lost_closed;
    /**
     * How long acquires took, whatever their end.
     */
    struct quorlock_histogram wait;
    /**
     * How long leases were held, whatever their end.
     */
    struct quorlock_histogram hold;
} quorlock_stats;

/**
 * How one server has answered: its address (never a password), the questions that calls, waits and renewals had for it,
 * and those without a useful answer. The string lives during the call.
 */
typedef void (*quorlock_server_stats_fn)(void *user, const char *address, uint64_t calls, uint64_t failures);

/**
 * What is called for each event: `level` is one of quorlock_log_level; `message` is one line, such as
 * lease lost name=orders/42 fence=7 reason=expired, and lives during the call.
 */
typedef void (*quorlock_log_fn)(void *user, int level, const char *message);

#ifdef __cplusplus
extern "C" {
#endif /* __cplusplus */

/**
 * The status of the last failure on this thread; QUORLOCK_OK if there was none. A success leaves the last
 * error as it is, like errno.
 */
quorlock_status quorlock_last_error_status(void);

/**
 * The text of the last failure on this thread: what happened, the name of the lock or key, the effort, and what
 * each server said; "" if there was none. It is for people; programs look at the functions below.
 */
size_t quorlock_last_error_message(char *buf,
                                   size_t len);

/**
 * The name of the lock, or the key, that the last error is about; "" if it is about none.
 */
size_t quorlock_last_error_name(char *buf, size_t len);

/**
 * How many rounds of asking the servers the failed call tried; of a transaction: how many attempts.
 */
uint32_t quorlock_last_error_attempts(void);

/**
 * How long the failed call took.
 */
uint32_t quorlock_last_error_elapsed_ms(void);

/**
 * For a write that failed: whether it took effect.
 */
quorlock_outcome quorlock_last_error_outcome(void);

/**
 * For QUORLOCK_STALE: the largest fencing token that the store or the gate has seen; 0 otherwise.
 */
uint64_t quorlock_last_error_current_fence(void);

/**
 * How many servers the last error tells about.
 */
size_t quorlock_last_error_server_count(void);

/**
 * The address of server number `index` (from 0) of the last error: host:port or a socket's path, never a
 * password; "" if there are not so many.
 */
size_t quorlock_last_error_server_address(size_t index, char *buf, size_t len);

/**
 * What server number `index` (from 0) of the last error said, or why it said nothing; "" if there are not so
 * many.
 */
size_t quorlock_last_error_server_cause(size_t index, char *buf, size_t len);

/**
 * The name of a status: "ok", "busy", "lost", ... "unknown" for a number that is none. The text is static.
 */
const char *quorlock_status_name(int32_t status);

/**
 * Sets every field to its default, as QUORLOCK_LOCK_OPTIONS_INIT does.
 */
quorlock_status quorlock_lock_options_init(struct quorlock_lock_options *options);

/**
 * Sets every field to its default, as QUORLOCK_CLIENT_OPTIONS_INIT does. Programs call it quorlock_client_options_init.
 */
quorlock_status quorlock_client_options_init_replicas(struct quorlock_client_options *options);

/**
 * Makes a client of `n` URLs, without I/O: one is one server; three or more are a quorum of independent
 * servers. redis://[user:password@]host[:port][/db], rediss:// (TLS), unix:///path/to/socket. `options` may be
 * NULL. QUORLOCK_INVALID for a bad URL or option, or the same address twice.
 */
quorlock_status quorlock_client_new(const char *const *urls,
                                    size_t n,
                                    const struct quorlock_client_options *options,
                                    struct quorlock_client **client);

/**
 * Frees the client. Leases of it go on, renewed, until they are released or freed; quorlock_client_close ends
 * them.
 */
void quorlock_client_free(struct quorlock_client *client);

/**
 * Takes the lock `name`, waiting as the options say (NULL: as the client's say). QUORLOCK_OK gives a lease, to
 * be released and freed. QUORLOCK_BUSY: others held it for the whole wait. QUORLOCK_UNAVAILABLE: too few
 * servers answered. QUORLOCK_REFUSED, QUORLOCK_INVALID, QUORLOCK_CLOSED; QUORLOCK_CANCELLED after
 * quorlock_client_interrupt. Whatever ends it, a failed call leaves no lock behind. Signals do not end the
 * wait.
 */
quorlock_status quorlock_client_acquire(const struct quorlock_client *client,
                                        const char *name,
                                        const struct quorlock_lock_options *options,
                                        struct quorlock_lease **lease);

/**
 * As quorlock_client_acquire, with a name of `name_len` bytes that need not end in NUL.
 */
quorlock_status quorlock_client_acquire_n(const struct quorlock_client *client,
                                          const char *name,
                                          size_t name_len,
                                          const struct quorlock_lock_options *options,
                                          struct quorlock_lease **lease);

/**
 * As quorlock_client_acquire, but tries once, whatever wait_ms says. QUORLOCK_BUSY if others hold the lock: an
 * outcome to expect. QUORLOCK_OK always means that you hold it.
 */
quorlock_status quorlock_client_try_acquire(const struct quorlock_client *client,
                                            const char *name,
                                            const struct quorlock_lock_options *options,
                                            struct quorlock_lease **lease);

/**
 * Takes the `n` locks `names` together, all of them or none, as quorlock_client_acquire takes one; a wait_ms of 0 tries
 * once. Callers that name them in different orders never wait for each other in a circle. The lease has one fence for
 * all; quorlock_lease_name_at tells the names. It is lost with the first of them, and released as a whole.
 * QUORLOCK_INVALID: no name, over 1000, or the same one twice.
 */
quorlock_status quorlock_client_acquire_all(const struct quorlock_client *client,
                                            const char *const *names,
                                            size_t n,
                                            const struct quorlock_lock_options *options,
                                            struct quorlock_lease **lease);

/**
 * Takes over the lease that quorlock_lease_export gave away, with its fence, TTL, renewal and label. The client must
 * have the same servers and prefix.
 *
 * QUORLOCK_LOST: it has run out, was adopted by somebody else, or the lock was taken away meanwhile.
 * QUORLOCK_UNAVAILABLE: too few servers answered usefully; what was taken over is freed. QUORLOCK_REFUSED.
 * QUORLOCK_INVALID: the text is no export. QUORLOCK_CLOSED.
 */
quorlock_status quorlock_client_adopt(const struct quorlock_client *client,
                                      const char *export_,
                                      struct quorlock_lease **lease);

/**
 * Asks every server for a sign of life, in parallel, for at most `timeout_ms`; then calls `each` for one after
 * the other, in the order of the URLs, on this thread. QUORLOCK_OK even if none answered: count in `each`. A
 * readiness probe.
 */
quorlock_status quorlock_client_ping(const struct quorlock_client *client,
                                     uint32_t timeout_ms,
                                     quorlock_ping_fn each,
                                     void *user);

/**
 * As quorlock_client_ping, and tells what each server is.
 */
quorlock_status quorlock_client_servers(const struct quorlock_client *client,
                                        uint32_t timeout_ms,
                                        quorlock_server_fn each,
                                        void *user);

/**
 * Refuses new calls and ends waits (QUORLOCK_CLOSED), waits up to `drain_ms` for holders to finish, tells
 * those left that their lease is lost, and releases it. Handles stay valid until they are freed.
 */
quorlock_status quorlock_client_close(const struct quorlock_client *client, uint32_t drain_ms);

/**
 * Ends the waits of the moment, in all threads, with QUORLOCK_CANCELLED; later calls are as before. For those of one request
 * see quorlock_client_for_request. On Linux it may be called in a signal handler.
 */
void quorlock_client_interrupt(const struct quorlock_client *client);

/**
 * Makes the same client for one request of a server, say, to be freed as any client. It has no connection of its own, and to
 * close it closes the client. quorlock_last_error tells any thread why the last call failed that was made through it, or
 * through what came of it: its leases, rate limits, elections, …
 *
 * quorlock_client_interrupt of `request` ends the waits of these calls only, and those of later ones at once.
 */
quorlock_status quorlock_client_for_request(const struct quorlock_client *client,
                                            struct quorlock_client **request);

/**
 * Tells why the last call failed that was made for `request`, whichever thread made it: with NULL, why the last one on this
 * thread did. Like errno it stays until the next failure. It becomes the last error of this thread, so that
 * quorlock_last_error_server_cause and its like tell more of it.
 *
 * QUORLOCK_INVALID: `request` was not made by quorlock_client_for_request, so that others may use it, too.
 */
quorlock_status quorlock_last_error(const struct quorlock_client *request,
                                    struct quorlock_error *error);

/**
 * Frees the lease. One that is still held is released in the background; in a forked child nothing is done. No
 * on_lost callback runs after this returned. It may be called in that callback.
 */
void quorlock_lease_free(struct quorlock_lease *lease);

/**
 * The fencing token: below 2^53, and larger than that of every earlier lease of the name. Give it to the store
 * with each write, and let the store refuse a smaller one than it has seen. 0 for NULL.
 */
uint64_t quorlock_lease_fence(const struct quorlock_lease *lease);

/**
 * The lock's name; of several the first.
 */
size_t quorlock_lease_name(const struct quorlock_lease *lease, char *buf, size_t len);

/**
 * The name of lock number `index` (from 0) of the lease, in the order in which they were given to
 * quorlock_client_acquire_all; "" if there are not so many.
 */
size_t quorlock_lease_name_at(const struct quorlock_lease *lease, size_t index, char *buf, size_t len);

/**
 * Whether it is still held, by the local clock, which runs through suspend. Free: no network.
 */
bool quorlock_lease_held(const struct quorlock_lease *lease);

/**
 * How long it may still be relied on, by the local clock; 0 once released, lost, or in another process. Free.
 */
uint32_t quorlock_lease_remaining_ms(const struct quorlock_lease *lease);

/**
 * QUORLOCK_OK while it is held; QUORLOCK_LOST; QUORLOCK_CLOSED if it was released, or acquired in another
 * process. Free.
 */
quorlock_status quorlock_lease_ensure_held(const struct quorlock_lease *lease);

/**
 * Why it was lost; QUORLOCK_REASON_NONE if it was not.
 */
quorlock_lost_reason quorlock_lease_lost_reason(const struct quorlock_lease *lease);

/**
 * Asks the servers whether it is still ours; prolongs nothing. QUORLOCK_LOST, QUORLOCK_UNAVAILABLE or
 * QUORLOCK_CLOSED otherwise.
 */
quorlock_status quorlock_lease_confirm(const struct quorlock_lease *lease);

/**
 * Sets the remaining time to `ttl_ms` from now (never adds); QUORLOCK_DEFAULT for the lease's own TTL.
 * `remaining_ms` gets the new remaining time, and may be NULL.
 */
quorlock_status quorlock_lease_extend(const struct quorlock_lease *lease,
                                      uint32_t ttl_ms,
                                      uint32_t *remaining_ms);

/**
 * Releases the lock and keeps the handle, which is still to be freed. QUORLOCK_OK: this call released it.
 * QUORLOCK_CLOSED: it was released before. QUORLOCK_LOST: it was lost; the lock of whoever has it now is not
 * touched.
 */
quorlock_status quorlock_lease_release(const struct quorlock_lease *lease);

/**
 * Gives the held lease away, with its fence, to whoever calls quorlock_client_adopt with the text that `buf` gets, in
 * another process or language. It is confirmed for a whole TTL first: so long there is time to adopt it. From here on
 * nothing renews it, and here it is no longer held; the handle is still to be freed. The text is a secret, and can be
 * adopted once.
 *
 * QUORLOCK_INVALID: `len` is less than QUORLOCK_EXPORT_SIZE, or the lease has several locks. QUORLOCK_LOST.
 * QUORLOCK_UNAVAILABLE: the lease goes on here. QUORLOCK_CLOSED.
 */
quorlock_status quorlock_lease_export(const struct quorlock_lease *lease,
                                      char *buf,
                                      size_t len);

/**
 * Waits for the loss of the lease, at most `timeout_ms` (or QUORLOCK_FOREVER). `reason` gets one of
 * quorlock_lost_reason: QUORLOCK_REASON_NONE if it is not lost by then, or was released meanwhile. It may be
 * NULL.
 */
quorlock_status quorlock_lease_wait_lost(const struct quorlock_lease *lease,
                                         uint32_t timeout_ms,
                                         quorlock_lost_reason *reason);

/**
 * Calls `callback` once when the lease is lost (soon, if it is lost already). It replaces the previous callback; NULL only
 * removes it. After this returned, the previous one does not run any more, unless this was called inside of it. Not called
 * after a release.
 *
 * The callback runs on a thread of the library, with the signal mask of the thread that calls this function. It may call exit
 * or raise. A slow callback delays neither renewals nor the callbacks of other leases, which may then run concurrently.
 */
quorlock_status quorlock_lease_on_lost(const struct quorlock_lease *lease,
                                       quorlock_lost_fn callback,
                                       void *user);

/**
 * Asks who holds the lock `name`, for how long, and how many wait; changes nothing. Then calls `found` once, on this
 * thread. QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED, QUORLOCK_INVALID, QUORLOCK_CLOSED: `found` is not called.
 */
quorlock_status quorlock_client_inspect(const struct quorlock_client *client,
                                        const char *name,
                                        quorlock_inspect_fn found,
                                        void *user);

/**
 * Frees what has this name, whoever holds it, and hands it to those who wait: the lock, all permits of the semaphore, the
 * readers-writer lock. `fence` gets a new fencing token: above that of every lease so far, and below that of every later
 * one. The holders' leases are lost at their next renewal. Works where nobody holds anything, too. QUORLOCK_UNAVAILABLE
 * (it may have happened), QUORLOCK_REFUSED, QUORLOCK_INVALID, QUORLOCK_CLOSED.
 */
quorlock_status quorlock_client_break_lock(const struct quorlock_client *client,
                                           const char *name,
                                           uint64_t *fence);

/**
 * Takes one of the `permits` permits of the semaphore `name`, as quorlock_client_acquire takes a lock: so many leases are
 * held at once. The permit of a holder that has died returns at its TTL. Each caller is let in by its own `permits`, as
 * soon as fewer are held, so the number may change from one program version to the next: who knows of more does not wait
 * behind those who know of fewer.
 *
 * QUORLOCK_INVALID: no permits; or a client of several servers, since three with two permits each would let three in.
 */
quorlock_status quorlock_client_acquire_permit(const struct quorlock_client *client,
                                               const char *name,
                                               uint32_t permits,
                                               const struct quorlock_lock_options *options,
                                               struct quorlock_lease **lease);

/**
 * Takes `n` of the permits with one lease, as quorlock_client_acquire_permit takes one: all of them or none, in its turn. Who
 * needs several asks so for all at once, since two who take them one by one may wait for each other.
 *
 * QUORLOCK_INVALID also for an `n` that is 0, over `permits` or over 1000.
 */
quorlock_status quorlock_client_acquire_permits(const struct quorlock_client *client,
                                                const char *name,
                                                uint32_t permits,
                                                uint32_t n,
                                                const struct quorlock_lock_options *options,
                                                struct quorlock_lease **lease);

/**
 * Tells how many of the `permits` permits of the semaphore `name` nobody has now. Those who wait for them come first.
 * QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED, QUORLOCK_INVALID, QUORLOCK_CLOSED.
 */
quorlock_status quorlock_client_available(const struct quorlock_client *client,
                                          const char *name,
                                          uint32_t permits,
                                          uint32_t *available);

/**
 * Asks who holds permits of the semaphore `name`; changes nothing. Then calls `each` for one lease after the other, however
 * many permits it has, on this thread, with `held` 1, what is known of the holder, and the label; all else is 0. Errors as
 * those of quorlock_client_inspect.
 */
quorlock_status quorlock_client_holders(const struct quorlock_client *client,
                                        const char *name,
                                        quorlock_inspect_fn each,
                                        void *user);

/**
 * Takes the readers-writer lock `name` for reading, beside other readers, as quorlock_client_acquire takes a lock. Readers
 * and writers wait in one queue, in order of arrival, and neither starves. The fence is that of the last writer (of several
 * servers: at least that). It has nothing to do with the lock of the same name.
 */
quorlock_status quorlock_client_acquire_read(const struct quorlock_client *client,
                                             const char *name,
                                             const struct quorlock_lock_options *options,
                                             struct quorlock_lease **lease);

/**
 * Takes the readers-writer lock `name` for writing, alone. The fence is larger than that of every earlier writer.
 */
quorlock_status quorlock_client_acquire_write(const struct quorlock_client *client,
                                              const char *name,
                                              const struct quorlock_lock_options *options,
                                              struct quorlock_lease **lease);

/**
 * Makes a writer a reader, without letting another writer in between: `reader` gets a new lease in the place of this one,
 * which is no longer held, and still to be freed.
 *
 * QUORLOCK_LOST. QUORLOCK_UNAVAILABLE: too few servers answered; the lock is released, unless this lease is still held.
 * QUORLOCK_INVALID: it is no lease for writing. QUORLOCK_CLOSED.
 */
quorlock_status quorlock_lease_downgrade(const struct quorlock_lease *lease,
                                         struct quorlock_lease **reader);

/**
 * Names an election; nothing is sent. `options` (NULL: as the client's say) tell how long a leader that has died still
 * leads (ttl_ms), how long a campaign may take (wait_ms), and what others see of the leader (label). After a leader was
 * lost, rather than resigned, nobody leads for `lock_delay_ms`: time for what it had begun to end; 0 for none, and the same
 * for all who take part.
 *
 * It is the lock of the same name: quorlock_client_inspect tells more of its leader, and quorlock_client_break_lock deposes
 * it. The handle may outlive that of the client.
 */
quorlock_status quorlock_election_new(const struct quorlock_client *client,
                                      const char *name,
                                      const struct quorlock_lock_options *options,
                                      uint32_t lock_delay_ms,
                                      struct quorlock_election **election);

/**
 * Waits until we lead, in order of the candidates' arrival. QUORLOCK_OK gives the lease of this term; otherwise as
 * quorlock_client_acquire. To lead again after a loss, call it again.
 */
quorlock_status quorlock_election_campaign(const struct quorlock_election *election,
                                           struct quorlock_lease **lease);

/**
 * Tells who leads now: `term` gets the leader's fence, or 0 if nobody leads; `label`, which may be NULL, its label in
 * `len` bytes (QUORLOCK_LABEL_SIZE is enough), "" if it has none. Errors as those of quorlock_client_inspect.
 */
quorlock_status quorlock_election_leader(const struct quorlock_election *election,
                                         uint64_t *term,
                                         char *label,
                                         size_t len);

/**
 * Tells who leads, as quorlock_election_leader, at the first call; then waits until another leads, or nobody, or the same
 * for another term. It looks once a second, and through outages. Each change is told once for the handle.
 * QUORLOCK_CANCELLED after quorlock_client_interrupt; QUORLOCK_REFUSED; QUORLOCK_CLOSED.
 */
quorlock_status quorlock_election_watch(const struct quorlock_election *election,
                                        uint64_t *term,
                                        char *label,
                                        size_t len);

/**
 * Frees the election: the handle. A lease of it goes on.
 */
void quorlock_election_free(struct quorlock_election *election);

/**
 * Names a job that is to run once; nothing is sent. `options` (NULL: as the client's say) tell how long a worker that has
 * died counts as running (ttl_ms), after how long one that hangs gives way to the next (max_hold_ms), and how long to wait
 * for one that runs it now (wait_ms; 0 not to). The times, each of which may be 0:
 *
 * - `keep_ms`: the result is kept for so long, and so long it has run. With 0 it never runs twice at a time, but again each
 *   time.
 * - `retry_after_ms`: after a failure or a crash nobody runs it for so long.
 * - `at_least_for_ms`: it counts as running for so long, however soon it ends: for schedulers whose clocks differ.
 *
 * While it runs it holds the lock of the same name, which it can therefore not take itself. The handle may outlive that of
 * the client.
 */
quorlock_status quorlock_run_once_new(const struct quorlock_client *client,
                                      const char *name,
                                      const struct quorlock_lock_options *options,
                                      uint32_t keep_ms,
                                      uint32_t retry_after_ms,
                                      uint32_t at_least_for_ms,
                                      struct quorlock_run_once **job);

/**
 * Lets the job be begun `n` times without an end, be it that it fails or that it kills its worker. Then nobody runs it for
 * keep_ms, or until quorlock_run_once_forget: quorlock_run_once_begin gives QUORLOCK_REFUSED. Without this it is tried for
 * ever. Call it right after quorlock_run_once_new, before any other thread has the job.
 *
 * QUORLOCK_INVALID: `n` is 0, or keep_ms is.
 */
quorlock_status quorlock_run_once_set_max_attempts(struct quorlock_run_once *job,
                                                   uint32_t n);

/**
 * Begins the job if it is to run now, and waits for a worker that runs it now, also while too few servers answer.
 * QUORLOCK_OK with a `lease`: it is yours to run; quorlock_run_once_finish tells of its success, and
 * quorlock_lease_release of its failure. QUORLOCK_OK with `lease` NULL: it has run, and `result` (which may be NULL) gets
 * what it gave, to be freed: bytes, or nil. What a job in another language gave as a value of its own is JSON: its text.
 *
 * QUORLOCK_BUSY: it runs elsewhere, or has failed a moment ago, and the wait is over. QUORLOCK_REFUSED: also if it was
 * begun too often, see quorlock_run_once_set_max_attempts. Otherwise as quorlock_client_acquire.
 */
quorlock_status quorlock_run_once_begin(const struct quorlock_run_once *job,
                                        struct quorlock_lease **lease,
                                        struct quorlock_value **result);

/**
 * Tells the servers that the job that was begun under this lease has run, and keeps its result: `len` bytes, or none (NULL
 * and 0). Then it releases the lease, which is still to be freed. While too few servers answer it goes on telling them, until
 * the lease is over; from the call on the lease is no longer held here. A result of more than 64 KiB is not kept, with a
 * warning in the log: the job has run all the same.
 *
 * QUORLOCK_LOST: the lease was over before enough servers knew, and the job may run again. QUORLOCK_INVALID: the lease is
 * that of something else. QUORLOCK_CLOSED. Never QUORLOCK_UNAVAILABLE.
 */
quorlock_status quorlock_run_once_finish(const struct quorlock_run_once *job,
                                         const struct quorlock_lease *lease,
                                         const void *result,
                                         size_t len);

/**
 * What the job gave, as quorlock_run_once_begin gives it, to be freed; NULL if it has not run, or that is no longer kept.
 * QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED, QUORLOCK_CLOSED.
 */
quorlock_status quorlock_run_once_result(const struct quorlock_run_once *job,
                                         struct quorlock_value **result);

/**
 * Forgets that the job has run, and how often it was begun, so that it runs again. What runs now goes on. Errors as those of
 * quorlock_run_once_result.
 */
quorlock_status quorlock_run_once_forget(const struct quorlock_run_once *job);

/**
 * Frees the job: the handle. What the servers know stays, and a lease of it goes on.
 */
void quorlock_run_once_free(struct quorlock_run_once *job);

/**
 * Sets the value at `key` to `value` if it is `expected`, byte for byte; `applied` says whether it did. In
 * between nobody else can change it. NULL stands for absent: with `expected` NULL the key is made unless it
 * exists, with `value` NULL it is deleted; an empty value is any other pointer and 0. With `ttl_ms` 0 the key
 * keeps the TTL that it has.
 *
 * Of this function and all below that change values: `key` is the data's own key, without the client's
 * prefix. QUORLOCK_UNAVAILABLE: no usable answer in time; quorlock_last_error_outcome says whether it was
 * applied, since nothing is ever sent twice. QUORLOCK_REFUSED: the server said no for good (rights, a key of
 * another type); nothing was changed. QUORLOCK_INVALID: a wrong argument, or a client of several servers,
 * between which nothing can be atomic. QUORLOCK_CLOSED.
 */
quorlock_status quorlock_atomic_compare_and_set(const struct quorlock_client *client,
                                                const char *key,
                                                const void *expected,
                                                size_t expected_len,
                                                const void *value,
                                                size_t value_len,
                                                uint32_t ttl_ms,
                                                bool *applied);

/**
 * Takes `n` from the integer at `key` if at least `floor` is left. `applied` says whether it did, and `value`
 * (which may be NULL) gets what is left. Exact for all 64-bit integers. The key keeps its TTL.
 *
 * QUORLOCK_REFUSED: the key does not exist, or does not hold a 64-bit integer; the message says which.
 * QUORLOCK_INVALID also for a negative `n`. Otherwise as quorlock_atomic_compare_and_set.
 */
quorlock_status quorlock_atomic_decrement_if_at_least(const struct quorlock_client *client,
                                                      const char *key,
                                                      int64_t n,
                                                      int64_t floor,
                                                      int64_t *value,
                                                      bool *applied);

/**
 * As quorlock_atomic_decrement_if_at_least, where a key that does not exist has the value `start`: the same call makes it,
 * to live for `ttl_ms`, or for good with 0. A key that exists keeps the TTL that it has. A budget for each day, say, with the
 * day in the key.
 */
quorlock_status quorlock_atomic_decrement_from(const struct quorlock_client *client,
                                               const char *key,
                                               int64_t n,
                                               int64_t floor,
                                               int64_t start,
                                               uint32_t ttl_ms,
                                               int64_t *value,
                                               bool *applied);

/**
 * Adds `n` to the integer at `key` if that gives at most `ceiling`; `value` (which may be NULL) gets the new
 * value. All else as quorlock_atomic_decrement_if_at_least.
 */
quorlock_status quorlock_atomic_increment_if_at_most(const struct quorlock_client *client,
                                                     const char *key,
                                                     int64_t n,
                                                     int64_t ceiling,
                                                     int64_t *value,
                                                     bool *applied);

/**
 * As quorlock_atomic_increment_if_at_most, where a key that does not exist has the value `start`, and is made as
 * quorlock_atomic_decrement_from does it. So many uploads a day, say, with the day in the key.
 */
quorlock_status quorlock_atomic_increment_from(const struct quorlock_client *client,
                                               const char *key,
                                               int64_t n,
                                               int64_t ceiling,
                                               int64_t start,
                                               uint32_t ttl_ms,
                                               int64_t *value,
                                               bool *applied);

/**
 * Moves `amount` from the integer at `from` to the one at `to`, unless `from` has less; `applied` says
 * whether it did. `from_balance` and `to_balance` (which may be NULL) get what both hold then. Never makes or
 * loses a unit. Exact for all 64-bit integers. Both keys keep their TTL.
 *
 * QUORLOCK_REFUSED: one of the keys does not exist, does not hold a 64-bit integer, or would exceed 64 bits;
 * the message says which. QUORLOCK_INVALID also for the same key twice, or an `amount` below 1. Otherwise as
 * quorlock_atomic_compare_and_set.
 */
quorlock_status quorlock_atomic_transfer(const struct quorlock_client *client,
                                         const char *from,
                                         const char *to,
                                         int64_t amount,
                                         int64_t *from_balance,
                                         int64_t *to_balance,
                                         bool *applied);

/**
 * Sets the value at `key` unless a larger fencing token has been seen for it: a holder that was paused past
 * its lease cannot overwrite what a later one has written this way. The largest token is kept beside the key,
 * at {KEY}:fence; an equal one is accepted. With `ttl_ms` 0 the key keeps the TTL that it has.
 *
 * QUORLOCK_STALE, with quorlock_last_error_current_fence: nothing was changed. QUORLOCK_INVALID also for a
 * `fence` that is not from 1 to 2^53 - 1. Otherwise as quorlock_atomic_compare_and_set.
 */
quorlock_status quorlock_atomic_fenced_set(const struct quorlock_client *client,
                                           const char *key,
                                           const void *value,
                                           size_t value_len,
                                           uint64_t fence,
                                           uint32_t ttl_ms);

/**
 * Runs your Lua `script` unless a larger fencing token has been seen for the first of the `n` `keys`, both in
 * one step. The script sees the keys as KEYS, and as ARGV the `argc` arguments of `argvlen` bytes each (NULL:
 * each ends in NUL); `value` gets its result, to be freed.
 *
 * QUORLOCK_STALE as quorlock_atomic_fenced_set. QUORLOCK_REFUSED with QUORLOCK_OUTCOME_UNKNOWN: the script
 * itself has failed; what it had done before stays done. Otherwise as quorlock_atomic_compare_and_set.
 */
quorlock_status quorlock_atomic_fenced_update(const struct quorlock_client *client,
                                              const char *const *keys,
                                              size_t n,
                                              uint64_t fence,
                                              const char *script,
                                              size_t argc,
                                              const char *const *argv,
                                              const size_t *argvlen,
                                              struct quorlock_value **value);

/**
 * Sets every field to its default, as QUORLOCK_TRANSACTION_OPTIONS_INIT does.
 */
quorlock_status quorlock_transaction_options_init(struct quorlock_transaction_options *options);

/**
 * Begins a transaction over `n` keys, on one server; sends nothing yet. `options` may be NULL. Then, until
 * quorlock_transaction_commit sets `committed`:
 *
 * quorlock_transaction_attempt, then any number of quorlock_transaction_get, _read and _queue, then
 * quorlock_transaction_commit.
 *
 * It has a connection of its own during an attempt. Use it in one thread at a time; each thread may have its
 * own. QUORLOCK_INVALID: no key, one twice, an option out of range, or a client of several servers.
 * QUORLOCK_CLOSED.
 */
quorlock_status quorlock_transaction_begin(const struct quorlock_client *client,
                                           const char *const *keys,
                                           size_t n,
                                           const struct quorlock_transaction_options *options,
                                           struct quorlock_transaction **transaction);

/**
 * Begins the next attempt, after a short random pause if it is not the first: from now on a change of the
 * keys is noticed. What an unfinished attempt has queued is forgotten.
 *
 * QUORLOCK_CONFLICT: the keys kept changing, and max_attempts or wait_ms is spent; nothing was written, and
 * quorlock_last_error_attempts says how often it was tried. QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED,
 * QUORLOCK_CLOSED.
 */
quorlock_status quorlock_transaction_attempt(const struct quorlock_transaction *transaction);

/**
 * The string at `key` now: bytes, or QUORLOCK_TYPE_NIL if there is none. `value` is to be freed. Errors as
 * quorlock_transaction_read.
 */
quorlock_status quorlock_transaction_get(const struct quorlock_transaction *transaction,
                                         const char *key,
                                         struct quorlock_value **value);

/**
 * Runs a command that only reads, such as HGETALL, and gives its reply, to be freed. The command has `argc`
 * words, its name first, of `argvlen` bytes each; with `argvlen` NULL each ends in NUL.
 *
 * QUORLOCK_INVALID: no attempt has begun, or a command that writes (see quorlock_transaction_queue), blocks,
 * or changes the connection. QUORLOCK_REFUSED: the server refuses it (a key of another type); the attempt
 * goes on. QUORLOCK_UNAVAILABLE, QUORLOCK_CLOSED.
 */
quorlock_status quorlock_transaction_read(const struct quorlock_transaction *transaction,
                                          size_t argc,
                                          const char *const *argv,
                                          const size_t *argvlen,
                                          struct quorlock_value **value);

/**
 * Adds a command, copied, to those that quorlock_transaction_commit runs; words as for
 * quorlock_transaction_read. Sends nothing. QUORLOCK_INVALID: no attempt has begun, or a command that would
 * end the transaction or change the connection. QUORLOCK_CLOSED.
 */
quorlock_status quorlock_transaction_queue(const struct quorlock_transaction *transaction,
                                           size_t argc,
                                           const char *const *argv,
                                           const size_t *argvlen);

/**
 * Runs what was queued, all at once, if none of the keys has changed since the attempt began, and sets
 * `committed`. Otherwise nothing has run, `committed` is false, and it is time for the next
 * quorlock_transaction_attempt. If nothing was queued nothing is written, and `committed` is true.
 *
 * QUORLOCK_REFUSED with QUORLOCK_OUTCOME_PARTLY: a queued command has failed (a key of another type) where
 * others have not; Redis undoes nothing. QUORLOCK_UNAVAILABLE: quorlock_last_error_outcome says whether it
 * was written. QUORLOCK_INVALID: no attempt has begun. QUORLOCK_CLOSED.
 */
quorlock_status quorlock_transaction_commit(const struct quorlock_transaction *transaction, bool *committed);

/**
 * Gives the attempt up: nothing that was queued runs. Another one may begin.
 */
quorlock_status quorlock_transaction_discard(const struct quorlock_transaction *transaction);

/**
 * How many attempts have begun; 0 for NULL.
 */
uint32_t quorlock_transaction_attempts(const struct quorlock_transaction *transaction);

/**
 * Frees the transaction. An unfinished attempt is given up: nothing that was queued runs.
 */
void quorlock_transaction_free(struct quorlock_transaction *transaction);

/**
 * Begins a new value for `key`, of a `kind` of quorlock_kind: add its content in as many calls as it takes,
 * then commit. Readers see the old value or the new one, never a part. With `ttl_ms` 0 the key keeps the TTL
 * that it has then. Sends nothing yet.
 *
 * It is filled under a shadow key, which goes by itself a minute after the last quorlock_replacement_add: if
 * this process dies the old value stays. QUORLOCK_INVALID: an empty key, another kind, a client of several
 * servers. QUORLOCK_CLOSED.
 */
quorlock_status quorlock_replacement_begin(const struct quorlock_client *client,
                                           const char *key,
                                           int kind,
                                           uint32_t ttl_ms,
                                           struct quorlock_replacement **replacement);

/**
 * Adds `n` parts of `lens` bytes each (NULL: each ends in NUL), copied. Of a string: pieces to append; of a list
 * or set: members; of a hash: field and value in turn; of a sorted set: member and score (as text) in turn.
 * `size` (which may be NULL) gets the number of items so far, of a string: bytes. Many are sent in several goes, so
 * that the server is never busy with them for long.
 *
 * QUORLOCK_UNAVAILABLE also if nothing was added for a minute. QUORLOCK_INVALID: half a pair, or a score that
 * is no number. QUORLOCK_REFUSED; QUORLOCK_CLOSED, also once it is committed or discarded. After an error,
 * discard or free it: the key has its old value.
 */
quorlock_status quorlock_replacement_add(const struct quorlock_replacement *replacement,
                                         const char *const *parts,
                                         const size_t *lens,
                                         size_t n,
                                         uint64_t *size);

/**
 * Puts the new value in the place of the old one; `size` (which may be NULL) gets the number of items, of a
 * string: bytes. If nothing was added the key is deleted.
 *
 * QUORLOCK_REFUSED: the key holds something of another kind. QUORLOCK_UNAVAILABLE:
 * quorlock_last_error_outcome says whether it was replaced; also if nothing was added for a minute.
 * QUORLOCK_CLOSED.
 */
quorlock_status quorlock_replacement_commit(const struct quorlock_replacement *replacement, uint64_t *size);

/**
 * Gives it up: the key keeps its value.
 */
quorlock_status quorlock_replacement_discard(const struct quorlock_replacement *replacement);

/**
 * Frees it. One that is not committed is given up: the key keeps its value.
 */
void quorlock_replacement_free(struct quorlock_replacement *replacement);

/**
 * What the value is; QUORLOCK_TYPE_NIL for NULL.
 */
quorlock_type quorlock_value_type(const struct quorlock_value *value);

/**
 * The integer; 0 if it is none (the last error is QUORLOCK_INVALID then).
 */
int64_t quorlock_value_integer(const struct quorlock_value *value);

/**
 * The bytes, and in `len` (which may be NULL) how many; NULL and 0 if the value has none (the last error is
 * QUORLOCK_INVALID then). There may be NULs among them; one more follows them, so that a text can be used as
 * it is: strtoll(quorlock_value_bytes(value, NULL), NULL, 10). They live as long as the value.
 */
const char *quorlock_value_bytes(const struct quorlock_value *value, size_t *len);

/**
 * How many items the array has; 0 if it is none (the last error is QUORLOCK_INVALID then).
 */
size_t quorlock_value_count(const struct quorlock_value *value);

/**
 * Item number `index` (from 0) of the array; NULL if there is none (the last error is QUORLOCK_INVALID then).
 * It is a part of the array: not to be freed, and alive as long as the whole.
 */
const struct quorlock_value *quorlock_value_item(const struct quorlock_value *value, size_t index);

/**
 * Frees the value with all its items.
 */
void quorlock_value_free(struct quorlock_value *value);

/**
 * Makes a gate that remembers at most `capacity` resources (10000, say; more than are in use at the same
 * time). When there are more, the one with the smallest token is forgotten, and from then on a resource that
 * it does not know must have at least that token: a late holder is refused rather than let in.
 * QUORLOCK_INVALID for 0.
 */
quorlock_status quorlock_fence_gate_new(size_t capacity, struct quorlock_fence_gate **gate);

/**
 * QUORLOCK_OK if `fence` is not below the largest one seen for `resource`, and remembers it. QUORLOCK_STALE
 * otherwise, with quorlock_last_error_current_fence; QUORLOCK_INVALID for a fence that is not from 1 to 2^53
 * - 1. Free: no network.
 */
quorlock_status quorlock_fence_gate_admit(const struct quorlock_fence_gate *gate,
                                          const char *resource,
                                          uint64_t fence);

/**
 * Frees the gate.
 */
void quorlock_fence_gate_free(struct quorlock_fence_gate *gate);

/**
 * Sets the size, and all other fields to 0, as QUORLOCK_RATE_INIT does. Programs call it quorlock_rate_init.
 */
quorlock_status quorlock_rate_init_strict(struct quorlock_rate *rate);

/**
 * Names a rate limit; sends nothing yet. Everybody who uses the name should give the same rate: each decides by
 * its own. It may outlive the handle of the client.
 *
 * QUORLOCK_INVALID: a wrong name; a limit or burst over 2^32; a per_ms of 0; a burst that takes longer than a year to come
 * back; a batch over the burst; a burst or a batch with `strict`.
 */
quorlock_status quorlock_rate_limit_new(const struct quorlock_client *client,
                                        const char *name,
                                        const struct quorlock_rate *rate,
                                        struct quorlock_rate_limit **rate_limit);

/**
 * Makes one limit of two, a tenant's and everybody's, say: their tokens are taken in one step, all or none, and for one token
 * of `rate_limit` `each` of `other`. `both` is a rate limit like any other, and may be made one with a third, but uses no
 * batch. All three are to be freed, in any order. Sends nothing yet.
 *
 * QUORLOCK_INVALID: `other` is of another client, or in it already; an `each` over 2^32; over 100 limits.
 */
quorlock_status quorlock_rate_limit_plus(const struct quorlock_rate_limit *rate_limit,
                                         const struct quorlock_rate_limit *other,
                                         uint64_t each,
                                         struct quorlock_rate_limit **both);

/**
 * Takes `n` tokens if so many are there, without a wait; 0 are always there. QUORLOCK_OK means that there is a decision:
 * look at its `allowed`. One command a server, or none: see the batch of quorlock_rate. Of several servers a majority
 * decides; what a minority has taken is lost, so it errs on the strict side.
 *
 * QUORLOCK_UNAVAILABLE: too few servers answered usefully; tokens may be gone all the same. QUORLOCK_REFUSED: they
 * said no for good. QUORLOCK_INVALID: `n` is more than can ever be there. QUORLOCK_CLOSED.
 */
quorlock_status quorlock_rate_limit_take(const struct quorlock_rate_limit *rate_limit,
                                         uint64_t n,
                                         struct quorlock_decision *decision);

/**
 * Takes `n` tokens as soon as so many are there, in order of arrival among all processes, and waits at most `wait_ms` for
 * them (or QUORLOCK_FOREVER). While too few servers answer it tries on. QUORLOCK_OK means that they were taken; `decision`
 * may be NULL.
 *
 * QUORLOCK_BUSY: they will not be there before the wait is over; told at once, and nothing was taken.
 * QUORLOCK_CANCELLED after quorlock_client_interrupt; what was reserved is given back. QUORLOCK_UNAVAILABLE: when the wait is
 * over, or, with QUORLOCK_FOREVER, after an outage as long as the client's ttl_ms. Otherwise as quorlock_rate_limit_take.
 */
quorlock_status quorlock_rate_limit_acquire(const struct quorlock_rate_limit *rate_limit,
                                            uint64_t n,
                                            uint32_t wait_ms,
                                            struct quorlock_decision *decision);

/**
 * Gives back `n` tokens that were taken and not used. Errors as those of quorlock_rate_limit_take.
 */
quorlock_status quorlock_rate_limit_give_back(const struct quorlock_rate_limit *rate_limit, uint64_t n);

/**
 * What quorlock_rate_limit_take of one token would say, and how many there are. Takes none. Errors as there.
 */
quorlock_status quorlock_rate_limit_peek(const struct quorlock_rate_limit *rate_limit,
                                         struct quorlock_decision *decision);

/**
 * Fills it up, for everybody. Errors as those of quorlock_rate_limit_take.
 */
quorlock_status quorlock_rate_limit_reset(const struct quorlock_rate_limit *rate_limit);

/**
 * Frees the rate limit: the handle. What the servers know stays.
 */
void quorlock_rate_limit_free(struct quorlock_rate_limit *rate_limit);

/**
 * Starts quorlock_client_acquire, and returns at once: see quorlock_call. Wrong arguments are told here, all else by
 * quorlock_call_finish. Strings and options need not outlive this function, nor the client the call.
 */
quorlock_status quorlock_client_acquire_start(const struct quorlock_client *client,
                                              const char *name,
                                              const struct quorlock_lock_options *options,
                                              struct quorlock_call **call);

/**
 * Starts quorlock_client_acquire_all.
 */
quorlock_status quorlock_client_acquire_all_start(const struct quorlock_client *client,
                                                  const char *const *names,
                                                  size_t n,
                                                  const struct quorlock_lock_options *options,
                                                  struct quorlock_call **call);

/**
 * Starts quorlock_client_acquire_permits.
 */
quorlock_status quorlock_client_acquire_permits_start(const struct quorlock_client *client,
                                                      const char *name,
                                                      uint32_t permits,
                                                      uint32_t n,
                                                      const struct quorlock_lock_options *options,
                                                      struct quorlock_call **call);

/**
 * Starts quorlock_client_acquire_read.
 */
quorlock_status quorlock_client_acquire_read_start(const struct quorlock_client *client,
                                                   const char *name,
                                                   const struct quorlock_lock_options *options,
                                                   struct quorlock_call **call);

/**
 * Starts quorlock_client_acquire_write.
 */
quorlock_status quorlock_client_acquire_write_start(const struct quorlock_client *client,
                                                    const char *name,
                                                    const struct quorlock_lock_options *options,
                                                    struct quorlock_call **call);

/**
 * Starts quorlock_election_campaign.
 */
quorlock_status quorlock_election_campaign_start(const struct quorlock_election *election,
                                                 struct quorlock_call **call);

/**
 * Starts quorlock_run_once_begin. If it ends with QUORLOCK_OK and no lease, the job has run: see quorlock_run_once_result.
 */
quorlock_status quorlock_run_once_begin_start(const struct quorlock_run_once *job,
                                              struct quorlock_call **call);

/**
 * Starts quorlock_rate_limit_acquire. Tokens that it has taken by the time of a quorlock_call_cancel stay taken.
 */
quorlock_status quorlock_rate_limit_acquire_start(const struct quorlock_rate_limit *rate_limit,
                                                  uint64_t n,
                                                  uint32_t wait_ms,
                                                  struct quorlock_call **call);

/**
 * Starts a call that ends when the lease does: with QUORLOCK_LOST, or with QUORLOCK_OK if it is released or freed in time.
 */
quorlock_status quorlock_lease_wait_lost_start(const struct quorlock_lease *lease,
                                               struct quorlock_call **call);

/**
 * Starts quorlock_lease_release, and frees the lease, whatever the status is. Who need not know whether it was held to the end
 * calls quorlock_lease_free, which does not wait either.
 */
quorlock_status quorlock_lease_release_start(struct quorlock_lease *lease,
                                             struct quorlock_call **call);

/**
 * Gives the descriptor that becomes readable, and stays so, when the call has ended: for poll, epoll, libuv and their like. It
 * belongs to the call: neither read nor close it. QUORLOCK_INVALID on Windows.
 */
quorlock_status quorlock_call_fd(const struct quorlock_call *call,
                                 int *fd);

/**
 * Gives the status that the function without _start would have given, and frees the call. `lease` gets the lease that came of
 * it, or NULL; if `lease` itself is NULL, that is released.
 *
 * Before the descriptor is readable it waits; where it cannot (in a callback, or if your loop has made the descriptor
 * non-blocking) it cancels the call and gives QUORLOCK_CANCELLED.
 */
quorlock_status quorlock_call_finish(struct quorlock_call *call,
                                     struct quorlock_lease **lease);

/**
 * Ends the call and frees it, without waiting. A lock that it has got, be it just now, is given back; a release goes on. Stop
 * watching its descriptor first.
 */
void quorlock_call_cancel(struct quorlock_call *call);

/**
 * For tests: `server` is the "memory://NAME" that clients of this process were given, or that NAME. Lets
 * what is held there under `name` run out now. Its leases are lost when this returns, unless a quorum has
 * them.
 */
quorlock_status quorlock_memory_expire(const char *server, const char *name);

/**
 * From now on the server in memory reads nothing and answers nothing. Its clock goes on.
 */
quorlock_status quorlock_memory_freeze(const char *server);

/**
 * It goes on, with what was sent meanwhile.
 */
quorlock_status quorlock_memory_thaw(const char *server);

/**
 * Its next `count` calls are run, but their connection breaks in place of the answer. 0 ends that.
 */
quorlock_status quorlock_memory_drop_answers(const char *server, uint32_t count);

/**
 * Its locks, results and rate limits age by so much. Holders do not know until they ask.
 */
quorlock_status quorlock_memory_clock_forward(const char *server, uint32_t by_ms);

/**
 * Sets its clock back.
 */
quorlock_status quorlock_memory_clock_back(const char *server, uint32_t by_ms);

/**
 * Makes it as new: no keys, no faults, the right time. Leases are lost as by quorlock_memory_expire.
 */
quorlock_status quorlock_memory_reset(const char *server);

/**
 * Counters and histograms of this client in this process, without a command to a server. `size` is sizeof *stats. Calls
 * `each`, if it is not NULL, for one server after the other, in the order of the URLs, on this thread. Works on a
 * closed client, too.
 */
quorlock_status quorlock_client_stats(const struct quorlock_client *client,
                                      struct quorlock_stats *stats,
                                      size_t size,
                                      quorlock_server_stats_fn each,
                                      void *user);

/**
 * Writes the same as a text for Prometheus, as snprintf does: gives its full length, about 5000 bytes. Each sample gets the `n`
 * labels that `labels` has as name, value, name, value, …; NULL with 0. Gives 0 if an argument is wrong: see the last error.
 */
size_t quorlock_client_prometheus(const struct quorlock_client *client,
                                  const char *const *labels,
                                  size_t n,
                                  char *buf,
                                  size_t len);

/**
 * Releases this process's leases when SIGTERM, SIGINT or SIGHUP ends it. By default they are left to their TTL.
 *
 * Child processes and database statements outlive the process, and then run beside the next holder. Use this in development, or
 * for work that is protected by fencing tokens. For graceful shutdown, handle the signal and call quorlock_client_close with a
 * drain time.
 *
 * It installs a handler for each of these signals that the program neither handles nor ignores; a handler that the program
 * installs later takes precedence. The signal ends the process within 0.5 s, and the locks become free 0.6 s after the signal.
 * The environment variable QUORLOCK_RELEASE_ON_SIGNAL=1 does the same. It has no effect on Windows.
 *
 * QUORLOCK_UNAVAILABLE: the system has no thread, descriptor or timer to spare. QUORLOCK_INVALID: one of quorlock's environment
 * variables has a bad value.
 */
quorlock_status quorlock_release_on_signal(void);

/**
 * Sends every event of this process to `callback`, in order, on the library's log thread. A slow or blocked callback delays
 * nothing else: events wait in a bounded queue, and a warning counts those that were dropped.
 * quorlock_client_close and quorlock_client_free wait up to a second for queued events. Remove the callback before you free
 * what it uses. It runs with all signals blocked, which a child process that it starts inherits.
 *
 * It replaces the previous callback; NULL only removes it. When this returns, the previous one has received the queued events
 * and does not run any more. Do not call it from the log callback. A forked child has no callback until it sets its own.
 */
quorlock_status quorlock_set_log(quorlock_log_fn callback,
                                 void *user);

/**
 * The version of the library as "MAJOR.MINOR.PATCH". Compare it with QUORLOCK_VERSION, that of the header.
 */
const char *quorlock_version(void);

#ifdef __cplusplus
} /* extern "C" */
#endif /* __cplusplus */

#endif  /* QUORLOCK_H */
