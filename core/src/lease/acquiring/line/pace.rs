//! What a line knows about the speed of its queue. It has no I/O and no clock.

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
}

impl Pace {
    pub(in crate::lease::acquiring) fn is_moving(&self, at: Instant) -> bool {
        self.moved_at.is_some_and(|moved_at| at < moved_at + MOVING_FOR)
    }

    pub(in crate::lease::acquiring) fn record_move(&mut self, now: Instant) {
        self.moved_at = Some(now);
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
