//! The semaphore.

use crate::client::{acquire, quorlock_client};
use crate::error::{boundary, quorlock_status};
use crate::ffi::{Out, User, required, text};
use crate::inspect::{quorlock_inspect_fn, with_c_lock_info};
use crate::lease::quorlock_lease;
use crate::options::quorlock_lock_options;
use core_::LockInfo;
use std::ffi::{c_char, c_void};
use std::mem::MaybeUninit;
use std::time::Duration;

/// Acquires one permit of the semaphore `name`, which has `permits` in total. A crashed holder's permit is freed when its TTL
/// expires. Each caller is admitted according to its own `permits`, so you can change the number in a deploy. A caller with a
/// higher number does not queue behind callers with a lower one.
///
/// Returns QUORLOCK_INVALID if `permits` is 0 or the client is for a quorum, which cannot enforce a count. The other statuses
/// are those of quorlock_client_acquire.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_permit(
    client: Option<&quorlock_client>,
    name: *const c_char,
    permits: u32,
    options: *const quorlock_lock_options,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
) -> quorlock_status {
    // SAFETY: both functions have the same requirements.
    unsafe { quorlock_client_acquire_permits(client, name, permits, 1, options, lease) }
}

/// Acquires `n` permits in one lease, all together, like quorlock_client_acquire_permit. Use it when you need several, because
/// callers that acquire them one by one can deadlock.
///
/// Also returns QUORLOCK_INVALID if `n` is 0, above `permits` or above 1000.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_acquire_permits(
    client: Option<&quorlock_client>,
    name: *const c_char,
    permits: u32,
    n: u32,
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
            |client, name, options| client.semaphore(name, permits)?.taking(n)?.permit_with(options),
        )
    }
}

/// Stores in `available` how many of the semaphore's `permits` are free. Queued waiters get them first.
///
/// The errors are QUORLOCK_INVALID, QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_available(
    client: Option<&quorlock_client>,
    name: *const c_char,
    permits: u32,
    available: Option<&mut MaybeUninit<u32>>,
) -> quorlock_status {
    boundary(client, || {
        let available = Out::required("available", available, 0)?;
        // SAFETY: the caller passes a NUL-terminated string.
        let name = unsafe { text("name", name) }?;
        let quorlock_client(client, request, _) = required("client", client)?;
        let semaphore = client.semaphore(name, permits)?;
        request.perform_into(available, async move { semaphore.available().await })
    })
}

/// Calls `each` on this thread for every lease of the semaphore `name`, however many permits it has. Only `held`, the holder's
/// details and the label are set. The errors are those of quorlock_client_inspect.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_client_holders(
    client: Option<&quorlock_client>,
    name: *const c_char,
    each: quorlock_inspect_fn,
    user: *mut c_void,
) -> quorlock_status {
    boundary(client, || {
        let (each, user) = (required("each", each)?, User::new(user));
        // SAFETY: the caller passes a NUL-terminated string.
        let name = unsafe { text("name", name) }?;
        let quorlock_client(client, request, _) = required("client", client)?;
        // Listing the holders does not depend on the number of permits.
        let semaphore = client.semaphore(name, 1)?;
        request.perform(async move { semaphore.holders().await }, move |holders| {
            for holder in holders {
                let permit =
                    LockInfo { held: true, remaining: Duration::ZERO, holder: Some(holder), waiters: 0, fence: None };
                // SAFETY: the caller guarantees the function's type; the struct and its strings outlive the call.
                with_c_lock_info(permit, |info| unsafe { each(user.pointer(), info) });
            }
            Ok(())
        })
    })
}
