//! The restart guard of one server: identifies it on each new connection, and tracks its grace period.

use super::age::Age;
use super::members::{Identity, Members};
use super::roster::{self, Roster};
use crate::backend::checks::Verdict;
use crate::backend::redis::checks::{self, EVICTS};
use crate::backend::redis::connection::dial::Route;
use crate::backend::redis::errors::CLUSTER_NODES_AS_QUORUM;
use crate::backend::redis::info::{self, Info, RunId};
use crate::backend::redis::suitability::Suitability;
use crate::backend::{request::Repair, vote::Vote};
use crate::error::backend::BackendError;
use crate::net::risks::{Check, Risk, Risks};
use crate::net::{tcp, url::Address};
use crate::options::{ClientSettings, Role};
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::events;
use crate::runtime::sync::Locked;
use futures_util::future::OptionFuture;
use redis::aio::MultiplexedConnection;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(2);
const IN_GRACE_PERIOD: &str = "grace period after a restart or failover: previous holders restore their locks first";
const LACKS_INFO: Risk = Risk::new(
    Check::RestartDetection,
    "cannot detect restarts of the server: if it restarts without its data, two clients may hold the same lock; allow INFO",
    "allow INFO",
    "the user can read the server's statistics",
).fenced();
const CANNOT_RECORD_PROMOTION: Risk = Risk::new(
    Check::RestartDetection,
    "cannot record when the server was promoted: the restart guard starts again on each connection",
    "allow all keys under the key prefix",
    "the user can take and break every lock with that prefix",
)
.fenced();
/// The timeout for recording a promotion, and the delay after a failed roster update.
const BOOKKEEPING_TIME: Duration = Duration::from_secs(1);

/// What one client knows about one server's restarts and failovers.
pub(crate) struct RestartGuard {
    /// The server's index among the client's servers.
    index: usize,
    members: Arc<Members>,
    prefix: String,
    restarted_at: AtomicU64,
    grace: Mutex<Grace>,
    /// Notified when `grace` becomes pending.
    grace_pending: Notify,
    is_cluster: AtomicBool,
    on_change: Arc<dyn Fn() + Send + Sync>,
    holders_notified: AtomicBool,
    risks: Arc<Risks>,
    pub suitability: Suitability,
}

enum Grace {
    /// The grace period has not begun, because the server has not accepted a write yet. Acquires fail with this error.
    Pending(BackendError),
    Since(Moment),
}

/// The result of identifying a server on a new connection. It takes effect in [`RestartGuard::on_connected`].
pub(crate) struct Identification {
    pub run: Option<RunId>,
    /// It is empty if the server does not identify itself.
    pub info: Info,
    /// Keeps the client's other URLs off this server. It must live as long as the connection.
    pub reservation: Option<Arc<()>>,
    identity: Option<Identity>,
    /// Why the server cannot accept writes yet, if a request has revealed that.
    write_error: Option<BackendError>,
}

impl RestartGuard {
    /// `on_change` is called when holders should restore their locks.
    pub(crate) fn new(
        settings: &ClientSettings,
        index: usize,
        members: Arc<Members>,
        risks: Arc<Risks>,
        on_change: Arc<dyn Fn() + Send + Sync>,
    ) -> RestartGuard {
        RestartGuard {
            index,
            members,
            prefix: settings.prefix.clone(),
            restarted_at: AtomicU64::new(0),
            grace: Mutex::new(Grace::Since(Moment(0))),
            grace_pending: Notify::new(),
            is_cluster: AtomicBool::new(false),
            on_change,
            holders_notified: AtomicBool::new(true),
            risks,
            suitability: Suitability::new(settings),
        }
    }

    /// Marks the server as one that has just replaced another, and may lack the most recent locks.
    pub(crate) fn on_failover(&self) {
        self.record_restart(BackendError::not_sent(IN_GRACE_PERIOD));
    }

    /// Lets holders restore the locks that they find missing.
    pub(crate) fn on_eviction(&self) {
        self.restarted_at.store(SystemClock.now().0, Ordering::Release);
    }

    fn record_restart(&self, reason: BackendError) {
        *self.grace.locked() = Grace::Pending(reason);
        self.restarted_at.store(SystemClock.now().0, Ordering::Release);
        self.holders_notified.store(false, Ordering::Release);
        self.grace_pending.notify_waiters();
    }

    /// A server that is loading has restarted, and a replica may be promoted without the latest locks. Both get a grace period.
    pub(crate) fn on_error(&self, error: &BackendError) {
        if error.is_from_replica() {
            self.members.on_replica_detected(self.index);
        }
        if (error.is_from_replica() || error.code == "LOADING") && matches!(*self.grace.locked(), Grace::Since(_)) {
            self.record_restart(BackendError { maybe_applied: false, script_aborted: false, ..error.clone() });
        }
    }

    /// Waits until a grace period is pending. The caller then probes the server until it accepts writes.
    pub(crate) async fn wait_for_pending_grace(&self) {
        loop {
            let notified = self.grace_pending.notified();
            if matches!(*self.grace.locked(), Grace::Pending(_)) {
                return;
            }
            notified.await;
        }
    }

    /// A key that never exists. Deleting it shows whether the server accepts writes.
    pub(crate) fn probe_key(&self) -> String {
        format!("{}boot:probe", self.prefix)
    }

    /// Records that the server has temporarily rejected a write.
    pub(crate) fn on_write_rejected(&self, error: BackendError) {
        *self.grace.locked() = Grace::Pending(BackendError { maybe_applied: false, ..error });
    }

    /// Whether the server must be identified again, now that it accepts writes. `late` means that it rejected the first probe.
    pub(crate) fn must_identify_again(&self, late: bool) -> bool {
        self.members.guarded
            && (late || matches!(&*self.grace.locked(), Grace::Pending(reason) if reason.is_temporary()))
    }

    /// Begins the grace period. If `late`, holders are notified again, because they may have tried to restore their locks too early.
    pub(crate) fn on_writable(&self, late: bool) {
        let now = SystemClock.now();
        *self.grace.locked() = Grace::Since(now);
        if late {
            self.restarted_at.store(now.0, Ordering::Release);
            self.holders_notified.store(false, Ordering::Release);
        }
        self.notify_holders();
    }

    pub(crate) fn record_cluster_mode(&self, info: &Info) {
        self.is_cluster.store(info.is_cluster, Ordering::Relaxed);
    }

    /// Whether the server has reported that it is a cluster node.
    pub(crate) fn is_cluster(&self) -> bool {
        self.is_cluster.load(Ordering::Relaxed)
    }

    /// Whether the server must be identified before a new connection is used. Otherwise the first request does not wait for that.
    pub(crate) fn must_identify_first(&self) -> bool {
        self.members.guarded
            || self.members.is_quorum()
            || self.restarted_at().0 != 0
            || self.members.was_identified(self.index)
    }

    /// Identifies the server on a new connection, which was opened through `route`. The caller must keep polling the connection's driver.
    pub(crate) async fn identify(
        &self,
        connection: &MultiplexedConnection,
        route: &Route,
        server: &str,
    ) -> Result<Identification, BackendError> {
        let roster = OptionFuture::from(self.members.uses_rosters().then(|| self.read_roster(connection)));
        let smaller = (self.members.role == Role::Pinger && self.members.uses_rosters())
            .then_some(async { Roster::read(connection, &roster::key(&self.prefix, self.members.count - 1)).await });
        let info = async { Ok(info::confirm_cluster(self.read_info(connection).await?, connection).await) };
        let (info, roster, smaller): (Result<_, BackendError>, _, _) =
            tokio::join!(biased; info, roster, OptionFuture::from(smaller));
        let info = match info {
            Ok(info) if !info.run_id.is_empty() => info,
            Ok(_) => return self.unidentified("the server does not report its uptime", server),
            Err(error) if error.code.is_empty() || error.is_temporary() => return Err(error),
            Err(BackendError { cause, .. }) => return self.unidentified(&cause, server),
        };
        self.validate(&info, server)?;
        let reservation = Some(self.members.reserve(self.index, &info.run_id)?);
        let uptime = Age::now(info.uptime);
        let (mut primary_age, mut write_error) = (uptime, None);
        if (self.members.guarded || route.sentinels.lack_failover_time()) && info.was_promoted() {
            primary_age = match timeout(BOOKKEEPING_TIME, self.since_promotion(&info, connection, route)).await {
                Ok(Ok(age)) => {
                    if route.sentinels.lack_failover_time() {
                        route.sentinels.record_promotion(age);
                    }
                    Age::now(age)
                }
                Ok(Err(error)) => {
                    self.warn_degraded(&error, CANNOT_RECORD_PROMOTION, server);
                    write_error = Some(error).filter(BackendError::is_temporary);
                    Age::now(Duration::ZERO)
                }
                Err(_) => Age::now(Duration::ZERO),
            };
        }
        let roster = match roster {
            Some(Ok(roster)) => Some(roster.owned_by(&info.run_id)),
            Some(Err(error)) if error.code.is_empty() => return Err(error),
            Some(Err(error)) => {
                self.warn_degraded(&error, roster::UNAVAILABLE, server);
                write_error = write_error.or(Some(error).filter(BackendError::is_temporary));
                None
            }
            None => None,
        };
        // So far, this server has only been used with one URL fewer.
        if roster.as_ref().is_some_and(|it| it.entries.is_empty())
            && let Some(Ok(smaller)) = smaller
            && !smaller.owned_by(&info.run_id).entries.is_empty()
        {
            self.members.distrust_urls();
        }
        let run = Some(RunId::of(&info));
        Ok(Identification {
            run,
            reservation,
            identity: Some(Identity {
                run: info.run_id.clone(),
                database: route.address.db,
                uptime,
                primary_age,
                roster,
            }),
            info,
            write_error,
        })
    }

    /// Reads INFO in one round trip, and records whether the server is suitable for locks.
    pub(crate) async fn read_info(&self, connection: &MultiplexedConnection) -> Result<Info, BackendError> {
        let info = info::fetch(connection).await;
        match &info {
            Ok(info) => self.suitability.record(info),
            Err(error) if !error.code.is_empty() => self.suitability.record_rejected_info(),
            Err(_) => {}
        }
        info
    }

    async fn since_promotion(
        &self,
        info: &Info,
        connection: &MultiplexedConnection,
        route: &Route,
    ) -> Result<Duration, BackendError> {
        let records = self.members.role != Role::Observer;
        match info.since_promotion(connection, &self.prefix, records).await {
            // In a cluster, another node may own the key that records the promotion.
            Err(BackendError { redirect: Some(to), .. }) => {
                let location = route.address.location.announced_node(&to.host, to.port);
                let (owner, driver) =
                    route.for_address(Address { location, ..route.address.clone() }).dial_dedicated().await?;
                // The driver ends when the connection is dropped.
                route.process.spawn(driver);
                info.since_promotion(&owner, &self.prefix, records).await
            }
            result => result,
        }
    }

    /// Rejects a server that this client cannot use, and warns if it may evict locks.
    fn validate(&self, info: &Info, server: &str) -> Result<(), BackendError> {
        self.risks.remove(server, LACKS_INFO);
        match &info.eviction_policy {
            Some(policy) if self.risks.add(server, EVICTS, policy) => {
                let message = EVICTS.message;
                events::warn!(server, maxmemory_policy = policy, "{message}")
            }
            Some(_) => {}
            None => self.risks.remove(server, EVICTS),
        }
        if info.is_cluster && self.members.is_quorum() {
            return Err(BackendError::refused(CLUSTER_NODES_AS_QUORUM));
        }
        self.record_cluster_mode(info);
        Ok(())
    }

    /// Handles a server that does not allow `INFO`, or reports no run ID.
    fn unidentified(&self, cause: &str, server: &str) -> Result<Identification, BackendError> {
        if self.members.strict {
            return Err(BackendError::refused(format!("restart_guard needs INFO (ACL permission +info), but {cause}")));
        }
        self.risks.warn(server, LACKS_INFO, cause);
        Ok(Identification { run: None, info: Info::default(), reservation: None, identity: None, write_error: None })
    }

    /// Warns about a permanent error that weakens the guard.
    fn warn_degraded(&self, error: &BackendError, risk: Risk, server: &str) {
        if error.permanent {
            self.risks.warn(server, risk, &error.cause);
        }
    }

    /// Records that requests now go to the identified server.
    pub(crate) fn on_connected(&self, identification: Identification, server: &str) {
        if self.members.on_connected(self.index, identification.identity) {
            events::info!(server, "the server restarted or was replaced");
            self.on_failover();
        }
        if let Some(error) = identification.write_error {
            self.record_restart(error);
        }
    }

    pub(crate) fn on_disconnected(&self) {
        self.members.on_disconnected(self.index);
    }

    /// Records why a connection could not be opened.
    pub(crate) fn on_dial_failed(&self, error: &BackendError) {
        self.members.set_stopped(self.index, tcp::is_refused(error));
        self.on_disconnected();
    }

    async fn read_roster(&self, connection: &MultiplexedConnection) -> Result<Roster, BackendError> {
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

    /// Notifies holders once per restart. Call it when the new connection is ready for use.
    pub(crate) fn notify_holders(&self) {
        if !self.holders_notified.swap(true, Ordering::AcqRel) {
            (self.on_change)();
        }
    }

    /// When a restart or a replacement was last noticed; 0 for never.
    pub(crate) fn restarted_at(&self) -> Moment {
        Moment(self.restarted_at.load(Ordering::Acquire))
    }

    /// Fails if a request that may acquire a free lock must not be sent yet. Other requests have no `new_lease_ttl`.
    pub(crate) fn check_acquire(&self, new_lease_ttl: Option<Duration>, route: &Route) -> Result<(), BackendError> {
        let Some(ttl) = new_lease_ttl else { return Ok(()) };
        if self.members.strict
            && !self.members.is_quorum()
            && let Some(left) = self.young_for()
        {
            return Err(BackendError::not_sent(format!(
                "restarted recently, perhaps without its locks: it grants locks again in {} s (restart_guard)",
                left.as_secs_f64().ceil()
            )));
        }
        if !route.sentinels.grace_period_left().is_zero() {
            return Err(BackendError::not_sent(IN_GRACE_PERIOD));
        }
        if self.restarted_at().0 == 0 {
            return Ok(());
        }
        match &*self.grace.locked() {
            Grace::Pending(reason) => Err(reason.clone()),
            Grace::Since(start) if SystemClock.now().since(*start) < GRACE_PERIOD.min(ttl / 2) => {
                Err(BackendError::not_sent(IN_GRACE_PERIOD))
            }
            Grace::Since(_) => Ok(()),
        }
    }

    /// See [`Members::time_us`].
    pub(crate) fn quorum_time_us(&self) -> Option<u64> {
        self.members.time_us()
    }

    /// See [`Members::may_receive`].
    pub(crate) fn may_receive(&self, copy: &Repair) -> bool {
        self.members.may_receive(self.index, copy)
    }

    /// See [`Members::vote`].
    pub(crate) fn vote(&self, sent: Moment) -> Vote {
        self.members.vote(self.index, sent)
    }

    /// Whether the server's age limits its votes.
    pub(crate) fn is_on(&self) -> bool {
        self.members.guarded
    }

    /// Judges the server's roster, and whether the guard keeps the server from granting locks.
    pub(in crate::backend::redis) fn examine(&self) -> impl Iterator<Item = (Check, Verdict)> {
        let differs = self.members.uses_rosters().then(|| self.members.roster_differs(self.index));
        let left = self.young_for().filter(|_| self.members.strict);
        let members = differs.map(|differs| (Check::Members, checks::members(differs)));
        members.into_iter().chain(left.map(|left| (Check::TestLock, checks::guarded(left))))
    }

    /// How much longer the server is young.
    pub(crate) fn young_for(&self) -> Option<Duration> {
        self.members.young_for(self.index)
    }
}
