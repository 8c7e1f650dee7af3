//! Opens the next connection while an operation on the current one is overdue. Whichever finishes first is kept.
//!
//! If one node is slow, the login at another wins. If the whole cluster is slow, the operation usually wins. A reconnect would then lose
//! the operation's progress, and add writes to the cluster's load. An operation on a node that answers nothing is abandoned instead.

use crate::runtime::sync::Locked;
use crate::runtime::wait_group::{WaitGroup, WaitGuard};
use futures_util::future::{self, BoxFuture, FutureExt};
use std::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The operations of one connection that are overdue and still running.
#[derive(Default)]
pub(super) struct Overdue {
    operations: WaitGroup,
    added: Notify,
    /// When the node last answered a probe.
    responsive_at: Mutex<Option<Instant>>,
}

impl Overdue {
    pub(super) fn mark_responsive(&self) {
        *self.responsive_at.locked() = Some(Instant::now());
    }

    pub(super) fn was_responsive_since(&self, moment: Instant) -> bool {
        self.responsive_at.locked().is_some_and(|at| at > moment)
    }

    pub(super) fn add(&self) -> WaitGuard {
        let guard = self.operations.enter();
        self.added.notify_one();
        guard
    }

    /// Logs in whenever an operation is overdue, and cancels the login when none is. Returns when a login has ended.
    ///
    /// The login stays in `pending`, so that it continues if the connection ends first.
    pub(super) async fn race<'a, T: Send + 'a>(
        &self,
        pending: &mut Option<BoxFuture<'a, T>>,
        log_in: impl Fn() -> BoxFuture<'a, T>,
    ) {
        loop {
            while self.operations.count() == 0 {
                self.added.notified().await;
            }
            tokio::select! {
                outcome = pending.insert(log_in()) => return *pending = Some(future::ready(outcome).boxed()),
                () = self.operations.wait() => *pending = None,
            }
        }
    }
}
