//! When the watchdog sends its next request.
//!
//! It renews when a third of the TTL has passed. If that fails, it retries for as long as the lease is valid. It also asks the servers
//! when one of them lacks the lock or has restarted, even for a lease that is not renewed.

use super::validity::Validity;
use crate::runtime::clock::Moment;
use std::time::Duration;

/// The delay before a lock is restored on the reachable servers of a quorum that lack it. It doubles while that fails.
const RESTORE_DELAY: Duration = Duration::from_millis(250);

/// What the watchdog sends. After either, it restores the lock on the servers that lack it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    /// Moves the deadline.
    Renew,
    Check,
}

/// Which servers of a quorum lack the lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lacking {
    None,
    Unreachable,
    Reachable,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Schedule {
    renew_at: Moment,
    /// When the last request was sent.
    checked_at: Moment,
    /// When a request is due although no renewal may be.
    check_at: Option<Moment>,
    restore_at: Option<Moment>,
    /// How often the restore delay has doubled.
    restore_backoff: u8,
    in_flight: bool,
}

impl Schedule {
    /// For a grant that can be relied on for another `valid_for`.
    pub(super) fn new(valid_for: Duration, reliable_ttl: Duration, now: Moment) -> Schedule {
        let renew_at = now + valid_for.saturating_sub(reliable_ttl * 2 / 3);
        Schedule { renew_at, checked_at: now, check_at: None, restore_at: None, restore_backoff: 0, in_flight: false }
    }

    /// Returns the request that is due, if none is in flight.
    pub(super) fn poll(
        &mut self,
        lease: &Validity,
        lacking: Lacking,
        recheck_from: Moment,
        now: Moment,
    ) -> Option<Request> {
        if self.in_flight {
            return None;
        }
        let is_due = self.poll_restore(lease, lacking, now)
            || recheck_from > self.checked_at
            || self.next_request(lease).is_some_and(|at| now >= at);
        is_due.then(|| {
            (self.in_flight, self.checked_at, self.check_at) = (true, now, None);
            if lease.needs_renewal() { Request::Renew } else { Request::Check }
        })
    }

    fn poll_restore(&mut self, lease: &Validity, lacking: Lacking, now: Moment) -> bool {
        match (lacking, self.restore_at) {
            (Lacking::None, _) => (self.restore_at, self.restore_backoff) = (None, 0),
            (_, Some(at)) if now < at => {}
            (Lacking::Reachable, Some(_)) => {
                let delay = RESTORE_DELAY * (2 << self.restore_backoff);
                self.restore_backoff += u8::from(delay < lease.ttl);
                self.restore_at = Some(now + delay.min(lease.ttl));
                return true;
            }
            _ => (self.restore_at, self.restore_backoff) = (Some(now + RESTORE_DELAY), 0),
        }
        false
    }

    pub(super) fn next_request(&self, lease: &Validity) -> Option<Moment> {
        let timers = [lease.needs_renewal().then_some(self.renew_at), self.check_at, self.restore_at];
        timers.into_iter().flatten().min().filter(|_| !self.in_flight)
    }

    pub(super) fn request_ended(&mut self, failed: bool, reliable_ttl: Duration, now: Moment) {
        self.in_flight = false;
        if failed {
            self.renew_at = now + (reliable_ttl / 30).clamp(Duration::from_millis(10), Duration::from_millis(200));
            self.check_at.get_or_insert(self.renew_at);
        }
    }

    pub(super) fn check_now(&mut self, now: Moment) {
        self.check_at = Some(now);
    }

    /// Schedules the renewal of a lease that is valid for `valid_for` from `start`.
    pub(super) fn renew_within(&mut self, start: Moment, valid_for: Duration) {
        self.renew_at = start + valid_for / 3;
    }
}
