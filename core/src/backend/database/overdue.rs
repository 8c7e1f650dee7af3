//! Tracks the operations that have timed out on a node that still answers. They go on during a
//! [health check](crate::backend::supervisor::health_check). An operation on a node that answers nothing is abandoned instead.

use crate::runtime::sync::Locked;
use crate::runtime::wait_group::{WaitGroup, WaitGuard};
use std::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The operations of one connection that are overdue and still running.
#[derive(Default)]
pub(super) struct Overdue {
    pub operations: WaitGroup,
    pub added: Notify,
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
}
