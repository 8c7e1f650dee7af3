//! Waiting for a lock in order of arrival: a place in each server's queue, until the lock is handed over.
//!
//! `try.lua` puts a waiter into the queue, a sorted set of tokens by ticket. Token and ticket are the same on all servers; the ticket is the
//! time by the client's clock, and a single server gives it itself. The waiter sleeps. A release gives the lock to the first of the queue for
//! the claim window and tells it so; it tells the next that it is first now. A waiter whose channel has no subscriber is dead, and skipped. When
//! a waiter has been given a majority of the servers (of one: that one) it claims them (`claim.lua`), with one fence for all, for the whole
//! TTL: validity counts only from a message that the holder itself has sent.
//!
//! **On a single server** the waiter need not wait for the answer to its claim: the lock is its own for the claim window from the grant on. A
//! try's answer and the grant both say what the server's clock showed, so the waiter knows a moment of its own clock before which the grant
//! was not made ([`Reading`]), however late the message is. If enough of the window is left the lease begins there, with the end of the window
//! for its deadline, and its first renewal is the claim, a millisecond later. Most short jobs are over by then. A server whose clock is set
//! forward while somebody waits could make that deadline late by so much, as it makes every lock run out early; the claim ends that after one
//! round trip. Leases that are not renewed, have a label, or keep a lock delay are claimed first.
//!
//! **Messages may get lost** with whoever was to get them, so each waiter also looks for itself, when the lock is known to expire (one after
//! the other, 50 ms apart), and at least every 5 s; the first once a second. After a broken connection it subscribes and tries again with the same ticket: it keeps
//! its place. A wait that ends leaves the queue by `release.lua`, which also hands on what it may have been granted. So a handoff costs
//! each server three commands at most, whatever the number of waiters.

mod claims;
mod entry;

use crate::backend::keys::Keys;
use crate::backend::mode::Mode;
use crate::backend::reply::{AcquireReply, Busy, Expiry, Ownership};
use crate::backend::request::{self, IfBusy};
use crate::backend::subscriptions::{Subscription, SubscriptionState};
use crate::backend::token;
use crate::error::backend::BackendError;
use crate::lease::acquire::{Acquire, AttemptFailure, Granted, presence, settle_release};
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::lease::held_lock::HeldLock;
use crate::lease::rivals::Rivals;
use crate::lease::wakeups::{Message, Waiter};
use crate::quorum::in_flight::InFlight;
use crate::quorum::retry::{FIRST_PAUSE, LONGEST_RETRY, over};
use crate::quorum::votes;
use crate::runtime::clock::{Moment, Reading};
use crate::runtime::events;
use futures_util::TryFutureExt;
use futures_util::future::select_all;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

use claims::{Claim, Step};
use entry::{Asked, QueueEntry, State};

/// How often the first waiter looks: a lock may vanish without a message.
const FIRST_LOOKS_EVERY: Duration = Duration::from_secs(1);
/// The longest sleep of any waiter: those before it may all be frozen. Each of the first few sleeps a second longer than the one before it.
const LONGEST_SLEEP: Duration = Duration::from_secs(5);
/// Between the looks of two neighbours in the queue when a lock expires, up to so many of them.
const STAGGER: (Duration, u32) = (Duration::from_millis(50), 20);
/// How long a restored queue is kept at least. The next try that reaches the server prolongs it.
const REQUEUED_FOR: Duration = Duration::from_secs(5);

/// A server's reply to a waiter.
enum Reply {
    /// To an acquire or a yield, with whether a yield was resent.
    Position(AcquireReply, bool),
    Claim(u64, Ownership),
}

/// How a wait ended.
pub(crate) enum Outcome {
    Taken(Lease),
    Missed(AttemptFailure),
    /// Too few servers let us subscribe.
    NoMessages,
}

/// Waits until the lock is handed to us, or the wait is over. `listening`: to each server's wake-ups.
pub(crate) async fn wait(acquire: &mut Acquire<'_>, listening: Vec<Subscription>) -> Outcome {
    let end = acquire.end;
    let mut place = QueuedWaiter::new(acquire, listening, acquire.ticket);
    loop {
        acquire.saw_holder = acquire.saw_holder || place.rivals.has_holder();
        match place.step() {
            Step::Open => {}
            Step::Taken(claim) => return Outcome::Taken(place.hold(acquire, claim)),
            Step::Renew => {
                place = place.renew(acquire);
                continue;
            }
            Step::NoMessages => {
                warn_of_polling(&place);
                return Outcome::NoMessages;
            }
            Step::Refused => return Outcome::Missed(place.tell(acquire, AttemptFailure::Refused)),
        }
        if acquire.outage(place.silent_since) {
            return Outcome::Missed(place.tell(acquire, AttemptFailure::NoQuorum));
        }
        // After the step: one that is complete must leave no question under way.
        if place.ask_where_due() {
            acquire.count_attempt();
        }
        acquire.warn_of_own();
        let due = place.next_due();
        tokio::select! {
            biased;
            () = over(end) => return Outcome::Missed(place.tell(acquire, place.why(acquire.before))),
            Some((server, (asked, answer))) = place.calls.next() => place.hear(server, asked, answer),
            (server, message) = place.waiter.message() => place.read(server, message),
            () = subscriptions_changed(&place.seats) => {}
            () = sleep_until(due) => {}
        }
    }
}

/// Waits until messages of a server begin or cease to reach us.
async fn subscriptions_changed(seats: &[QueueEntry]) {
    select_all(seats.iter().map(|seat| Box::pin(seat.listening.changed()))).await;
}

/// A place in the queues, with an owner token of its own. Dropping it gives up the place, and the lock where it has it.
struct QueuedWaiter {
    shared: Arc<ClientState>,
    keys: Keys,
    ttl: Duration,
    /// How long the servers are to keep the lock.
    kept: Duration,
    confirm_within: Duration,
    /// Whether a lease may begin before it is claimed.
    early: bool,
    /// How often it looks when it is the first.
    look_every: Duration,
    label: String,
    token: String,
    waiter: Waiter,
    /// Kept when asking again: an entry that was served is gone from the queue.
    ticket: i64,
    seats: Vec<QueueEntry>,
    calls: InFlight<(Asked, Result<Reply, BackendError>)>,
    claim: Option<Claim>,
    rivals: Rivals,
    /// The smallest fence that a server refused as too high: none from there on can be confirmed.
    limit: u64,
    /// Since when too few servers answer.
    silent_since: Option<Moment>,
    /// A yield may yet be run: the token must not be granted anything more.
    spent: bool,
}

impl QueuedWaiter {
    fn new(acquire: &Acquire<'_>, listening: Vec<Subscription>, ticket: i64) -> QueuedWaiter {
        let shared = acquire.shared;
        let token = token::fresh(&*shared.rng, &shared.uuid, acquire.keys);
        let now = Instant::now();
        let seats = listening.into_iter().zip(&shared.links).map(|(listening, link)| QueueEntry {
            listening,
            state: State::Out,
            was_busy: false,
            asked_on: None,
            requeued_on: None,
            // A subscription that is not confirmed by then may never be.
            due: now + link.timeout(),
            pause: FIRST_PAUSE,
            calling: None,
            messages: Vec::new(),
            inquired: false,
            tried: shared.clock.now(),
            clock: None,
            owed: false,
            said: None,
        });
        QueuedWaiter {
            waiter: shared.wakeups.enter(&token, acquire.keys),
            shared: shared.clone(),
            keys: acquire.keys.clone(),
            ttl: acquire.settings.ttl,
            kept: acquire.settings.kept(shared.settings.drift),
            confirm_within: acquire.settings.confirm_within(),
            early: shared.links.len() == 1
                && shared.settings.confirm_replicas == 0
                && acquire.settings.renew
                // An earlier version hands it over without writing its own fence key: the claim does that.
                && acquire.keys.default_keys.is_none()
                && acquire.settings.linger.is_zero()
                // A version that knows of one permit only gives one: the claim completes them.
                && !matches!(acquire.keys.mode, Mode::Permits { take: 2.., .. })
                && acquire.settings.label.is_none(),
            look_every: acquire.settings.look_every.map_or(FIRST_LOOKS_EVERY, |every| every.min(FIRST_LOOKS_EVERY)),
            label: acquire.settings.label.clone().unwrap_or_default(),
            token,
            ticket,
            seats: seats.collect(),
            calls: InFlight::new(),
            claim: None,
            rivals: Rivals::new(shared.links.len()),
            limit: u64::MAX,
            silent_since: None,
            spent: false,
        }
    }

    /// The same place in the queue under a fresh token; the old one is given up.
    fn renew(self, acquire: &Acquire<'_>) -> QueuedWaiter {
        let listening = self.shared.links.iter().map(|link| link.subscribe(&self.keys.lock)).collect();
        let mut renewed = QueuedWaiter::new(acquire, listening, self.ticket);
        renewed.silent_since = self.silent_since;
        renewed
    }

    fn call(
        &mut self,
        server: usize,
        asked: Asked,
        answer: impl Future<Output = Result<Reply, BackendError>> + Send + 'static,
    ) {
        self.seats[server].calling = Some(asked);
        self.calls.push(server, Box::pin(async move { (asked, answer.await) }));
    }

    /// Asks the servers where it is time to, or where the connection is another; whether it asked one.
    fn ask_where_due(&mut self) -> bool {
        let now = Instant::now();
        let single = self.seats.len() == 1;
        let window = self.shared.settings.claim_window;
        let mut any = false;
        for server in 0..self.seats.len() {
            let seat = &mut self.seats[server];
            if let Some(elsewhere) = self.shared.links[server].move_subscription(&seat.listening, &self.keys.lock) {
                seat.listening = elsewhere;
            }
            let on = match seat.listening.now() {
                SubscriptionState::On(generation) => Some(generation),
                _ => None,
            };
            if !seat.idle() || (now < seat.due && (on.is_none() || on == seat.asked_on)) {
                continue;
            }
            any = true;
            seat.asked_on = on;
            seat.tried = self.shared.clock.now();
            // Until there is an answer it may have been granted.
            seat.owed = true;
            // Of several servers, each is only ours to claim: another may have the others.
            let ttl = if single { self.kept } else { window };
            let otherwise = on.map_or(IfBusy::Return, |_| IfBusy::Queue(self.ticket));
            let answer = self.shared.links[server].acquire(&request::Acquire {
                keys: &self.keys,
                token: &self.token,
                ttl,
                proposal_us: 0,
                label: &self.label,
                if_busy: otherwise,
                new_lease_ttl: Some(self.ttl),
                background: true,
            });
            self.call(server, Asked::Try, answer.map_ok(|reply| Reply::Position(reply, false)));
        }
        any
    }

    fn hear(&mut self, server: usize, asked: Asked, answer: Result<Reply, BackendError>) {
        self.seats[server].calling = None;
        match answer {
            Ok(reply) => {
                self.seats[server].said = Some(Ok(()));
                self.seats[server].pause = FIRST_PAUSE;
                match reply {
                    Reply::Claim(fence, ownership) => self.hear_claim(server, fence, ownership),
                    Reply::Position(reply, resent) => {
                        // The first copy of a yield may yet run, after the lock has been granted to us again.
                        self.spent |= resent;
                        self.seats[server].inquired &= asked != Asked::Yield || matches!(reply, AcquireReply::Busy(_));
                        self.hear_place(server, reply);
                    }
                }
            }
            Err(failure) => {
                self.spent |= asked == Asked::Yield && failure.maybe_applied;
                if asked == Asked::Try && !failure.maybe_applied {
                    self.requeue(server);
                }
                self.failed(server, failure);
            }
        }
        for message in std::mem::take(&mut self.seats[server].messages) {
            self.read(server, message);
        }
    }

    /// Restores our place in the queue of a new primary, once per connection. While that server lets holders go first, no try is sent;
    /// afterwards, the waiter that happened to retry first would get the lock.
    fn requeue(&mut self, server: usize) {
        if self.claim_is_guarded() {
            // A handoff would keep out the holders that have yet to restore their locks.
            return;
        }
        let (link, seat) = (&self.shared.links[server], &mut self.seats[server]);
        let was_replaced = self.shared.links.len() == 1 && link.restarted_at().0 != 0;
        if was_replaced && self.ticket != 0 && seat.asked_on.is_some() && seat.asked_on != seat.requeued_on {
            seat.requeued_on = seat.asked_on;
            link.reconciliation().inspect(|it| it.requeue(&self.keys, &self.token, self.ticket, REQUEUED_FOR));
        }
    }

    fn failed(&mut self, server: usize, failure: BackendError) {
        let seat = &mut self.seats[server];
        seat.state = State::Out;
        seat.due = Instant::now() + self.shared.rng.jitter(seat.pause);
        seat.pause = (seat.pause * 2).min(LONGEST_RETRY);
        seat.said = Some(Err(failure));
    }

    /// Handles the reply to an acquire or a yield.
    fn hear_place(&mut self, server: usize, reply: AcquireReply) {
        let (now, single) = (Instant::now(), self.seats.len() == 1);
        match reply {
            // A single server grants the whole TTL, and no other has to confirm it.
            AcquireReply::Granted { fence } if single => {
                self.seats[server].state = State::Claimed { fence };
                self.claim = Some(self.claim(fence, self.seats[server].tried));
            }
            AcquireReply::Granted { fence } => self.given(server, fence),
            AcquireReply::Busy(ref busy @ Busy { expiry, rank, ticket, server_time_us, .. }) => {
                self.rivals.note(server, busy);
                let seat = &mut self.seats[server];
                // What we could not give back, as it was another grant, may be asked for still.
                seat.inquired &= rank.is_none();
                seat.state = if rank.is_some() { State::Queued } else { State::Out };
                seat.was_busy = true;
                if rank.is_some() && single {
                    self.ticket = ticket;
                }
                seat.clock = server_time_us.map(|showed_us| Reading { after: seat.tried, showed_us: showed_us as u64 });
                let look_in = match expiry {
                    // Messages do not reach us (yet): ask now and again.
                    _ if rank.is_none() && seat.asked_on.is_none() => LONGEST_RETRY,
                    // It was not ours any more.
                    _ if rank.is_none() => Duration::ZERO,
                    // Free, but it could not be handed over.
                    Expiry::Free => LONGEST_RETRY,
                    Expiry::Never => LONGEST_SLEEP,
                    // A key may outlive its TTL, which is rounded, by a millisecond.
                    Expiry::In(left) => left + FIRST_PAUSE,
                };
                let rank = rank.unwrap_or_default();
                let longest = FIRST_LOOKS_EVERY.saturating_mul(rank.saturating_add(1)).min(LONGEST_SLEEP);
                let look_in = look_in.min(if rank == 0 { self.look_every } else { longest });
                seat.due = now + look_in + STAGGER.0 * rank.min(STAGGER.1);
            }
        }
    }

    fn read(&mut self, server: usize, message: Message) {
        let ticket = self.ticket;
        let seat = &mut self.seats[server];
        if seat.calling.is_some() {
            seat.messages.push(message);
            return;
        }
        match message {
            Message::Granted { fence: given, at_us, window } => match seat.state {
                State::Claimed { fence } if fence >= given => {}
                _ => {
                    let began = self.shared.clock.now();
                    let until = seat.granted_until(at_us, window, self.ttl, began, self.shared.settings.drift);
                    self.given(server, given);
                    if let Some(deadline) = until.filter(|_| self.early && !self.claim_is_guarded()) {
                        // It is ours already, and the lease's keeper claims it.
                        self.seats[server].state = State::Claimed { fence: given };
                        self.claim = Some(Claim { fence: given, began, deadline });
                    }
                }
            },
            Message::Look { at } if seat.state == State::Queued => {
                let look_in = at.since(self.shared.clock.now());
                // At once is how a store says that it is our turn.
                let look_in = if look_in.is_zero() { look_in } else { look_in + FIRST_PAUSE };
                let due = Instant::now() + look_in.min(self.look_every);
                // Each holder that leaves a shared lock sends this. If it postponed the next look, the server would take us for frozen.
                seat.due = if self.keys.mode == Mode::Exclusive { due } else { due.min(seat.due) };
            }
            Message::Inquire { ticket: earlier } if earlier <= ticket => seat.inquired = true,
            _ => {}
        }
    }

    fn next_due(&self) -> Instant {
        let waiting = self.seats.iter().filter(|seat| seat.idle()).map(|seat| seat.due);
        waiting.min().unwrap_or_else(|| Instant::now() + FIRST_LOOKS_EVERY)
    }

    /// Why there is no lease yet. What was found `before` this place was taken holds for those that have said nothing since.
    fn why(&self, before: AttemptFailure) -> AttemptFailure {
        let held = matches!(before, AttemptFailure::Busy { .. });
        let free = self.seats.iter().filter(|seat| matches!(seat.said, Some(Ok(()))) && !seat.was_busy).count();
        if !held && free >= votes::majority(self.seats.len()) {
            // Nobody else had the lock: the wait ended before the claim was confirmed.
            return AttemptFailure::ConfirmedTooLate;
        }
        let answered = self.seats.iter().filter(|seat| seat.said.as_ref().map_or(held, Result::is_ok)).count();
        if answered >= votes::majority(self.seats.len()) {
            AttemptFailure::Busy { free_in: None }
        } else {
            AttemptFailure::NoQuorum
        }
    }

    /// Notes what each server said, for the error.
    fn tell(&self, acquire: &mut Acquire<'_>, why: AttemptFailure) -> AttemptFailure {
        acquire.unanswered = self
            .seats
            .iter()
            .any(|seat| seat.calling.is_some() || matches!(&seat.said, Some(Err(failure)) if failure.maybe_applied));
        for (seat, known) in self.seats.iter().zip(&mut acquire.known) {
            match (&seat.said, seat.state) {
                (Some(Err(failure)), _) => *known = Some(failure.cause.clone()),
                (Some(Ok(())), State::Ahead) => {
                    *known =
                        Some("its fencing token is far ahead of the other servers': synchronize the clocks".to_owned());
                }
                (Some(Ok(())), State::Granted { .. } | State::Claimed { .. }) => *known = Some("granted".to_owned()),
                (Some(Ok(())), _) => *known = Some("held by others".to_owned()),
                (None, _) if seat.deaf() => *known = Some("cannot subscribe to notifications".to_owned()),
                (None, _) => {}
            }
        }
        why
    }

    fn hold(mut self, acquire: &Acquire<'_>, Claim { fence, began, deadline }: Claim) -> Lease {
        let may_hold = self.seats.iter_mut().map(|seat| std::mem::replace(&mut seat.owed, false)).collect();
        // The claims of the other servers go on.
        let present = presence(self.seats.len(), |server| self.seats[server].state == State::Claimed { fence });
        let (mut calls, confirmed) = (std::mem::replace(&mut self.calls, InFlight::new()), present.clone());
        let late = (!calls.is_empty()).then(|| {
            Box::pin(async move {
                while let Some((server, (_, answer))) = calls.next().await {
                    if matches!(answer, Ok(Reply::Claim(claimed, Ownership::Confirmed)) if claimed == fence) {
                        confirmed[server].store(true, Ordering::Release);
                    }
                }
            }) as _
        });
        let granted = Granted { late, token: self.token.clone(), fence, began, deadline, may_hold, present };
        let hold = HeldLock::begin(acquire.shared, acquire.name, acquire.keys, acquire.settings, granted);
        // What has come just now, and what comes from here on, goes to the lease.
        for (server, message) in self.waiter.unread() {
            if let Message::Granted { .. } = message {
                hold.clone().claim_more(server);
            }
        }
        Lease::new(hold)
    }
}

impl Drop for QueuedWaiter {
    fn drop(&mut self) {
        settle_release(&self.shared, &self.keys, &self.token, self.kept, |server| self.seats[server].owed);
    }
}

/// Says once that waiting goes on by polling.
fn warn_of_polling(place: &QueuedWaiter) {
    if place.shared.wakeups.warned.swap(true, Ordering::Relaxed) {
        return;
    }
    let refusal = place.seats.iter().zip(&place.shared.links).find_map(|(seat, link)| match seat.listening.peek() {
        SubscriptionState::Refused(cause) => Some((link, cause)),
        _ => None,
    });
    if let Some((link, cause)) = refusal {
        events::warn!(
            server = link.address(),
            cause,
            "cannot subscribe to notifications: waiters fall back to polling at least every 0.5 s, and are not served in FIFO order"
        );
    }
}
