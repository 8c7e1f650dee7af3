//! Reentrant locks, which belong to the calling thread.

use crate::client::quorlock_client;
use crate::error::{quorlock_status, status};
use crate::ffi::{self, output, required, text};
use crate::lease::quorlock_lease;
use crate::options::{lock_options, quorlock_lock_options};
use core_::{Client, Error, Lease, Lock, LockOptions, Result, blocking};
use std::ffi::c_char;
use std::mem::MaybeUninit;

/// Like [`crate::client::acquire`], for a lock that the calling thread owns.
///
/// # Safety
/// `options` is NULL, or a struct that begins with its size.
unsafe fn acquire<N>(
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
        let quorlock_client(client, request, _) = required("client", client)?;
        if request.call.is_some() {
            let why = "cannot acquire a reentrant lock, which belongs to a thread; use quorlock_client_acquire_within";
            return Err(Error::invalid("client", "a non-blocking handle", why));
        }
        let acquired = blocking::Lock::from(lock(client, name, options)?).reentrant(true).acquire()?;
        *lease = Some(Box::new(quorlock_lease(Lease::from(acquired).into(), request.clone())));
        Ok(())
    })
}

/// Acquires a reentrant lock. It behaves like quorlock_client_acquire, unless this thread already holds the lock through one of
/// the _reentrant functions and the same client. It then returns another lease immediately, with the same fencing token and no
/// network call, and the options have no effect. Release and free every lease; the last one releases the lock. A loss reaches
/// all of them, and entering a lost lease returns QUORLOCK_LOST. Set wait_ms to 0 for a non-blocking attempt.
///
/// The owner is the operating system's thread. Do not use this from goroutines, fibers or an event loop, where unrelated work
/// shares a thread and would enter too.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_reentrant(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    let lock = |client: &Client, name, options| client.lock_with(name, options);
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    unsafe { acquire(client, || text("name", name), options, lease, lock) }
}

/// Acquires a multi-lock like quorlock_client_acquire_all, and is reentrant like quorlock_client_acquire_reentrant. The thread can
/// enter any subset of the names again. Returns QUORLOCK_BUSY immediately if its lease has only some of `names`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_all_reentrant(
    client: Option<&quorlock_client>,
    names: *const *const c_char,
    n: usize,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    let lock = |client: &Client, names, options| client.lock_all(names, options);
    // SAFETY: the caller passes `n` NUL-terminated strings, and NULL or a struct that begins with its size.
    unsafe { acquire(client, || ffi::names(names, n), options, lease, lock) }
}

/// Acquires a read lock like quorlock_client_acquire_read, and is reentrant like quorlock_client_acquire_reentrant. A thread that
/// holds the write lock can enter too, and the lock then stays exclusive until its last lease is released.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_read_reentrant(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    let lock = |client: &Client, name, options| client.rw_lock(name)?.read_with(options);
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    unsafe { acquire(client, || text("name", name), options, lease, lock) }
}

/// Acquires a write lock like quorlock_client_acquire_write, and is reentrant like quorlock_client_acquire_reentrant. Returns
/// QUORLOCK_BUSY immediately if the thread holds only the read lock, which cannot be upgraded.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_write_reentrant(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    let lock = |client: &Client, name, options| client.rw_lock(name)?.write_with(options);
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    unsafe { acquire(client, || text("name", name), options, lease, lock) }
}
