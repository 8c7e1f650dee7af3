//! A non-blocking call, which the program finishes or cancels.

use crate::caller::{Delivery, Request, Slot};
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{output, required};
use crate::lease::quorlock_lease;
use crate::perform::{Work, tag, with_delivery};
use core_::bridge::PendingCall;
use core_::{Error, Lease, Result};
use std::any::Any;
use std::ffi::{c_int, c_void};
use std::mem::MaybeUninit;
use std::sync::{Arc, atomic::Ordering};

/// A non-blocking call, from a function whose name ends in _async or _start. End it exactly once, with quorlock_call_finish or
/// quorlock_call_cancel. A lease that it has acquired is renewed until then. It uses no descriptor unless you call
/// quorlock_call_fd.
pub struct quorlock_call(
    pub(crate) Arc<Slot>,
    pub(crate) Request,
    /// The handle that an `_async` function has returned.
    #[expect(dead_code, reason = "only the program uses it, through a pointer")]
    pub(crate) Option<Arc<dyn Any>>,
);

impl quorlock_call {
    /// Starts the call of a `_start` function, which is not on the completion queue.
    ///
    /// `work` creates the future. A frame that held it would take kilobytes of what may be a coroutine's stack, while the call connects.
    pub(crate) fn start<F: Future<Output = Result<Option<Lease>>> + Send + 'static>(
        request: &Request,
        work: impl FnOnce() -> F,
    ) -> Result<Box<quorlock_call>> {
        #[inline(never)]
        fn boxed<F: Future<Output = Result<Option<Lease>>> + Send + 'static>(work: impl FnOnce() -> F) -> Work {
            with_delivery(work(), Ok)
        }
        let slot = Slot { pending: PendingCall::start(boxed(work))?.into(), ..Slot::default() };
        Ok(Box::new(quorlock_call(Arc::new(slot), request.clone(), None)))
    }

    fn pending(&self) -> Result<&PendingCall<Delivery>> {
        let why = "was never started: no function has returned QUORLOCK_PENDING for its handle";
        self.0.pending.get().ok_or_else(|| Error::invalid("call", "an unused call", why))
    }
}

/// Puts a call from a _start function on its client's completion queue, which reports `user` once the call has completed.
///
/// Returns QUORLOCK_INVALID if `user` is NULL or the call is on the queue already, and QUORLOCK_CLOSED if the client was freed.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_call_enqueue(call: Option<&quorlock_call>, user: *mut c_void) -> quorlock_status {
    // Once the call is on the queue, another thread may finish it, so this works on copies.
    let parts = call.map(|call| (call.0.clone(), call.1.clone()));
    status(parts.as_ref().map(|(_, request)| request), || {
        let (slot, request) = required("call", parts.clone())?;
        let tag = tag(user.expose_provenance())?;
        let call = quorlock_call(slot, request, None);
        let pending = call.pending()?;
        call.0.is_queued.store(true, Ordering::Release);
        pending.enqueue(&call.1.queue, tag)
    })
}

/// Stores in `fd` a descriptor for this call alone, which becomes and stays readable when the call has completed. On Windows it
/// is a SOCKET. The call owns it, so do not read or close it, and stop watching it before you end the call. For many calls, use
/// quorlock_client_completion_fd instead.
///
/// Returns QUORLOCK_UNAVAILABLE if the process has no descriptor left.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_call_fd(
    call: Option<&quorlock_call>,
    fd: Option<&mut MaybeUninit<c_int>>,
) -> quorlock_status {
    status(call, || {
        let fd = output("fd", fd, -1)?;
        *fd = required("call", call)?.pending()?.descriptor()?;
        Ok(())
    })
}

/// Returns the status of the started function, and frees the call.
///
/// For a call from an _async function, this writes that function's outputs and runs its callback, on this thread. Pass NULL as
/// `lease`. For a call from a _start function, `lease` receives the acquired lease or NULL. If `lease` itself is NULL, that lease
/// is released.
///
/// If a call on the completion queue has acquired a lease that was lost meanwhile, the status is QUORLOCK_LOST.
///
/// If the call has not completed, this waits for it. Where it cannot wait (in a callback, or if your event loop made the call's
/// own descriptor non-blocking), it cancels the call and returns QUORLOCK_CANCELLED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_call_finish(
    call: Option<Box<quorlock_call>>,
    lease: *mut Option<Box<quorlock_lease>>,
) -> quorlock_status {
    let request = call.as_ref().map(|call| call.1.clone());
    status(request.as_ref(), || {
        // This is no reference, because the delivery may write to the same variable.
        // SAFETY: the caller passes NULL or a writable pointer.
        let store = |value| (!lease.is_null()).then(|| unsafe { lease.write(value) });
        store(None);
        let call = required("call", call)?;
        if let Some(acquired) = call.pending()?.finish()?()? {
            if call.0.is_queued.load(Ordering::Acquire) {
                // The lease may have been lost while its call was on the queue.
                acquired.ensure_held()?;
            }
            store(Some(Box::new(quorlock_lease(acquired.into(), call.1.clone()))));
        }
        Ok(())
    })
}

/// Cancels and frees the call, without waiting. The completion queue does not report it afterwards, and its outputs are never
/// written. A lock that it has acquired is released. A release, a close, or the end of a job continues, and any other write may
/// or may not be applied.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_call_cancel(call: Option<Box<quorlock_call>>) {
    boundary((), || {
        call.iter().filter_map(|call| call.0.pending.get()).for_each(PendingCall::cancel);
        Ok(())
    })
}
