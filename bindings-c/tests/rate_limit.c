/* Rate limits in C: what a decision says, waits and their ends, and that never more is given than allowed. */
#include "testbed.h"

static quorlock_rate_limit *limiter(quorlock_client *client, const char *name, uint64_t limit, uint32_t per_ms,
                                    uint64_t burst) {
    quorlock_rate rate = QUORLOCK_RATE_INIT;
    rate.limit = limit;
    rate.per_ms = per_ms;
    rate.burst = burst;
    quorlock_rate_limit *made = NULL;
    GIVES(OK, quorlock_rate_limit_new(client, name, &rate, &made));
    return made;
}

static quorlock_decision taken(quorlock_rate_limit *limit, uint64_t n) {
    quorlock_decision decision;
    GIVES(OK, quorlock_rate_limit_take(limit, n, &decision));
    return decision;
}

static void a_burst_is_taken_at_once_and_no_more(void) {
    for (int servers = 1; servers <= 3; servers += 2) {
        ask("reset");
        quorlock_client *client = patient_client(ask("servers %d", servers));
        quorlock_rate_limit *limit = limiter(client, "api", 60, 3600000, 5);
        quorlock_decision decision = taken(limit, 2);
        CHECK(decision.allowed && decision.remaining == 3 && decision.retry_after_ms == 0);
        CHECK(taken(limit, 2).allowed);
        decision = taken(limit, 2);
        CHECK(!decision.allowed && decision.remaining == 1); /* all or none */
        CHECK_RANGE(50000, 60001, decision.retry_after_ms);
        CHECK_RANGE(230000, 240001, decision.full_after_ms);
        CHECK(taken(limit, 1).allowed);
        GIVES(OK, quorlock_rate_limit_peek(limit, &decision));
        CHECK(!decision.allowed && decision.remaining == 0);
        GIVES(OK, quorlock_rate_limit_reset(limit));
        GIVES(OK, quorlock_rate_limit_peek(limit, &decision));
        CHECK(decision.allowed && decision.remaining == 5);
        quorlock_rate_limit_free(limit);

        limit = limiter(client, "as many as the limit", 7, 60000, 0);
        GIVES(OK, quorlock_rate_limit_peek(limit, &decision));
        CHECK(decision.remaining == 7);
        if (servers == 3) {
            CHECK(servers_up(client) == 3);
            ask("kill 0");
            CHECK(taken(limit, 1).allowed); /* a majority decides */
        }
        quorlock_rate_limit_free(limit);
        quorlock_client_free(client);
    }
}

static void a_wait_ends_when_the_tokens_are_there(void) {
    quorlock_client *client = patient_client(ask("server"));
    quorlock_rate_limit *limit = limiter(client, "api", 10, 1000, 1);
    CHECK(taken(limit, 1).allowed);
    double began = now_ms();
    quorlock_decision decision;
    GIVES(OK, quorlock_rate_limit_acquire(limit, 1, QUORLOCK_FOREVER, &decision));
    CHECK(decision.allowed);
    GIVES(OK, quorlock_rate_limit_acquire(limit, 1, 10000, NULL));
    /* Two tokens, 100 ms each, less what passed before. */
    CHECK_RANGE(100, 200 + SLACK_MS, now_ms() - began);
    quorlock_rate_limit_free(limit);
    quorlock_client_free(client);
}

static void a_batch_is_one_command_and_decides_the_next_calls(void) {
    quorlock_client *client = patient_client(ask("server"));
    quorlock_rate rate = QUORLOCK_RATE_INIT;
    rate.limit = 10;
    rate.per_ms = 3600000;
    rate.batch = 4;
    quorlock_rate_limit *limit = NULL;
    GIVES(OK, quorlock_rate_limit_new(client, "api", &rate, &limit));
    CHECK(taken(limit, 1).remaining == 9);
    ask("monitor 0 start");
    CHECK(taken(limit, 2).remaining == 7 && taken(limit, 1).remaining == 6);
    CHECK(ASK_NUMBER("monitor 0 count") == 0);
    CHECK(taken(limit, 1).remaining == 5);
    CHECK(ASK_NUMBER("monitor 0 calls") == 1);
    quorlock_decision decision = taken(limit, 6);
    CHECK(!decision.allowed && decision.remaining == 5);
    CHECK_RANGE(300000, 360001, decision.retry_after_ms);
    quorlock_rate_limit_free(limit);
    quorlock_client_free(client);
}

static void *acquire_in_a_thread(void *limit) {
    return (void *)(intptr_t)quorlock_rate_limit_acquire(limit, 1, QUORLOCK_FOREVER, NULL);
}

static void a_wait_that_cannot_be_met_is_busy_at_once_and_an_interrupt_ends_it(void) {
    quorlock_client *client = patient_client(ask("server"));
    quorlock_rate_limit *limit = limiter(client, "slow", 1, 3600000, 0);
    CHECK(taken(limit, 1).allowed);
    double began = now_ms();
    quorlock_decision decision = {true, 1, 1, 1};
    REFUSES(BUSY, "not available within 60000 ms", quorlock_rate_limit_acquire(limit, 1, 60000, &decision));
    CHECK(!decision.allowed && decision.remaining == 0);
    GIVES(BUSY, quorlock_rate_limit_acquire(limit, 1, 0, NULL));
    CHECK(now_ms() - began < 30000);
    pthread_t waiter;
    CHECK(pthread_create(&waiter, NULL, acquire_in_a_thread, limit) == 0);
    UNTIL(10000, ASK_NUMBER("cmd 0 PTTL lock:{slow}:rate") > 3600000); /* it has reserved the next one */
    quorlock_client_interrupt(client);
    void *status;
    CHECK(pthread_join(waiter, &status) == 0 && (intptr_t)status == QUORLOCK_CANCELLED);
    UNTIL(10000, ASK_NUMBER("cmd 0 PTTL lock:{slow}:rate") <= 3600000); /* and given it back */

    CHECK(pthread_create(&waiter, NULL, acquire_in_a_thread, limit) == 0);
    UNTIL(10000, ASK_NUMBER("cmd 0 PTTL lock:{slow}:rate") > 3600000);
    GIVES(OK, quorlock_client_close(client, 0));
    CHECK(pthread_join(waiter, &status) == 0 && (intptr_t)status == QUORLOCK_CLOSED);
    GIVES(CLOSED, quorlock_rate_limit_take(limit, 1, &decision));
    quorlock_client_free(client);
    quorlock_rate_limit_free(limit);
}

static void a_limit_of_0_refuses_and_0_tokens_are_always_there(void) {
    quorlock_client *client = patient_client(ask("server"));
    quorlock_rate_limit *limit = limiter(client, "unpaid", 0, 60000, 0);
    quorlock_decision decision = taken(limit, 1);
    CHECK(!decision.allowed && decision.remaining == 0 && decision.retry_after_ms == 60000);
    GIVES(BUSY, quorlock_rate_limit_acquire(limit, 1, QUORLOCK_FOREVER, &decision)); /* at once */
    CHECK(error_says("a limit of 0 grants no tokens") && !decision.allowed);
    CHECK(taken(limit, 0).allowed);
    GIVES(OK, quorlock_rate_limit_acquire(limit, 0, 0, &decision));
    CHECK(decision.allowed && decision.retry_after_ms == 0);
    quorlock_rate_limit_free(limit);
    quorlock_client_free(client);
}

static void limits_that_are_asked_together_outlive_their_parts(void) {
    char *url = strdup(ask("server"));
    quorlock_client *client = patient_client(url), *stranger = patient_client(url);
    quorlock_rate_limit *tenant = limiter(client, "tenant", 10, 3600000, 0), *all = limiter(client, "all", 30, 3600000, 0);
    quorlock_rate_limit *words = limiter(client, "words", 1000, 3600000, 0), *other = limiter(stranger, "a", 9, 1000, 0);
    quorlock_rate_limit *both, *three, *none = (quorlock_rate_limit *)-1;
    GIVES(OK, quorlock_rate_limit_plus(tenant, all, 1, &both));
    GIVES(OK, quorlock_rate_limit_plus(both, words, 400, &three));
    REFUSES(INVALID, "other = \"tenant\"", quorlock_rate_limit_plus(three, tenant, 1, &none));
    CHECK(none == NULL);
    REFUSES(INVALID, "other = \"a\": belongs to another client", quorlock_rate_limit_plus(both, other, 1, &none));
    REFUSES(INVALID, "each = 4294967297", quorlock_rate_limit_plus(both, words, (1ull << 32) + 1, &none));
    quorlock_rate_limit_free(both), quorlock_rate_limit_free(words), quorlock_client_free(client);

    CHECK(taken(three, 2).allowed);
    quorlock_decision decision = taken(three, 1); /* the words are spent, and the others keep theirs */
    CHECK(!decision.allowed && decision.remaining == 0);
    CHECK_RANGE(600000, 720001, decision.retry_after_ms); /* 200 words */
    REFUSES(BUSY, "1 token is", quorlock_rate_limit_acquire(three, 1, 60000, NULL));
    GIVES(OK, quorlock_rate_limit_peek(tenant, &decision));
    CHECK(decision.remaining == 8);
    GIVES(OK, quorlock_rate_limit_give_back(three, 1));
    GIVES(OK, quorlock_rate_limit_peek(all, &decision));
    CHECK(decision.remaining == 29);
    GIVES(OK, quorlock_rate_limit_acquire(three, 1, 0, &decision));
    CHECK(decision.allowed);
    REFUSES(INVALID, "n = 3", quorlock_rate_limit_take(three, 3, &decision)); /* 1200 words are never there */
    quorlock_rate_limit_free(tenant), quorlock_rate_limit_free(all);
    quorlock_rate_limit_free(three), quorlock_rate_limit_free(other);
    quorlock_client_free(stranger);
    free(url);
}

static void what_is_wrong_is_told(void) {
    quorlock_client *client = patient_client(ask("server"));
    quorlock_rate rate = QUORLOCK_RATE_INIT, same;
    memset(&same, 1, sizeof same);
    GIVES(OK, quorlock_rate_init(&same));
    CHECK(same.size == rate.size && same.limit == 0 && same.per_ms == 0 && same.burst == 0 && same.batch == 0);
    CHECK(same.strict == 0 && rate.strict == 0 && rate.size == sizeof rate);
    quorlock_rate_limit *limit = (quorlock_rate_limit *)-1;
    rate.limit = 5;
    REFUSES(INVALID, "per", quorlock_rate_limit_new(client, "a", &rate, &limit));
    CHECK(limit == NULL);
    rate.per_ms = QUORLOCK_FOREVER;
    REFUSES(INVALID, "per_ms", quorlock_rate_limit_new(client, "a", &rate, &limit));
    rate.per_ms = 1000;
    rate.burst = 1ull << 40;
    REFUSES(INVALID, "burst = 1099511627776", quorlock_rate_limit_new(client, "a", &rate, &limit));
    rate.burst = 0;
    rate.batch = 6;
    REFUSES(INVALID, "batch = 6", quorlock_rate_limit_new(client, "a", &rate, &limit));
    rate.batch = 0;
    rate.strict = 2;
    REFUSES(INVALID, "strict = 2", quorlock_rate_limit_new(client, "a", &rate, &limit));
    rate.strict = 1, rate.burst = 5;
    REFUSES(INVALID, "burst = 5", quorlock_rate_limit_new(client, "a", &rate, &limit));
    rate.strict = 0, rate.burst = 0;
    const size_t sizes[] = {0, sizeof(size_t), sizeof rate - 1, sizeof rate + 8};
    for (int i = 0; i < 4; i++) {
        rate.size = sizes[i];
        REFUSES(INVALID, "rate.size", quorlock_rate_limit_new(client, "a", &rate, &limit));
    }
    rate.size = sizeof rate;
    REFUSES(INVALID, "name", quorlock_rate_limit_new(client, "", &rate, &limit));
    GIVES(OK, quorlock_rate_limit_new(client, "a", &rate, &limit));
    quorlock_decision decision;
    REFUSES(INVALID, "n = 6", quorlock_rate_limit_take(limit, 6, &decision));
    REFUSES(INVALID, "n = 6", quorlock_rate_limit_acquire(limit, 6, 0, &decision));
    REFUSES(INVALID, "n = 6", quorlock_rate_limit_give_back(limit, 6));
    ask("cmd 0 RPUSH lock:{a}:rate x");
    REFUSES(REFUSED, "holds a list, not a rate", quorlock_rate_limit_take(limit, 1, &decision));
    quorlock_rate_limit_free(limit);
    quorlock_client_free(client);
}

static int admitted;

/* A loaded machine leaves the bucket full at times, and that refill is lost. But after a refusal, the bucket cannot be
 * full until it has gained burst - 1 tokens, which takes 10 ms. Whatever it gains in such times must be admitted. */
static double refilling_ms;

static void count_refusal(double sent) {
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    static double counted_until;
    pthread_mutex_lock(&mutex);
    double now = now_ms(), from = now > counted_until ? now : counted_until, until = sent + 10;
    if (until > from) {
        refilling_ms += until - from;
        counted_until = until;
    }
    pthread_mutex_unlock(&mutex);
}

static void *hammer(void *limit) {
    for (double end = now_ms() + 1000, sent; (sent = now_ms()) < end;) {
        if (taken(limit, 1).allowed) __atomic_add_fetch(&admitted, 1, __ATOMIC_SEQ_CST);
        else count_refusal(sent);
    }
    return NULL;
}

static double server_ms(void) {
    return (double)ASK_NUMBER("cmd 0 EVAL \"local t = redis.call('TIME') return t[1] * 1000 + math.floor(t[2] / 1000)\" 0");
}

static void threads_never_get_more_than_the_limit(void) {
    quorlock_client *client = patient_client(ask("server"));
    quorlock_rate_limit *limit = limiter(client, "api", 200, 1000, 3);
    double began = server_ms();
    pthread_t threads[4];
    for (int i = 0; i < 4; i++) CHECK(pthread_create(&threads[i], NULL, hammer, limit) == 0);
    for (int i = 0; i < 4; i++) CHECK(pthread_join(threads[i], NULL) == 0);
    double allowed = 3 + (server_ms() - began + 1) * 200 / 1000;
    int least = (int)(refilling_ms * 200 / 1000);
    CHECK_RANGE(least > 1 ? least : 1, allowed, admitted);
    quorlock_rate_limit_free(limit);
    quorlock_client_free(client);
}

int main(int argc, char **argv) {
    static const test_case cases[] = {
        CASE(a_burst_is_taken_at_once_and_no_more),
        CASE(a_wait_ends_when_the_tokens_are_there),
        CASE(a_batch_is_one_command_and_decides_the_next_calls),
        CASE(a_wait_that_cannot_be_met_is_busy_at_once_and_an_interrupt_ends_it),
        CASE(a_limit_of_0_refuses_and_0_tokens_are_always_there),
        CASE(limits_that_are_asked_together_outlive_their_parts),
        CASE(what_is_wrong_is_told),
        CASE(threads_never_get_more_than_the_limit),
    };
    return RUN_CASES(argc, argv);
}
