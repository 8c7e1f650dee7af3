// quorlock.hpp, on the server whose URL is given.
#include <cassert>
#include <cstring>
#include <poll.h>
#include <quorlock.hpp>

using namespace std::chrono_literals;
using quorlock::lock_options;

template <class Error, class Body> static bool throws(const char *text, Body body) {
    try {
        (void)body();
    } catch (const Error &error) {
        return std::strstr(error.what(), text) != nullptr;
    }
    return false;
}

// How many of the other ways to test an optional compile for it.
template <class Optional>
constexpr int conditions_on = int{requires { std::declval<Optional>().has_value(); }} +
                              int{requires { std::declval<Optional>() == std::nullopt; }} +
                              int{requires { std::declval<Optional>() != std::nullopt; }} +
                              int{requires { std::nullopt == std::declval<Optional>(); }} +
                              int{requires { std::nullopt != std::declval<Optional>(); }};

int main(int, char **argv) {
    static_assert(!std::is_copy_constructible_v<quorlock::lease> && std::is_nothrow_move_constructible_v<quorlock::lease>);
    quorlock_client_options client_options = QUORLOCK_CLIENT_OPTIONS_INIT;
    client_options.server_timeout_ms = 2000;
    client_options.wait_ms = 10000;
    const quorlock::client client(argv[1], &client_options);

    assert(throws<std::range_error>("of its own", [&] {
        auto inner = client.acquire("job");
        throw std::range_error("of its own");
    }));
    auto lease = client.acquire("job", lock_options().ttl(1.5min).label("report"));
    assert(lease.name() == "job" && lease.remaining() > 1min);
    const auto rival = client.try_acquire("job");
    assert(!rival.has_value() && rival == std::nullopt && !(std::nullopt != rival));
    assert(client.try_acquire("free").value().held());
    // Only a named lease is a condition, because a temporary is released before the body of an `if`.
    using attempt = decltype(client.try_acquire("job"));
    static_assert(std::is_constructible_v<bool, attempt &> && !std::is_constructible_v<bool, attempt>);
    static_assert(conditions_on<attempt &> == 5 && conditions_on<const attempt &> == 5);
    static_assert(conditions_on<attempt> == 0 && conditions_on<const attempt> == 0);
    static_assert(std::is_convertible_v<attempt, std::optional<quorlock::lease>>);
    static_assert(std::is_assignable_v<attempt &, std::optional<quorlock::lease>>);
    assert(throws<quorlock::busy>("another client holds it", [&] { return client.acquire("job", lock_options().wait(0s)); }));
    assert(client.within(lease).acquire("job").fence() == lease.fence() && lease.held());
    quorlock_lease *inner = nullptr;
    quorlock::check(quorlock_client_acquire_within(client.get(), lease.get(), "job", nullptr, &inner));
    assert(quorlock::lease(inner).fence() == lease.fence());
    lease.extend(20s);
    assert(lease.remaining() <= 20s);

    { auto cancelled = client.acquire_start("job"); }
    auto call = client.acquire_start("job", lock_options().wait(quorlock::forever));
    pollfd watched = {call.fd(), POLLIN, 0};
    assert(poll(&watched, 1, 0) == 0);
    lease.release();
    assert(poll(&watched, 1, 10000) == 1);
    auto next = call.finish();
    assert(next.fence() > lease.fence() && !lease.held());
    lease = std::move(next);

    std::uint64_t fence = 0;
    quorlock::check(quorlock_client_break_lock(client.get(), "job", &fence));
    assert(throws<quorlock::lost>("lost", [&] { lease.confirm(); }) && lease.lost_reason() == QUORLOCK_REASON_TAKEN);

    assert(client.acquire_all({"a", "b"}).held() && client.acquire_permit("a", 2).held());
    assert(client.acquire_read("a").held() && client.acquire_read("a").held());
    assert(client.acquire_write("a").held());
    assert(quorlock::client({"memory://a", "memory://b"}).acquire("a").held());
    assert(throws<quorlock::error>("wait = -1", [] { return lock_options().wait(-1ms); }));
    assert(throws<quorlock::error>("ttl = ", [] { return lock_options().ttl(std::chrono::hours::max()); }));
    assert(throws<quorlock::error>("49 days", [] { return lock_options().ttl(std::chrono::hours(49 * 24 + 1)); }));
    (void)lock_options().ttl(std::chrono::hours(49 * 24));
    assert(throws<quorlock::error>("NUL", [&] { return client.acquire(std::string("a\0b", 3)); }));
    client.close();
}
