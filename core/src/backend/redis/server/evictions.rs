//! Keeps held locks from an LRU eviction.

use super::state::{ServerState, Session};
use crate::backend::redis::gate::Gate;
use crate::backend::redis::memory_use::{MemoryUse, Pressure};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How often a client with leases looks for evictions. The server's LRU clock has this resolution.
const EVICTION_INTERVAL: Duration = Duration::from_secs(1);

impl ServerState {
    /// Makes the client check its leases whenever the server has evicted keys, or is filling up. That keeps their keys among the most
    /// recently used, and notifies the holder of a lock that is gone. Runs for as long as the connection is in use.
    pub(super) async fn watch_evictions(&self, session: &Session) {
        let (mut last_pressure, mut due) = (Pressure::default(), Instant::now() + EVICTION_INTERVAL);
        loop {
            self.guard.gate.until(Gate::evicts).await;
            sleep_until(due).await;
            due = Instant::now() + EVICTION_INTERVAL;
            // A lost record makes all holders check at once, as soon as they may restore their locks.
            if self.client.lease_count() > 0
                && let Some(memory) = MemoryUse::read(&session.connection).await
                && !self.has_lost_record(session).await
                && memory.pressure != std::mem::replace(&mut last_pressure, memory.pressure)
            {
                if memory.has_child_process {
                    self.recreate_record(session).await;
                }
                self.client.keep_locks_in_use(memory.has_child_process.then_some(self.guard.index)).await;
            }
        }
    }
}
