//! The client: its life, and taking locks.

use crate::caller::Request;
use crate::error::{boundary, in_handler, quorlock_status, status};
use crate::ffi::{c_string, output, required, text, text_n, texts};
use crate::lease::quorlock_lease;
use crate::options::{client_options, lock_options, longest, quorlock_client_options, quorlock_lock_options};
use core_::blocking::{Client, Lock};
use core_::{LockOptions, Result, Wait};
use std::ffi::{c_char, c_void};
use std::mem::MaybeUninit;
use std::time::Duration;

/// Its servers, and the entry to everything.
pub struct quorlock_client(pub(crate) Client, pub(crate) Request);

/// Makes a client of `n` URLs, without I/O: one is one server; three or more are a quorum of independent
/// servers. redis://[user:password@]host[:port][/db], rediss:// (TLS), unix:///path/to/socket. `options` may be
/// NULL. QUORLOCK_INVALID for a bad URL or option, or the same address twice.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_new(
    urls: *const *const c_char,
    n: usize,
    options: *const quorlock_client_options,
    client: Option<&mut MaybeUninit<Option<Box<quorlock_client>>>>,
) -> quorlock_status {
    status((), || {
        let client = output("client", client, None)?;
        // SAFETY: the caller gives `n` strings that end in NUL.
        let urls = unsafe { texts("urls", urls, n) }?;
        // SAFETY: the caller gives NULL, or a struct that begins with its size.
        let options = unsafe { client_options(options) }?;
        *client = Some(Box::new(quorlock_client(Client::with_options(urls.as_slice(), options)?, Request::default())));
        Ok(())
    })
}

/// Frees the client. Leases of it go on, renewed, until they are released or freed; quorlock_client_close ends
/// them.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_free(client: Option<Box<quorlock_client>>) {
    boundary((), || {
        drop(client);
        core_::log::flush();
        Ok(())
    })
}

/// Takes the lock `name`, waiting as the options say (NULL: as the client's say). QUORLOCK_OK gives a lease, to
/// be released and freed. QUORLOCK_BUSY: others held it for the whole wait. QUORLOCK_UNAVAILABLE: too few
/// servers answered. QUORLOCK_REFUSED, QUORLOCK_INVALID, QUORLOCK_CLOSED; QUORLOCK_CANCELLED after
/// quorlock_client_interrupt. Whatever ends it, a failed call leaves no lock behind. Signals do not end the
/// wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    // SAFETY: the caller gives a string that ends in NUL; and NULL, or a struct that begins with its size.
    unsafe {
        acquire(client, || text("name", name), options, lease, |client, name, options| client.lock_with(name, options))
    }
}

/// As quorlock_client_acquire, with a name of `name_len` bytes that need not end in NUL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_n(
    client: Option<&quorlock_client>,
    name: *const c_char,
    name_len: usize,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    // SAFETY: the caller gives `name_len` bytes; and NULL, or a struct that begins with its size.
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

/// As quorlock_client_acquire, but tries once, whatever wait_ms says. QUORLOCK_BUSY if others hold the lock: an
/// outcome to expect. QUORLOCK_OK always means that you hold it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_try_acquire(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    // In C the status is the value, so Busy with its details says more than the core's `None`.
    let once = |options| LockOptions { wait: Some(Wait::For(Duration::ZERO)), ..options };
    // SAFETY: the caller gives a string that ends in NUL; and NULL, or a struct that begins with its size.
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

/// Takes the `n` locks `names` together, all of them or none, as quorlock_client_acquire takes one; a wait_ms of 0 tries
/// once. Callers that name them in different orders never wait for each other in a circle. The lease has one fence for
/// all; quorlock_lease_name_at tells the names. It is lost with the first of them, and released as a whole.
/// QUORLOCK_INVALID: no name, over 1000, or the same one twice.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_all(
    client: Option<&quorlock_client>,
    names: *const *const c_char,
    n: usize,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    // SAFETY: the caller gives `n` strings that end in NUL; and NULL, or a struct that begins with its size.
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

/// What every call that takes a lease does: `lock` says what to take, from a name (or names) and the caller's options.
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
        // SAFETY: as the caller says.
        let options = unsafe { lock_options(options) }?;
        let quorlock_client(client, request) = required("client", client)?;
        *lease = Some(Box::new(quorlock_lease(lock(client, name, options)?.acquire()?, request.clone())));
        Ok(())
    })
}

/// Takes over the lease that quorlock_lease_export gave away, with its fence, TTL, renewal and label. The client must
/// have the same servers and prefix.
///
/// QUORLOCK_LOST: it has run out, was adopted by somebody else, or the lock was taken away meanwhile.
/// QUORLOCK_UNAVAILABLE: too few servers answered usefully; what was taken over is freed. QUORLOCK_REFUSED.
/// QUORLOCK_INVALID: the text is no export. QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_adopt(
    client: Option<&quorlock_client>,
    export: *const c_char,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    status(client, || {
        let lease = output("lease", lease, None)?;
        // SAFETY: the caller gives a string that ends in NUL.
        let export = unsafe { text("export", export) }?;
        let quorlock_client(client, request) = required("client", client)?;
        *lease = Some(Box::new(quorlock_lease(client.adopt(export)?, request.clone())));
        Ok(())
    })
}

/// What quorlock_client_ping tells of one server: its address (host:port or a socket's path, never a password),
/// and either the round trip in microseconds with `cause` NULL, or why there was no answer. The strings live
/// during the call.
pub type quorlock_ping_fn =
    Option<unsafe extern "C" fn(user: *mut c_void, address: *const c_char, round_trip_us: u64, cause: *const c_char)>;

/// Asks every server for a sign of life, in parallel, for at most `timeout_ms`; then calls `each` for one after
/// the other, in the order of the URLs, on this thread. QUORLOCK_OK even if none answered: count in `each`. A
/// readiness probe.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_ping(
    client: Option<&quorlock_client>,
    timeout_ms: u32,
    each: quorlock_ping_fn,
    user: *mut c_void,
) -> quorlock_status {
    status(client, || {
        let each = required("each", each)?;
        for server in required("client", client)?.0.ping(longest("timeout_ms", timeout_ms)?)? {
            let address = c_string(server.address);
            let (round_trip, cause) = match server.answer {
                Ok(time) => (u64::try_from(time.as_micros()).unwrap_or(u64::MAX), None),
                Err(cause) => (0, Some(c_string(cause))),
            };
            let cause = cause.as_ref().map_or(std::ptr::null(), |cause| cause.as_ptr());
            // SAFETY: a function of this type, as the caller says; the strings outlive the call.
            unsafe { each(user, address.as_ptr(), round_trip, cause) };
        }
        Ok(())
    })
}

/// What one server says of itself. The strings live during the call.
#[repr(C)]
pub struct quorlock_server_state {
    /// host:port or a socket's path, never a password.
    pub address: *const c_char,
    /// Why there was no answer; NULL if there was one.
    pub cause: *const c_char,
    /// The round trip, if it has answered.
    pub round_trip_us: u64,
    /// "primary", "replica" (which takes no lock) or "loading"; NULL if it does not say so.
    pub role: *const c_char,
    /// For so long it makes no majority with others, or gives no new lock: it came back lately, perhaps without its locks. 0: it
    /// counts as others do.
    pub guarded_ms: u64,
}

/// Takes what quorlock_client_servers tells of one server.
pub type quorlock_server_fn = Option<unsafe extern "C" fn(user: *mut c_void, state: *const quorlock_server_state)>;

/// As quorlock_client_ping, and tells what each server is.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_servers(
    client: Option<&quorlock_client>,
    timeout_ms: u32,
    each: quorlock_server_fn,
    user: *mut c_void,
) -> quorlock_status {
    status(client, || {
        let each = required("each", each)?;
        for server in required("client", client)?.0.ping(longest("timeout_ms", timeout_ms)?)? {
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
            // SAFETY: a function of this type, as the caller says; the struct and its strings outlive the call.
            unsafe { each(user, &raw const state) };
        }
        Ok(())
    })
}

/// Refuses new calls and ends waits (QUORLOCK_CLOSED), waits up to `drain_ms` for holders to finish, tells
/// those left that their lease is lost, and releases it. Handles stay valid until they are freed.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_close(client: Option<&quorlock_client>, drain_ms: u32) -> quorlock_status {
    status(client, || {
        required("client", client)?.0.close(longest("drain_ms", drain_ms)?).inspect(|()| core_::log::flush())
    })
}

/// Ends the waits of the moment, in all threads, with QUORLOCK_CANCELLED; later calls are as before. For those of one request
/// see quorlock_client_for_request. On Linux it may be called in a signal handler.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_interrupt(client: Option<&quorlock_client>) {
    in_handler(client, || {
        // NULL is no error here: recording one would allocate, which a signal handler must not.
        if let Some(client) = client {
            client.0.interrupt();
        }
        Ok(())
    })
}
