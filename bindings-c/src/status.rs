//! Listing the names in use, and the holders and waiters of one name.

use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status};
use crate::ffi::{User, c_string, optional_text_up_to, required, text};
use crate::inspect::{quorlock_lock_info, with_c_lock_info};
use crate::job_record::epoch_ms;
use core_::{Holder, MAX_NAME_BYTES, Status};
use std::ffi::{CString, c_char, c_void};

/// A holder or a waiter. Unknown details are NULL or 0.
#[repr(C)]
pub struct quorlock_holder {
    /// The host name of its machine or container.
    pub host: *const c_char,
    /// "rust", "python", "node", "java", "c", or the `language` in its client's options.
    pub language: *const c_char,
    /// The version of quorlock that it uses.
    pub version: *const c_char,
    /// The label that the lock was acquired with. It is NULL for a waiter.
    pub label: *const c_char,
    /// When its client was first used, in milliseconds since 1970 by its own clock.
    pub since_ms: u64,
    /// Its process ID.
    pub pid: u32,
}

/// A snapshot of the lock, semaphore and read-write lock of one name, for monitoring.
#[repr(C)]
pub struct quorlock_name_status {
    /// The state of the lock. It is never NULL.
    pub lock: *const quorlock_lock_info,
    /// When the lock was acquired, in milliseconds since 1970, or 0 if that is unknown.
    pub since_ms: u64,
    /// The total number of waiters for all three.
    pub waiters: u64,
    /// The holders of the semaphore's permits.
    pub permits: *const quorlock_holder,
    /// The length of `permits`.
    pub permits_len: usize,
    /// The holders of the read-write lock.
    pub rw: *const quorlock_holder,
    /// The length of `rw`.
    pub rw_len: usize,
    /// The first 20 waiters of each of the three, in order.
    pub queue: *const quorlock_holder,
    /// The length of `queue`.
    pub queue_len: usize,
}

/// Receives the result of quorlock_client_status. It is valid only during the call.
pub type quorlock_name_status_fn = Option<unsafe extern "C" fn(user: *mut c_void, status: *const quorlock_name_status)>;

/// Receives one name from quorlock_client_names. It is valid only during the call.
pub type quorlock_name_fn = Option<unsafe extern "C" fn(user: *mut c_void, name: *const c_char)>;

/// Converts holders to C structs, which point into `strings`.
fn to_c_holders(holders: Vec<Holder>, strings: &mut Vec<CString>) -> Vec<quorlock_holder> {
    let mut keep = |text: Option<String>| {
        let Some(text) = text else { return std::ptr::null() };
        strings.push(c_string(text));
        strings.last().map_or(std::ptr::null(), |text| text.as_ptr())
    };
    let convert = |holder: Holder| quorlock_holder {
        host: keep(holder.host),
        language: keep(holder.language),
        version: keep(holder.version),
        label: keep(holder.label),
        since_ms: holder.since.map_or(0, epoch_ms),
        pid: holder.pid.unwrap_or_default(),
    };
    holders.into_iter().map(convert).collect()
}

/// Calls `visit` with the status as a C struct, which is valid only during that call.
fn with_c_status(status: Status, visit: impl FnOnce(*const quorlock_name_status)) {
    let mut strings = Vec::new();
    let [permits, rw, queue] = [status.permits, status.rw, status.queue].map(|all| to_c_holders(all, &mut strings));
    with_c_lock_info(status.lock, |lock| {
        visit(&quorlock_name_status {
            lock,
            since_ms: status.since.map_or(0, epoch_ms),
            waiters: status.waiters,
            permits: permits.as_ptr(),
            permits_len: permits.len(),
            rw: rw.as_ptr(),
            rw_len: rw.len(),
            queue: queue.as_ptr(),
            queue_len: queue.len(),
        });
    });
}

/// Reads the holders and waiters of the lock, semaphore and read-write lock called `name`, and passes them to `found` on this
/// thread. It changes nothing. The errors are those of quorlock_client_inspect.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_status(
    client: Option<&quorlock_client>,
    name: *const c_char,
    found: quorlock_name_status_fn,
    user: *mut c_void,
) -> quorlock_status {
    boundary(client, || {
        let (found, user) = (required("found", found)?, User::new(user));
        let (client, request) = required("client", client)?.parts();
        // SAFETY: the caller passes a NUL-terminated string.
        let name = unsafe { text("name", name) }?.to_owned();
        request.perform(async move { client.status(&name).await }, move |status| {
            // SAFETY: the caller guarantees the function's type; the structs and their strings outlive the call.
            with_c_status(status, |status| unsafe { found(user.pointer(), status) });
            Ok(())
        })
    })
}

/// Calls `each` on this thread, in bytewise order, for every name that starts with `prefix` and is in use as a lock, semaphore or
/// read-write lock. "" selects all names. It scans all keys of the servers, so it is meant for monitoring. The errors are those
/// of quorlock_client_inspect.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_names(
    client: Option<&quorlock_client>,
    prefix: *const c_char,
    each: quorlock_name_fn,
    user: *mut c_void,
) -> quorlock_status {
    boundary(client, || {
        let (each, user) = (required("each", each)?, User::new(user));
        let (client, request) = required("client", client)?.parts();
        // SAFETY: the caller passes a NUL-terminated string.
        let prefix = required("prefix", unsafe { optional_text_up_to("prefix", prefix, MAX_NAME_BYTES) }?)?;
        request.perform(async move { client.names(&prefix).await }, move |found| {
            // SAFETY: the caller guarantees the function's type; the string outlives the call.
            found.names.into_iter().map(c_string).for_each(|name| unsafe { each(user.pointer(), name.as_ptr()) });
            Ok(())
        })
    })
}
