//! Inspecting a lock, and force-releasing it.

use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status};
use crate::ffi::{Out, User, c_string, required, text};
use core_::LockInfo;
use std::ffi::{c_char, c_void};
use std::mem::MaybeUninit;
use std::time::{SystemTime, UNIX_EPOCH};

/// A snapshot of a lock, for diagnostics. It may have changed by the time you read it. Unknown holder details are NULL or 0; if
/// another library holds the lock, that is all of them except the label.
#[repr(C)]
pub struct quorlock_lock_info {
    /// 1 if the lock is held. On a quorum, one owner must have it on a majority of the servers.
    pub held: u32,
    /// The holder's process ID.
    pub holder_pid: u32,
    /// The time until the lock expires unless it is renewed. 0 if it is not held.
    pub remaining_ms: u64,
    /// The number of queued waiters in all processes. Waiters that poll are not counted.
    pub waiters: u64,
    /// The largest fencing token issued so far, or 0 if the servers retain none.
    pub fence: u64,
    /// When the holder's client was first used, in milliseconds since 1970 by its own clock.
    pub holder_since_ms: u64,
    /// The host name of the holder's machine or container.
    pub holder_host: *const c_char,
    /// "rust", "python", "node", "java", "c", or the `language` in its client's options.
    pub holder_language: *const c_char,
    /// The version of quorlock that the holder uses.
    pub holder_version: *const c_char,
    /// The label that the lock was acquired with.
    pub label: *const c_char,
}

/// Receives a result from quorlock_client_inspect or quorlock_client_holders. It is valid only during the call.
pub type quorlock_inspect_fn = Option<unsafe extern "C" fn(user: *mut c_void, lock: *const quorlock_lock_info)>;

/// Reads the holder, remaining time and number of waiters of the lock `name`, and passes them to `found` on this thread. It
/// changes nothing.
///
/// On QUORLOCK_INVALID, QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED, `found` is not called.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_inspect(
    client: Option<&quorlock_client>,
    name: *const c_char,
    found: quorlock_inspect_fn,
    user: *mut c_void,
) -> quorlock_status {
    boundary(client, || {
        let (found, user) = (required("found", found)?, User::new(user));
        let (client, request) = required("client", client)?.parts();
        // SAFETY: the caller passes a NUL-terminated string.
        let name = unsafe { text("name", name) }?.to_owned();
        request.perform(async move { client.inspect(&name).await }, move |lock| {
            // SAFETY: the caller guarantees the function's type; the struct and its strings outlive the call.
            with_c_lock_info(lock, |info| unsafe { found(user.pointer(), info) });
            Ok(())
        })
    })
}

/// Calls `visit` with the lock's state as a C struct, which is valid only during that call.
pub(crate) fn with_c_lock_info(lock: LockInfo, visit: impl FnOnce(*const quorlock_lock_info)) {
    let holder = lock.holder.unwrap_or_default();
    let since = |since: SystemTime| since.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let texts = [holder.host, holder.language, holder.version, holder.label].map(|text| text.map(c_string));
    let [host, language, version, label] =
        texts.each_ref().map(|text| text.as_ref().map_or(std::ptr::null(), |text| text.as_ptr()));
    visit(&quorlock_lock_info {
        held: u32::from(lock.held),
        holder_pid: holder.pid.unwrap_or_default(),
        remaining_ms: u64::try_from(lock.remaining.as_millis()).unwrap_or(u64::MAX),
        waiters: lock.waiters,
        fence: lock.fence.unwrap_or_default(),
        holder_since_ms: holder.since.map(since).and_then(|ms| u64::try_from(ms).ok()).unwrap_or_default(),
        holder_host: host,
        holder_language: language,
        holder_version: version,
        label,
    });
}

/// Force-releases the lock, semaphore and read-write lock called `name`, and hands them to the first waiters. It also succeeds
/// if nothing is held. The old holders notice at their next renewal. `fence` receives a token that is larger than those of all
/// earlier leases, and smaller than those of later ones.
///
/// After QUORLOCK_UNAVAILABLE, the lock may have been broken. Other errors are QUORLOCK_REFUSED, QUORLOCK_INVALID and
/// QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_break_lock(
    client: Option<&quorlock_client>,
    name: *const c_char,
    fence: Option<&mut MaybeUninit<u64>>,
) -> quorlock_status {
    boundary(client, || {
        let fence = Out::required("fence", fence, 0)?;
        let (client, request) = required("client", client)?.parts();
        // SAFETY: the caller passes a NUL-terminated string.
        let name = unsafe { text("name", name) }?.to_owned();
        request.perform_into(fence, async move { client.break_lock(&name).await })
    })
}
