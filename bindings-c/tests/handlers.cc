// The non-blocking calls of quorlock.hpp, whose handlers the event loop dispatches. The argument is a server's URL.
#include <poll.h>
#include <quorlock.hpp>

#include <cstdio>
#include <cstdlib>

using namespace std::chrono_literals;

#define CHECK(condition) ((condition) ? (void)0 : (std::fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, #condition), std::exit(1)))

template <class Condition> static void run_until(const quorlock::client &client, Condition is_done) {
    while (!is_done()) {
        pollfd watched = {client.completion_fd(), POLLIN, 0};
        CHECK(poll(&watched, 1, 60000) == 1);
        client.dispatch();
    }
}

template <class Exception, class Result> static bool throws(std::future<Result> &result) {
    try {
        (void)result.get();
    } catch (const Exception &) {
        return true;
    }
    return false;
}

static void a_handler_can_replace_its_own_operation(const quorlock::client &client) {
    std::vector<quorlock::operation> operations(50);
    int released = 0;
    for (auto &operation : operations) {
        operation = client.acquire_async("turns", {}, [&](std::future<quorlock::lease> result) {
            auto lease = result.get();
            operation = lease.release_async([&](std::future<void> done) { done.get(), released++; });
        });
    }
    run_until(client, [&] { return released == 50; });
    CHECK(!operations[0].pending());
}

static void a_waiter_reaches_the_handler_of_a_holder(const quorlock::client &client) {
    auto lease = client.acquire("wanted");
    CHECK(!lease.wait_wanted(0s));
    bool is_wanted = false;
    auto wanted = lease.wait_wanted_async([&](std::future<bool> result) { is_wanted = result.get(); });
    auto waiter = client.acquire_async("wanted", {}, [](auto) { CHECK(false); });
    run_until(client, [&] { return is_wanted; });
    CHECK(lease.wait_wanted() && lease.held());
}

static void errors_and_losses_reach_the_handlers(const quorlock::client &client) {
    auto lease = client.acquire("held");
    int seen = 0;
    auto busy = client.acquire_async("held", quorlock::lock_options().wait(0s), [&](auto result) { seen += throws<quorlock::busy>(result); });
    auto lost = lease.wait_lost_async([&](auto reason) { seen += reason.get() == QUORLOCK_REASON_TAKEN; });
    run_until(client, [&] { return seen == 1; });
    auto broken = quorlock::start<std::uint64_t>(
        client.get(), [](auto async, auto fence) { return quorlock_client_break_lock(async, "held", fence); },
        [&](auto fence) { seen += fence.get() > lease.fence(); });
    CHECK(client.dispatch(60s) >= 1 && seen >= 2);
    auto extended = lease.extend_async(30s, [&](auto result) { seen += throws<quorlock::lost>(result); });
    run_until(client, [&] { return seen == 4; });
    try {
        auto never = client.acquire_async("", {}, [](auto) { CHECK(false); });
        CHECK(false);
    } catch (const quorlock::error &error) {
        CHECK(error.status() == QUORLOCK_INVALID);
    }
}

static void a_lease_that_no_handler_takes_is_released(const quorlock::client &client) {
    auto ignored = client.acquire_async("ignored", {}, [](auto) {});
    run_until(client, [&] { return !ignored.pending(); });
    auto cancelled = client.acquire_async("ignored", {}, [](auto) { CHECK(false); });
    pollfd watched = {client.completion_fd(), POLLIN, 0};
    CHECK(poll(&watched, 1, 60000) == 1);
    cancelled.cancel();
    CHECK(client.dispatch() == 0);
    client.acquire("ignored", quorlock::lock_options().wait(20s)).release();
}

static void an_abandoned_lease_stays_listed(const quorlock::client &client) {
    client.acquire("abandoned/1").abandon();
    const auto rival = client.try_acquire("abandoned/1");
    CHECK(client.names("abandoned/") == std::vector<std::string>{"abandoned/1"} && !rival);
}

int main(int, char **argv) {
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.server_timeout_ms = 10000;
    const quorlock::client client(argv[1], &options);
    a_handler_can_replace_its_own_operation(client);
    a_waiter_reaches_the_handler_of_a_holder(client);
    errors_and_losses_reach_the_handlers(client);
    a_lease_that_no_handler_takes_is_released(client);
    an_abandoned_lease_stays_listed(client);
    auto closing = client.close_async(0s, [](std::future<void> result) { result.get(); });
    run_until(client, [&] { return !closing.pending(); });
}
