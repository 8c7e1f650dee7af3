//! A waiter's state across all servers, and how its wait ends: in a lease, an error or a rollback.

use super::entry::{QueueEntry, Request, State};
use crate::backend::checks::POLLS;
use crate::backend::reply::{AcquireReply, Ownership};
use crate::backend::subscriptions::{Subscription, SubscriptionState};
use crate::backend::{keys::Keys, request::Release, token, vote::Vote};
use crate::error::report::Cause;
use crate::lease::acquiring::line::Member;
use crate::lease::acquiring::rivals::Rivals;
use crate::lease::acquiring::round::{FENCE_AHEAD, RESTARTED};
use crate::lease::acquiring::state::{AcquireState, AttemptFailure};
use crate::lease::acquiring::wakeups::{Mailbox, Message};
use crate::lease::client_state::ClientState;
use crate::lease::grant::{Granted, presence_flags};
use crate::lease::handle::Lease;
use crate::lease::holding::HeldLock;
use crate::lease::rollback::{remember_release, roll_back};
use crate::quorum::{in_flight::InFlight, votes};
use crate::runtime::{clock::Moment, events};
use crate::{error::backend::BackendError, options::LockSettings};
use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;
use tokio::time::Instant;

pub(super) enum Reply {
    /// The reply to an acquire or a yield, and whether a yield was resent.
    Position(AcquireReply, bool),
    /// The reply to a claim with this fence.
    Claim(u64, Ownership),
}

pub(super) type ReplyResult = Result<Reply, BackendError>;

/// The terms of the lease that starts once a majority has confirmed the fence.
#[derive(Debug, Clone, Copy)]
pub(super) struct Claim {
    pub fence: u64,
    /// The start of the lease's validity, read before the request was sent.
    pub started: Moment,
    pub deadline: Moment,
}

/// The [overtime](super::overtime) of an expired wait.
#[derive(Clone, Copy)]
pub(super) struct Overtime {
    /// What the call reports if it gets no lease.
    pub reason: AttemptFailure,
    /// No acquire is sent from this time on.
    pub last_request: Instant,
}

/// One owner token in the servers' queues. Dropping it leaves the queues, and releases the lock wherever it was granted.
pub(super) struct QueuedAcquire<'a> {
    pub client: &'a Arc<ClientState>,
    pub keys: &'a Keys,
    pub settings: &'a LockSettings,
    pub line: &'a Member<'a>,
    pub server_ttl: Duration,
    pub token: String,
    pub mailbox: Mailbox,
    pub wait_deadline: Option<Instant>,
    pub overtime: Option<Overtime>,
    /// Sent with every acquire, because a handoff removes our entry from the queue.
    pub ticket: i64,
    pub entries: Vec<QueueEntry>,
    pub in_flight: InFlight<(Request, ReplyResult)>,
    pub claim: Option<Claim>,
    pub rivals: Rivals,
    /// Only smaller fences can be confirmed, because a server has refused one as too high.
    pub fence_limit: u64,
    /// Set while too few servers reply.
    pub outage_since: Option<Moment>,
    /// A yield may still run on a server, so this token must not be granted anything more.
    pub token_spent: bool,
}

impl<'a> QueuedAcquire<'a> {
    pub(super) fn new(
        acquire: &AcquireState<'a>,
        line: &'a Member<'a>,
        subscriptions: Vec<Subscription>,
        ticket: i64,
    ) -> Self {
        let AcquireState { client, keys, settings, .. } = *acquire;
        let token = token::generate(&*client.rng, &client.uuid, keys);
        let now = Instant::now();
        let entries = subscriptions.into_iter().zip(&client.backends).map(|(subscription, backend)| {
            // The first acquire waits for the subscription, but one that is not confirmed within the timeout may never be.
            QueueEntry::new(subscription, client.clock.now(), now + backend.connection().timeout())
        });
        QueuedAcquire {
            wait_deadline: acquire.wait_deadline,
            client,
            keys,
            settings,
            line,
            server_ttl: settings.server_ttl(client.settings.drift),
            mailbox: client.wakeups.register(&token, line.place().clone(), settings.caller.is_standby),
            token,
            ticket,
            entries: entries.collect(),
            in_flight: InFlight::new(),
            claim: None,
            overtime: None,
            rivals: Rivals::new(client.backends.len()),
            fence_limit: u64::MAX,
            outage_since: None,
            token_spent: false,
        }
    }

    /// Keeps the position in the queue under a fresh token, and rolls back the old one.
    pub(super) fn with_fresh_token(self, acquire: &AcquireState<'a>) -> Self {
        let subscriptions =
            self.client.backends.iter().map(|backend| backend.connection().subscribe(&self.keys.lock)).collect();
        let mut waiter = QueuedAcquire::new(acquire, self.line, subscriptions, self.ticket);
        waiter.outage_since = self.outage_since;
        waiter
    }

    pub(super) fn label(&self) -> &str {
        self.settings.label.as_deref().unwrap_or_default()
    }

    pub(super) fn count(&self, matches: impl Fn(&QueueEntry) -> bool) -> usize {
        self.entries.iter().filter(|entry| matches(entry)).count()
    }

    pub(super) fn send<F>(&mut self, server: usize, request: Request, response: F)
    where
        F: Future<Output = ReplyResult> + Send + 'static,
    {
        self.entries[server].in_flight = Some(request);
        self.in_flight.push(server, Box::pin(async move { (request, response.await) }));
    }

    /// Counts a request that is past its timeout as failed, so that an outage is not reported as a busy lock.
    pub(super) fn time_out_late_requests(&mut self) {
        for (entry, backend) in self.entries.iter_mut().zip(&self.client.backends) {
            if entry.in_flight.is_some() && backend.connection().awaits_late_reply() {
                entry.last_result = Some(Err(BackendError::timed_out(backend.connection().timeout())));
            }
        }
    }

    /// Returns why the wait expired without a lease. For a server that has not replied, the line's last reply stands in, or else
    /// the failure from `before` the wait. In a crowd, our own request may not even have been sent.
    pub(super) fn timeout_reason(&self, before: AttemptFailure) -> AttemptFailure {
        let (was_busy, need) = (matches!(before, AttemptFailure::Busy { .. }), votes::majority(self.entries.len()));
        let granted = |entry: &QueueEntry| matches!(entry.state, State::Granted(_) | State::Claimed(_));
        let is_busy = |&server: &usize| match &self.entries[server].last_result {
            Some(result) => result.is_ok(),
            None => was_busy || matches!(self.line.standing(server).last_result, Some(Ok(()))),
        };
        let failed = |entry: &QueueEntry| matches!(entry.last_result, Some(Err(_)));
        if self.count(|entry| granted(entry) || failed(entry)) == self.entries.len()
            && !self.elected(self.client.clock.now(), granted)
        {
            // Nobody else has the lock on the servers that reply, but their votes do not suffice.
            AttemptFailure::NoQuorum
        } else if !was_busy && self.count(|entry| matches!(entry.last_result, Some(Ok(()))) && !entry.was_busy) >= need
        {
            // Nobody else had the lock, but the wait expired before the claim was confirmed.
            AttemptFailure::ConfirmedTooLate
        } else if (0..self.entries.len()).filter(is_busy).count() >= need {
            AttemptFailure::Busy { free_in: None }
        } else {
            AttemptFailure::NoQuorum
        }
    }

    /// Records each server's last reply for the error.
    pub(super) fn record_causes(&self, acquire: &mut AcquireState<'_>) {
        let maybe_applied = |entry: &QueueEntry| matches!(&entry.last_result, Some(Err(error)) if error.maybe_applied);
        acquire.outcome_unknown = self.entries.iter().any(|entry| entry.in_flight.is_some() || maybe_applied(entry));
        for ((entry, cause), backend) in self.entries.iter().zip(&mut acquire.causes).zip(&self.client.backends) {
            let is_guarded =
                || !matches!(backend.connection().vote(self.client.clock.now()), Vote::Full | Vote::Unverified);
            *cause = Some(match (&entry.last_result, entry.state) {
                (Some(Ok(())), State::Ahead) => Cause::unusable(FENCE_AHEAD),
                (Some(Ok(())), State::Granted(_)) if is_guarded() => Cause::unusable(RESTARTED),
                (Some(Ok(())), State::Granted(_) | State::Claimed(_)) => Cause::granted(),
                (Some(Ok(())), _) => Cause::held(),
                (Some(Err(error)), _) => error.into(),
                (None, _) if entry.cannot_subscribe() => Cause::unusable("cannot subscribe to notifications"),
                (None, _) => continue,
            });
        }
    }

    pub(super) fn into_lease(mut self, name: &str, Claim { fence, started, deadline }: Claim) -> Lease {
        // A caller that has found the lock free shows nothing about the queue.
        if self.count(|entry| entry.was_busy) > 0 {
            self.line.pace().record_move(Instant::now());
        }
        self.line.pace().record_holder(None, Instant::now());
        self.overtime = None;
        let may_hold = self.entries.iter_mut().map(|entry| std::mem::take(&mut entry.needs_release)).collect();
        let present = presence_flags(self.entries.len(), |server| self.entries[server].state == State::Claimed(fence));
        // The claims on the other servers continue.
        let (mut in_flight, confirmed) = (std::mem::replace(&mut self.in_flight, InFlight::new()), present.clone());
        let pending_replies = (!in_flight.is_empty()).then(|| {
            Box::pin(async move {
                while let Some((server, (_, result))) = in_flight.next().await {
                    if matches!(result, Ok(Reply::Claim(claimed, Ownership::Confirmed)) if claimed == fence) {
                        confirmed[server].store(true, Ordering::Release);
                    }
                }
            }) as _
        });
        let token = self.token.clone();
        let granted = Granted { pending_replies, token, fence, started, deadline, may_hold, present };
        let lock = HeldLock::start(self.client, name, self.keys, self.settings, granted);
        // Unread handoffs go to the lease, as later ones will.
        for (server, message) in self.mailbox.close() {
            if matches!(message, Message::Granted { fence } if !self.entries[server].has_claimed(fence)) {
                lock.clone().claim_late_handoff(server);
            }
        }
        Lease::new(lock)
    }

    /// Warns once per client that waiting falls back to polling.
    pub(super) fn warn_of_polling(&self) {
        if self.client.wakeups.warned_of_polling.swap(true, Ordering::Relaxed) {
            return;
        }
        for (entry, backend) in self.entries.iter().zip(&self.client.backends) {
            if let SubscriptionState::Refused(cause) = entry.subscription.state() {
                let message = POLLS.message;
                events::warn!(server = backend.address(), cause, "{message}");
                return;
            }
        }
    }
}

impl Drop for QueuedAcquire<'_> {
    fn drop(&mut self) {
        (0..self.entries.len()).for_each(|server| self.line.forget_entry(server));
        roll_back(self.client, self.keys, &self.token, self.server_ttl, |i| self.entries[i].needs_release);
        if self.overtime.is_some() {
            // A restart or a failover may bring back an entry that our last request has removed.
            let release = Release { keys: self.keys, token: self.token.as_bytes(), delay: Duration::ZERO };
            remember_release(self.client, release, self.server_ttl, |server| !self.entries[server].needs_release);
        }
    }
}
