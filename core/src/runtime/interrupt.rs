//! Ending the waits of the moment: everybody's, or those of one request. A signal handler may do so, too.

use crate::error::{Error, ErrorKind, Result};
use crate::runtime::sys::Flag;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::runtime::Handle;
use tokio::sync::Notify;

/// What ends the waits of a client in one process.
pub(crate) struct Interrupts {
    count: AtomicU64,
    /// Tells those who wait to look at the counts.
    notice: Notify,
    flag: Flag,
}

/// How often a caller had been interrupted when its call began.
#[derive(Clone)]
pub(crate) struct Since {
    all: u64,
    /// Whether its request is over, if it is one.
    request: Option<Arc<AtomicBool>>,
}

impl Interrupts {
    pub(crate) fn new() -> Result<Interrupts> {
        Ok(Interrupts { count: AtomicU64::new(0), notice: Notify::new(), flag: Flag::new()? })
    }

    /// Ends when there has been one since then, with the error that tells of it.
    pub(crate) async fn after(&self, since: &Since) -> Error {
        // The counts tell: one may have come before this began, and a notice may be of one before the call, or of another's.
        loop {
            let next = self.notice.notified();
            if since.request.as_ref().is_some_and(|over| over.load(Ordering::Acquire))
                || self.count.load(Ordering::Acquire) != since.all
            {
                return Error::new(ErrorKind::Cancelled, "the wait was interrupted");
            }
            next.await;
        }
    }

    /// Brings the flag to those who wait.
    pub(crate) fn listen(self: &Arc<Interrupts>, runtime: &Handle) {
        let weak = Arc::downgrade(self);
        let seen = move || weak.upgrade().inspect(|interrupts| interrupts.notice.notify_waiters()).is_some();
        self.flag.listen(runtime, seen);
    }

    /// For a call that begins now, and its request, if it is one.
    pub(crate) fn since(&self, request: Option<Arc<AtomicBool>>) -> Since {
        Since { all: self.count.load(Ordering::Acquire), request }
    }

    /// Ends all waits of the moment. Async-signal-safe.
    pub(crate) fn all(&self) {
        self.count.fetch_add(1, Ordering::AcqRel);
        self.raise();
    }

    /// Makes those who wait look. Async-signal-safe.
    pub(crate) fn raise(&self) {
        self.flag.raise();
    }
}

impl Drop for Interrupts {
    /// Lets the task that listens see it.
    fn drop(&mut self) {
        self.raise();
    }
}
