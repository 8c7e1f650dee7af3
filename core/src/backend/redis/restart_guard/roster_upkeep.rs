//! Keeps the [roster](super::roster) on one server of a quorum up to date.

use super::guard::RestartGuard;
use super::roster::{self, Roster};
use crate::error::backend::BackendError;
use crate::options::Role;
use redis::aio::MultiplexedConnection;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The timeout for recording a promotion, and the delay after a failed roster update.
pub(super) const BOOKKEEPING_TIME: Duration = Duration::from_secs(1);

impl RestartGuard {
    pub(super) async fn read_roster(&self, connection: &MultiplexedConnection) -> Result<Roster, BackendError> {
        Roster::read(connection, &roster::key(&self.prefix, self.members.count)).await
    }

    /// Keeps this server's roster up to date, and never returns. Calls `reconnect` when the address may lead to another server by now.
    pub(crate) async fn maintain_roster(&self, connection: &MultiplexedConnection, server: &str, reconnect: impl Fn()) {
        if self.members.role == Role::Pinger {
            // The last server to answer may show that a URL is wrong.
            let _ = timeout(BOOKKEEPING_TIME, self.members.all_contacted()).await;
        }
        // Read the roster often enough to notice a replacement well before other clients trust the new server.
        let interval = self.members.young_period / 4;
        let (mut changes, mut due) = (self.members.changes.subscribe(), Instant::now() + interval);
        while self.members.uses_rosters()
            && self.members.role.sets_up_servers()
            && self.members.was_identified(self.index)
        {
            changes.mark_unchanged();
            if self.members.take_superseded(self.index) {
                reconnect();
            }
            let is_due = Instant::now() >= due;
            if is_due {
                due = Instant::now() + interval;
            }
            match self.update_roster(connection, is_due).await {
                Ok(()) => drop(timeout_at(due, changes.changed()).await),
                Err(error) if error.permanent => {
                    self.warn_degraded(&error, roster::UNAVAILABLE, server);
                    break;
                }
                Err(_) => sleep(BOOKKEEPING_TIME).await,
            }
        }
        std::future::pending().await
    }

    async fn update_roster(&self, connection: &MultiplexedConnection, is_due: bool) -> Result<(), BackendError> {
        if !is_due && self.members.next_roster(self.index).is_none() {
            return Ok(());
        }
        // Other clients may have changed the roster since the last read.
        self.members.set_roster(self.index, self.read_roster(connection).await?);
        if let Some(next) = self.members.next_roster(self.index) {
            next.write(connection, &roster::key(&self.prefix, self.members.count)).await?;
            self.members.set_roster(self.index, next);
        }
        Ok(())
    }
}
