//! What is known about the waiters of one held lock.

use crate::error::Error;
use tokio::sync::{Notify, watch};

#[derive(Clone, Default)]
pub(in crate::lease) enum Finding {
    /// The first check has not ended.
    #[default]
    Pending,
    /// No waiter has been seen.
    NoWaiter,
    Wanted,
    /// The client cannot see waiters.
    Unobservable(Error),
}

impl Finding {
    pub(in crate::lease) fn is_final(&self) -> bool {
        matches!(self, Finding::Wanted | Finding::Unobservable(_))
    }
}

/// Connects a lock's watch with the program, and with the servers' announcements.
#[derive(Default)]
pub(in crate::lease) struct Signal {
    finding: watch::Sender<Finding>,
    /// Makes the watch check the servers now.
    pub(super) recheck: Notify,
}

impl Signal {
    /// Records a finding, unless an earlier one is final.
    pub(super) fn record(&self, next: Finding) {
        self.finding.send_if_modified(|current| {
            let changes = !current.is_final() && (next.is_final() || matches!(current, Finding::Pending));
            if changes {
                *current = next;
            }
            changes
        });
    }

    pub(in crate::lease) fn finding(&self) -> Finding {
        self.finding.borrow().clone()
    }

    pub(in crate::lease) async fn wait_for(&self, condition: fn(&Finding) -> bool) {
        let _ = self.finding.subscribe().wait_for(condition).await;
    }
}
