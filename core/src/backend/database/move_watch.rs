//! Notices that the host of an open connection now leads to another server, as after a blue-green switch.
//!
//! A SQL server is identified on a new connection, which also reveals a proxy that has moved. The members of etcd and ZooKeeper are
//! equal, so there it is enough that the name still has the member's address. An idle client makes no checks, so that it does not keep a
//! serverless database awake. Its next acquire waits for one instead, as does that of a process that was frozen.

use super::login_race::password_replaced;
use super::{CALL_TIMEOUT, Database, DatabaseSession, DbResult, LOGIN_TIMEOUT, Node};
use crate::backend::supervisor::address_check::{AddressCheck, Destination};
use crate::error::backend::BackendError;
use crate::net::tcp::first_success;
use crate::runtime::sync::Locked;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// The checks pause after this long without an acquire or a lease. A job that runs every minute keeps them going.
const PAUSE_AFTER: Duration = Duration::from_secs(61);
/// A check is overdue after this time, which covers the interval and a login that times out.
const OVERDUE_AFTER: Duration = Duration::from_secs(31);
/// How long an acquire waits for an overdue check. A pooler that is full keeps the extra connection waiting.
const MAX_WAIT: Duration = Duration::from_secs(3);

/// The checks of one connection.
pub(super) struct MoveWatch {
    node: Node,
    used_at: watch::Sender<Instant>,
    checked_at: watch::Sender<Instant>,
    /// The server of the open connection at the last check. A pooler can change it.
    server_id: Mutex<Option<String>>,
}

fn is_recent(checked_at: &Instant) -> bool {
    checked_at.elapsed() < OVERDUE_AFTER
}

impl MoveWatch {
    pub(super) fn new(node: Node) -> MoveWatch {
        let now = || watch::Sender::new(Instant::now());
        MoveWatch { node, used_at: now(), checked_at: now(), server_id: Mutex::default() }
    }

    /// Resumes the checks before a lease starts, and waits for one that is overdue.
    pub(super) async fn before_new_lease(&self) {
        self.used_at.send_replace(Instant::now());
        let _ = timeout(MAX_WAIT, async { drop(self.checked_at.subscribe().wait_for(is_recent).await) }).await;
    }

    /// Lets the waiting callers proceed.
    pub(super) fn end_check(&self) {
        self.checked_at.send_replace(Instant::now());
    }

    /// Returns when the host has moved, or the connection is broken.
    pub(super) async fn run(&self, database: &Database, session: &impl DatabaseSession) {
        let (checks, must_reconnect) = (AddressCheck::default(), Notify::new());
        let server = database.host(self.node).location.to_string();
        let check = || async {
            if !database.setup.observer.holds_leases() {
                drop(self.used_at.subscribe().wait_for(|at| at.elapsed() < PAUSE_AFTER).await);
            }
            let Some(outcome) = self.check(database, session).await else {
                must_reconnect.notify_one();
                return std::future::pending().await;
            };
            self.end_check();
            outcome
        };
        tokio::select! {
            () = checks.until_moved(&server, check) => {}
            () = must_reconnect.notified() => {}
        }
    }

    /// Returns `None` if the client must reconnect without further confirmation.
    async fn check<S: DatabaseSession>(
        &self,
        database: &Database,
        session: &S,
    ) -> Option<DbResult<Destination<String>>> {
        let (is_on_time, limit) = (is_recent(&self.checked_at.borrow()), database.abandon_after());
        let current = match timeout(limit, session.server_id()).await {
            Ok(Ok(current)) => current,
            Ok(Err(error)) => return (!error.code.is_empty()).then_some(Err(error)),
            // A firewall may have dropped a connection that was idle.
            Err(_) => return is_on_time.then(|| Err(BackendError::timed_out(limit))),
        };
        if std::mem::replace(&mut *self.server_id.locked(), current.clone()) != current {
            database.setup.observer.server_changed();
        }
        let found = timeout(LOGIN_TIMEOUT, self.destination(database, session, current)).await;
        match found.unwrap_or_else(|_| Err(BackendError::timed_out(LOGIN_TIMEOUT))) {
            // An overdue check has callers waiting. On equal nodes, waiters keep their positions through a reconnect.
            Ok(Destination::Other(_)) if !is_on_time || S::HAS_EQUAL_NODES => None,
            outcome => Some(outcome),
        }
    }

    async fn destination<S: DatabaseSession>(
        &self,
        database: &Database,
        session: &S,
        current: Option<String>,
    ) -> DbResult<Destination<String>> {
        let mut candidates = database.nodes.resolve(&database.url, self.node.host).await;
        if candidates.iter().any(|(node, _)| *node == self.node) {
            // After a password change, the checks of a few old clients would lock everybody out.
            if S::HAS_EQUAL_NODES || session.login_may_lock_account().await? {
                return Ok(Destination::Current);
            }
            candidates = vec![(self.node, Ok(()))];
        }
        if database.nodes.refusal().is_some() {
            let _ = timeout(CALL_TIMEOUT / 2, password_replaced(database)).await;
        }
        let identify = |(node, lookup): (Node, DbResult<()>)| async move {
            lookup?;
            if S::HAS_EQUAL_NODES {
                database.open_stream(node).await.map(|_| None)
            } else {
                session.server_id_at(node).await
            }
        };
        let found = first_success(candidates.into_iter().map(identify)).await?;
        Ok(if found.is_some() && found == current {
            Destination::Current
        } else {
            Destination::Other(found.unwrap_or_default())
        })
    }
}
