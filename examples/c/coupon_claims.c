/* Gives out 100 coupons, at most one to each customer, together with any other workers in any language.
 *
 *     coupon_claims CUSTOMER...
 */
#include <quorlock.h>
#include <stdio.h>
#include <stdlib.h>

#include "redis_urls.h"

static const char *CLAIM =
    "if redis.call('SISMEMBER', KEYS[1], ARGV[1]) == 1 then return 'already claimed' end\n"
    "if redis.call('SCARD', KEYS[1]) >= tonumber(ARGV[2]) then return 'sold out' end\n"
    "redis.call('SADD', KEYS[1], ARGV[1])\n"
    "return 'granted'\n";

static void check(quorlock_status status) {
    char message[512];
    if (status == QUORLOCK_OK) return;
    quorlock_last_error_message(message, sizeof message);
    fprintf(stderr, "%s: %s\n", quorlock_status_name(status), message);
    exit(1);
}

int main(int argc, char **argv) {
    const char *url = NULL, *key = "coupon:winners";
    quorlock_client *client = NULL;
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.server_timeout_ms = 10000;
    check(quorlock_client_new(&url, redis_urls(&url, 1), &options, &client));
    for (int i = 1; i < argc; i++) {
        const char *args[] = {argv[i], "100"};
        quorlock_value *answer = NULL;
        check(quorlock_atomic_eval(client, &key, 1, CLAIM, 2, args, NULL, &answer));
        printf("%s %s\n", argv[i], quorlock_value_bytes(answer, NULL));
        quorlock_value_free(answer);
    }
    quorlock_client_free(client);
    return 0;
}
