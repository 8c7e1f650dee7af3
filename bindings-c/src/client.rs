//! The client: creating and closing it, and acquiring locks.

use crate::caller::Request;
use crate::client_options::{client_options, quorlock_client_options};
use crate::error::{boundary, quorlock_status, signal_safe_boundary, status};
use crate::ffi::{c_string, output, required, text, text_n, texts};
use crate::lease::quorlock_lease;
use crate::options::{QUORLOCK_DEFAULT, duration_or_max, lock_options, quorlock_lock_options};
use core_::blocking::{Client, Lock};
use core_::{LockOptions, Result, Wait};
use std::ffi::{c_char, c_void};
use std::mem::MaybeUninit;
use std::time::Duration;

/// A client for one deployment or a quorum. Create one per process; it is thread-safe.
pub struct quorlock_client(pub(crate) Client, pub(crate) Request);

/// Creates a client, which connects on first use. `urls` has `n` entries: one backend URL, such as redis://host:6379/0, or
/// several Redis URLs for a quorum (Redlock). `options` may be NULL.
///
/// Returns QUORLOCK_INVALID if a URL or option is invalid, or an address appears twice.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_new(
    urls: *const *const c_char,
    n: usize,
    options: *const quorlock_client_options,
    client: Option<&mut MaybeUninit<Option<Box<quorlock_client>>>>,
) -> quorlock_status {
    status((), || {
        let client = output("client", client, None)?;
        // SAFETY: the caller passes `n` NUL-terminated strings.
        let urls = unsafe { texts("urls", urls, n) }?;
        // SAFETY: the caller passes NULL, or a struct that begins with its size.
        let options = unsafe { client_options(options) }?;
        *client = Some(Box::new(quorlock_client(Client::with_options(urls.as_slice(), options)?, Request::default())));
        Ok(())
    })
}

/// Frees the client's handle. Its leases keep being renewed until they are released or freed; quorlock_client_close ends them.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_free(client: Option<Box<quorlock_client>>) {
    boundary((), || {
        drop(client);
        core_::log::flush();
        Ok(())
    })
}

/// Acquires the lock `name`, waiting up to wait_ms in FIFO order. NULL `options` select the client's defaults. Signals do not
/// interrupt the wait, and a failed call leaves nothing locked. To acquire a lock that you already hold, see
/// quorlock_client_acquire_within.
///
/// Returns QUORLOCK_OK with a `lease` that you must release and free, QUORLOCK_BUSY if the wait expired, or QUORLOCK_CANCELLED
/// after quorlock_client_interrupt. Other errors are QUORLOCK_INVALID, QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or
/// QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    unsafe {
        acquire(client, || text("name", name), options, lease, |client, name, options| client.lock_with(name, options))
    }
}

/// Acquires a lock like quorlock_client_acquire, with a name of `name_len` bytes that need not be NUL-terminated.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_n(
    client: Option<&quorlock_client>,
    name: *const c_char,
    name_len: usize,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    // SAFETY: the caller passes `name_len` bytes, and NULL or a struct that begins with its size.
    unsafe {
        acquire(
            client,
            || text_n("name", name, name_len),
            options,
            lease,
            |client, name, options| client.lock_with(name, options),
        )
    }
}

/// Acquires a lock without waiting, whatever wait_ms is. Returns QUORLOCK_OK only if you now hold it, and QUORLOCK_BUSY if it
/// is held. The arguments and other errors are those of quorlock_client_acquire.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_try_acquire(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    // C returns a status anyway, and Busy with its details is more informative than the core's `None`.
    let once = |options| LockOptions { wait: Some(Wait::For(Duration::ZERO)), ..options };
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    unsafe {
        acquire(
            client,
            || text("name", name),
            options,
            lease,
            |client, name, options| client.lock_with(name, once(options)),
        )
    }
}

/// Acquires all `n` locks in `names`, or none. Callers that list the names in different orders cannot deadlock. The locks share
/// one lease and one fencing token. They are released together, and the lease is lost if any of them is lost.
///
/// Returns QUORLOCK_INVALID for no names, more than 1000 or a duplicate, and otherwise the statuses of quorlock_client_acquire.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_all(
    client: Option<&quorlock_client>,
    names: *const *const c_char,
    n: usize,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    // SAFETY: the caller passes `n` NUL-terminated strings, and NULL or a struct that begins with its size.
    unsafe {
        acquire(
            client,
            || texts("names", names, n),
            options,
            lease,
            |client, names, options| client.lock_all(names, options),
        )
    }
}

/// The common body of the functions that acquire a lease. `lock` builds the lock from the names and the caller's options.
///
/// # Safety
/// `options` is NULL, or a struct that begins with its size.
pub(crate) unsafe fn acquire<N>(
    client: Option<&quorlock_client>,
    name: impl FnOnce() -> Result<N>,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
    lock: impl FnOnce(&Client, N, LockOptions) -> Result<Lock>,
) -> quorlock_status {
    status(client, || {
        let lease = output("lease", lease, None)?;
        let name = name()?;
        // SAFETY: guaranteed by the caller.
        let options = unsafe { lock_options(options) }?;
        let quorlock_client(client, request) = required("client", client)?;
        *lease = Some(Box::new(quorlock_lease(lock(client, name, options)?.acquire()?, request.clone())));
        Ok(())
    })
}

/// Takes over a lease from the string that quorlock_lease_export wrote, with its fencing token, TTL, renewal setting and label.
/// The client must use the same servers and prefix.
///
/// Returns QUORLOCK_LOST if the lease has expired, was already adopted or was broken, and QUORLOCK_INVALID for a malformed
/// string. Other errors are QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED; anything already taken over is then
/// released.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_adopt(
    client: Option<&quorlock_client>,
    export: *const c_char,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    status(client, || {
        let lease = output("lease", lease, None)?;
        // SAFETY: the caller passes a NUL-terminated string.
        let export = unsafe { text("export", export) }?;
        let quorlock_client(client, request) = required("client", client)?;
        *lease = Some(Box::new(quorlock_lease(client.adopt(export)?, request.clone())));
        Ok(())
    })
}

/// Receives one server's result from quorlock_client_ping. `address` is a host:port or socket path. `cause` is NULL if the
/// server replied, and otherwise the error. The strings are valid only during the call.
pub type quorlock_ping_fn =
    Option<unsafe extern "C" fn(user: *mut c_void, address: *const c_char, round_trip_us: u64, cause: *const c_char)>;

/// Checks every server in parallel for up to `timeout_ms`, for example in a readiness probe. It then calls `each` for every
/// server, on this thread, in the order of the URLs. QUORLOCK_DEFAULT selects 1 s. Returns QUORLOCK_OK even if no server replied.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_ping(
    client: Option<&quorlock_client>,
    timeout_ms: u32,
    each: quorlock_ping_fn,
    user: *mut c_void,
) -> quorlock_status {
    status(client, || {
        let each = required("each", each)?;
        for server in required("client", client)?.0.ping(ping_timeout(timeout_ms)?)? {
            let address = c_string(server.address);
            let (round_trip, cause) = match server.answer {
                Ok(time) => (u64::try_from(time.as_micros()).unwrap_or(u64::MAX), None),
                Err(cause) => (0, Some(c_string(cause))),
            };
            let cause = cause.as_ref().map_or(std::ptr::null(), |cause| cause.as_ptr());
            // SAFETY: the caller guarantees the function's type; the strings outlive the call.
            unsafe { each(user, address.as_ptr(), round_trip, cause) };
        }
        Ok(())
    })
}

fn ping_timeout(ms: u32) -> Result<Duration> {
    if ms == QUORLOCK_DEFAULT { Ok(core_::bridge::PING_TIMEOUT) } else { duration_or_max("timeout_ms", ms) }
}

/// One server's state. The strings are valid only during the callback.
#[repr(C)]
pub struct quorlock_server_state {
    /// The server's host:port or socket path, without credentials.
    pub address: *const c_char,
    /// The error, or NULL if the server replied.
    pub cause: *const c_char,
    /// The round-trip time, if the server replied.
    pub round_trip_us: u64,
    /// "primary", "replica" (which cannot grant locks) or "loading". NULL if the server does not report it.
    pub role: *const c_char,
    /// The time left in the restart guard, during which a restarted server's vote is restricted. 0 if it is not guarded.
    pub guarded_ms: u64,
}

/// Receives one server's state from quorlock_client_servers.
pub type quorlock_server_fn = Option<unsafe extern "C" fn(user: *mut c_void, state: *const quorlock_server_state)>;

/// Checks every server like quorlock_client_ping, and also reports its role and restart guard.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_servers(
    client: Option<&quorlock_client>,
    timeout_ms: u32,
    each: quorlock_server_fn,
    user: *mut c_void,
) -> quorlock_status {
    status(client, || {
        let each = required("each", each)?;
        for server in required("client", client)?.0.ping(ping_timeout(timeout_ms)?)? {
            let (round_trip, cause) = match server.answer {
                Ok(time) => (time, None),
                Err(cause) => (Duration::ZERO, Some(cause)),
            };
            let (address, texts) = (c_string(server.address), [cause, server.role.map(str::to_owned)]);
            let texts = texts.map(|text| text.map(c_string));
            let [cause, role] =
                texts.each_ref().map(|text| text.as_ref().map_or(std::ptr::null(), |text| text.as_ptr()));
            let state = quorlock_server_state {
                address: address.as_ptr(),
                cause,
                round_trip_us: u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX),
                role,
                guarded_ms: server.guarded.map_or(0, |time| time.as_millis() as u64),
            };
            // SAFETY: the caller guarantees the function's type; the struct and its strings outlive the call.
            unsafe { each(user, &raw const state) };
        }
        Ok(())
    })
}

/// Shuts the client down gracefully. Waiting and new acquires return QUORLOCK_CLOSED, except blocking ones on a thread that holds
/// a lease, and those within a lease. Holders have up to `drain_ms` to release their leases. Those still held are then reported
/// as lost, and are no longer renewed. A lock that another running thread acquired stays taken until its lease is released or
/// freed, or its TTL expires. The other locks are released. Handles stay valid until they are freed.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_close(client: Option<&quorlock_client>, drain_ms: u32) -> quorlock_status {
    status(client, || {
        required("client", client)?.0.close(duration_or_max("drain_ms", drain_ms)?).inspect(|()| core_::log::flush())
    })
}

/// Cancels the current waits in all threads with QUORLOCK_CANCELLED. Later calls are not affected. To cancel only one request's
/// waits, see quorlock_client_for_request. On Linux, it is safe to call from a signal handler.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_interrupt(client: Option<&quorlock_client>) {
    signal_safe_boundary(client, || {
        // NULL is no error here: recording one would allocate, which a signal handler must not.
        if let Some(client) = client {
            client.0.interrupt();
        }
        Ok(())
    })
}
