//! Refuses to create a key that a full cache would evict before its time, such as a finished job's result or a sold-out counter.

use super::state::ServerState;
use crate::backend::redis::{gate::Gate, memory_use::MemoryUse};
use crate::error::backend::BackendError;
use std::time::Duration;
use tokio::time::Instant;

/// How long one reading of the server's memory is used.
const READING_LIFETIME: Duration = Duration::from_secs(1);

impl ServerState {
    /// See [`Values::check_retention`](crate::backend::interface::Values::check_retention). A server that does not answer passes.
    pub(super) async fn check_retention(&self, lifetime: Option<Duration>) -> Result<(), BackendError> {
        let gate = &self.guard.gate;
        if self.settings.restart_guard == Some(false) || gate.read(|gate| gate.layout().is_some() && !gate.evicts()) {
            return Ok(());
        }
        let Ok((session, _)) = self.identified_session().await else { return Ok(()) };
        if !gate.read(Gate::evicts) {
            return Ok(());
        }
        let mut latest = self.latest_memory_use.lock().await;
        if latest.as_ref().is_none_or(|(read_at, _)| read_at.elapsed() >= READING_LIFETIME) {
            let deadline = Instant::now() + self.timeouts.request();
            let memory = self.process.timeout_at(deadline, MemoryUse::read(&session.connection)).await;
            *latest = Some((Instant::now(), memory.flatten().unwrap_or_default()));
        }
        let retention = latest.as_ref().and_then(|(_, memory)| memory.retention(lifetime.is_some()));
        match retention {
            Some(retention) if lifetime.is_none_or(|lifetime| lifetime > retention) => {
                Err(refusal(retention, lifetime))
            }
            _ => Ok(()),
        }
    }
}

fn refusal(retention: Duration, lifetime: Option<Duration>) -> BackendError {
    let lifetime = lifetime.map_or("permanently".to_owned(), |lifetime| format!("for {:.0} s", lifetime.as_secs_f64()));
    BackendError::refused(format!(
        "the server is a full cache that evicts unused keys after about {:.0} s, but this one must be kept {lifetime}: use a server with \
         maxmemory-policy noeviction, raise maxmemory, keep the key for less time, or set restart_guard to false if repeated work does no harm",
        retention.as_secs_f64()
    ))
}
