//! The read-write lock.

use crate::client::{acquire, quorlock_client};
use crate::error::{boundary, quorlock_status};
use crate::ffi::{Out, required, text};
use crate::lease::quorlock_lease;
use crate::options::quorlock_lock_options;
use std::ffi::c_char;
use std::mem::MaybeUninit;

/// Acquires the read-write lock `name` for shared (read) access. It is independent of the plain lock with that name. Readers
/// and writers wait in one FIFO queue, so neither can starve. The fencing token is the last writer's, or on a quorum at least
/// that. The other arguments and the statuses are those of quorlock_client_acquire.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_read(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    unsafe {
        acquire(
            client,
            || text("name", name),
            options,
            lease,
            |client, name, options| client.rw_lock(name)?.read_with(options),
        )
    }
}

/// Acquires the read-write lock `name` for exclusive (write) access. The fencing token is larger than every earlier writer's.
/// The other arguments and the statuses are those of quorlock_client_acquire.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_write(
    client: Option<&quorlock_client>,
    name: *const c_char,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    // SAFETY: the caller passes a NUL-terminated string, and NULL or a struct that begins with its size.
    unsafe {
        acquire(
            client,
            || text("name", name),
            options,
            lease,
            |client, name, options| client.rw_lock(name)?.write_with(options),
        )
    }
}

/// Converts a write lease to a read lease, without letting another writer in between. `reader` receives the new lease. The old
/// one ends, but you must still free it.
///
/// Returns QUORLOCK_INVALID if it is not a write lease. After QUORLOCK_UNAVAILABLE, the lock is released unless this lease is
/// still held. Other errors are QUORLOCK_LOST and QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_downgrade(
    lease: Option<&quorlock_lease>,
    reader: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    boundary(lease, || {
        let reader = Out::required("reader", reader, None)?;
        let (lease, request) = required("lease", lease)?.parts();
        request.perform_acquire(reader, async move { lease.downgrade().await })
    })
}
