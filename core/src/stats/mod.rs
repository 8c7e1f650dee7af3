//! A client's metrics: counters and histograms that show the cost of contention without asking a server.
//!
//! They are kept per client and process. They have no lock names, so their cardinality does not grow with the number of locks.

mod counter;
pub(crate) mod prometheus;
pub(crate) mod rate_limits;

pub(crate) use counter::Counter;

use crate::error::{ErrorKind, LostReason};
use rate_limits::RateLimitCounters;
use std::time::Duration;

/// A snapshot of a client's metrics in this process. `waiting` and `holding` are gauges; all other values only grow.
///
/// `acquired + busy + unavailable + refused + cancelled` is the number of completed acquires, and equals `wait.count`.
/// `released + abandoned + lost.total()` is the number of ended leases, and equals `hold.count`. The snapshot is not
/// atomic, so concurrent calls and unanswered releases may make these sums differ slightly.
///
/// A job that cannot start counts as an `unavailable` or `refused` acquire. If it fails just after getting the lock, it
/// also counts as `acquired`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stats {
    /// Acquires in progress, including those that are waiting for another holder.
    pub waiting: u64,
    /// Leases currently held. That includes renewed leases that were garbage-collected without a release.
    pub holding: u64,
    /// Attempts to acquire a lock: the sum of what [`Error::attempts`](crate::Error::attempts) counts, over all
    /// acquires.
    pub attempts: u64,
    /// Acquires that returned a lease.
    pub acquired: u64,
    /// Acquires that failed with Busy, including unsuccessful calls of `try_acquire`.
    pub busy: u64,
    /// Acquires that failed with Unavailable, including jobs that could not start for that reason.
    pub unavailable: u64,
    /// Acquires that failed with Refused.
    pub refused: u64,
    /// Acquires that were dropped or interrupted, or whose client was closed.
    pub cancelled: u64,
    /// Leases that were released, or dropped in Rust.
    pub released: u64,
    /// Leases that were left to their TTL without a release, such as garbage-collected ones that are not renewed.
    pub abandoned: u64,
    /// Leases that were lost, by reason.
    pub lost: Losses,
    /// The duration of acquires, whatever their outcome.
    pub wait: Histogram,
    /// How long leases were held, however they ended.
    pub hold: Histogram,
    /// Metrics for each server, in the order of the URLs.
    pub servers: Vec<ServerStats>,
}

/// Counts of lost leases by [reason](LostReason).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Losses {
    /// Leases lost with [`LostReason::Expired`].
    pub expired: u64,
    /// Leases lost with [`LostReason::Taken`].
    pub taken: u64,
    /// Leases lost with [`LostReason::MaxHold`].
    pub max_hold: u64,
    /// Leases lost with [`LostReason::Closed`].
    pub closed: u64,
}

impl Losses {
    /// Returns the total number of lost leases.
    pub fn total(&self) -> u64 {
        self.expired + self.taken + self.max_hold + self.closed
    }
}

/// A histogram of durations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram {
    /// The samples in each bucket, not cumulative. Bucket `i` counts durations above the previous bound, up to and
    /// including bound `i` of [`Histogram::BOUNDS_MS`]. The last bucket counts those above all bounds.
    pub counts: [u64; 16],
    /// The number of samples: the sum of `counts`.
    pub count: u64,
    /// The sum of all samples, in whole milliseconds.
    pub sum_ms: u64,
}

impl Histogram {
    /// The upper bounds of all buckets but the last, in milliseconds.
    pub const BOUNDS_MS: [u64; 15] = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000, 30_000, 60_000];
}

/// Metrics for one server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerStats {
    /// `host:port`, or the path of a Unix socket. It never contains the password.
    pub address: String,
    /// Requests made for calls, waits and renewals. Background rollbacks are not counted.
    pub calls: u64,
    /// Requests that failed because the server was down, unresponsive or too slow, or rejected them.
    pub failures: u64,
}

/// The live counters behind [`Stats`].
#[derive(Default)]
pub(crate) struct Counters {
    pub attempts: Counter,
    started: Counter,
    acquired: Counter,
    busy: Counter,
    unavailable: Counter,
    refused: Counter,
    cancelled: Counter,
    granted: Counter,
    pub released: Counter,
    pub abandoned: Counter,
    /// Indexed by the number of the [`LostReason`], minus 1.
    lost: [Counter; 4],
    wait: Buckets,
    hold: Buckets,
    pub rate_limits: RateLimitCounters,
    pub suspicious_skips: SuspiciousSkips,
}

/// The skipped calls of scheduled jobs that may be mistakes, by reason.
#[derive(Default)]
pub(crate) struct SuspiciousSkips {
    pub far_from_tick: Counter,
    pub other_schedule: Counter,
}

#[derive(Default)]
struct Buckets {
    counts: [Counter; 16],
    sum_us: Counter,
}

impl Buckets {
    fn add(&self, elapsed: Duration) {
        self.add_many(1, elapsed);
    }

    fn add_many(&self, count: u64, elapsed: Duration) {
        let us = elapsed.as_micros() as u64;
        self.counts[Histogram::BOUNDS_MS.partition_point(|bound| bound * 1000 < us)].add(count);
        self.sum_us.add(count * us);
    }

    fn snapshot(&self) -> Histogram {
        let counts = self.counts.each_ref().map(Counter::get);
        Histogram { counts, count: counts.iter().sum(), sum_ms: self.sum_us.get() / 1000 }
    }
}

impl Counters {
    /// Counts the start of an acquire. `elapsed` returns how long it has taken so far.
    pub(crate) fn start_acquire<F: Fn() -> Duration>(&self, elapsed: F) -> AcquireGuard<'_, F> {
        self.started.add(1);
        AcquireGuard { counters: self, elapsed, outcome: &self.cancelled }
    }

    /// Counts the acquires of several locks that one request has granted.
    pub(crate) fn record_joint_acquire(&self, locks: usize, elapsed: Duration) {
        self.started.add(locks as u64);
        self.wait.add_many(locks as u64, elapsed);
        self.acquired.add(locks as u64);
    }

    pub(crate) fn record_grants(&self, locks: usize) {
        self.granted.add(locks as u64);
    }

    /// Counts locks that are no longer held. After a release, their outcome is counted when the servers have replied.
    pub(crate) fn record_holds(&self, locks: usize, duration: Duration) {
        self.hold.add_many(locks as u64, duration);
    }

    pub(crate) fn lost(&self, reason: LostReason) -> &Counter {
        &self.lost[reason as usize - 1]
    }

    pub(crate) fn snapshot(&self, servers: Vec<ServerStats>) -> Stats {
        let [expired, taken, max_hold, closed] = self.lost.each_ref().map(Counter::get);
        let (wait, hold) = (self.wait.snapshot(), self.hold.snapshot());
        Stats {
            // The ends were read above, before the starts, so every counted end has its start counted too.
            waiting: self.started.get().saturating_sub(wait.count),
            holding: self.granted.get().saturating_sub(hold.count),
            attempts: self.attempts.get(),
            acquired: self.acquired.get(),
            busy: self.busy.get(),
            unavailable: self.unavailable.get(),
            refused: self.refused.get(),
            cancelled: self.cancelled.get(),
            released: self.released.get(),
            abandoned: self.abandoned.get(),
            lost: Losses { expired, taken, max_hold, closed },
            wait,
            hold,
            servers,
        }
    }
}

/// An acquire in progress. Dropping it counts the outcome, which is `cancelled` unless [`AcquireGuard::finish`] was called.
pub(crate) struct AcquireGuard<'a, F: Fn() -> Duration> {
    counters: &'a Counters,
    elapsed: F,
    outcome: &'a Counter,
}

impl<F: Fn() -> Duration> AcquireGuard<'_, F> {
    /// Counts the outcome. `None` means that the acquire returned a lease.
    pub(crate) fn finish(mut self, error: Option<ErrorKind>) {
        self.outcome = match error {
            None => &self.counters.acquired,
            Some(ErrorKind::Busy) => &self.counters.busy,
            Some(ErrorKind::Unavailable) => &self.counters.unavailable,
            Some(ErrorKind::Refused) => &self.counters.refused,
            Some(_) => &self.counters.cancelled,
        };
    }
}

impl<F: Fn() -> Duration> Drop for AcquireGuard<'_, F> {
    fn drop(&mut self) {
        self.counters.wait.add((self.elapsed)());
        self.outcome.add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_bounds_are_inclusive() {
        let buckets = Buckets::default();
        for (us, bucket) in [(0, 0), (1000, 0), (1001, 1), (2000, 1), (9_999, 3), (60_000_000, 14), (60_000_001, 15)] {
            let before = buckets.snapshot();
            buckets.add(Duration::from_micros(us));
            let after = buckets.snapshot();
            let changed: Vec<_> = (0..16).filter(|i| after.counts[*i] != before.counts[*i]).collect();
            assert_eq!(changed, [bucket], "{us} us");
        }
        let all = buckets.snapshot();
        assert_eq!((all.count, all.counts.iter().sum::<u64>()), (7, 7));
        assert_eq!(all.sum_ms, 120_014, "whole ms of the sum, not a sum of whole ms");
        assert!(Histogram::BOUNDS_MS.is_sorted());
    }

    #[test]
    fn each_outcome_is_counted_once_and_a_dropped_acquire_as_cancelled() {
        let counters = Counters::default();
        let begin = || counters.start_acquire(|| Duration::ZERO);
        for kind in ErrorKind::ALL {
            begin().finish(Some(kind));
        }
        begin().finish(None);
        drop(begin());
        let counts =
            [&counters.acquired, &counters.busy, &counters.unavailable, &counters.refused, &counters.cancelled];
        assert_eq!(counts.map(Counter::get), [1, 1, 1, 1, ErrorKind::ALL.len() as u64 - 3 + 1]);
        assert_eq!(counters.wait.snapshot().count, counters.started.get());
    }

    #[test]
    fn losses_are_counted_by_reason() {
        let counters = Counters::default();
        let reasons = [LostReason::Expired, LostReason::Taken, LostReason::MaxHold, LostReason::Closed];
        for (reason, n) in reasons.into_iter().zip(1..) {
            counters.lost(reason).add(n);
        }
        assert_eq!(counters.lost.each_ref().map(Counter::get), [1, 2, 3, 4]);
    }
}
