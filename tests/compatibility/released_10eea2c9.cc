// Uses everything that quorlock.hpp gained up to commit 10eea2c9, so it must keep compiling unchanged. It is never run.
#include "released.cc"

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
