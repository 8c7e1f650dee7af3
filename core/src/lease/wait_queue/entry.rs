//! What a waiter has on one server, and what it knows of it.

use crate::backend::subscriptions::{Subscription, SubscriptionState};
use crate::error::backend::BackendError;
use crate::lease::wakeups::Message;
use crate::quorum::votes;
use crate::runtime::clock::{Moment, Reading};
use std::time::Duration;
use tokio::time::Instant;

/// What a lease must have left to begin before the lock is claimed. Half of the window, too: the claim may take as long as the
/// grant did.
const TIME_TO_CLAIM: Duration = Duration::from_millis(250);

/// What a server was asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Asked {
    Try,
    Claim { fence: u64 },
    Yield,
}

/// What we have on one server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// Nothing, as far as we know.
    Out,
    Queued,
    /// The lock, for the claim window.
    Granted {
        fence: u64,
    },
    /// The lock, for the whole TTL.
    Claimed {
        fence: u64,
    },
    /// The lock, with a fence so far ahead that it cannot be counted.
    Ahead,
}

/// Our place on one server.
pub(super) struct QueueEntry {
    pub listening: Subscription,
    pub state: State,
    /// Whether the server has ever replied that others have the lock.
    pub was_busy: bool,
    /// The connection on which we asked last, if messages reach us on it.
    pub asked_on: Option<u64>,
    /// The connection on which our place in the queue was last restored.
    pub requeued_on: Option<u64>,
    /// When to ask again.
    pub due: Instant,
    pub pause: Duration,
    /// An answer is awaited. Messages wait until it is read: they may be older or newer than it.
    pub calling: Option<Asked>,
    pub messages: Vec<Message>,
    /// An earlier ticket than ours waits here.
    pub inquired: bool,
    /// Before the last try was sent.
    pub tried: Moment,
    /// What the server's clock showed when it answered a try.
    pub clock: Option<Reading>,
    /// Whether the server may have something of ours.
    pub owed: bool,
    pub said: Option<Result<(), BackendError>>,
}

impl QueueEntry {
    /// Whether no messages reach us from there.
    pub(super) fn deaf(&self) -> bool {
        matches!(self.listening.peek(), SubscriptionState::Refused(_))
    }

    /// Whether it said no for good.
    pub(super) fn refuses(&self) -> bool {
        matches!(&self.said, Some(Err(failure)) if failure.permanent)
    }

    /// Until when a grant is ours without a claim, if there is time enough to claim it. `at_us`: when it was made, by the server's
    /// clock.
    pub(super) fn granted_until(
        &self,
        at_us: u64,
        window: Duration,
        ttl: Duration,
        now: Moment,
        drift: f64,
    ) -> Option<Moment> {
        // Another connection may lead to another machine.
        let same =
            matches!(self.listening.peek(), SubscriptionState::On(generation) if self.asked_on == Some(generation));
        let granted = self.clock.filter(|_| same)?.moment(at_us, drift).min(now);
        let until = granted + votes::validity(window.min(ttl), drift);
        (until.since(now) >= TIME_TO_CLAIM.max(window / 2)).then_some(until)
    }

    /// Whether it may be asked.
    pub(super) fn idle(&self) -> bool {
        self.calling.is_none() && !self.deaf() && !self.refuses()
    }
}
