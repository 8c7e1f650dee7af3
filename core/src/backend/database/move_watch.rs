//! Notices that the host of an open connection now leads to another server, as after a blue-green switch.
//!
//! The name is resolved often, which costs the server nothing. Only if it has lost the address in use, the client logs in at another. A
//! proxy moves without a change in DNS, so a SQL server is also identified on a new connection, but rarely: an account may have a limit of
//! logins. An idle client makes no checks, so that it does not keep a serverless database awake. Its next acquire waits briefly for a
//! lookup instead, as does that of a process that was frozen.

use super::grace_period::PROBE_INTERVAL;
use super::login_race::password_replaced;
use super::nodes::Candidate;
use super::{CALL_TIMEOUT, Database, DatabaseSession, DbResult, LOGIN_TIMEOUT, Node};
use crate::backend::supervisor::address_check::{self, AddressCheck, Policy};
use crate::backend::timeout::within;
use crate::net::tcp::first_success;
use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The checks pause after this long without an acquire or a lease. A job that runs every minute keeps them going.
const PAUSE_AFTER: Duration = Duration::from_secs(61);
/// A lookup is overdue after this time, which covers the interval and a login that times out.
const OVERDUE_AFTER: Duration = Duration::from_secs(31);
/// How long acquires wait for an overdue lookup, and then for the login at a new address.
const MAX_WAIT: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(3));
/// At most 12 logins an hour.
const PROXY: Policy = Policy {
    interval: (Duration::from_secs(301), Duration::from_secs(330)),
    confirmations: 3,
    is_rationed: true,
    warns: true,
};

/// Equal nodes have the empty ID.
type Destination = address_check::Destination<String>;

/// The checks of one client.
pub(super) struct MoveWatch {
    name: AddressCheck<String>,
    proxy: AddressCheck<String>,
    used_at: watch::Sender<Instant>,
    /// Until when acquires wait for the latest lookup. That is in the past once it is over.
    lookup_ends: watch::Sender<Instant>,
}

impl MoveWatch {
    pub(super) fn new(has_equal_nodes: bool) -> MoveWatch {
        let name = AddressCheck::new(Policy { confirmations: 1, warns: !has_equal_nodes, ..Policy::PROMPT });
        let now = || watch::Sender::new(Instant::now());
        MoveWatch { name, proxy: AddressCheck::new(PROXY), used_at: now(), lookup_ends: now() }
    }

    /// Resumes the checks before a lease starts, and waits for an overdue lookup, but not beyond `limit`.
    pub(super) async fn before_new_lease(&self, limit: Instant) {
        let now = Instant::now();
        self.used_at.send_replace(now);
        self.set_lookup_end(now + MAX_WAIT.0, |end| end + OVERDUE_AFTER < now);
        let mut ends = self.lookup_ends.subscribe();
        loop {
            let end = limit.min(*ends.borrow_and_update());
            if end <= Instant::now() || timeout_at(end, ends.changed()).await.is_err() {
                return;
            }
        }
    }

    fn set_lookup_end(&self, next: Instant, condition: impl FnOnce(Instant) -> bool) {
        self.lookup_ends.send_if_modified(|end| condition(*end).then(|| *end = next).is_some());
    }

    /// Lets the waiting acquires proceed.
    pub(super) fn end_lookup(&self) {
        self.lookup_ends.send_replace(Instant::now());
    }

    /// Returns when the host of `node` has moved, or its connection is broken.
    pub(super) async fn run<S: DatabaseSession>(&self, database: &Database, session: &S, node: Node) {
        let (server, checks) =
            (database.host(node).location.to_string(), Checks { database, session, node, known: Mutex::default() });
        let in_use = async || {
            if !database.setup.observer.holds_leases() {
                drop(self.used_at.subscribe().wait_for(|at| at.elapsed() < PAUSE_AFTER).await);
            }
        };
        let check_name = || async {
            in_use().await;
            let before_login = || self.set_lookup_end(Instant::now() + MAX_WAIT.1, |end| end > Instant::now());
            let found = checks.name(before_login).await;
            // If the client is about to move, the acquires wait for that too.
            if !matches!(found, Ok(Destination::Other(_))) {
                self.end_lookup();
            }
            found
        };
        let check_proxy = || async {
            in_use().await;
            checks.proxy().await
        };
        tokio::select! {
            biased;
            () = self.name.until_moved(&server, check_name) => {}
            () = self.proxy.until_moved(&server, check_proxy), if !S::HAS_EQUAL_NODES => {}
            () = checks.watch_pooler(), if !S::HAS_EQUAL_NODES => {}
        }
    }
}

/// The checks of one connection.
struct Checks<'a, S> {
    database: &'a Database,
    session: &'a S,
    node: Node,
    /// Where the name's other addresses lead. It may return only some of them at a time, which must not cost a login each time.
    known: Mutex<HashMap<Node, Destination>>,
}

impl<S: DatabaseSession> Checks<'_, S> {
    /// Returns the node in use if the name still has its address, and otherwise the name's nodes.
    async fn candidates(&self) -> Vec<Candidate> {
        let all = self.database.nodes.resolve(&self.database.url, self.node.host).await;
        if all.iter().any(|(node, _)| *node == self.node) { vec![(self.node, Ok(()))] } else { all }
    }

    async fn name(&self, before_login: impl FnOnce()) -> DbResult<Destination> {
        let candidates = self.candidates().await;
        match &candidates[0] {
            (_, Err(error)) => return Err(error.clone()),
            (node, _) if *node == self.node => return Ok(Destination::Current),
            _ => {}
        }
        if let Some(found) = candidates.iter().find_map(|(node, _)| self.known.locked().get(node).cloned()) {
            return Ok(found);
        }
        before_login();
        // The server in use may have become read-only, or be gone.
        self.compare(candidates, self.server_id().await.unwrap_or_default()).await
    }

    async fn proxy(&self) -> DbResult<Destination> {
        let current = self.server_id().await?;
        // After a password change, the checks of a few old clients would lock everybody out.
        if within(LOGIN_TIMEOUT, self.session.login_may_lock_account()).await? {
            return Ok(Destination::Current);
        }
        self.compare(self.candidates().await, current).await
    }

    async fn server_id(&self) -> DbResult<Option<String>> {
        within(self.database.abandon_after(), self.session.server_id()).await
    }

    /// Compares the first usable server among the `candidates` with the `current` one.
    async fn compare(&self, candidates: Vec<Candidate>, current: Option<String>) -> DbResult<Destination> {
        if self.database.nodes.refusal().is_some() {
            let _ = timeout(CALL_TIMEOUT / 2, password_replaced(self.database)).await;
        }
        let identify = |(node, lookup): Candidate| async move {
            lookup?;
            if S::HAS_EQUAL_NODES {
                self.database.open_stream(node).await.map(|_| (node, None))
            } else {
                self.session.server_id_at(node).await.map(|id| (node, id))
            }
        };
        let (node, id) = within(LOGIN_TIMEOUT, first_success(candidates.into_iter().map(identify))).await?;
        let found = if id.is_some() && id == current {
            Destination::Current
        } else {
            Destination::Other(id.unwrap_or_default())
        };
        self.known.locked().insert(node, found.clone());
        Ok(found)
    }

    /// Makes the leases check their locks if a pooler has changed the server of the open connection. Returns if that is unusable.
    async fn watch_pooler(&self) {
        let (observer, mut last) = (&self.database.setup.observer, None);
        loop {
            sleep(PROBE_INTERVAL).await;
            if !observer.holds_leases() {
                continue;
            }
            match timeout(self.database.abandon_after(), self.session.server_id()).await {
                Ok(Ok(id)) if id != last => {
                    last = id;
                    self.database.server_changed();
                }
                // If the machine has vanished, the leases' own requests find the next one.
                Err(_) => self.database.server_changed(),
                Ok(Err(error)) if error.code.is_empty() => return,
                _ => {}
            }
        }
    }
}
