// Uses everything that quorlock.hpp has in the last release. It is compiled, but never run.
#include <quorlock.hpp>
#include <type_traits>

using namespace std::chrono_literals;
using namespace quorlock;

#define RETURNS(expression, ...) static_assert(std::is_same_v<decltype(expression), __VA_ARGS__>, #expression)

template <class Handle> constexpr bool movable = std::is_nothrow_move_constructible_v<Handle> && std::is_nothrow_move_assignable_v<Handle>;
static_assert(movable<client> && movable<lease> && movable<call> && std::is_copy_constructible_v<lock_options>);
static_assert(std::is_base_of_v<std::runtime_error, error>);
static_assert(std::is_base_of_v<error, busy> && std::is_base_of_v<error, lost> && std::is_base_of_v<error, unavailable>);
static_assert(std::is_same_v<duration, std::chrono::duration<double, std::milli>> && forever == duration::max());

void errors(const std::string &message) {
    RETURNS(error(QUORLOCK_BUSY, message).status(), quorlock_status);
    check(QUORLOCK_OK);
}

void options(lock_options &options) {
    RETURNS(options.ttl(1s).wait(forever).max_hold(1.5s).renew(false).label("label"), lock_options &);
    RETURNS(std::as_const(options).get(), const quorlock_lock_options *);
}

void leases(quorlock_lease *handle) {
    lease owned(handle);
    const lease &held = owned;
    RETURNS(held.get(), quorlock_lease *);
    RETURNS(held.fence(), std::uint64_t);
    RETURNS(held.held(), bool);
    RETURNS(held.remaining(), std::chrono::milliseconds);
    RETURNS(held.lost_reason(), quorlock_lost_reason);
    RETURNS(held.name(), std::string);
    held.ensure_held();
    held.confirm();
    owned.extend(1s);
    owned.release();
}

void calls(quorlock_call *handle) {
    call pending(handle);
    RETURNS(std::as_const(pending).fd(), int);
    RETURNS(pending.finish(), lease);
}

static_assert(movable<optional_lease> && std::is_base_of_v<std::optional<lease>, optional_lease>);

void optional_leases(lease &&owned, std::optional<lease> &&plain) {
    const optional_lease empty, none = std::nullopt, granted = std::move(owned), converted = std::move(plain);
    if (granted && !empty && !none && converted.has_value()) granted->ensure_held();
}

template <class... Options> void acquires(const client &locks, const std::string &name, const Options &...options) {
    RETURNS(locks.acquire(name, options...), lease);
    RETURNS(locks.try_acquire(name, options...), optional_lease);
    RETURNS(locks.acquire_all({name, name}, options...), lease);
    RETURNS(locks.acquire_permit(name, 2, options...), lease);
    RETURNS(locks.acquire_read(name, options...), lease);
    RETURNS(locks.acquire_write(name, options...), lease);
    RETURNS(locks.acquire_start(name, options...), call);
}

void clients(const std::vector<std::string> &urls, const quorlock_client_options *options) {
    const client all[] = {client("a"), client("a", options), client({"a", "b"}), client({"a", "b"}, options), client(urls), client(urls, options)};
    const client &locks = all[0];
    RETURNS(locks.get(), quorlock_client *);
    acquires(locks, "name");
    acquires(locks, "name", lock_options());
    locks.interrupt();
    locks.close();
    locks.close(1s);
}

static_assert(movable<operation> && std::is_default_constructible_v<operation>);

template <class Result> void handler(std::future<Result>) {}

void operations(operation &started, const lease &held) {
    RETURNS(std::as_const(started).pending(), bool);
    started.cancel();
    started = start<void>(held.get(), quorlock_lease_release, handler<void>);
}

void async_leases(operation &started, lease &owned) {
    started = owned.release_async(handler<void>);
    started = owned.extend_async(1s, handler<void>);
    started = std::as_const(owned).wait_lost_async(handler<quorlock_lost_reason>);
    owned.abandon();
}

void async_clients(operation &started, const client &locks, const lease &outer, const std::string &name) {
    started = locks.acquire_async(name, lock_options(), handler<lease>);
    started = locks.close_async(1s, handler<void>);
    RETURNS(locks.completion_fd(), int);
    RETURNS(locks.dispatch(), std::size_t);
    RETURNS(locks.dispatch(1s), std::size_t);
    RETURNS(locks.names(), std::vector<std::string>);
    RETURNS(locks.names(name), std::vector<std::string>);
    RETURNS(locks.within(outer), client);
}

// These macros stand for functions with longer names.
void init_macros(quorlock_client_options *options, quorlock_rate *rate) {
    RETURNS(quorlock_client_options_init(options), quorlock_status);
    RETURNS(quorlock_rate_init(rate), quorlock_status);
}
