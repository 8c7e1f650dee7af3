//! Connects to the primary that the sentinels report, and polls them to notice a failover.

use super::deadlines::{Deadlines, MAJORITY_TIMEOUT};
use super::roster::{KnownSentinels, Signals};
use super::session::{Report, SentinelSession};
use super::tally;
use crate::backend::redis::connection::primary::{ServerDestination, ServerId};
use crate::backend::redis::connection::{Connected, Connector, Hosts};
use crate::error::backend::BackendError;
use crate::net::risks::{Check, Risk};
use crate::net::url::{Address, Location};
use crate::runtime::{events, sync::Locked};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex, atomic::Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A slow answer shortens the pause after it, so that answers are at most this far apart. After a longer gap they would count as unreachable.
const MAX_ANSWER_GAP: Duration = Duration::from_millis(1250);
/// The interval for a learned sentinel that does not answer. Sentinels announce a dead peer until they are reset.
const DORMANT_POLL_INTERVAL: Duration = Duration::from_secs(10);
/// A sentinel pings the primary and its peers once a second.
const USUAL_SILENCE: Duration = Duration::from_secs(2);
/// How long the sentinels that are asked to vouch for the primary may take.
const VOUCH_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a new client waits for the remaining sentinels if the first ones report a recent failover.
const OTHER_SENTINELS_TIMEOUT: Duration = Duration::from_millis(500);

const LACKS_DETAILS: Risk = Risk::new(
    Check::RestartDetection,
    "cannot detect a recent failover: a client that starts during one relies on the primary's own record; allow SENTINEL MASTER",
    "allow SENTINEL MASTER",
    "the user can read the sentinels' settings for the primary",
).fenced();

/// The known sentinels of one URL.
#[derive(Default)]
pub(crate) struct Sentinels {
    pub(super) roster: Arc<Mutex<KnownSentinels>>,
    deadlines: Deadlines,
}

impl Sentinels {
    /// Connects to the primary called `name`. The connection closes when the sentinels report another one.
    pub(crate) async fn dial_primary(
        &self,
        url: &Connector,
        hosts: &Hosts,
        name: &str,
        sentinels: &[Address],
    ) -> Result<Connected, BackendError> {
        self.roster.locked().restart(hosts.connectors(url, sentinels));
        let mut watch = Watch::new(name, self.roster.clone());
        let is_first = self.roster.locked().chosen().is_none();
        let mut location = watch.primary().await?;
        if self.roster.locked().lacks_details() && url.risks.add(name, LACKS_DETAILS, "the sentinels report no epoch") {
            let message = LACKS_DETAILS.message;
            events::warn!(primary = name, "{message}");
        }
        let (former, grace_deadline) = (hosts.current(), Instant::now() + OTHER_SENTINELS_TIMEOUT);
        let mut majority_deadline = None;
        let result = loop {
            if is_first {
                let _ = timeout_at(grace_deadline, watch.confirm_grace_period()).await;
                location = watch.primary().await?;
            }
            let connector = hosts.current().filter(|current| current.address.location == location);
            let connector = connector.unwrap_or_else(|| Arc::new(url.with_location(location.clone())));
            hosts.set_current(connector.clone());
            if former.as_ref().is_some_and(|former| former.address.location != location) {
                self.roster.locked().has_failed_over = true;
                events::info!(address = %location, "moving to a new primary");
            }
            let result = tokio::select! {
                result = connect_writable(&connector) => result,
                // A frozen primary keeps the dial waiting.
                () = watch.until_moved_from(&location) => Err(BackendError::not_sent("the primary changed while connecting")),
            };
            if self.roster.locked().has_connected {
                break result;
            }
            // The sentinels in the URL may be a stale minority. Those that they announce have been queried while the client connected.
            let end = *majority_deadline.get_or_insert(Instant::now() + MAJORITY_TIMEOUT);
            let round_trip = result.as_ref().map_or(Duration::ZERO, |connected| connected.round_trip);
            tokio::select! {
                biased;
                () = watch.confirm_by_majority() => {}
                () = self.deadlines.sleep_until(end, round_trip) => {}
            }
            if std::mem::replace(&mut location, watch.primary().await?) == location {
                break result;
            }
        };
        self.deadlines.clear();
        let Connected { connection, driver, protocol, round_trip } = result.map_err(|error| BackendError {
            cause: format!("the sentinels report the primary at {location}: {}", error.cause),
            ..error
        })?;
        self.roster.locked().has_connected = true;
        let driver = Box::pin(async move {
            tokio::select! {
                () = driver => {}
                () = watch.until_moved_from(&location) => {}
            }
        });
        Ok(Connected { connection, driver, protocol, round_trip })
    }

    /// Finds out which primary a new client would get from the sentinels `in_url`. Fails if that is another one, but they may belong to the
    /// deployment in use: a failover or a stale sentinel is left to the vote of all known sentinels.
    pub(crate) async fn destination(
        &self,
        url: &Connector,
        name: &str,
        in_url: &[Arc<Connector>],
    ) -> Result<ServerDestination, BackendError> {
        if self.roster.locked().chosen().is_none() {
            return Ok(ServerDestination::Current);
        }
        let found = Arc::new(Mutex::new(KnownSentinels::default()));
        found.locked().restart(in_url);
        let location = Watch::new(name, found.clone()).primary().await?;
        let unconfirmed =
            |cause: &str| BackendError::not_sent(format!("the sentinels in the URL report {location}: {cause}"));
        {
            let known = self.roster.locked();
            if known.chosen() == Some(&location) {
                return Ok(ServerDestination::Current);
            }
            tally::check_other_deployment(known.deployment(), found.locked().deployment()).map_err(unconfirmed)?;
        }
        // The client leaves a working primary only for one that it can use.
        let role = async { url.with_location(location.clone()).connect_for_check(None).await?.fetch_role().await };
        if role.await.map_err(|error| unconfirmed(&error.cause))?.role == "slave" {
            return Err(unconfirmed("the server is a replica"));
        }
        let id = BuildHasherDefault::<DefaultHasher>::new().hash_one(location.to_string());
        Ok(ServerDestination::Other(ServerId::Reported(id)))
    }

    /// Records that a call waits for the dial, and needs `round_trips` more after it before its `deadline`.
    pub(crate) fn note_deadline(&self, deadline: Instant, round_trips: u32) {
        if !self.roster.locked().has_connected {
            self.deadlines.add(deadline, round_trips);
        }
    }

    /// See [`KnownSentinels::known_replicas`].
    pub(crate) fn known_replicas(&self) -> usize {
        self.roster.locked().known_replicas()
    }

    /// See [`KnownSentinels::shows_failover`].
    pub(crate) fn show_failover(&self) -> bool {
        self.roster.locked().shows_failover()
    }

    /// Asks the sentinels now, because a failover may have begun since their last answers. See [`KnownSentinels::vouches_for`]. Without a
    /// `silence`, it is enough that they are in touch with the primary as usual.
    pub(crate) async fn vouch_for(&self, primary: &Location, silence: Option<Duration>) -> bool {
        let (asked, silence) = (self.ask_now().await, silence.unwrap_or(USUAL_SILENCE));
        self.roster.locked().vouches_for(primary, asked, silence)
    }

    /// See [`KnownSentinels::unpromotable_replicas`].
    pub(crate) async fn unpromotable_replicas(&self) -> BTreeSet<String> {
        let was_listing = self.roster.locked().signals.lists_replicas.swap(true, Ordering::Relaxed);
        if !was_listing {
            self.ask_now().await;
        }
        self.roster.locked().unpromotable_replicas()
    }

    /// Queries the sentinels that answer, and waits for them briefly. Returns when they were asked.
    async fn ask_now(&self) -> Instant {
        let (signals, asked) = (self.roster.locked().signals.clone(), Instant::now());
        signals.ask.notify_waiters();
        loop {
            let answered = signals.answered.notified();
            if !self.roster.locked().owes_answer(asked) || timeout_at(asked + VOUCH_TIMEOUT, answered).await.is_err() {
                return asked;
            }
        }
    }

    /// See [`KnownSentinels::grace_period_left`].
    pub(crate) fn grace_period_left(&self) -> Duration {
        self.roster.locked().grace_period_left()
    }

    /// Returns true once after a dial has gone to another primary than the one before.
    pub(crate) fn take_failover(&self) -> bool {
        std::mem::take(&mut self.roster.locked().has_failed_over)
    }

    /// Whether they do not report when they announced the primary.
    pub(crate) fn lack_failover_time(&self) -> bool {
        self.roster.locked().lacks_details()
    }

    /// Takes the time since the first client has used the primary in place of that. It is never too long.
    pub(crate) fn record_promotion(&self, age: Duration) {
        self.roster.locked().assume_announced(age);
    }

    /// Starts again from the sentinels in the URL. A dial that is in progress does so too.
    pub(crate) fn reset(&self) {
        self.roster.locked().reset();
    }
}

/// Connects to a server unless it is a replica, which a new primary still is until the failover ends.
async fn connect_writable(connector: &Connector) -> Result<Connected, BackendError> {
    let mut connected = connector.connect_shared().await?;
    // A user who may not run INFO finds out at the first write.
    let is_replica = connected.fetch_role().await?.role == "slave";
    if is_replica { Err(BackendError::not_sent("the server is a replica")) } else { Ok(connected) }
}

/// Returns its session, the answer, and how long that took.
type Query = BoxFuture<'static, (SentinelSession, Result<Report, BackendError>, Duration)>;

/// Polls every known sentinel, each at its own pace, so that a slow one delays no other.
struct Watch {
    /// The primary's name.
    name: String,
    roster: Arc<Mutex<KnownSentinels>>,
    /// The sentinels that have a query in `queries`.
    polled: Vec<Arc<Connector>>,
    queries: FuturesUnordered<Query>,
    signals: Arc<Signals>,
    /// The primary, if the latest answers settle it.
    decision: Option<Location>,
}

impl Watch {
    fn new(name: &str, roster: Arc<Mutex<KnownSentinels>>) -> Watch {
        let signals = roster.locked().signals.clone();
        Watch {
            name: name.to_owned(),
            roster,
            signals,
            polled: Vec::new(),
            queries: FuturesUnordered::new(),
            decision: None,
        }
    }

    /// Waits until the sentinels agree on a primary, or all have answered or timed out.
    async fn primary(&mut self) -> Result<Location, BackendError> {
        loop {
            if let Some(location) = &self.decision {
                return Ok(location.clone());
            }
            if let Some(error) = self.roster.locked().explain_undecided(&self.name) {
                return Err(error);
            }
            self.next_decision().await;
        }
    }

    /// Waits for the answers that could end the grace period. A sentinel that has restarted, or has led a long failover, reports a time
    /// that is too recent.
    async fn confirm_grace_period(&mut self) {
        let is_open = |roster: &KnownSentinels| !roster.grace_period_left().is_zero() && roster.awaits_answer();
        while is_open(&self.roster.locked()) {
            self.next_decision().await;
        }
    }

    /// Waits until a majority of the deployment reports the same primary, or all known sentinels have answered or timed out.
    async fn confirm_by_majority(&mut self) {
        let is_open = |roster: &KnownSentinels| roster.lacks_majority() && roster.awaits_answer();
        while is_open(&self.roster.locked()) {
            self.next_decision().await;
        }
    }

    /// Waits until the sentinels agree on a primary other than `location`.
    async fn until_moved_from(&mut self, location: &Location) {
        while !self.next_decision().await.is_some_and(|reported| reported != location) {}
    }

    /// Waits for one more answer, and returns the primary if the answers settle it.
    async fn next_decision(&mut self) -> Option<&Location> {
        let known: Vec<_> = self.roster.locked().connectors().cloned().collect();
        for connector in known {
            if !self.polled.iter().any(|polled| Arc::ptr_eq(polled, &connector)) {
                self.polled.push(connector.clone());
                self.schedule(SentinelSession::new(connector, &self.name), async { false });
            }
        }
        let (session, answer, took) = self.queries.next().await?;
        let mut roster = self.roster.locked();
        let has_answered = answer.is_ok();
        roster.record(&session.connector, answer);
        self.decision = roster.decide();
        if has_answered && self.decision.is_some() {
            roster.confirm();
        }
        roster.signals.answered.notify_waiters();
        if roster.connectors().any(|connector| Arc::ptr_eq(connector, &session.connector)) {
            let delay = match roster.is_dormant(&session.connector) {
                true => DORMANT_POLL_INTERVAL,
                false if has_answered => POLL_INTERVAL.min(MAX_ANSWER_GAP.saturating_sub(took)),
                false => POLL_INTERVAL,
            };
            let (signals, is_alone) = (roster.signals.clone(), roster.lacks_majority());
            self.schedule(session, async move {
                tokio::select! {
                    () = sleep(delay) => false,
                    () = signals.ask.notified(), if has_answered => is_alone,
                }
            });
        } else {
            self.polled.retain(|connector| !Arc::ptr_eq(connector, &session.connector));
        }
        self.decision.as_ref()
    }

    /// Queries the sentinel after `pause`, which returns whether its peers must be listed too.
    fn schedule(&self, mut session: SentinelSession, pause: impl Future<Output = bool> + Send + 'static) {
        let signals = self.signals.clone();
        self.queries.push(Box::pin(async move {
            if pause.await {
                session.forget_peers();
            }
            session.lists_replicas = signals.lists_replicas.load(Ordering::Relaxed);
            let (began, answer) = (Instant::now(), session.query().await);
            (session, answer, began.elapsed())
        }));
    }
}
