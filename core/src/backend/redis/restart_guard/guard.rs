//! The restart guard of one server: identifies it on each new connection, and tracks its grace period.

use crate::backend::vote::Vote;
use crate::runtime::sync::Locked;

use crate::backend::redis::connection::dial::Route;
use crate::backend::redis::info::{self, Info, Run};
use crate::backend::redis::reply::NODES;
use crate::error::backend::BackendError;
use crate::net::url::Address;
use crate::options::ClientSettings;
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::events;
use super::members::{Age, Introduction, Members};
use redis::aio::MultiplexedConnection;
use super::roster::{self, Roster};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long holders come first.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
const HOLDERS_FIRST: &str = "grace period after a restart or failover: previous holders restore their locks first";
/// The timeout for the promotion note, and the pause after a failed update of the roster.
const BOOKKEEPING: Duration = Duration::from_secs(1);

/// What one client knows of one server's past.
pub(crate) struct RestartGuard {
    /// The server's index among those of the client.
    place: usize,
    members: Arc<Members>,
    /// Whether its grants are confirmed on other connections, which must lead to the same server.
    confirmed: bool,
    prefix: String,
    /// When a restart or a replacement was last noticed; 0 for never.
    changed: AtomicU64,
    grace: Mutex<Grace>,
    /// Notified when the grace period starts to wait for the server.
    unwritable: Notify,
    /// It is a node of a cluster.
    cluster: AtomicBool,
    on_change: Arc<dyn Fn() + Send + Sync>,
    told: AtomicBool,
    warned_of_eviction: AtomicBool,
    warned_of_gap: AtomicBool,
}

enum Grace {
    /// It has not begun, because the server has accepted no write yet. Attempts fail with this.
    Pending(BackendError),
    Since(Moment),
}

/// What a server has said about itself on a new connection. It takes effect with [`RestartGuard::adopt`].
pub(crate) struct Standing {
    pub run: Option<Run>,
    introduction: Option<Introduction>,
    /// Why it cannot accept writes yet, if that has shown.
    unwritable: Option<BackendError>,
}

impl RestartGuard {
    /// `on_change` is called when holders should restore their locks.
    pub(crate) fn new(
        settings: &ClientSettings,
        place: usize,
        members: Arc<Members>,
        on_change: Arc<dyn Fn() + Send + Sync>,
    ) -> RestartGuard {
        RestartGuard {
            place,
            members,
            confirmed: settings.confirm_replicas > 0,
            prefix: settings.prefix.clone(),
            changed: AtomicU64::new(0),
            grace: Mutex::new(Grace::Since(Moment(0))),
            unwritable: Notify::new(),
            cluster: AtomicBool::new(false),
            on_change,
            told: AtomicBool::new(true),
            warned_of_eviction: AtomicBool::new(false),
            warned_of_gap: AtomicBool::new(false),
        }
    }

    /// The same for a server that has just taken the place of another, perhaps without the last of its locks.
    pub(crate) fn of_successor(self) -> RestartGuard {
        self.note_change(BackendError::not_sent(HOLDERS_FIRST));
        self
    }

    fn grace(&self) -> MutexGuard<'_, Grace> {
        self.grace.locked()
    }

    fn note_change(&self, why: BackendError) {
        *self.grace() = Grace::Pending(why);
        self.changed.store(SystemClock.now().0, Ordering::Release);
        self.told.store(false, Ordering::Release);
        self.unwritable.notify_waiters();
    }

    /// A server that is loading has restarted, and a replica may be promoted without the latest locks. Both get a grace period.
    pub(crate) fn note_failure(&self, failure: &BackendError) {
        if failure.read_only() {
            self.members.distrust(self.place);
        }
        if (failure.read_only() || failure.code == "LOADING") && matches!(*self.grace(), Grace::Since(_)) {
            self.note_change(BackendError { maybe_applied: false, script_aborted: false, ..failure.clone() });
        }
    }

    /// Waits until the grace period needs to know whether the server accepts writes.
    pub(crate) async fn awaits_writes(&self) {
        loop {
            let unwritable = self.unwritable.notified();
            if matches!(*self.grace(), Grace::Pending(_)) {
                return;
            }
            unwritable.await;
        }
    }

    /// A key that never exists. Deleting it shows whether the server accepts writes.
    pub(crate) fn probe_key(&self) -> String {
        format!("{}boot:probe", self.prefix)
    }

    /// The server has rejected a write for now.
    pub(crate) fn rejects_writes(&self, failure: BackendError) {
        *self.grace() = Grace::Pending(BackendError { maybe_applied: false, ..failure });
    }

    /// Whether the server must introduce itself again, now that it accepts writes. `late`: it did not at the first probe.
    pub(crate) fn needs_meeting(&self, late: bool) -> bool {
        self.members.is_guarded() && (late || matches!(&*self.grace(), Grace::Pending(why) if why.is_temporary()))
    }

    /// Begins the grace period. `late`: holders may have tried too early to restore their locks.
    pub(crate) fn accepts_writes(&self, late: bool) {
        let now = SystemClock.now();
        *self.grace() = Grace::Since(now);
        if late {
            self.changed.store(now.0, Ordering::Release);
            self.told.store(false, Ordering::Release);
        }
        self.tell();
    }

    pub(crate) fn note_kind(&self, info: &Info) {
        self.cluster.store(info.cluster, Ordering::Relaxed);
    }

    /// Whether the server has said that it is a node of a cluster.
    pub(crate) fn is_cluster(&self) -> bool {
        self.cluster.load(Ordering::Relaxed)
    }

    /// Whether a connection may be used only when the server has said who it is. Otherwise the first call need not wait for that.
    pub(crate) fn asks_first(&self) -> bool {
        self.members.is_guarded()
            || self.confirmed
            || self.members.is_quorum()
            || self.changed().0 != 0
            || self.members.has_met(self.place)
    }

    /// Asks who answers on a new connection, whose driver has to be polled meanwhile. `route` led there.
    pub(crate) async fn meet(
        &self,
        connection: &MultiplexedConnection,
        route: &Route,
        server: &str,
    ) -> Result<Standing, BackendError> {
        let roster =
            async { if self.members.keeps_rosters() { Some(self.read_roster(connection).await) } else { None } };
        let (info, roster) = tokio::join!(biased; info::ask(connection), roster);
        let info = match info {
            Ok(info) if !info.run.is_empty() => info,
            Ok(_) => return self.unknown("the server does not report its uptime", server),
            Err(failure) if failure.code.is_empty() || failure.is_temporary() => return Err(failure),
            Err(BackendError { cause, .. }) => return self.unknown(&cause, server),
        };
        self.check(&info, server)?;
        let uptime = Age::now(info.up);
        let (mut whole, mut unwritable) = (uptime, None);
        if self.members.is_guarded() && info.promoted {
            whole = match timeout(BOOKKEEPING, self.since_promotion(&info, connection, route)).await {
                Ok(Ok(age)) => Age::now(age),
                Ok(Err(failure)) => {
                    self.note_gap(
                        &failure,
                        "cannot record when the server was promoted: the restart guard starts again on each connection",
                        server,
                    );
                    unwritable = Some(failure).filter(BackendError::is_temporary);
                    Age::now(Duration::ZERO)
                }
                Err(_) => Age::now(Duration::ZERO),
            };
        }
        let roster = match roster {
            Some(Ok(text)) => Some(text.of(&info.run)),
            Some(Err(failure)) if failure.code.is_empty() => return Err(failure),
            Some(Err(failure)) => {
                self.note_gap(&failure, roster::UNAVAILABLE, server);
                unwritable = unwritable.or(Some(failure).filter(BackendError::is_temporary));
                None
            }
            None => None,
        };
        let run = Some(Run::of(&info));
        Ok(Standing { run, introduction: Some(Introduction { run: info.run, uptime, whole, roster }), unwritable })
    }

    async fn since_promotion(
        &self,
        info: &Info,
        connection: &MultiplexedConnection,
        route: &Route,
    ) -> Result<Duration, BackendError> {
        match info.since_promotion(connection, &self.prefix).await {
            // In a cluster, another node may keep the note.
            Err(BackendError { redirect: Some(to), .. }) => {
                let place = route.address.place.named(&to.host, to.port);
                let (keeper, driver) = route.to(Address { place, ..route.address.clone() }).dial_apart().await?;
                // It ends when the connection is dropped.
                route.process.spawn(driver);
                info.since_promotion(&keeper, &self.prefix).await
            }
            known => known,
        }
    }

    /// Refuses a server that cannot be one of this client's.
    fn check(&self, info: &Info, server: &str) -> Result<(), BackendError> {
        if let Some(policy) = &info.evicts
            && !self.warned_of_eviction.swap(true, Ordering::Relaxed)
        {
            events::warn!(
                server,
                maxmemory_policy = policy,
                "the server may evict locks when it runs out of memory: set maxmemory-policy to noeviction"
            );
        }
        if info.cluster && self.members.is_quorum() {
            return Err(BackendError::refused(NODES));
        }
        self.note_kind(info);
        if !self.members.reserve(self.place, &info.run) {
            return Err(BackendError::refused(
                "another URL of this client leads to the same server: a quorum needs independent servers, and the sentinels of one \
                 primary belong in one URL",
            ));
        }
        Ok(())
    }

    fn unknown(&self, cause: &str, server: &str) -> Result<Standing, BackendError> {
        if self.members.is_strict() {
            return Err(BackendError::refused(format!("restart_guard needs INFO (ACL permission +info), but {cause}")));
        }
        let message = "cannot detect restarts of the server: if it restarts without its data, two clients may hold the same lock; allow INFO";
        self.note_gap(&BackendError::refused(cause), message, server);
        Ok(Standing { run: None, introduction: None, unwritable: None })
    }

    /// Warns once per client and server of a permanent failure that weakens the guard.
    fn note_gap(&self, failure: &BackendError, message: &'static str, server: &str) {
        if failure.permanent && self.members.is_guarded() && !self.warned_of_gap.swap(true, Ordering::Relaxed) {
            events::warn!(server, cause = %failure.cause, "{message}");
        }
    }

    /// From now on, calls go to the server that has said this.
    pub(crate) fn adopt(&self, standing: Standing, server: &str) {
        if self.members.adopt(self.place, standing.introduction) {
            events::info!(server, "the server restarted or was replaced");
            self.note_change(BackendError::not_sent(HOLDERS_FIRST));
        }
        if let Some(failure) = standing.unwritable {
            self.note_change(failure);
        }
    }

    /// The server cannot be reached.
    pub(crate) fn disconnected(&self) {
        self.members.disconnected(self.place);
    }

    async fn read_roster(&self, connection: &MultiplexedConnection) -> Result<Roster, BackendError> {
        Roster::read(connection, &roster::key(&self.prefix, self.members.count())).await
    }

    /// Keeps the roster on this connection's server up to date. Calls `redial` when its address may lead elsewhere by now. Never ends.
    pub(crate) async fn keep_roster(&self, connection: &MultiplexedConnection, server: &str, redial: impl Fn()) {
        let (mut changes, mut due) = (self.members.subscribe(), Instant::now() + self.members.read_interval());
        while self.members.keeps_rosters() {
            changes.mark_unchanged();
            if self.members.take_superseded(self.place) {
                redial();
            }
            let is_due = Instant::now() >= due;
            if is_due {
                due = Instant::now() + self.members.read_interval();
            }
            match self.update_roster(connection, is_due).await {
                Ok(()) => drop(timeout_at(due, changes.changed()).await),
                Err(failure) if failure.permanent => {
                    self.note_gap(&failure, roster::UNAVAILABLE, server);
                    break;
                }
                Err(_) => sleep(BOOKKEEPING).await,
            }
        }
        std::future::pending().await
    }

    async fn update_roster(&self, connection: &MultiplexedConnection, is_due: bool) -> Result<(), BackendError> {
        if !is_due && self.members.next_roster(self.place).is_none() {
            return Ok(());
        }
        // Other clients may have changed it since it was read.
        self.members.read(self.place, self.read_roster(connection).await?);
        if let Some(next) = self.members.next_roster(self.place) {
            next.write(connection, &roster::key(&self.prefix, self.members.count())).await?;
            self.members.read(self.place, next);
        }
        Ok(())
    }

    /// Tells holders of a change, once, when the new connection can be used.
    pub(crate) fn tell(&self) {
        if !self.told.swap(true, Ordering::AcqRel) {
            (self.on_change)();
        }
    }

    /// When another server, or another start of it, was noticed.
    pub(crate) fn changed(&self) -> Moment {
        Moment(self.changed.load(Ordering::Acquire))
    }

    /// Fails if a call that `takes` a free lock with this TTL must not be sent yet.
    pub(crate) fn admit(&self, takes: Option<Duration>) -> Result<(), BackendError> {
        let Some(ttl) = takes else { return Ok(()) };
        if self.members.is_strict()
            && !self.members.is_quorum()
            && let Some(left) = self.left()
        {
            return Err(BackendError::not_sent(format!(
                "restarted recently, perhaps without its locks: it grants locks again in {} s (restart_guard)",
                left.as_secs_f64().ceil()
            )));
        }
        if self.changed().0 == 0 {
            return Ok(());
        }
        match &*self.grace() {
            Grace::Pending(why) => Err(why.clone()),
            Grace::Since(began) if SystemClock.now().since(*began) < GRACE_PERIOD.min(ttl / 2) => {
                Err(BackendError::not_sent(HOLDERS_FIRST))
            }
            Grace::Since(_) => Ok(()),
        }
    }

    /// What the answer to a request is worth that was sent after `asked`, by all that is known now.
    pub(crate) fn vote(&self, asked: Moment) -> Vote {
        self.members.vote(self.place, asked)
    }

    /// How much longer the server is young.
    pub(crate) fn left(&self) -> Option<Duration> {
        self.members.youth_left(self.place)
    }
}
