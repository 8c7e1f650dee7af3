//! Runs an operation as a blocking or a non-blocking call, depending on its handle. Every function that waits for a server goes through
//! here, so each has both forms.

use crate::caller::{Delivery, Request, Slot};
use crate::error::quorlock_status;
use crate::ffi::{Out, null};
use crate::lease::quorlock_lease;
use core_::bridge::{PendingCall, wait_for};
use core_::{Error, Lease, Result};
use std::pin::{Pin, pin};
use std::sync::{Arc, atomic::Ordering};

impl Request {
    /// Runs `work`, and passes its result to `deliver`. A non-blocking call leaves `deliver` to `quorlock_call_finish`.
    pub(crate) fn perform<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
        deliver: impl FnOnce(T) -> Result<()> + Send + 'static,
    ) -> Result<quorlock_status> {
        match &self.call {
            // Passing a reference saves copies of the future on the stack.
            None => wait_for(pin!(work)).and_then(deliver).map(|()| quorlock_status::QUORLOCK_OK),
            Some(slot) => start(self.clone(), slot.clone(), with_delivery(work, |it| deliver(it).map(|()| None))),
        }
    }

    /// Runs `work`, and stores its result in `out`.
    pub(crate) fn perform_into<T: Send + 'static>(
        &self,
        out: Out<T>,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<quorlock_status> {
        self.perform(work, move |value| out.set(value))
    }

    /// Runs `work`, which acquires a lease, and stores a handle to that in `out`.
    pub(crate) fn perform_acquire(
        &self,
        out: Out<Option<Box<quorlock_lease>>>,
        work: impl Future<Output = Result<Lease>> + Send + 'static,
    ) -> Result<quorlock_status> {
        let to_handle = self.lease_handle();
        self.perform(work, move |lease| out.set(Some(to_handle(lease)?)))
    }

    /// Returns the function that turns the lease from this handle's operation into a handle for the program.
    pub(crate) fn lease_handle(&self) -> impl FnOnce(Lease) -> Result<Box<quorlock_lease>> + Send + use<> {
        let (request, is_non_blocking) = (self.clone(), self.call.is_some());
        move |lease| {
            if is_non_blocking {
                // The lease may have been lost while its call was on the queue.
                lease.ensure_held()?;
            }
            Ok(Box::new(quorlock_lease(lease.into(), request)))
        }
    }
}

/// Checks the program's pointer for a call. NULL is refused, because it stands for an empty queue.
pub(crate) fn tag(user: usize) -> Result<usize> {
    if user == 0 { Err(null("user")) } else { Ok(user) }
}

pub(crate) type Work = Pin<Box<dyn Future<Output = Result<Delivery>> + Send>>;

/// Not inlined, because each copy of the future takes kilobytes of what may be a coroutine's stack.
#[inline(never)]
pub(crate) fn with_delivery<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
    deliver: impl FnOnce(T) -> Result<Option<Lease>> + Send + 'static,
) -> Work {
    let work = Box::pin(work);
    Box::pin(async move { work.await.map(|value| -> Delivery { Box::new(move || deliver(value)) }) })
}

/// The arguments are copies. Once the call is on the queue, another thread may finish it, which frees the handle that started it.
fn start(request: Request, slot: Arc<Slot>, work: Work) -> Result<quorlock_status> {
    let tag = tag(slot.user)?;
    request.queue.ensure_open()?;
    if slot.is_queued.swap(true, Ordering::AcqRel) {
        let why = "has started its call already; get a new one from the _async function for each call";
        return Err(Error::invalid("handle", "a non-blocking handle", why));
    }
    let started = PendingCall::start(work)?;
    let pending = slot.pending.get_or_init(|| started);
    pending.enqueue(&request.queue, tag).inspect_err(|_| pending.cancel())?;
    Ok(quorlock_status::QUORLOCK_PENDING)
}
