//! What a line knows about the speed of its queue. It has no I/O and no clock.

use crate::backend::reply::Fingerprint;
use std::time::Duration;
use tokio::time::Instant;

/// A queue counts as moving for this long after a waiter was served or gave up.
const MOVING_FOR: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(in crate::lease::acquiring) struct Pace {
    /// The moving average of the time that a waiter's request takes.
    pub round_trip: Duration,
    moved_at: Option<Instant>,
    timed_out_at: Option<Instant>,
    /// Who held the lock at the last look, if the backend reports that.
    holder: Option<Fingerprint>,
    /// When the lock was last found free, or with a new holder.
    changed_hands_at: Option<Instant>,
}

impl Pace {
    pub(in crate::lease::acquiring) fn is_moving(&self, at: Instant) -> bool {
        self.moved_at.is_some_and(|moved_at| at < moved_at + MOVING_FOR)
    }

    pub(in crate::lease::acquiring) fn record_move(&mut self, now: Instant) {
        self.moved_at = Some(now);
    }

    pub(in crate::lease::acquiring) fn changes_hands(&self, now: Instant) -> bool {
        self.changed_hands_at.is_some_and(|at| now < at + MOVING_FOR)
    }

    pub(in crate::lease::acquiring) fn record_holder(&mut self, holder: Option<Fingerprint>, now: Instant) {
        if holder.is_none() || (self.holder.is_some() && self.holder != holder) {
            self.changed_hands_at = Some(now);
        }
        self.holder = holder;
    }

    /// A timeout counts as a move only after the next reply, because waiters also time out during an outage.
    pub(in crate::lease::acquiring) fn record_timeout(&mut self, now: Instant) {
        self.timed_out_at = Some(now);
    }

    pub(in crate::lease::acquiring) fn record_reply(&mut self, took: Option<Duration>) {
        self.moved_at = self.moved_at.max(self.timed_out_at);
        if let Some(took) = took {
            self.round_trip = if self.round_trip.is_zero() { took } else { (3 * self.round_trip + took) / 4 };
        }
    }
}
