//! The restart guard's work on a connection: finding out when a restarted server accepts writes, and keeping its roster.

use super::state::{ServerState, Session};
use crate::backend::redis::{connection::HANDSHAKE_TIMEOUT, gate::Gate, script::Call};
use redis::aio::MultiplexedConnection;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The shortest and the longest delay between probes. In between it is a twentieth of the time waited so far.
const PROBE_DELAY: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

impl ServerState {
    /// Runs for as long as the connection is in use.
    pub(super) async fn run_restart_guard(&self, Session { connection, health, .. }: &Session) {
        let grace = async {
            loop {
                self.guard.gate.until(Gate::awaits_write).await;
                let late = self.await_writes(connection).await;
                self.guard.on_writable(late);
                self.lengthen_recorded_grace(&health.record);
            }
        };
        tokio::select! {
            biased;
            () = grace => {}
            () = self.guard.maintain_roster(connection, self.address(), || self.demotion.noticed.notify_one()) => {}
        }
    }

    /// Waits until the server is not loading, not a replica, and its cluster is up. Returns whether that took more than one probe.
    async fn await_writes(&self, connection: &MultiplexedConnection) -> bool {
        let (probe, started) = (Call::command("DEL", &[&self.guard.probe_key()]).in_background(), Instant::now());
        let mut late = false;
        loop {
            match self.run(&probe).await {
                Err(error) if error.is_temporary() => self.guard.on_write_rejected(error),
                Err(error) if error.code.is_empty() => {}
                // Any other error, such as a redirect, comes from a server that is ready.
                _ if !self.guard.must_identify_again(late) => return late,
                // The server may have been promoted meanwhile, and can now answer the queries that it rejected before.
                _ => {
                    let identify = self.guard.identify(connection, &self.route, self.address());
                    if let Ok(Ok(standing)) = timeout(HANDSHAKE_TIMEOUT, identify).await {
                        self.guard.on_connected(standing, self.address());
                        return true;
                    }
                }
            }
            late = true;
            sleep((started.elapsed() / 20).clamp(PROBE_DELAY.0, PROBE_DELAY.1)).await;
        }
    }
}
