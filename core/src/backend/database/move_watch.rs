//! Notices that the host of an open connection now leads to another server, as after a blue-green switch.
//!
//! A SQL server is identified on a new connection, which also reveals a proxy that has moved. The members of etcd and ZooKeeper are
//! equal, so there it is enough that the name still has the member's address. An idle client makes no checks, so that it does not keep a
//! serverless database awake. Its next call waits for one instead.

use super::{Database, DatabaseSession, DbResult, LOGIN_TIMEOUT, Node};
use crate::backend::address_check::{AddressCheck, Destination};
use crate::error::backend::BackendError;
use crate::net::tcp::first_success;
use crate::runtime::sync::Locked;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// The checks pause after this long without a call or a lease. A job that runs every minute keeps them going.
const PAUSE_AFTER: Duration = Duration::from_secs(65);

/// The checks of one connection.
pub(super) struct MoveWatch {
    node: Node,
    /// `None` while the checks are paused.
    last_call: Mutex<Option<Instant>>,
    resume: Notify,
}

impl MoveWatch {
    pub(super) fn new(node: Node) -> MoveWatch {
        MoveWatch { node, last_call: Mutex::new(Some(Instant::now())), resume: Notify::new() }
    }

    /// Records a call, and returns whether it may use the connection now. If not, a check starts.
    pub(super) fn admit_call(&self) -> bool {
        let is_checked = self.last_call.locked().as_mut().map(|at| *at = Instant::now()).is_some();
        if !is_checked {
            self.resume.notify_waiters();
        }
        is_checked
    }

    /// Returns when the host has moved, or the connection is broken. Calls `on_resume` when the calls that had to wait may proceed.
    pub(super) async fn run(&self, database: &Database, session: &impl DatabaseSession, on_resume: impl Fn()) {
        let (checks, broken) = (AddressCheck::default(), Notify::new());
        let server = database.host(self.node).location.to_string();
        let check = || async {
            // Behind a pooler, the open connection may have moved too.
            let limit = database.abandon_after();
            let current = timeout(limit, session.server_id()).await.map_err(|_| BackendError::timed_out(limit))?;
            if current.as_ref().is_err_and(|error| error.code.is_empty()) {
                broken.notify_one();
            }
            let destination = timeout(2 * LOGIN_TIMEOUT, self.destination(database, session, current?)).await;
            destination.map_err(|_| BackendError::timed_out(2 * LOGIN_TIMEOUT))?
        };
        loop {
            let called = self.resume.notified();
            tokio::select! {
                () = checks.until_moved(&server, &check) => return,
                () = broken.notified() => return,
                () = self.pause_when_idle(database) => called.await,
            }
            // An idle client loses nothing by reconnecting, so it needs no confirmation.
            if matches!(check().await, Ok(Destination::Other(_))) {
                return;
            }
            *self.last_call.locked() = Some(Instant::now());
            on_resume();
        }
    }

    async fn pause_when_idle(&self, database: &Database) {
        let is_old = |at: &mut Instant| at.elapsed() >= PAUSE_AFTER;
        while database.setup.observer.holds_leases() || self.last_call.locked().take_if(is_old).is_none() {
            sleep(PAUSE_AFTER / 10).await;
        }
    }

    async fn destination(
        &self,
        database: &Database,
        session: &impl DatabaseSession,
        current: Option<String>,
    ) -> DbResult<Destination<Option<String>>> {
        let mut candidates = database.nodes.resolve(&database.url, self.node.host).await;
        if candidates.iter().any(|(node, _)| *node == self.node) {
            if current.is_none() {
                return Ok(Destination::Current);
            }
            candidates = vec![(self.node, Ok(()))];
        }
        let has_id = current.is_some();
        let identify = |(node, lookup): (Node, DbResult<()>)| async move {
            lookup?;
            if has_id { session.server_id_at(node).await } else { database.open_stream(node).await.map(|_| None) }
        };
        let found = first_success(candidates.into_iter().map(identify)).await?;
        Ok(if has_id && found == current { Destination::Current } else { Destination::Other(found) })
    }
}
