/* Compare-and-set, a counter, a transaction, a replacement and a fenced write.
 *
 * After QUORLOCK_UNAVAILABLE, quorlock_last_error_outcome() returns the outcome. After QUORLOCK_STALE,
 * quorlock_last_error_current_fence() returns the larger token.
 */
#include <quorlock.h>
#include <stdio.h>
#include <stdlib.h>

static int failed(void) {
    char text[500];
    quorlock_last_error_message(text, sizeof text);
    fprintf(stderr, "%s\n", text);
    return 1;
}

/* Doubles the stock, retrying if another client changes it. */
static int double_stock(quorlock_client *client) {
    const char *keys[] = {"stock"};
    quorlock_transaction *tx = NULL;
    int status = quorlock_transaction_begin(client, keys, 1, NULL, &tx);
    for (bool committed = false; status == QUORLOCK_OK && !committed;) {
        quorlock_value *stock = NULL;
        status = quorlock_transaction_attempt(tx); /* QUORLOCK_CONFLICT when the retries run out */
        if (status == QUORLOCK_OK) status = quorlock_transaction_get(tx, "stock", &stock);
        if (status == QUORLOCK_OK) {
            const char *text = quorlock_value_bytes(stock, NULL); /* NULL: no such key */
            char next[24];
            snprintf(next, sizeof next, "%lld", text ? 2 * strtoll(text, NULL, 10) : 0);
            const char *set[] = {"SET", "stock", next};
            status = quorlock_transaction_queue(tx, 3, set, NULL);
        }
        if (status == QUORLOCK_OK) status = quorlock_transaction_commit(tx, &committed);
        quorlock_value_free(stock);
    }
    quorlock_transaction_free(tx);
    return status;
}

int main(void) {
    const char *url = "redis://localhost";
    quorlock_client *client = NULL;
    quorlock_lease *lease = NULL;
    int64_t left;
    bool done;
    if (quorlock_client_new(&url, 1, NULL, &client) != QUORLOCK_OK) return failed();

    /* Creates the key if it is absent. A TTL of 0 keeps the current TTL. */
    if (quorlock_atomic_compare_and_set(client, "stock", NULL, 0, "10", 2, 0, &done) != QUORLOCK_OK) return failed();
    /* Subtracts 3, unless the result would be below 0. */
    if (quorlock_atomic_decrement_if_at_least(client, "stock", 3, 0, &left, &done) != QUORLOCK_OK) return failed();
    printf(done ? "%lld left\n" : "too little\n", (long long)left);
    if (double_stock(client) != QUORLOCK_OK) return failed();

    /* Readers see the old prices or the new ones, never a mix. */
    const char *prices[] = {"apple", "3", "pear", "4"}; /* field, value, … */
    quorlock_replacement *table = NULL;
    if (quorlock_replacement_begin(client, "prices", QUORLOCK_KIND_HASH, 0, &table) != QUORLOCK_OK ||
        quorlock_replacement_add(table, prices, NULL, 4, NULL) != QUORLOCK_OK ||
        quorlock_replacement_commit(table, NULL) != QUORLOCK_OK)
        return failed();
    quorlock_replacement_free(table);

    /* A fenced write fails with QUORLOCK_STALE if a newer holder has written. */
    if (quorlock_client_acquire(client, "report", NULL, &lease) != QUORLOCK_OK ||
        quorlock_atomic_fenced_set(client, "report", "done", 4, quorlock_lease_fence(lease), 0) != QUORLOCK_OK ||
        quorlock_lease_release(lease) != QUORLOCK_OK)
        return failed();
    quorlock_lease_free(lease);
    quorlock_client_free(client);
    return 0;
}
