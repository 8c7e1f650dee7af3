//! Keeps held locks from an LRU eviction.

use super::state::{Inner, Session};
use crate::backend::redis::{gate::Gate, info};
use std::time::Duration;
use tokio::time::sleep;

/// How often a client with leases looks for evictions. The server's LRU clock has this resolution.
const EVICTION_INTERVAL: Duration = Duration::from_secs(1);
/// A client with many leases waits this long for each, which bounds its checks to 1000 a second.
const INTERVAL_PER_LEASE: Duration = Duration::from_millis(1);

impl Inner {
    /// Makes the client check its leases whenever the server has evicted keys, or is filling up. That keeps their keys among the most
    /// recently used, and notifies the holder of a lock that is gone. Runs for as long as the connection is in use.
    pub(super) async fn watch_evictions(&self, session: &Session) {
        let mut last_pressure = (0, 0);
        loop {
            self.guard.gate.until(Gate::evicts).await;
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
