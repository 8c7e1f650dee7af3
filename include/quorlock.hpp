// quorlock for C++17: a header-only RAII wrapper around quorlock.h, with std::chrono durations and exceptions.
//
//     quorlock::client client("redis://localhost");
//     auto lease = client.acquire("orders/42", quorlock::lock_options().wait(5s));
//     database.write(row, lease.fence());
//
// Each function wraps the one with the same name in quorlock.h, which documents it. To call other C functions, get the handle
// with get() and pass the status to check().
#ifndef QUORLOCK_HPP
#define QUORLOCK_HPP

#include "quorlock.h"

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace quorlock {

// Accepts any std::chrono duration.
using duration = std::chrono::duration<double, std::milli>;
inline constexpr duration forever = duration::max();

// The base class of all quorlock exceptions.
class error : public std::runtime_error {
public:
    error(quorlock_status code, const std::string &message) : std::runtime_error(message), status_(code) {}
    quorlock_status status() const noexcept { return status_; }

private:
    quorlock_status status_;
};

// Another client held the lock until the wait expired. Try again later.
struct busy : error { using error::error; };
// The lease expired or was taken away. Stop the protected work.
struct lost : error { using error::error; };
// The server, or a majority of the quorum, was unavailable. Retry with backoff.
struct unavailable : error { using error::error; };

namespace detail {

// Returns the string that an snprintf-style function writes.
template <class Write> std::string text(Write write) {
    std::string all;
    for (std::size_t room = 0;; room = all.size()) {
        all.resize(write(all.data(), room + 1));
        if (all.size() <= room) return all;
    }
}

inline std::uint32_t ms(const char *parameter, duration time) {
    if (time == forever) return QUORLOCK_FOREVER;
    if (time.count() >= 0 && time.count() <= 49LL * 24 * 3600 * 1000) return static_cast<std::uint32_t>(time.count());
    throw error(QUORLOCK_INVALID, parameter + (" = " + std::to_string(time.count())) + " ms: must be from 0 to 49 days, or quorlock::forever");
}

// Rejects an embedded NUL, at which the C API would silently truncate the string.
inline const char *whole(const char *parameter, const std::string &given) {
    if (given.find('\0') == std::string::npos) return given.c_str();
    throw error(QUORLOCK_INVALID, parameter + std::string(" = (not shown): must not contain a NUL"));
}

inline std::vector<const char *> whole(const char *parameter, const std::vector<std::string> &given) {
    std::vector<const char *> all;
    for (const auto &one : given) all.push_back(whole(parameter, one));
    return all;
}

struct free {
    void operator()(quorlock_client *handle) const noexcept { quorlock_client_free(handle); }
    void operator()(quorlock_lease *handle) const noexcept { quorlock_lease_free(handle); }
    void operator()(quorlock_call *handle) const noexcept { quorlock_call_cancel(handle); }
};

} // namespace detail

// Throws unless the status, which a quorlock.h function has just returned, is QUORLOCK_OK.
inline void check(quorlock_status status) {
    if (status == QUORLOCK_OK) return;
    const auto message = detail::text(quorlock_last_error_message);
    if (status == QUORLOCK_BUSY) throw busy(status, message);
    if (status == QUORLOCK_LOST) throw lost(status, message);
    if (status == QUORLOCK_UNAVAILABLE) throw unavailable(status, message);
    throw error(status, message);
}

namespace detail {

// Calls a function that writes a handle to its last argument, and returns that handle.
template <class Handle, class Function, class... Arguments> Handle *made(Function function, Arguments... arguments) {
    Handle *handle = nullptr;
    check(function(arguments..., &handle));
    return handle;
}

} // namespace detail

// Options of a lock, as in lock_options().ttl(10s).wait(500ms).
class lock_options {
public:
    lock_options &ttl(duration time) { return set(plain_.ttl_ms, detail::ms("ttl", time)); }
    lock_options &wait(duration time) { return set(plain_.wait_ms, detail::ms("wait", time)); }
    lock_options &max_hold(duration time) { return set(plain_.max_hold_ms, detail::ms("max_hold", time)); }
    lock_options &renew(bool on) { return set(plain_.renew, on); }
    lock_options &label(std::string text) {
        label_ = std::make_shared<const std::string>(std::move(text));
        plain_.label = detail::whole("label", *label_);
        return *this;
    }
    const quorlock_lock_options *get() const noexcept { return &plain_; }

private:
    lock_options &set(std::uint32_t &field, std::uint32_t value) {
        field = value;
        return *this;
    }
    quorlock_lock_options plain_ = QUORLOCK_LOCK_OPTIONS_INIT;
    std::shared_ptr<const std::string> label_; // copies point to the same text
};

// A held lock that is renewed automatically. The destructor releases it in the background; release() throws if it was lost.
class [[nodiscard]] lease {
public:
    explicit lease(quorlock_lease *owned) noexcept : handle_(owned) {}
    quorlock_lease *get() const noexcept { return handle_.get(); }

    std::uint64_t fence() const noexcept { return quorlock_lease_fence(get()); }
    bool held() const noexcept { return quorlock_lease_held(get()); }
    std::chrono::milliseconds remaining() const noexcept { return std::chrono::milliseconds(quorlock_lease_remaining_ms(get())); }
    quorlock_lost_reason lost_reason() const noexcept { return quorlock_lease_lost_reason(get()); }
    std::string name() const {
        return detail::text([this](char *to, std::size_t room) { return quorlock_lease_name(get(), to, room); });
    }

    void ensure_held() const { check(quorlock_lease_ensure_held(get())); }
    void confirm() const { check(quorlock_lease_confirm(get())); }
    void extend(duration ttl) { check(quorlock_lease_extend(get(), detail::ms("ttl", ttl), nullptr)); }
    void release() { check(quorlock_lease_release(get())); }

private:
    std::unique_ptr<quorlock_lease, detail::free> handle_;
};

// An asynchronous call for an event loop. Call finish() when fd() is readable. The destructor cancels it.
class [[nodiscard]] call {
public:
    explicit call(quorlock_call *owned) noexcept : handle_(owned) {}

    int fd() const {
        int descriptor = -1;
        check(quorlock_call_fd(handle_.get(), &descriptor));
        return descriptor;
    }
    lease finish() { return lease(detail::made<quorlock_lease>(quorlock_call_finish, handle_.release())); }

private:
    std::unique_ptr<quorlock_call, detail::free> handle_;
};

// A client for one URL, or several for a quorum. It connects on first use and is thread-safe.
class client {
public:
    explicit client(const std::string &url, const quorlock_client_options *options = nullptr) : client({url}, options) {}
    client(std::initializer_list<std::string> urls, const quorlock_client_options *options = nullptr)
        : client(std::vector<std::string>(urls), options) {}
    explicit client(const std::vector<std::string> &urls, const quorlock_client_options *options = nullptr)
        : handle_(detail::made<quorlock_client>(quorlock_client_new, detail::whole("urls", urls).data(), urls.size(), options)) {}
    quorlock_client *get() const noexcept { return handle_.get(); }

    lease acquire(const std::string &name, const lock_options &options = {}) const {
        return take(quorlock_client_acquire, detail::whole("name", name), options.get());
    }
    // Acquires without waiting. Returns an empty optional if the lock is held.
    [[nodiscard]] std::optional<lease> try_acquire(const std::string &name, const lock_options &options = {}) const {
        quorlock_lease *handle = nullptr;
        const auto status = quorlock_client_try_acquire(get(), detail::whole("name", name), options.get(), &handle);
        if (status == QUORLOCK_BUSY) return std::nullopt;
        check(status);
        return lease(handle);
    }
    lease acquire_all(const std::vector<std::string> &names, const lock_options &options = {}) const {
        return take(quorlock_client_acquire_all, detail::whole("names", names).data(), names.size(), options.get());
    }
    lease acquire_permit(const std::string &name, std::uint32_t permits, const lock_options &options = {}) const {
        return take(quorlock_client_acquire_permit, detail::whole("name", name), permits, options.get());
    }
    lease acquire_read(const std::string &name, const lock_options &options = {}) const {
        return take(quorlock_client_acquire_read, detail::whole("name", name), options.get());
    }
    lease acquire_write(const std::string &name, const lock_options &options = {}) const {
        return take(quorlock_client_acquire_write, detail::whole("name", name), options.get());
    }
    call acquire_start(const std::string &name, const lock_options &options = {}) const {
        return call(detail::made<quorlock_call>(quorlock_client_acquire_start, get(), detail::whole("name", name), options.get()));
    }

    // Returns a handle whose acquires are nested in `outer`, as in client.within(outer).acquire(name).
    client within(const lease &outer) const { return client(detail::made<quorlock_client>(quorlock_client_within, get(), outer.get())); }

    void interrupt() const noexcept { quorlock_client_interrupt(get()); }
    void close(duration drain = {}) const { check(quorlock_client_close(get(), detail::ms("drain", drain))); }

private:
    explicit client(quorlock_client *owned) noexcept : handle_(owned) {}
    template <class Function, class... Arguments> lease take(Function function, Arguments... arguments) const {
        return lease(detail::made<quorlock_lease>(function, get(), arguments...));
    }
    std::unique_ptr<quorlock_client, detail::free> handle_;
};

} // namespace quorlock

#endif
