//! The client: creating and closing it, and acquiring locks.

use crate::caller::{QueueOwner, Request};
use crate::client_options::{client_options, quorlock_client_options};
use crate::error::{boundary, quorlock_status, signal_safe_boundary, status};
use crate::ffi::{self, Out, output, required, text, text_n, texts};
use crate::lease::quorlock_lease;
use crate::options::{duration_or_max, lock_options, quorlock_lock_options};
use core_::{Client, Lock, LockOptions, Result, Wait};
use std::ffi::c_char;
use std::mem::MaybeUninit;
use std::sync::Arc;
use std::time::Duration;

/// A client for one deployment or a quorum. Create one per process; it is thread-safe.
pub struct quorlock_client(pub(crate) Client, pub(crate) Request, pub(crate) Option<Arc<QueueOwner>>);

impl quorlock_client {
    /// Returns a copy of the client for an operation to own, and the context to perform that in.
    pub(crate) fn parts(&self) -> (Client, &Request) {
        (self.0.clone(), &self.1)
    }
}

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
        let (created, request) = (Client::with_options(urls.as_slice(), options)?, Request::default());
        let owner = Arc::new(QueueOwner(request.queue.clone()));
        *client = Some(Box::new(quorlock_client(created, request, Some(owner))));
        Ok(())
    })
}

/// Frees the client's handle. Its leases keep being renewed until they are released or freed; quorlock_client_close ends them.
///
/// Freeing a client's last handle also closes its completion queue. That waits for a running completion callback, and cancels the
/// calls that the queue has not reported yet. You must still end those; quorlock_call_finish returns QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_free(client: Option<Box<quorlock_client>>) {
    boundary((), || {
        // The queue goes first, because its callback may be using this handle.
        let mut client = client;
        drop(client.as_mut().and_then(|client| client.2.take()));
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
            || ffi::names(names, n),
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
    boundary(client, || {
        let lease = Out::required("lease", lease, None)?;
        let name = name()?;
        // SAFETY: guaranteed by the caller.
        let options = unsafe { lock_options(options) }?;
        let quorlock_client(client, request, _) = required("client", client)?;
        request.perform_acquire(lease, lock(client, name, options)?.acquire())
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
    boundary(client, || {
        let lease = Out::required("lease", lease, None)?;
        // SAFETY: the caller passes a NUL-terminated string.
        let export = unsafe { text("export", export) }?.to_owned();
        let (client, request) = required("client", client)?.parts();
        request.perform_acquire(lease, async move { client.adopt(&export).await })
    })
}

/// Shuts the client down gracefully. Waiting and new acquires return QUORLOCK_CLOSED, except blocking ones on a thread that holds
/// a lease, and those within a lease. Holders have up to `drain_ms` to release their leases. Those still held are then reported
/// as lost, and are no longer renewed. Their work may still be running, so this frees no lock. Each stays taken until its lease
/// is released or freed, the process exits, or its TTL expires. Handles stay valid until they are freed, and the completion
/// queue keeps working.
///
/// A lease does not keep the process alive, unless main ends with pthread_exit. Call exit instead.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_close(client: Option<&quorlock_client>, drain_ms: u32) -> quorlock_status {
    boundary(client, || {
        let (client, request) = required("client", client)?.parts();
        let drain = duration_or_max("drain_ms", drain_ms)?;
        let is_blocking = request.call.is_none();
        let status = request.perform(async move { client.close(drain).await }, Ok)?;
        if is_blocking {
            core_::log::flush();
        }
        Ok(status)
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
