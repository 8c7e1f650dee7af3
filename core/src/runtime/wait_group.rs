//! What has been begun in the background, and is to end before whoever has begun it does.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct WaitGroup(Arc<Count>);

#[derive(Default)]
struct Count {
    now: AtomicUsize,
    none: Notify,
}

/// One of it, as long as this lives.
pub(crate) struct WaitGuard(Arc<Count>);

impl WaitGroup {
    pub(crate) fn begin(&self) -> WaitGuard {
        self.0.now.fetch_add(1, Ordering::AcqRel);
        WaitGuard(self.0.clone())
    }

    pub(crate) fn count(&self) -> usize {
        self.0.now.load(Ordering::Acquire)
    }

    /// Ends when nothing of it is left.
    pub(crate) async fn over(&self) {
        loop {
            let none = self.0.none.notified();
            if self.count() == 0 {
                return;
            }
            none.await;
        }
    }
}

impl Drop for WaitGuard {
    fn drop(&mut self) {
        if self.0.now.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.none.notify_waiters();
        }
    }
}
