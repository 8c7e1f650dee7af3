//! Nested locks, whose caller names the lease that it holds.

use crate::client::{acquire, quorlock_client};
use crate::error::{quorlock_status, status};
use crate::ffi::{output, required, text};
use crate::lease::quorlock_lease;
use crate::options::quorlock_lock_options;
use core_::Client;
use std::ffi::c_char;
use std::mem::MaybeUninit;

/// Acquires a lock for the work that holds `outer`, on any thread. If `outer` holds `name`, this returns another lease
/// immediately, with the same fencing token and no network call, and the options have no effect. Release and free both leases;
/// the last one releases the lock. Callers that pass the same `outer` do not exclude each other.
///
/// For any other name, it behaves like quorlock_client_acquire, and is admitted while quorlock_client_close drains.
///
/// Returns QUORLOCK_LOST if `outer` is lost, and QUORLOCK_INVALID if it was released or belongs to another client.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_within(
    client: Option<&quorlock_client>,
    outer: Option<&quorlock_lease>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    let lock =
        |client: &Client, name, options| Ok(client.lock_with(name, options)?.within(&required("outer", outer)?.0));
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    unsafe { acquire(client, || text("name", name), options, lease, lock) }
}

/// Creates a handle to the same client, through which every acquire is nested in `outer` as by quorlock_client_acquire_within.
/// Use it for multi-locks, read-write locks, permits, elections, jobs and the _start functions. Free it with
/// quorlock_client_free; it may outlive `outer`.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_client_within(
    client: Option<&quorlock_client>,
    outer: Option<&quorlock_lease>,
    nested: Option<&mut MaybeUninit<Option<Box<quorlock_client>>>>,
) -> quorlock_status {
    status(client, || {
        let nested = output("nested", nested, None)?;
        let quorlock_client(client, request, owner) = required("client", client)?;
        let client = client.within(&required("outer", outer)?.0);
        *nested = Some(Box::new(quorlock_client(client, request.clone(), owner.clone())));
        Ok(())
    })
}
