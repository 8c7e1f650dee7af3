//! What every handle carries besides its object: its request's last error, its client's completion queue, and the call that it starts.

use arc_swap::ArcSwapOption;
use core_::bridge::{CompletionQueue, PendingCall};
use core_::{Error, Lease, Result};
use std::sync::{Arc, OnceLock, atomic::AtomicBool};

/// The context of a handle, which the objects created from it inherit.
#[derive(Default)]
pub(crate) struct Request {
    /// `None` outside a request. This uses no mutex, because another thread could hold it during a fork.
    pub(crate) last_error: Option<Arc<ArcSwapOption<Error>>>,
    pub(crate) queue: Arc<CompletionQueue>,
    /// Set if the handle came from an `_async` function.
    pub(crate) call: Option<Arc<Slot>>,
}

impl Clone for Request {
    /// The call is not inherited: a lease from a non-blocking acquire is an ordinary lease.
    fn clone(&self) -> Request {
        Request { last_error: self.last_error.clone(), queue: self.queue.clone(), call: None }
    }
}

/// Writes a completed call's outputs, on the thread that finishes it. Only a `_start` function's delivery returns a lease.
pub(crate) type Delivery = Box<dyn FnOnce() -> Result<Option<Lease>> + Send>;

/// Connects a `quorlock_call` with the handle through which the program starts it.
#[derive(Default)]
pub(crate) struct Slot {
    /// The address of the program's pointer, which the completion queue reports.
    pub(crate) user: usize,
    /// Whether the call was put on the completion queue.
    pub(crate) is_queued: AtomicBool,
    pub(crate) pending: OnceLock<PendingCall<Delivery>>,
}

/// Closes the queue when the last handle to its client is freed, because nobody can read it any more.
pub(crate) struct QueueOwner(pub(crate) Arc<CompletionQueue>);

impl Drop for QueueOwner {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// The object that a call was made on, or `()`.
pub(crate) trait Caller {
    /// Stores the error as the last one of the object's request.
    fn failed(self, error: &Arc<Error>);
}
impl Caller for () {
    fn failed(self, _: &Arc<Error>) {}
}
impl Caller for Option<&Request> {
    fn failed(self, error: &Arc<Error>) {
        if let Some(last) = self.and_then(|request| request.last_error.as_ref()) {
            last.store(Some(error.clone()));
        }
    }
}
impl<H: Handle> Caller for Option<&H> {
    fn failed(self, error: &Arc<Error>) {
        self.map(H::request).failed(error);
    }
}

/// A handle that belongs to a client.
pub(crate) trait Handle {
    fn request(&self) -> &Request;
}
