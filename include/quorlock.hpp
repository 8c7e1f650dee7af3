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
#include <exception>
#include <future>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

// Qt defines `forever` as a macro. Qt programs pass quorlock::duration::max() instead of quorlock::forever.
#pragma push_macro("forever")
#undef forever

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

class lease;

namespace detail {

// A non-blocking call with its output and its handler. The completion queue reports its address.
struct pending {
    pending() = default;
    pending(const pending &) = delete;
    virtual ~pending() { quorlock_call_cancel(call); }
    virtual void complete() = 0;
    quorlock_call *call = nullptr;
};

template <class Result, class Handler> struct pending_for final : pending {
    explicit pending_for(Handler given) : handler(std::move(given)) {}

    void complete() override {
        std::promise<Result> result;
        try {
            check(quorlock_call_finish(std::exchange(call, nullptr), nullptr));
            if constexpr (std::is_void_v<Result>) result.set_value();
            else result.set_value(Result(output));
        } catch (const error &) {
            result.set_exception(std::current_exception());
        }
        // The handler may destroy its operation, and with it this object.
        Handler own = std::move(handler);
        own(result.get_future());
    }

    Handler handler;
    std::conditional_t<std::is_void_v<Result> || std::is_same_v<Result, lease>, quorlock_lease *, Result> output{};
};

// Overloads the _async functions by the type of their handle.
#define QUORLOCK_ASYNC(type)                                                                             \
    inline const quorlock_##type *async(const quorlock_##type *handle, pending &state) {                 \
        return quorlock_##type##_async(handle, &state, &state.call);                                     \
    }
QUORLOCK_ASYNC(client)
QUORLOCK_ASYNC(lease)
QUORLOCK_ASYNC(election)
QUORLOCK_ASYNC(run_once)
QUORLOCK_ASYNC(scheduled_job)
QUORLOCK_ASYNC(job_run)
QUORLOCK_ASYNC(rate_limit)
QUORLOCK_ASYNC(transaction)
QUORLOCK_ASYNC(replacement)
#undef QUORLOCK_ASYNC

} // namespace detail

// A non-blocking call, whose handler client::dispatch runs. The destructor cancels it, and the handler then never runs. Use it only
// on the thread that dispatches.
class [[nodiscard]] operation {
public:
    operation() = default;
    explicit operation(std::unique_ptr<detail::pending> state) noexcept : state_(std::move(state)) {}
    bool pending() const noexcept { return state_ && state_->call; }
    void cancel() noexcept { state_.reset(); }

private:
    std::unique_ptr<detail::pending> state_;
};

// Starts any function of quorlock.h without blocking. `function` calls it with the handle that it receives and, unless Result is
// void, with the pointer for its output. `handler` receives a std::future<Result> that is ready, and whose get() throws on an error.
template <class Result, class Handle, class Function, class Handler> operation start(const Handle *handle, Function function, Handler handler) {
    auto state = std::make_unique<detail::pending_for<Result, Handler>>(std::move(handler));
    quorlock_status status;
    if constexpr (std::is_void_v<Result>) status = function(detail::async(handle, *state));
    else status = function(detail::async(handle, *state), &state->output);
    if (status == QUORLOCK_OK) throw error(QUORLOCK_INVALID, "function = (not shown): must pass its handle to a function that waits");
    if (status != QUORLOCK_PENDING) check(status);
    return operation(std::move(state));
}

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
    // Returns true once somebody waits for the lock, and false after the timeout or if the lease ends first.
    bool wait_wanted(duration timeout = forever) const {
        bool wanted = false;
        check(quorlock_lease_wait_wanted(get(), detail::ms("timeout", timeout), &wanted));
        return wanted;
    }
    void confirm() const { check(quorlock_lease_confirm(get())); }
    void extend(duration ttl) { check(quorlock_lease_extend(get(), detail::ms("ttl", ttl), nullptr)); }
    void release() { check(quorlock_lease_release(get())); }
    // Leaves the lease held and renewed until the client is closed or the process ends. This object is empty afterwards.
    void abandon() noexcept { quorlock_lease_abandon(handle_.release()); }

    // These handlers receive a std::future<void>.
    template <class Handler> operation release_async(Handler handler) { return start<void>(get(), quorlock_lease_release, std::move(handler)); }
    template <class Handler> operation extend_async(duration ttl, Handler handler) {
        const auto extend = [&](auto async) { return quorlock_lease_extend(async, detail::ms("ttl", ttl), nullptr); };
        return start<void>(get(), extend, std::move(handler));
    }
    // The handler receives a std::future<quorlock_lost_reason>, with QUORLOCK_REASON_NONE if the lease is released first.
    template <class Handler> operation wait_lost_async(Handler handler) const {
        const auto wait = [](auto async, auto reason) { return quorlock_lease_wait_lost(async, QUORLOCK_FOREVER, reason); };
        return start<quorlock_lost_reason>(get(), wait, std::move(handler));
    }
    // The handler receives a std::future<bool>, with false if the lease ends before somebody waits for its lock.
    template <class Handler> operation wait_wanted_async(Handler handler) const {
        const auto wait = [](auto async, auto wanted) { return quorlock_lease_wait_wanted(async, QUORLOCK_FOREVER, wanted); };
        return start<bool>(get(), wait, std::move(handler));
    }

private:
    std::unique_ptr<quorlock_lease, detail::free> handle_;
};

// The result of try_acquire. Only a named one is a condition, because an unnamed lease is released before the body of an `if` runs.
class optional_lease : public std::optional<lease> {
public:
    using std::optional<lease>::optional;
    optional_lease() = default;
    optional_lease(std::optional<lease> &&other) noexcept : std::optional<lease>(std::move(other)) {}
    bool has_value() const & noexcept { return std::optional<lease>::has_value(); }
    explicit operator bool() const & noexcept { return has_value(); }

    // Name the lease, as in `if (auto lease = client.try_acquire(name))`.
    bool has_value() const && = delete;
    explicit operator bool() const && = delete;
    friend bool operator==(const optional_lease &&, std::nullopt_t) = delete;
    friend bool operator!=(const optional_lease &&, std::nullopt_t) = delete;
    friend bool operator==(std::nullopt_t, const optional_lease &&) = delete;
    friend bool operator!=(std::nullopt_t, const optional_lease &&) = delete;
};

// A non-blocking acquire with a descriptor of its own. Call finish() when fd() is readable. The destructor cancels it. For many
// calls, use client::acquire_async.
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
    [[nodiscard]] optional_lease try_acquire(const std::string &name, const lock_options &options = {}) const {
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

    // The handler receives a std::future<lease>. A lease that it does not take is released.
    template <class Handler> operation acquire_async(const std::string &name, const lock_options &options, Handler handler) const {
        const auto begin = [&](auto async, auto out) { return quorlock_client_acquire(async, detail::whole("name", name), options.get(), out); };
        return start<lease>(get(), begin, std::move(handler));
    }
    // The handler receives a std::future<void>.
    template <class Handler> operation close_async(duration drain, Handler handler) const {
        return start<void>(get(), [&](auto async) { return quorlock_client_close(async, detail::ms("drain", drain)); }, std::move(handler));
    }

    // Returns the descriptor to watch. Call dispatch() when it is readable.
    int completion_fd() const {
        int descriptor = -1;
        check(quorlock_client_completion_fd(get(), &descriptor));
        return descriptor;
    }
    // Runs the handlers of the completed operations, and returns their number. It waits up to `timeout` for the first. A handler's
    // exception propagates, and leaves the rest on the queue. Do not put calls on this client's queue through the C API as well.
    std::size_t dispatch(duration timeout = {}) const {
        for (std::size_t count = 0;; count++) {
            void *user = nullptr;
            check(quorlock_client_next_completion(get(), count == 0 ? detail::ms("timeout", timeout) : 0, &user));
            if (!user) return count;
            static_cast<detail::pending *>(user)->complete();
        }
    }

    std::vector<std::string> names(const std::string &prefix = "") const {
        std::vector<std::string> all;
        const auto add = [](void *to, const char *name) noexcept { static_cast<std::vector<std::string> *>(to)->emplace_back(name); };
        check(quorlock_client_names(get(), detail::whole("prefix", prefix), add, &all));
        return all;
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

#pragma pop_macro("forever")

#endif
