//! Taking a lock, or saying why not.
//!
//! First a round: it takes the lock in one trip, if it is free and nobody waits. Then a place in the queue, until the
//! lock is handed over. Where messages cannot reach us (no right to the channel, no RESP3), rounds again, with pauses in between: at least twice
//! a second, and without a place in the queue.

use crate::backend::interface::Backend;
use crate::backend::keys::Keys;
use crate::backend::mode::Mode;
use crate::backend::request::{IfBusy, Release};
use crate::backend::subscriptions::Subscription;
use crate::backend::token;
use crate::error::{self, Error, ErrorKind, Result, ServerReport, summary};
use crate::lease::client_state::ClientState;
use crate::lease::contenders::ContenderQueue;
use crate::lease::handle::Lease;
use crate::lease::held_lock::HeldLock;
use crate::lease::round::{Missed, Round};
use crate::lease::wait_queue::{self, Outcome};
use crate::options::{LockSettings, Wait};
use crate::quorum::context::closed;
use crate::quorum::retry::{FIRST_PAUSE, LONGEST_RETRY, until};
use crate::quorum::votes;
use crate::runtime::clock::Moment;
use crate::runtime::events;
use crate::runtime::executor;
use crate::runtime::interrupt::Since;
use futures_util::future::BoxFuture;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The longest pause of a waiter that no message reaches.
const LONGEST_POLL: Duration = Duration::from_millis(500);
/// No busy machine wakes a waiter so late.
const OVERSLEPT: Duration = Duration::from_millis(100);

/// How long a try goes on after a split vote: longer than the default claim window, which ends the grant of a frozen waiter.
const SPLIT_VOTE_TIMEOUT: Duration = Duration::from_millis(1500);
/// The same when a wait has ended.
const SPLIT_VOTE_OVERTIME: Duration = Duration::from_millis(100);
/// After that time a try still goes on while its rivals change, up to this many rounds.
const SPLIT_VOTE_ROUNDS: u32 = 20;

/// Not others, but a part of the same program.
const OWN: &str = "this client already holds it, and the lock is not reentrant";
/// The usual reason for a Busy error.
pub(crate) const HELD: &str = "another client holds it";

/// Takes the lock or says why not, as `settings.wait` says. The call began `since`.
pub(crate) async fn acquire(
    shared: &Arc<ClientState>,
    name: String,
    keys: Keys,
    settings: LockSettings,
    since: &Since,
) -> Result<Lease> {
    let began = shared.clock.now();
    warn_of_long_ttl(shared, &settings);
    let _counted = shared.acquiring();
    let waiting = shared.counters.waiting(|| shared.clock.now().since(began));
    let mut work = Acquire {
        shared,
        name: &name,
        keys: &keys,
        settings: &settings,
        end: match settings.wait {
            Wait::For(limit) if !limit.is_zero() => Some(Instant::now() + limit),
            _ => None,
        },
        began,
        // All servers must order the tickets alike; a single one gives them itself.
        ticket: if shared.links.len() == 1 { 0 } else { shared.clock.wall_us() as i64 },
        attempts: 0,
        known: vec![None; shared.links.len()],
        unanswered: false,
        before: AttemptFailure::NoQuorum,
        saw_holder: shared.links.len() == 1,
        polling: false,
        warned: false,
    };
    let take = pin!(work.take());
    let taken = tokio::select! {
        biased;
        () = shared.refusing(&settings.caller) => Err(closed()),
        interrupted = shared.interrupts.after(since) => Err(interrupted),
        taken = take => taken,
    };
    waiting.ends(taken.as_ref().err().map(Error::kind));
    if let Ok(lease) = &taken {
        events::debug!(
            name,
            label = settings.label,
            fence = lease.fence(),
            waited_ms = shared.clock.now().since(began).as_millis() as u64,
            "acquired"
        );
    }
    if taken.is_err() {
        // What it gives up is sent before its caller asks again, who must not meet it.
        executor::yield_now().await;
    }
    // The client may have begun to close in the same moment; it does not know this lease.
    let taken = taken.and_then(|lease| if shared.refuses(&settings.caller) { Err(closed()) } else { Ok(lease) });
    taken.map_err(|e| e.with_name(&name).with_label(settings.label.as_deref()))
}

/// Says once that the restart guard of a quorum does not last as long as this lock.
fn warn_of_long_ttl(shared: &ClientState, settings: &LockSettings) {
    static TOLD: AtomicBool = AtomicBool::new(false);
    let of_client = &shared.settings;
    let guarded = shared.links.len() > 1 && of_client.restart_guard != Some(false);
    if guarded && settings.ttl > of_client.max_ttl && !TOLD.swap(true, Ordering::Relaxed) {
        events::warn!(
            ttl_s = settings.ttl.as_secs(),
            max_ttl_s = of_client.max_ttl.as_secs(),
            "ttl exceeds max_ttl, so a restarted server may grant this lock twice: raise max_ttl on all clients"
        );
    }
}

/// One acquire, and what it has learnt.
pub(crate) struct Acquire<'a> {
    pub shared: &'a Arc<ClientState>,
    pub name: &'a str,
    pub keys: &'a Keys,
    pub settings: &'a LockSettings,
    /// When the wait is over, if it has a limit other than zero.
    pub end: Option<Instant>,
    began: Moment,
    /// Its place in the order of arrival, as a time; 0 if the server has not said it yet.
    pub ticket: i64,
    pub attempts: u32,
    /// What each server said last.
    pub known: Vec<Option<String>>,
    /// Whether it may yet be granted somewhere, until its undoing gets there.
    pub unanswered: bool,
    /// What the last round found that was not cut.
    pub before: AttemptFailure,
    /// Whether a Busy error would be true: one rival was seen on a majority.
    pub saw_holder: bool,
    /// Whether no messages reach us.
    polling: bool,
    warned: bool,
}

/// Why an attempt gave no lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttemptFailure {
    /// Others hold the lock; when enough servers may be free, if they said so.
    Busy { free_in: Option<Duration> },
    /// Rivals keep us from a majority, and none of them was seen to have one.
    SplitVote,
    /// Too few servers answered usefully.
    NoQuorum,
    /// Confirmed, but after the deadline.
    ConfirmedTooLate,
    /// They refuse for good.
    Refused,
    /// The wait was over before the attempt was.
    WaitExpired,
}

impl AttemptFailure {
    /// Whether too few servers answered in time.
    pub(crate) fn silent(self) -> bool {
        matches!(self, AttemptFailure::NoQuorum | AttemptFailure::ConfirmedTooLate)
    }
}

impl Acquire<'_> {
    async fn take(&mut self) -> Result<Lease> {
        if self.once() {
            return self.try_once(SPLIT_VOTE_TIMEOUT).await;
        }
        if let Some(ended) = self.beside_itself().await {
            return ended;
        }
        let ended = self.wait().await;
        // Frozen beyond the end of its wait, it has not seen whether the lock got free in time.
        if self.end.take().is_some_and(|end| Instant::now() > end + OVERSLEPT)
            && matches!(&ended, Err(error) if matches!(error.kind(), ErrorKind::Busy | ErrorKind::Unavailable))
            && let Ok(lease) = self.round().await
        {
            return Ok(lease);
        }
        // All contenders may have given up in the same split vote.
        if !self.saw_holder && matches!(&ended, Err(error) if error.kind() == ErrorKind::Busy) {
            return self.try_once(SPLIT_VOTE_OVERTIME).await;
        }
        ended
    }

    /// Takes the lock unless somebody holds it. After a split vote nobody does, so it tries again after a random pause.
    async fn try_once(&mut self, timeout: Duration) -> Result<Lease> {
        let began = Instant::now();
        let (mut pause, mut before, mut rounds) = (FIRST_PAUSE, None, 0);
        loop {
            let asked = Instant::now();
            let mut missed = match self.round().await {
                Ok(lease) => return Ok(lease),
                Err(missed) => missed,
            };
            if !matches!(missed.why, AttemptFailure::Busy { .. }) || missed.round.finds_holder().await {
                return Err(self.give_up(missed).await);
            }
            let (took, rivals) = (asked.elapsed(), Some(missed.round.rivals.clone()));
            rounds += 1;
            if began.elapsed() > timeout.max(4 * took) && (rivals == before || rounds >= SPLIT_VOTE_ROUNDS) {
                if !missed.round.rivals.are_all_foreign() {
                    missed.why = AttemptFailure::SplitVote;
                }
                return Err(self.give_up(missed).await);
            }
            // Undone before the pause, so that a rival can win meanwhile.
            drop(missed);
            // The pause must be long compared with a round, or the same contenders collide again.
            pause = (2 * pause.max(took)).min(LONGEST_RETRY.max(8 * took));
            before = rivals;
            tokio::time::sleep(pause.mul_f64(self.shared.rng.unit())).await;
        }
    }

    async fn wait(&mut self) -> Result<Lease> {
        let (shared, end) = (self.shared, self.end);
        let mut turn = shared.turns.enter(&self.keys.lock);
        let mut queue = self.join(turn.contended());
        if until(end, turn.behind_first()).await.is_none() {
            return Err(self.error(AttemptFailure::NoQuorum));
        }
        let mut pause = FIRST_PAUSE;
        loop {
            if let Some(listening) = queue.take() {
                // Nothing is awaited before its own try goes out, so those that stand behind it still come later.
                turn.first_is_over();
                // Boxed, so that who does not wait does not copy it.
                match Box::pin(wait_queue::wait(self, listening)).await {
                    Outcome::Taken(lease) => return Ok(lease),
                    Outcome::Missed(why) => return Err(self.error(why)),
                    Outcome::NoMessages => self.polling = true,
                }
                // One contender for each name is enough.
                if until(end, turn.come()).await.is_none() {
                    return Err(self.never_came(&turn.place));
                }
            }
            let began = shared.clock.now();
            let round = self.round().await;
            turn.first_is_over();
            let mut missed = match round {
                Ok(lease) => {
                    turn.place.answered();
                    return Ok(lease);
                }
                Err(missed) => missed,
            };
            if missed.why == AttemptFailure::WaitExpired {
                missed.why = self.before;
                return Err(self.give_up(missed).await);
            }
            self.before = missed.why;
            let silent_since = if missed.why.silent() {
                Some(turn.place.silent_since(began))
            } else {
                turn.place.answered();
                None
            };
            if missed.why == AttemptFailure::Refused || self.outage(silent_since) {
                return Err(self.give_up(missed).await);
            }
            self.warn_of_own();
            let mut rest = shared.rng.jitter(pause);
            let mut longest = LONGEST_RETRY;
            if let AttemptFailure::Busy { free_in } = missed.why {
                if !self.polling {
                    self.learn(&missed.round);
                    queue = self.join(true);
                    continue;
                }
                // Never longer than the lock is known to last.
                rest = free_in.map_or(rest, |free_in| rest.min(free_in.max(FIRST_PAUSE)));
                longest = LONGEST_POLL;
            }
            pause = (pause * 2).min(longest);
            let next = Instant::now() + rest;
            let next = end.map_or(next, |end| end.min(next));
            if missed.why == AttemptFailure::NoQuorum {
                missed.round.hear_all(Some(next)).await;
            }
            self.learn(&missed.round);
            // Undone before the pause, not after it.
            drop(missed);
            tokio::select! {
                () = tokio::time::sleep_until(next) => {}
                () = turn.place.freed.notified() => {}
            }
            if end.is_some_and(|end| Instant::now() >= end) {
                return Err(self.error(self.before));
            }
        }
    }

    /// If its caller holds the lock already, and will until this call returns: it gets in beside itself, or would wait for itself.
    async fn beside_itself(&mut self) -> Option<Result<Lease>> {
        let (key, blocks) = (&self.keys.lock, &self.settings.caller.blocks);
        if blocks.is_empty() {
            return None;
        }
        let held = self.shared.leases_where(|lease| lease.key() == key && lease.kept_by(blocks));
        if held.is_empty() {
            return None;
        }
        match self.keys.mode {
            // As long as no writer waits for the first one.
            Mode::Read if held.iter().all(|lease| lease.keys().mode == Mode::Read) => match self.round().await {
                Ok(lease) => return Some(Ok(lease)),
                Err(missed) if matches!(missed.why, AttemptFailure::Busy { .. }) => self.learn(&missed.round),
                Err(_) => return None,
            },
            Mode::Permits { take, of } => {
                let taken =
                    held.iter().map(|lease| if let Mode::Permits { take, .. } = lease.keys().mode { take } else { 0 });
                if taken.sum::<u32>() + take <= of {
                    return None;
                }
            }
            _ => {}
        }
        let why = "the caller already holds it and would wait for itself; the lock is not reentrant";
        events::warn!(name = self.name, label = self.settings.label, "cannot acquire a lock: {why}");
        let effort = self.shared.clock.now().since(self.began);
        Some(Err(Error::cannot(ErrorKind::Busy, "acquire", why).with_effort(self.attempts, effort).of_deadlock()))
    }

    /// Listens to each server's wake-ups, if others wait or the client does so already.
    fn join(&self, others: bool) -> Option<Vec<Subscription>> {
        let key = &self.keys.lock;
        let links = &self.shared.links;
        let joined: Vec<_> = links.iter().map(|link| link.join_subscription(key)).collect();
        let known = joined.iter().flatten().count() >= votes::majority(links.len());
        let listen =
            |(joined, link): (Option<Subscription>, &Arc<dyn Backend>)| joined.unwrap_or_else(|| link.subscribe(key));
        (others || known).then(|| joined.into_iter().zip(links).map(listen).collect())
    }

    /// One round, which is cut at the end of the wait.
    async fn round(&mut self) -> Result<Lease, Missed> {
        self.count_attempt();
        let otherwise = if self.polling { IfBusy::Poll } else { IfBusy::Return };
        let granted = Round::start(self.shared, self.keys, self.settings, otherwise).run(self.end).await?;
        Ok(Lease::new(HeldLock::begin(self.shared, self.name, self.keys, self.settings, granted)))
    }

    /// Notes that the servers are asked for the lock.
    pub(crate) fn count_attempt(&mut self) {
        self.attempts += 1;
        self.shared.counters.attempts.add(1);
    }

    async fn give_up(&mut self, missed: Missed) -> Error {
        let Missed { why, mut round } = missed;
        if why == AttemptFailure::NoQuorum {
            // Not as long as a first contact may take: the outcome is known.
            let soon = Instant::now() + self.shared.settings.server_timeout;
            round.hear_all(Some(self.end.map_or(soon, |end| end.min(soon)))).await;
        }
        self.learn(&round);
        self.error(why)
    }

    /// Keeps what each server said last.
    fn learn(&mut self, round: &Round) {
        self.unanswered = round.unanswered();
        self.saw_holder |= round.rivals.has_holder();
        if self.ticket == 0 {
            self.ticket = round.asked_at;
        }
        for (i, known) in self.known.iter_mut().enumerate() {
            *known = round.cause(i).or(known.take());
        }
    }

    /// Whether it is to try only once.
    pub(crate) fn once(&self) -> bool {
        self.settings.wait == Wait::For(Duration::ZERO)
    }

    /// Whether an outage that began then is to be told: without a limit of the wait, one TTL is enough.
    pub(crate) fn outage(&self, silent_since: Option<Moment>) -> bool {
        // One that has come back meanwhile lets its holders come first.
        let back =
            self.shared.links.iter().map(|link| link.restarted_at()).max().filter(|_| self.shared.links.len() == 1);
        let over = |since: Moment| {
            self.shared.clock.now().since(back.map_or(since, |back| since.max(back))) > self.settings.ttl
        };
        self.end.is_none() && silent_since.is_some_and(over)
    }

    /// Warns once of a wait that may never end.
    pub(crate) fn warn_of_own(&mut self) {
        let long = |since| self.shared.clock.now().since(since) > self.settings.ttl;
        // Not one that a waiter of this process has just been handed.
        if !self.warned && long(self.began) && self.own().is_some_and(|lease| long(lease.since())) {
            self.warned = true;
            events::warn!(
                name = self.name,
                label = self.settings.label,
                "waiting for a lock that this process holds itself: the lock is not reentrant"
            );
        }
    }

    /// A lease of this client that keeps it waiting.
    fn own(&self) -> Option<Arc<HeldLock>> {
        let shares = matches!(self.keys.mode, Mode::Permits { .. });
        self.shared.lease(|lease| !shares && lease.key() == self.keys.lock)
    }

    /// Words an error as a timeout if the lock stayed busy during a wait, and as `cannot acquire` otherwise.
    fn failure(&self, kind: ErrorKind, reason: &str) -> Error {
        if kind != ErrorKind::Busy || self.once() {
            return Error::cannot(kind, "acquire", reason);
        }
        let waited = error::measured(self.shared.clock.now().since(self.began));
        Error::about(kind, format!("timed out after {waited} waiting for"), format_args!(": {reason}"))
    }

    /// The error of a wait that ended while other callers in this process were polling. It reports what they found.
    fn never_came(&self, place: &ContenderQueue) -> Error {
        if place.found_busy() {
            self.failure(ErrorKind::Busy, "another client holds it, and other callers in this process are waiting too")
        } else {
            self.failure(ErrorKind::Unavailable, "timed out behind other callers in this process, who got no answer")
        }
    }

    fn error(&self, why: AttemptFailure) -> Error {
        let servers: Vec<_> = self
            .shared
            .links
            .iter()
            .zip(&self.known)
            .map(|(link, cause)| ServerReport {
                address: link.address().to_owned(),
                cause: cause.clone().unwrap_or_else(|| "not answered yet".to_owned()),
            })
            .collect();
        let kind = match why {
            AttemptFailure::Busy { .. } => ErrorKind::Busy,
            AttemptFailure::Refused => ErrorKind::Refused,
            AttemptFailure::NoQuorum
            | AttemptFailure::WaitExpired
            | AttemptFailure::SplitVote
            | AttemptFailure::ConfirmedTooLate => ErrorKind::Unavailable,
        };
        let reason = match why {
            AttemptFailure::Busy { .. } if !self.once() && self.own().is_some() => OWN.to_owned(),
            AttemptFailure::Busy { .. } if matches!(self.keys.mode, Mode::Permits { .. }) => {
                "not enough permits are free".to_owned()
            }
            AttemptFailure::Busy { .. } => HELD.to_owned(),
            AttemptFailure::NoQuorum | AttemptFailure::WaitExpired | AttemptFailure::Refused => {
                summary::of_servers(kind, &servers)
            }
            AttemptFailure::SplitVote => {
                "split vote: the lock is taken on some servers, but no holder was found on a majority".to_owned()
            }
            AttemptFailure::ConfirmedTooLate => {
                "the grant was confirmed too late to be valid; raise ttl or max_hold".to_owned()
            }
        };
        let error = self
            .failure(kind, &reason)
            .with_servers(servers)
            .with_effort(self.attempts, self.shared.clock.now().since(self.began));
        match kind {
            ErrorKind::Busy => error,
            _ if self.unanswered => error.with_outcome(error::Outcome::Unknown),
            _ => error.with_outcome(error::Outcome::NotApplied),
        }
    }
}

/// A lock that has been granted and confirmed, in time.
pub(crate) struct Granted {
    /// The rest of the round, if some servers have not answered yet.
    pub late: Option<BoxFuture<'static, ()>>,
    pub token: String,
    pub fence: u64,
    /// Before the message was sent from which validity counts.
    pub began: Moment,
    pub deadline: Moment,
    /// For each server, whether it may have granted it.
    pub may_hold: Vec<bool>,
    /// For each server of a quorum, whether it has confirmed it. `late` may add to that.
    pub present: Arc<[AtomicBool]>,
}

/// See [`Granted::present`]. Empty for a single server.
pub(crate) fn presence(servers: usize, confirms: impl Fn(usize) -> bool) -> Arc<[AtomicBool]> {
    if servers == 1 { Arc::default() } else { (0..servers).map(|server| confirms(server).into()).collect() }
}

impl LockSettings {
    /// How soon after its request a grant must be confirmed, or `max_hold` would be over before the holder begins. A `max_hold` that is
    /// shorter than a round trip must not make every grant late.
    pub(crate) fn confirm_within(&self) -> Duration {
        self.max_hold.map_or(self.ttl, |limit| limit.max(Duration::from_millis(100)))
    }

    /// How long the servers keep the lock without renewal.
    pub(crate) fn kept(&self, drift: f64) -> Duration {
        votes::kept(self.ttl, self.max_hold, drift) + self.linger
    }
}

/// Gives up, in the background, whatever `token` has on the servers to which that is `owed`.
pub(crate) fn settle_release(
    shared: &ClientState,
    keys: &Keys,
    token: &str,
    keep: Duration,
    owed: impl Fn(usize) -> bool,
) {
    settle(shared, Release { keys, token: token.as_bytes(), delay: Duration::ZERO }, keep, owed);
}

/// A fresh token that may be granted a lock. Dropping it gives up what it may have got.
pub(crate) struct Tentative {
    shared: Arc<ClientState>,
    keys: Keys,
    pub token: String,
    /// How long the servers would keep it.
    kept: Duration,
    undo: bool,
}

impl Tentative {
    pub(crate) fn new(shared: &Arc<ClientState>, keys: &Keys, kept: Duration) -> Tentative {
        Tentative::of(shared, keys, token::fresh(&*shared.rng, &shared.uuid, keys), kept)
    }

    /// The same of a token that has been in use.
    pub(crate) fn of(shared: &Arc<ClientState>, keys: &Keys, token: String, kept: Duration) -> Tentative {
        Tentative { shared: shared.clone(), keys: keys.clone(), token, kept, undo: true }
    }

    /// There is nothing to give up, or a lease has it from here on. Gives the token.
    pub(crate) fn settled(mut self) -> String {
        self.undo = false;
        std::mem::take(&mut self.token)
    }
}

impl Drop for Tentative {
    fn drop(&mut self) {
        if self.undo {
            settle_release(&self.shared, &self.keys, &self.token, self.kept, |_| true);
        }
    }
}

/// Sees to it that a release reaches the servers to which it is `owed`, for about `keep`.
pub(crate) fn settle(shared: &ClientState, release: Release<'_>, keep: Duration, owed: impl Fn(usize) -> bool) {
    let owed = shared.links.iter().enumerate().filter(|(server, _)| owed(*server));
    owed.for_each(|(_, backend)| backend.release_in_background(release, keep));
}
