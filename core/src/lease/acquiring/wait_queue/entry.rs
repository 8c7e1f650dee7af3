//! A waiter's state on one server.

use crate::backend::subscriptions::{Subscription, SubscriptionState};
use crate::error::backend::BackendError;
use crate::lease::acquiring::{line::Standing, wakeups::Message};
use crate::quorum::retry::INITIAL_BACKOFF;
use crate::runtime::clock::Moment;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    Acquire,
    /// An acquire that leaves the queue if it fails.
    Leave,
    Claim,
    Yield,
}

/// What we have on one server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// Nothing, as far as we know.
    Absent,
    Queued,
    /// The lock with this fence, for the claim window.
    Granted(u64),
    /// The lock with this fence, for the full TTL.
    Claimed(u64),
    /// The lock, with a fence that is too far ahead of the other servers' clocks to count.
    Ahead,
}

pub(super) struct QueueEntry {
    pub subscription: Subscription,
    pub state: State,
    /// The number of waiters ahead, when the server last counted them.
    pub rank: Option<u32>,
    /// Whether the server has ever replied that others have the lock.
    pub was_busy: bool,
    /// How often the server has put us into its queue.
    pub joins: u32,
    /// The connection on which the last acquire was sent, if we were subscribed on it.
    pub sent_on: Option<u64>,
    /// The connection on which our queue entry was last restored.
    pub requeued_on: Option<u64>,
    /// When to send the next acquire, unless the line needs one earlier.
    pub next_check: Option<Instant>,
    /// Whether the server has asked for that acquire now.
    pub is_woken: bool,
    pub backoff: Duration,
    pub in_flight: Option<Request>,
    /// Messages that arrived during a request. They are handled after its reply, because they may be older or newer than that.
    pub deferred: Vec<Message>,
    /// Whether a waiter with an earlier ticket wants this server.
    pub inquired: bool,
    /// Read just before the last acquire was sent.
    pub sent_at: Moment,
    /// The server may hold our queue entry or grant, so cancelling must release there.
    pub needs_release: bool,
    /// A request has failed or lost its connection, and may still arrive.
    pub in_doubt: bool,
    pub last_result: Option<Result<(), BackendError>>,
}

impl QueueEntry {
    pub(super) fn new(subscription: Subscription, now: Moment, first_check: Instant) -> QueueEntry {
        QueueEntry {
            subscription,
            state: State::Absent,
            rank: None,
            was_busy: false,
            joins: 0,
            sent_on: None,
            requeued_on: None,
            next_check: Some(first_check),
            is_woken: false,
            backoff: INITIAL_BACKOFF,
            in_flight: None,
            deferred: Vec::new(),
            inquired: false,
            sent_at: now,
            needs_release: false,
            in_doubt: false,
            last_result: None,
        }
    }

    /// The connection on which we are subscribed.
    pub(super) fn connection(&self) -> Option<u64> {
        if let SubscriptionState::Confirmed(id) = self.subscription.state() { Some(id) } else { None }
    }

    pub(super) fn has_grant(&self) -> bool {
        !matches!(self.state, State::Absent | State::Queued)
    }

    /// Whether the handoff with this fence needs no claim any more.
    pub(super) fn has_claimed(&self, fence: u64) -> bool {
        matches!(self.state, State::Claimed(claimed) if claimed >= fence)
    }

    /// Whether the server may have queued us more than once. A notification can then be about an earlier handoff, which has expired.
    pub(super) fn may_have_rejoined(&self) -> bool {
        self.joins > 1 || self.in_doubt || self.connection() != self.sent_on
    }

    /// When to send the next acquire, on the same connection.
    pub(super) fn next_check(&self, line: &Standing, now: Instant) -> Option<Instant> {
        let is_cut_off = matches!(line.last_result, Some(Err(_))) || self.connection().is_none();
        match self.state {
            _ if !self.can_send() => None,
            // The first waiter retries for the whole line.
            State::Absent | State::Queued if is_cut_off && !line.is_first => None,
            State::Queued if !line.has_entry => Some(now),
            State::Queued => self.next_check.into_iter().chain(line.check_at).min(),
            _ => self.next_check,
        }
    }

    /// Takes over the result of the line's last request, unless our own says more.
    pub(super) fn share_result(&mut self, result: Result<(), BackendError>) {
        if self.in_flight.is_some() || self.has_grant() || self.failed_permanently() {
            return;
        }
        let cannot_ask = !self.needs_release && self.connection().is_none();
        if result.is_err() || self.state == State::Queued || cannot_ask {
            self.was_busy |= result.is_ok();
            self.last_result = Some(result);
        }
    }

    pub(super) fn cannot_subscribe(&self) -> bool {
        matches!(self.subscription.state(), SubscriptionState::Refused(_))
    }

    pub(super) fn failed_permanently(&self) -> bool {
        matches!(&self.last_result, Some(Err(error)) if error.permanent)
    }

    pub(super) fn can_send(&self) -> bool {
        self.in_flight.is_none() && !self.cannot_subscribe() && !self.failed_permanently()
    }

    /// Returns the fence with which we have the lock here, unless a request in flight may change that.
    pub(super) fn stable_fence(&self) -> Option<u64> {
        match self.state {
            State::Granted(fence) | State::Claimed(fence) if self.in_flight.is_none() => Some(fence),
            _ => None,
        }
    }
}
