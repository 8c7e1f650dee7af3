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
    /// Makes the waiters check whether they were interrupted.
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

    /// Waits for an interrupt after `mark`, and returns the error to report.
    pub(crate) async fn wait(&self, mark: &InterruptMark) -> Error {
        // The state decides, not the notification: an interrupt may precede this wait, and a notification may be old or someone else's.
        loop {
            let changed = self.changed.notified();
            let cancelled = mark.cancelled.as_ref().is_some_and(|flag| flag.load(Ordering::Acquire));
            if cancelled || self.count.load(Ordering::Acquire) != mark.count {
                return Error::new(ErrorKind::Cancelled, "the wait was interrupted");
            }
            changed.await;
        }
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
