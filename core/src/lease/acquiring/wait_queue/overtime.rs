//! Ends an expired wait without wasting a handoff.
//!
//! In an overloaded FIFO queue, the first waiter is always about to give up. If it left with a plain release, each handoff would reach a
//! waiter that has just gone, and nobody would use the lock. So while the queue is moving, a wait goes into *overtime*:
//!
//! - Where the backend can, the waiter's last request acquires the lock or leaves the queue, in one step. A waiter that gets only a minority
//!   that way rejoins the other queues, because the servers would otherwise keep handing the lock to different waiters.
//! - Elsewhere, the first waiter of each line stays if it is near the head. The others leave on time, so the head changes rarely.
//!
//! Overtime starts a lease by the usual rules, and whatever is unanswered at its end is rolled back.

use super::entry::{QueueEntry, State};
use super::queued_acquire::{Overtime, QueuedAcquire};
use crate::lease::acquiring::state::AttemptFailure;
use crate::quorum::votes::majority;
use std::time::Duration;
use tokio::time::Instant;

/// The longest overtime, in round trips.
const ROUND_TRIPS: u32 = 8;
/// A waiter that stays needs time for the handoffs ahead of it, each of which takes about four round trips.
const ROUND_TRIPS_IF_STAYING: u32 = 20;
/// Either is kept within these bounds. The lower one allows for a busy machine.
const BOUNDS: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));
/// A waiter is near the head if at most this many are ahead of it. Some of those may be leaving.
const NEAR_RANK: u32 = 2;
/// Allows for a timer that fires late.
const TIMER_MARGIN: Duration = Duration::from_millis(5);

fn is_near(entry: &QueueEntry) -> bool {
    entry.state == State::Queued && entry.rank.is_some_and(|rank| rank <= NEAR_RANK)
}

impl QueuedAcquire<'_> {
    fn leaves_atomically(&self) -> bool {
        self.client.backends[0].leaves_atomically()
    }

    /// Returns when the line's first waiter checks whether a long queue is moving. A line with few callers has no other evidence.
    pub(super) fn movement_check(&self, server: usize, now: Instant) -> Option<Instant> {
        let (entry, deadline, pace) = (&self.entries[server], self.wait_deadline?, self.line.pace());
        let at = deadline.checked_sub(2 * pace.round_trip + TIMER_MARGIN)?;
        let has_checked = at + self.client.clock.now().since(entry.sent_at) <= now + TIMER_MARGIN;
        let is_far = entry.state == State::Queued && !is_near(entry);
        let is_useful = !has_checked && !pace.is_moving(deadline) && now + pace.round_trip < deadline;
        (is_far && is_useful && entry.can_send()).then_some(at)
    }

    /// Handles the end of the wait. Returns when the overtime ends, or `None` if the call must fail now with `reason`.
    /// It counts from now, because an overloaded process notices its deadlines late.
    pub(super) fn start_overtime(&mut self, reason: AttemptFailure) -> Option<Instant> {
        let (now, is_first) = (Instant::now(), self.line.standing(0).is_first);
        let mut pace = self.line.pace();
        pace.record_timeout(now);
        let round_trips = if self.leaves_atomically() { ROUND_TRIPS } else { ROUND_TRIPS_IF_STAYING };
        let length = (round_trips * pace.round_trip).clamp(BOUNDS.0, BOUNDS.1);
        // The rest is for the last reply.
        let last_request = now + length * 3 / 4;
        let is_queued = self.count(|entry| entry.state != State::Absent) >= majority(self.entries.len());
        if !pace.is_moving(now) || !is_queued || reason == AttemptFailure::NoQuorum {
            return None;
        }
        // Staying takes long, and gains nothing behind one holder.
        if !self.leaves_atomically() && !pace.changes_hands(now) {
            return None;
        }
        if !self.leaves_atomically() && self.entries[0].in_flight.is_none() && !is_near(&self.entries[0]) {
            if !is_first {
                return None;
            }
            self.entries[0].next_check = Some(now);
        }
        self.overtime = Some(Overtime { reason, last_request });
        Some(now + length)
    }

    /// Whether the next acquire on each server must also leave its queue.
    pub(super) fn is_leaving(&self) -> bool {
        self.overtime.is_some() && self.leaves_atomically() && self.count(QueueEntry::has_grant) == 0
    }

    /// Whether more overtime may still produce a lease. Call it after the due requests have been sent.
    pub(super) fn may_still_acquire(&self, overtime: Overtime) -> bool {
        let in_flight = self.count(|entry| entry.in_flight.is_some());
        if self.is_leaving() {
            return in_flight >= majority(self.entries.len());
        }
        let may_be_next = self.count(|entry| entry.has_grant() || is_near(entry)) > 0;
        in_flight > 0 || (may_be_next && Instant::now() < overtime.last_request)
    }
}
