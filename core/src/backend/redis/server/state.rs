//! The state that a server's callers and its connection task share: the current connection and its health.

use super::turn_queue::TurnQueue;
use super::{demotion::Demotion, ordering::MAX_IN_FLIGHT, ordering::WaitingCalls};
use crate::backend::interface::Observer;
use crate::backend::redis::connection::primary::ServerId;
use crate::backend::redis::connection::{dedicated::Pool, dial::Route};
use crate::backend::redis::reply_shape::{self, Shape};
use crate::backend::redis::{
    connection::Connector,
    errors::Outcome,
    info::RunId,
    memory_use::MemoryUse,
    replication::Replication,
    restart_guard::{Identification, RestartGuard},
};
use crate::backend::registration::Registration;
use crate::backend::setup::Setup;
use crate::backend::subscriptions::Subscriptions;
use crate::backend::supervisor::address_check::{AddressCheck, Policy};
use crate::backend::supervisor::{Supervisor, admission::Admission};
use crate::error::backend::{BackendError, Reason};
use crate::net::adaptive_timeout::{AdaptiveTimeout, MAX_SLOW_REPLY, REQUEST_ROUND_TRIPS};
use crate::net::url::Location;
use crate::options::ClientSettings;
use crate::runtime::backoff::Backoff;
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::{Process, events};
use redis::aio::MultiplexedConnection;
use redis::{RedisResult, Value};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// After this many consecutive timeouts, a server counts as unresponsive.
const UNRESPONSIVE_AFTER: u32 = 2;
const BACKOFF: Backoff = Backoff::from_millis(10, 100);

pub(super) struct ServerState {
    pub this: Weak<ServerState>,
    pub supervisor: Supervisor<Session>,
    /// The client's notification channel.
    pub channel: String,
    pub settings: Arc<ClientSettings>,
    pub route: Arc<Route>,
    pub timeouts: Arc<AdaptiveTimeout>,
    pub guard: RestartGuard,
    /// The server runs scripts, but only with EVAL.
    pub lacks_evalsha: AtomicBool,
    /// Whatever its INFO says, the server has behaved like a proxy: it lacks HELLO, or has rejected a list as no Redis server would.
    pub may_be_sharded: AtomicBool,
    pub process: &'static Process,
    /// Asks the connection task for a health check.
    pub probe: Notify,
    pub demotion: Arc<Demotion>,
    /// The run ID of the server that was identified last, if it reports one.
    pub run_id: Mutex<Option<RunId>>,
    pub address_check: AddressCheck<ServerId>,
    /// Set by `Server::observe`.
    pub observer: OnceLock<Box<dyn Fn(bool) + Send + Sync>>,
    pub started: AtomicBool,
    pub waiting_calls: WaitingCalls,
    pub turn: Mutex<TurnQueue>,
    /// With the time when it was read. It stays locked during a reading, so that concurrent calls share that.
    pub latest_memory_use: tokio::sync::Mutex<Option<(Instant, MemoryUse)>>,
    pub subscriptions: Arc<Subscriptions>,
    pub registration: Arc<Registration>,
    pub pool: Arc<Pool>,
    pub client: Arc<dyn Observer>,
}

/// One established connection.
#[derive(Clone)]
pub(super) struct Session {
    pub connection: MultiplexedConnection,
    pub generation: u64,
    pub opened: Instant,
    pub health: Arc<Health>,
}

/// What one connection knows about the [record](super::grace_record) of its server's grace period.
#[derive(Default)]
pub(super) struct KnownRecord {
    /// The key and the value that it had last.
    pub last: Option<(String, String)>,
    pub news: RecordNews,
}

/// What has happened since the record was last read.
#[derive(Default)]
pub(super) struct RecordNews {
    /// It was found with another value.
    pub has_changed: bool,
    pub flush: Option<ReportedFlush>,
    /// This client has seen a restart or a failover.
    pub saw_restart: bool,
}

/// The server has reported a flush of one of its databases.
pub(super) struct ReportedFlush {
    /// The value of the record before it. A reading that crosses the flush writes a new one, so [`KnownRecord::last`] cannot show it.
    pub record_before: Option<String>,
}

#[derive(Default)]
pub(super) struct Health {
    consecutive_timeouts: AtomicU32,
    /// When a call last timed out, in µs since the connection was opened.
    last_timeout_us: AtomicU64,
    /// The number of replies so far. A server that answers other calls is slow, not unresponsive.
    replies: AtomicU64,
    last_reply: AtomicU64,
    /// A reply is overdue, so the health check opens its first new connection immediately.
    pub suspect: AtomicBool,
    /// The connection is being closed, so its replies no longer count.
    abandoned: AtomicBool,
    pub abandon: Notify,
    _reservation: Option<Arc<()>>,
    pub record: Mutex<KnownRecord>,
    /// `None` if the client never waits for replicas.
    pub replication: Option<Arc<Replication>>,
}

impl Health {
    pub(super) fn replies(&self) -> u64 {
        self.replies.load(Ordering::Relaxed)
    }

    /// The time since the last reply.
    pub(super) fn silence(&self) -> Duration {
        SystemClock.now().since(Moment(self.last_reply.load(Ordering::Relaxed)))
    }
}

impl Session {
    pub(super) fn is_unresponsive(&self) -> bool {
        self.health.consecutive_timeouts.load(Ordering::Relaxed) >= UNRESPONSIVE_AFTER
    }

    fn if_responsive(self) -> Result<Session, BackendError> {
        if self.is_unresponsive() {
            Err(BackendError::not_sent("no answer to the last two requests").because(Reason::NoAnswer))
        } else {
            Ok(self)
        }
    }

    /// Whether the connection has been idle for so long that it may have died unnoticed. This process or machine may have been
    /// suspended, and a gateway may have dropped the connection.
    pub(super) fn is_stale(&self, timeouts: &AdaptiveTimeout) -> bool {
        self.health.silence() > timeouts.idle_threshold()
    }

    pub(super) fn note_reply(&self) {
        self.health.last_reply.store(SystemClock.now().0, Ordering::Relaxed);
        self.health.replies.fetch_add(1, Ordering::Relaxed);
        self.health.consecutive_timeouts.store(0, Ordering::Relaxed);
    }
}

impl ServerState {
    pub(super) fn new(
        this: Weak<ServerState>,
        mut connector: Connector,
        setup: &Setup,
        guard: RestartGuard,
    ) -> ServerState {
        let demotion = Arc::new(Demotion::new(&setup.settings.prefix));
        connector.on_message = demotion.intercept(connector.on_message);
        let pool = Arc::new(Pool::for_transactions(demotion.noticed.clone(), &connector));
        ServerState {
            this,
            supervisor: Supervisor::new(&connector, Admission::new(MAX_IN_FLIGHT), BACKOFF),
            channel: setup.channel.clone(),
            process: connector.process,
            settings: setup.settings.clone(),
            route: Arc::new(Route::new(connector)),
            timeouts: Arc::new(AdaptiveTimeout::new(&setup.settings)),
            guard,
            lacks_evalsha: AtomicBool::new(false),
            may_be_sharded: AtomicBool::new(false),
            probe: Notify::new(),
            demotion: demotion.clone(),
            run_id: Mutex::default(),
            address_check: AddressCheck::new(Policy::PROMPT),
            observer: OnceLock::new(),
            started: AtomicBool::new(false),
            waiting_calls: WaitingCalls::default(),
            turn: Mutex::default(),
            latest_memory_use: Default::default(),
            subscriptions: Arc::default(),
            registration: setup.registration.clone(),
            pool,
            client: setup.observer.clone(),
        }
    }

    pub(super) fn new_session(
        &self,
        connection: MultiplexedConnection,
        generation: u64,
        identity: Option<&Identification>,
    ) -> Session {
        let health = Health {
            last_reply: AtomicU64::new(SystemClock.now().0),
            _reservation: identity.and_then(|it| it.reservation.clone()),
            replication: Replication::new(&connection, &self.route, &self.timeouts, &self.settings),
            ..Health::default()
        };
        Session { connection, generation, opened: Instant::now(), health: Arc::new(health) }
    }

    pub(super) fn address(&self) -> &str {
        &self.supervisor.traffic.address
    }

    /// Records that this connection has broken. Calls may wait for the next one.
    pub(super) fn note_disconnect(&self, session: &Session) {
        let was_current = self.supervisor.withdraw(|live| {
            let is_current = live.generation == session.generation;
            if is_current {
                self.subscriptions.connection_lost();
                self.guard.on_disconnected();
            }
            is_current
        });
        if was_current {
            self.guard.gate.wake();
            self.notify_observer();
        }
    }

    pub(super) fn notify_observer(&self) {
        if let Some(observer) = self.observer.get() {
            observer(self.guard.is_cluster());
        }
    }

    /// Closes a connection that has not broken by itself.
    pub(super) fn abandon(&self, session: &Session) {
        session.health.abandoned.store(true, Ordering::Release);
        session.health.abandon.notify_one();
        self.note_disconnect(session);
    }

    /// Classifies a reply. A reply of the wrong shape closes the connection, and no later reply on it counts.
    pub(super) fn check_reply(&self, session: &Session, shape: Shape, reply: RedisResult<Value>) -> Outcome {
        match Outcome::of(reply) {
            _ if session.health.abandoned.load(Ordering::Acquire) => Outcome::Disconnected,
            Outcome::Value(value) if !shape.fits(&value) => {
                let reply = reply_shape::describe(&value);
                events::warn!(server = %self.address(), reply, "a reply does not match its request: closing the connection");
                self.abandon(session);
                let cause = format!("unexpected reply ({reply}), which may belong to another request");
                Outcome::Failed(BackendError::outcome_unknown(cause))
            }
            outcome => outcome,
        }
    }

    /// Records the timeout of a call. `replies` is the reply count from before it was sent.
    pub(super) fn note_timeout(&self, session: &Session, started: Instant, replies: u64) {
        let us = |time: Instant| time.saturating_duration_since(session.opened).as_micros() as u64;
        // Calls that were in flight together count as one timeout.
        if us(started) < session.health.last_timeout_us.load(Ordering::Relaxed) {
            return;
        }
        session.health.last_timeout_us.store(us(Instant::now()), Ordering::Relaxed);
        if self.timeouts.follows_late_replies() {
            self.measure_late_reply(session, started);
        }
        if session.health.replies() == replies
            && session.health.consecutive_timeouts.fetch_add(1, Ordering::Relaxed) + 1 == UNRESPONSIVE_AFTER
        {
            events::debug!(server = %self.address(), "the server is not responding: skipping it until it answers a health check");
            self.probe.notify_one();
        }
    }

    /// The reply to a call that has timed out is discarded, so a PING behind it shows when it arrives.
    fn measure_late_reply(&self, session: &Session, started: Instant) {
        let (mut connection, timeouts) = (session.connection.clone(), self.timeouts.clone());
        self.process.spawn(async move {
            let ping = redis::cmd("PING");
            if let Ok(Ok(_)) = timeout_at(started + MAX_SLOW_REPLY, connection.send_packed_command(&ping)).await {
                timeouts.lengthen_if_late(started);
            }
        });
    }

    /// Returns the session for a call, or why there is none. Returns `None` while connecting.
    pub(super) fn ready(&self) -> Option<Result<Session, BackendError>> {
        self.supervisor.ready().map(|ready| ready.and_then(Session::if_responsive))
    }

    pub(super) fn is_current(&self, session: &Session) -> bool {
        self.supervisor.current().is_some_and(|live| live.generation == session.generation)
    }

    /// Whether a call would be sent now, or could wait for a connection.
    pub(super) fn is_reachable(&self) -> bool {
        !matches!(self.ready(), Some(Err(_)))
    }

    /// Like [`ServerState::ready`], but waits for the connection until `timeout` after `started`.
    pub(super) async fn wait_for_session(&self, started: Instant, timeout: Duration) -> Result<Session, BackendError> {
        // A fixed timeout also covers the request.
        let round_trips = if self.timeouts.is_fixed() { REQUEST_ROUND_TRIPS } else { 0 };
        self.note_deadline(started + timeout.min(self.timeouts.until_down()), round_trips);
        let session = timeout_at(started + timeout, self.supervisor.connection()).await;
        session.map_err(|_| self.connect_timeout_error(timeout))??.if_responsive()
    }

    /// Keeps a first dial from waiting for more sentinels than a call has time for.
    pub(super) fn note_deadline(&self, deadline: Instant, round_trips: u32) {
        if matches!(self.route.address.location, Location::Sentinel { .. }) {
            self.route.sentinels.note_deadline(deadline, round_trips);
        }
    }

    /// Explains why there is no connection after `timeout`.
    pub(super) fn connect_timeout_error(&self, timeout: Duration) -> BackendError {
        let delay = self.route.credentials.as_ref().and_then(|cache| cache.pending_error());
        delay.unwrap_or_else(|| self.timeouts.not_connected_error(timeout))
    }

    /// Records an error reply. If it comes from a replica, the connection task starts to look for the primary.
    pub(super) fn note_error(&self, error: &BackendError) {
        self.guard.on_error(error);
        if error.is_from_replica() {
            if !self.demotion.warned.swap(true, Ordering::Relaxed) {
                events::warn!(server = %self.address(), "the server is a replica: looking for the new primary");
            }
            self.demotion.noticed.notify_one();
        }
    }
}
