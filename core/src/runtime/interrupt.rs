//! Interrupts the waits that are in progress: all of a client's, or those of one request. This also works from a signal handler.

use crate::error::{Error, ErrorKind, Result};
use crate::runtime::{resource_error, sys::WakeFlag};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::runtime::Handle;
use tokio::sync::Notify;

/// The interrupt state of one client in one process.
pub(crate) struct Interrupts {
    count: AtomicU64,
    /// Makes the waiters check whether they have to stop.
    changed: Notify,
    flag: WakeFlag,
}

/// The interrupt state at the start of a call. Only later interrupts affect the call.
#[derive(Clone)]
pub(crate) struct InterruptMark {
    count: u64,
    /// The cancellation flag of the call's request, if it belongs to one.
    cancelled: Option<Arc<AtomicBool>>,
}

impl Interrupts {
    pub(crate) fn new() -> Result<Interrupts> {
        let flag = WakeFlag::new().map_err(|e| resource_error(&e))?;
        Ok(Interrupts { count: AtomicU64::new(0), changed: Notify::new(), flag })
    }

    /// Returns the error to report if there was an interrupt after `mark`.
    pub(crate) fn since(&self, mark: &InterruptMark) -> Option<Error> {
        let cancelled = mark.cancelled.as_ref().is_some_and(|flag| flag.load(Ordering::Acquire));
        let is_interrupted = cancelled || self.count.load(Ordering::Acquire) != mark.count;
        is_interrupted.then(|| Error::new(ErrorKind::Cancelled, "the wait was interrupted"))
    }

    /// Waits until `check` returns a value. It is called now, after each interrupt, and after [`Interrupts::notify`].
    pub(crate) async fn wait_for<T>(&self, check: impl Fn() -> Option<T>) -> T {
        // The state decides, not the notification: an interrupt may precede this wait, and a notification may be old or someone else's.
        loop {
            let changed = self.changed.notified();
            if let Some(value) = check() {
                return value;
            }
            changed.await;
        }
    }

    /// Makes the waiters check again.
    pub(crate) fn notify(&self) {
        self.changed.notify_waiters();
    }

    /// Spawns the task that forwards the flag to the waiters.
    pub(crate) fn spawn_forwarder(self: &Arc<Interrupts>, runtime: &Handle) {
        let weak = Arc::downgrade(self);
        self.flag.listen(runtime, move || weak.upgrade().inspect(|this| this.changed.notify_waiters()).is_some());
    }

    /// Returns the mark for a call that starts now.
    pub(crate) fn mark(&self, cancelled: Option<Arc<AtomicBool>>) -> InterruptMark {
        InterruptMark { count: self.count.load(Ordering::Acquire), cancelled }
    }

    /// Interrupts all waits that are in progress. Async-signal-safe.
    pub(crate) fn interrupt_all(&self) {
        self.count.fetch_add(1, Ordering::AcqRel);
        self.wake_waiters();
    }

    /// Makes the waiters check whether they were interrupted. Async-signal-safe.
    pub(crate) fn wake_waiters(&self) {
        self.flag.raise();
    }
}

impl Drop for Interrupts {
    /// Wakes the forwarding task so that it ends.
    fn drop(&mut self) {
        self.wake_waiters();
    }
}
