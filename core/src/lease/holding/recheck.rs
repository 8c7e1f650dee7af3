//! Makes all of a client's watchdogs check their locks immediately, instead of at their next renewal.
//!
//! If one lock has disappeared early, others may have too: the server's clock was set forward, or it has lost its data.

use crate::runtime::clock::Moment;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// Missing locks trigger a recheck at most this often.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(in crate::lease) struct RecheckSignal {
    /// A [`Moment`]. Leases that were last checked before it must be checked again.
    requested_at: AtomicU64,
    pub requested: Notify,
}

impl RecheckSignal {
    /// Reports that a request sent at `sent` found a lease's lock missing.
    pub(in crate::lease) fn lock_missing(&self, sent: Moment) {
        let if_due = |last: u64| (sent.since(Moment(last)) > MIN_INTERVAL).then_some(sent.0);
        if self.requested_at.try_update(Ordering::AcqRel, Ordering::Acquire, if_due).is_ok() {
            self.requested.notify_waiters();
        }
    }

    /// Reports a restart, a failover or evictions. This is never throttled, because holders have only a short grace period to restore their locks.
    pub(in crate::lease) fn server_changed(&self, at: Moment) {
        self.requested_at.fetch_max(at.0, Ordering::AcqRel);
        self.requested.notify_waiters();
    }

    pub(super) fn requested_at(&self) -> Moment {
        Moment(self.requested_at.load(Ordering::Acquire))
    }
}
