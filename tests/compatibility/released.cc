// Uses everything that quorlock.hpp had at commit 6549c9c, so it must keep compiling unchanged. It is never run.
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

template <class... Options> void acquires(const client &locks, const std::string &name, const Options &...options) {
    RETURNS(locks.acquire(name, options...), lease);
    RETURNS(locks.try_acquire(name, options...), std::optional<lease>);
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
