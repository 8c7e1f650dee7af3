//! The lease: its state, extension, release and loss.

use crate::caller::Request;
use crate::cancel;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{Out, OutText, User, copy_out, null, required, whole_ms};
use crate::options::{duration, timeout};
use core_::bridge::SharedLease;
use core_::{Error, ErrorKind, LostReason};
use std::ffi::{c_char, c_int, c_void};
use std::mem::{ManuallyDrop, MaybeUninit};

/// The buffer size that fits any string from quorlock_lease_export, including its NUL.
pub const QUORLOCK_EXPORT_SIZE: usize = 2048;
const _: () = assert!(QUORLOCK_EXPORT_SIZE == core_::MAX_EXPORT_BYTES + 1);

/// A held lock, valid until it is released, lost or freed.
pub struct quorlock_lease(pub(crate) SharedLease, pub(crate) Request);

impl quorlock_lease {
    /// Returns a reference to the lease for an operation to own, and the context to perform that in.
    pub(crate) fn parts(&self) -> (SharedLease, &Request) {
        (self.0.clone(), &self.1)
    }
}

/// Why a lease was lost.
#[repr(i32)]
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub enum quorlock_lost_reason {
    /// The lease is not lost.
    #[default]
    QUORLOCK_REASON_NONE = 0,
    /// The deadline passed without a successful renewal.
    QUORLOCK_REASON_EXPIRED = 1,
    /// The servers no longer have the lease.
    QUORLOCK_REASON_TAKEN = 2,
    /// max_hold_ms elapsed.
    QUORLOCK_REASON_MAX_HOLD = 3,
    /// The client was closed while the lease was held.
    QUORLOCK_REASON_CLOSED = 4,
}
use quorlock_lost_reason::*;

impl From<Option<LostReason>> for quorlock_lost_reason {
    fn from(reason: Option<LostReason>) -> quorlock_lost_reason {
        match reason {
            None => QUORLOCK_REASON_NONE,
            Some(LostReason::Expired) => QUORLOCK_REASON_EXPIRED,
            Some(LostReason::Taken) => QUORLOCK_REASON_TAKEN,
            Some(LostReason::MaxHold) => QUORLOCK_REASON_MAX_HOLD,
            Some(LostReason::Closed) => QUORLOCK_REASON_CLOSED,
        }
    }
}

/// Frees the lease, and releases it in the background if it is still held. In a forked child it does nothing. No loss callback
/// runs after this returns, and you may call it from that callback.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_free(lease: Option<Box<quorlock_lease>>) {
    boundary((), || {
        lease.into_iter().for_each(|lease| lease.0.release_in_background());
        Ok(())
    })
}

/// Frees the lease without releasing it, and logs a warning if it was held. Call this instead of quorlock_lease_free from a
/// finalizer, because the program may still be working under a lease that it no longer refers to. A lease with `renew` is renewed
/// until it is lost, its client is closed or the process ends. The lock then expires with its TTL; not even an exit releases it.
///
/// It never blocks. No loss callback starts after it returns, but it does not wait for one that has started.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_abandon(lease: Option<Box<quorlock_lease>>) {
    // A panic must leak the lease, because a drop would release it.
    let lease = ManuallyDrop::new(lease);
    boundary((), || {
        ManuallyDrop::into_inner(lease).into_iter().for_each(|lease| lease.0.finalize());
        Ok(())
    })
}

/// Returns the fencing token, or 0 for NULL. It is below 2^53, and larger than that of every earlier lease of the lock. Send it
/// with each write, and have the protected resource reject a token smaller than one that it has seen.
/// A reader gets the last writer's token.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_fence(lease: Option<&quorlock_lease>) -> u64 {
    boundary(lease, || Ok(required("lease", lease)?.0.fence()))
}

/// Writes the lock's name. For a multi-lock, it is the first name.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_lease_name(lease: Option<&quorlock_lease>, buf: *mut c_char, len: usize) -> usize {
    // SAFETY: the caller passes `len` writable bytes, or NULL.
    boundary(lease, || Ok(unsafe { copy_out(required("lease", lease)?.0.name(), buf, len) }))
}

/// Writes the name at `index` (from 0) among those passed to quorlock_client_acquire_all, or "" if `index` is out of range.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_lease_name_at(
    lease: Option<&quorlock_lease>,
    index: usize,
    buf: *mut c_char,
    len: usize,
) -> usize {
    boundary(lease, || {
        let name = required("lease", lease)?.0.names().nth(index).unwrap_or_default();
        // SAFETY: the caller passes `len` writable bytes, or NULL.
        Ok(unsafe { copy_out(name, buf, len) })
    })
}

/// Returns whether the lease is still held. It uses a local clock that also runs during suspend, and makes no network call.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_held(lease: Option<&quorlock_lease>) -> bool {
    boundary(lease, || Ok(required("lease", lease)?.0.held()))
}

/// Returns the time until the lease's deadline, on the local clock. It is 0 after a release or loss, and in another process.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_remaining_ms(lease: Option<&quorlock_lease>) -> u32 {
    boundary(lease, || Ok(whole_ms(required("lease", lease)?.0.remaining())))
}

/// Returns QUORLOCK_OK if the lease is held, QUORLOCK_LOST if it was lost, or QUORLOCK_CLOSED if it was released or belongs to
/// another process. This makes no network call.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_ensure_held(lease: Option<&quorlock_lease>) -> quorlock_status {
    status(lease, || required("lease", lease)?.0.ensure_held())
}

/// Returns why the lease was lost, or QUORLOCK_REASON_NONE if it was not.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_lost_reason(lease: Option<&quorlock_lease>) -> quorlock_lost_reason {
    boundary(lease, || Ok(required("lease", lease)?.0.lost_reason().into()))
}

/// Checks with the servers that the lease is still held, without extending it. Returns QUORLOCK_OK, QUORLOCK_LOST,
/// QUORLOCK_UNAVAILABLE or QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_confirm(lease: Option<&quorlock_lease>) -> quorlock_status {
    boundary(lease, || {
        let (lease, request) = required("lease", lease)?.parts();
        request.perform(async move { lease.confirm().await }, Ok)
    })
}

/// Resets the lease's remaining time to `ttl_ms` from now; it does not add to it. QUORLOCK_DEFAULT selects the lease's own TTL.
/// `remaining_ms`, which may be NULL, receives the new remaining time.
///
/// The errors are QUORLOCK_LOST, QUORLOCK_UNAVAILABLE, QUORLOCK_INVALID and QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_extend(
    lease: Option<&quorlock_lease>,
    ttl_ms: u32,
    remaining_ms: Option<&mut MaybeUninit<u32>>,
) -> quorlock_status {
    boundary(lease, || {
        let out = Out::optional(remaining_ms, 0);
        let ((lease, request), ttl) = (required("lease", lease)?.parts(), duration("ttl_ms", ttl_ms)?);
        request.perform_into(out, async move { lease.extend(ttl).await.map(whole_ms) })
    })
}

/// Releases the lock. You must still free the handle.
///
/// Returns QUORLOCK_OK if this call released it, QUORLOCK_CLOSED if it was already released, or QUORLOCK_LOST if it was lost.
/// The lock's current holder is never affected.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_release(lease: Option<&quorlock_lease>) -> quorlock_status {
    boundary(lease, || {
        let (lease, request) = required("lease", lease)?.parts();
        let release = async move {
            match lease.release().await? {
                true => Ok(()),
                // OK must mean that this call released the lease, even if two threads release it concurrently. So `false` is an error.
                false => Err(Error::new(ErrorKind::Closed, format!("{:?} was already released", lease.name()))),
            }
        };
        request.perform(release, Ok)
    })
}

/// Gives up the lease so that another process, in any language, can continue it with quorlock_client_adopt. `buf` receives a
/// secret string that can be adopted once. The lease is first extended to a full TTL, and must be adopted within that time.
/// This process no longer holds or renews it, but must still free the handle.
///
/// Returns QUORLOCK_INVALID if `len` is below QUORLOCK_EXPORT_SIZE or the lease is a multi-lock. After QUORLOCK_UNAVAILABLE,
/// this process still holds the lease. Other errors are QUORLOCK_LOST and QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_lease_export(
    lease: Option<&quorlock_lease>,
    buf: *mut c_char,
    len: usize,
) -> quorlock_status {
    boundary(lease, || {
        if buf.is_null() {
            return Err(null("buf"));
        }
        // Check this before the export, because nobody could adopt a truncated string.
        if len < QUORLOCK_EXPORT_SIZE {
            return Err(Error::invalid("len", len, format_args!("must be at least {QUORLOCK_EXPORT_SIZE}")));
        }
        // SAFETY: the caller passes `len` writable bytes.
        let out = unsafe { OutText::new(buf, len) };
        let (lease, request) = required("lease", lease)?.parts();
        request.perform(async move { lease.export().await }, move |text| {
            out.set(&text);
            Ok(())
        })
    })
}

/// Waits until the lease is lost, for up to `timeout_ms` or QUORLOCK_FOREVER. `reason`, which may be NULL, receives the cause,
/// or QUORLOCK_REASON_NONE if the timeout expired or the lease was released.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_wait_lost(
    lease: Option<&quorlock_lease>,
    timeout_ms: u32,
    reason: Option<&mut MaybeUninit<quorlock_lost_reason>>,
) -> quorlock_status {
    boundary(lease, || {
        let (out, timeout) = (Out::optional(reason, QUORLOCK_REASON_NONE), timeout(timeout_ms)?);
        let (lease, request) = required("lease", lease)?.parts();
        request.perform_into(out, async move { lease.wait_lost(timeout).await.map(Into::into) })
    })
}

/// Called when a lease is lost. `reason` is a quorlock_lost_reason.
pub type quorlock_lost_fn = Option<unsafe extern "C" fn(user: *mut c_void, reason: c_int)>;

/// Registers a `callback` that is called once when the lease is lost, or promptly if it is already lost. It is not called after
/// a release. It replaces the previous callback, and NULL removes it. Once this returns, the previous callback is no longer
/// running, unless you called this from inside it.
///
/// The callback runs on a library thread, with the signal mask of the thread that registered it. It may call exit or raise. A
/// slow callback delays neither renewals nor other leases' callbacks, which may run concurrently.
///
/// No callback of a parent's lease runs in a forked child, and registering one there returns QUORLOCK_CLOSED. Registering one
/// after the program has closed all descriptors returns QUORLOCK_LOST.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_lease_on_lost(
    lease: Option<&quorlock_lease>,
    callback: quorlock_lost_fn,
    user: *mut c_void,
) -> quorlock_status {
    status(lease, || {
        let user = User::new(user);
        let callback = callback.map(|callback| -> Box<dyn FnOnce(LostReason) + Send> {
            Box::new(move |reason| {
                cancel::disable();
                // SAFETY: the caller guarantees the function's type, and `user` is the caller's own pointer.
                unsafe { callback(user.pointer(), quorlock_lost_reason::from(Some(reason)) as c_int) }
            })
        });
        let lease = &required("lease", lease)?.0;
        if callback.is_some() {
            core_::bridge::check_process(lease)?;
        }
        lease.on_lost(callback);
        Ok(())
    })
}
