//! Keeps a waiter's position in the queues: sends its acquires, handles replies and notifications, and schedules the next check.

use super::entry::{Request, State};
use super::queued_acquire::{QueuedAcquire, Reply, ReplyResult};
use crate::backend::mode::Mode;
use crate::backend::reply::{AcquireReply, Busy, Expiry, Upkeep};
use crate::backend::request::{Acquire, IfBusy};
use crate::backend::subscriptions::SubscriptionState;
use crate::lease::acquiring::wakeups::Message;
use crate::quorum::retry::{INITIAL_BACKOFF, MAX_BACKOFF};
use futures_util::TryFutureExt;
use std::time::Duration;
use tokio::time::Instant;

/// How often the head of the queue checks the lock, which can disappear without a notification. Each rank behind it adds this much.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The longest sleep of a line before its stagger, because all waiters ahead of it may be frozen.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The time between the checks of neighbouring waiters when a lock expires, up to the rank `MAX_STAGGERED`.
const STAGGER: Duration = Duration::from_millis(50);
const MAX_STAGGERED: u32 = 20;
/// How long a restored queue is kept at least. The next acquire that reaches the server extends it.
const REQUEUE_TTL: Duration = Duration::from_secs(5);

impl QueuedAcquire<'_> {
    /// Leaves the checks to the next waiter where we have a grant, and takes over what the line knows about the other servers
    /// and about this client's own releases.
    pub(super) fn update_line(&mut self) {
        for (server, entry) in self.entries.iter_mut().enumerate() {
            if entry.has_grant() {
                self.line.forget_entry(server);
            } else if let Some(result) = self.line.standing(server).last_result {
                entry.share_result(result);
            }
        }
        let entry = &mut self.entries[0];
        if self.line.take_turn() && entry.state == State::Queued && entry.can_send() {
            (entry.is_woken, entry.next_check) = (true, Some(Instant::now()));
        }
    }

    /// Sends an acquire to each server whose check is due, or that is newly subscribed on its connection. Returns whether it sent any,
    /// and when the next one is due.
    pub(super) fn send_due_acquires(&mut self) -> (bool, Option<Instant>) {
        let (client, now, mut sent, mut next) =
            (self.client, Instant::now(), false, self.overtime.map(|it| it.last_request));
        if next.is_some_and(|last_request| now >= last_request) {
            self.entries.iter_mut().for_each(|entry| drop(entry.subscription.observe()));
            return (false, None);
        }
        let is_leaving = self.is_leaving();
        // A server of a quorum grants only the claim window, because a rival may have the other servers.
        let ttl = if self.entries.len() == 1 { self.server_ttl } else { client.settings.claim_window };
        for (server, backend) in client.backends.iter().enumerate() {
            let standing = self.line.standing(server);
            let movement_check = standing.is_first.then(|| self.movement_check(server, now)).flatten();
            let entry = &mut self.entries[server];
            if let Some(moved) = backend.connection().move_subscription(&entry.subscription, &self.keys.lock) {
                entry.subscription = moved;
            }
            let connection =
                if let SubscriptionState::Confirmed(id) = entry.subscription.observe() { Some(id) } else { None };
            let check_at = entry.next_check(&standing, now).into_iter().chain(movement_check).min();
            if is_leaving {
                if !entry.can_send() || entry.state != State::Queued {
                    continue;
                }
                self.line.give_up_entry(server);
            } else if entry.can_send() && connection.is_some() && connection != entry.sent_on {
                // Every waiter asks on a new connection.
                self.line.forget_entry(server);
            } else if check_at.is_none_or(|at| now < at) {
                next = next.into_iter().chain(check_at).min();
                continue;
            }
            sent = true;
            let (request, if_busy) = match connection {
                _ if is_leaving => (Request::Leave, IfBusy::Leave),
                // Joining the queue before the subscription is confirmed could lose the wake-up.
                None => (Request::Acquire, IfBusy::Return),
                Some(_) if !entry.needs_release => (Request::Acquire, IfBusy::Join(self.ticket)),
                Some(_) => (Request::Acquire, IfBusy::Queue(self.ticket)),
            };
            entry.in_doubt |= entry.needs_release && entry.sent_on != connection;
            entry.sent_on = connection;
            entry.sent_at = client.clock.now();
            // The server may grant the lock before we see its reply.
            entry.needs_release = true;
            let is_claim = std::mem::take(&mut entry.is_woken) || self.overtime.is_some();
            let response = backend.acquire(&Acquire {
                keys: self.keys,
                token: &self.token,
                ttl,
                proposal_us: 0,
                label: self.label(),
                if_busy,
                new_lease_ttl: Some(self.settings.ttl),
                needs_safe_server: true,
                wait_deadline: self.wait_deadline,
                background: true,
                is_claim,
            });
            self.send(server, request, response.map_ok(|reply| Reply::Position(reply, false)));
        }
        (sent, next)
    }

    pub(super) fn on_result(&mut self, server: usize, request: Request, result: ReplyResult) {
        let entry = &mut self.entries[server];
        entry.in_flight = None;
        self.line.record_result(server, result.as_ref().err());
        if result.is_ok() {
            (entry.last_result, entry.backoff) = (Some(Ok(())), INITIAL_BACKOFF);
        }
        match result {
            Ok(Reply::Claim(fence, ownership)) => self.on_claim_reply(server, fence, ownership),
            Ok(Reply::Position(reply, resent)) => {
                // The first copy of a resent yield may still run, after the lock has been granted to us again.
                self.token_spent |= resent;
                entry.inquired &= request != Request::Yield || matches!(reply, AcquireReply::Busy(_));
                match reply {
                    // A single server grants the full TTL, and no other server has to confirm it.
                    AcquireReply::Granted { fence, held_back } if self.client.backends.len() == 1 => {
                        entry.state = State::Claimed(fence);
                        self.start_claim(fence, self.entries[server].sent_at + held_back);
                    }
                    AcquireReply::Granted { fence, .. } => self.on_granted(server, fence),
                    AcquireReply::Busy(busy) => {
                        // A backend may queue a follower without a request.
                        let is_timed = request != Request::Yield && busy.upkeep != Upkeep::Unwatched;
                        self.line.pace().record_reply(is_timed.then(|| self.client.clock.now().since(entry.sent_at)));
                        if is_timed {
                            self.line.pace().record_holder(busy.holder.clone(), Instant::now());
                        }
                        self.on_busy(server, &busy);
                        if request == Request::Leave {
                            let entry = &mut self.entries[server];
                            entry.needs_release = entry.in_doubt || entry.connection() != entry.sent_on;
                        }
                    }
                }
            }
            Err(error) => {
                self.token_spent |= request == Request::Yield && error.maybe_applied;
                if request == Request::Acquire && !error.maybe_applied {
                    self.requeue(server);
                }
                let entry = &mut self.entries[server];
                (entry.state, entry.in_doubt) = (State::Absent, true);
                entry.next_check = Some(Instant::now() + self.client.rng.jitter(entry.backoff));
                entry.backoff = (entry.backoff * 2).min(MAX_BACKOFF);
                entry.last_result = Some(Err(error));
            }
        }
        for message in std::mem::take(&mut self.entries[server].deferred) {
            self.on_message(server, message);
        }
    }

    /// Restores our entry in the queue of a new primary, once per connection. No acquire reaches that server while it lets holders go
    /// first. Without the entry, whichever waiter happened to retry first afterwards would get the lock.
    fn requeue(&mut self, server: usize) {
        if self.claim_is_guarded() {
            // A handoff would keep out the holders that have yet to restore their locks.
            return;
        }
        let (backend, entry) = (&self.client.backends[server], &mut self.entries[server]);
        let was_replaced = self.client.backends.len() == 1 && backend.connection().restarted_at().0 != 0;
        if was_replaced && self.ticket != 0 && entry.sent_on.is_some() && entry.sent_on != entry.requeued_on {
            entry.requeued_on = entry.sent_on;
            backend.reconciliation().inspect(|it| it.requeue(self.keys, &self.token, self.ticket, REQUEUE_TTL));
        }
    }

    /// Records our position from the reply to an acquire or a yield, and schedules the next check.
    fn on_busy(&mut self, server: usize, busy: &Busy) {
        let (queued, rank) = (busy.rank.is_some(), busy.rank.unwrap_or_default());
        self.rivals.record(server, busy);
        if queued && self.entries.len() == 1 {
            self.ticket = busy.ticket;
        }
        let max_delay = match rank {
            0 => self.first_check_interval(),
            _ => CHECK_INTERVAL.saturating_mul(rank.saturating_add(1)).min(MAX_CHECK_INTERVAL),
        };
        let entry = &mut self.entries[server];
        // A yield that named an outdated fence has not put us back in the queue, and the inquiry may apply to the newer grant.
        entry.inquired &= !queued;
        entry.state = if queued { State::Queued } else { State::Absent };
        entry.was_busy = true;
        entry.joins = entry.joins.saturating_add((queued && !busy.was_queued).into());
        let earlier_rank = std::mem::replace(&mut entry.rank, busy.rank.filter(|_| busy.upkeep != Upkeep::Unwatched));
        let has_advanced = entry.rank.is_some() && entry.rank < earlier_rank;
        let delay = match busy.expiry {
            // Notifications do not reach us yet, so poll.
            _ if !queued && entry.sent_on.is_none() => MAX_BACKOFF,
            // The grant that we yielded was no longer ours.
            _ if !queued => Duration::ZERO,
            // The lock is free, but could not be handed off.
            Expiry::Free => MAX_BACKOFF,
            Expiry::Never => MAX_CHECK_INTERVAL,
            // The reported TTL is rounded, so the key may outlive it by a millisecond.
            Expiry::In(left) => left + INITIAL_BACKOFF,
        };
        let check_at = Instant::now() + delay.min(max_delay) + STAGGER * rank.min(MAX_STAGGERED);
        entry.next_check = (!queued).then_some(check_at);
        if has_advanced {
            self.record_move();
        }
        if queued {
            self.line.record_entry(server, busy, check_at);
        }
        if busy.rank == Some(0) {
            self.record_being_next();
        }
    }

    pub(super) fn on_message(&mut self, server: usize, message: Message) {
        self.record_move();
        let (client, interval) = (self.client, self.first_check_interval());
        let entry = &mut self.entries[server];
        match message {
            _ if entry.in_flight.is_some() => entry.deferred.push(message),
            Message::Granted { fence } if entry.has_claimed(fence) => {}
            // A server cannot tell that a permit's claim has the fence of an earlier handoff. The reply to an acquire has a new one.
            Message::Granted { .. } if matches!(self.keys.mode, Mode::Permits { .. }) && entry.may_have_rejoined() => {
                (entry.is_woken, entry.next_check) = (true, Some(Instant::now()));
            }
            Message::Granted { fence } => {
                self.on_granted(server, fence);
                // Without a majority there is no claim. An acquire then shows the server in time that this client is alive.
                self.entries[server].next_check = Some(Instant::now() + client.settings.claim_window / 2);
            }
            Message::CheckBy(at) if entry.state == State::Queued => {
                let delay = at.since(client.clock.now());
                // A delay of zero gets no margin, because it is how a database signals our turn.
                let is_turn = delay.is_zero();
                entry.is_woken |= is_turn;
                let delay = if is_turn { delay } else { delay + INITIAL_BACKOFF };
                let at = Instant::now() + delay.min(interval);
                entry.next_check = Some(entry.next_check.map_or(at, |earlier| earlier.min(at)));
                if !is_turn {
                    self.record_being_next();
                }
            }
            Message::Inquire { ticket } if ticket <= self.ticket => entry.inquired = true,
            _ => {}
        }
    }

    /// Lets this client's own release wake us, so that our acquire travels right behind it. The server still decides, and a wrong guess
    /// costs one request.
    fn record_being_next(&self) {
        if self.keys.mode == Mode::Exclusive && matches!(&self.client.backends[..], [only] if only.is_pipelined()) {
            self.line.become_successor();
        }
    }

    /// A process that was suspended past its deadline reads old messages and replies, which do not show that the queue is moving.
    fn record_move(&self) {
        if self.overtime.is_some() || self.wait_deadline.is_none_or(|deadline| Instant::now() <= deadline) {
            self.line.pace().record_move(Instant::now());
        }
    }

    /// How often we check the lock while we are first in the queue.
    fn first_check_interval(&self) -> Duration {
        self.settings.poll_interval.map_or(CHECK_INTERVAL, |interval| interval.min(CHECK_INTERVAL))
    }
}
