//! Refuses locks on a server that is not [suitable](crate::backend::redis::suitability), and keeps held locks from an LRU eviction.

use super::state::{Inner, Session};
use crate::backend::redis::{info, script::Call};
use crate::error::backend::BackendError;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How often a client with leases looks for evictions. The server's LRU clock has this resolution.
const EVICTION_INTERVAL: Duration = Duration::from_secs(1);
/// A client with many leases waits this long for each, which bounds its checks to 1000 a second.
const INTERVAL_PER_LEASE: Duration = Duration::from_millis(1);

impl Inner {
    /// Whether `call` needs the checks below.
    pub(super) fn doubts_server(&self, call: &Call) -> bool {
        call.needs_safe_server && !self.guard.suitability.is_accepted()
    }

    /// Fails before an acquire is sent to a server that is known to be unsuitable, unless its settings have been corrected since.
    pub(super) async fn refuse_early(&self, session: &Session, deadline: Instant) -> Result<(), BackendError> {
        if self.guard.suitability.check().is_err() {
            drop(timeout_at(deadline, self.guard.read_info(&session.connection)).await);
        }
        self.guard.suitability.check()
    }

    /// Fails after the reply to an acquire that was sent beside the first INFO, which saves a new client a round trip.
    pub(super) async fn refuse_late(&self, deadline: Instant) -> Result<(), BackendError> {
        let suitability = &self.guard.suitability;
        let known = timeout_at(deadline, suitability.until_known()).await;
        known.map_err(|_| BackendError::outcome_unknown("the server does not answer INFO"))?;
        suitability.check().map_err(|error| BackendError { maybe_applied: true, ..error })
    }

    /// Makes the client check its leases whenever the server has evicted keys, or is filling up. That keeps their keys among the most
    /// recently used, and notifies the holder of a lock that is gone. Runs for as long as the connection is in use.
    pub(super) async fn watch_evictions(&self, session: &Session) {
        let mut last_pressure = (0, 0);
        loop {
            self.guard.suitability.until_evicting().await;
            sleep(EVICTION_INTERVAL.max(INTERVAL_PER_LEASE * self.client.lease_count())).await;
            // A lost record makes the holders check too, once they may restore their locks.
            if self.client.lease_count() > 0
                && let Some(pressure) = info::memory_pressure(&session.connection).await
                && !self.has_lost_record(session).await
                && pressure != std::mem::replace(&mut last_pressure, pressure)
            {
                self.client.server_changed();
            }
        }
    }
}
