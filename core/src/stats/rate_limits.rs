//! The metrics of a client's rate limits.

use super::counter::Counter;
use crate::error::ErrorKind;
use std::time::Duration;

/// A snapshot of the calls of `take` and `acquire` on all of a client's rate limits in this process. Each call has one outcome, however
/// many tokens it asks for. `waiting` is a gauge; all other values only grow.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RateLimitStats {
    /// Calls that got their tokens.
    pub allowed: u64,
    /// Calls of `take` that were denied, and calls of `acquire` that failed with Busy.
    pub denied: u64,
    /// Calls that failed with Unavailable.
    pub unavailable: u64,
    /// Calls that failed with Refused.
    pub refused: u64,
    /// Calls that were dropped or interrupted, or whose client was closed meanwhile.
    pub cancelled: u64,
    /// Calls of `acquire` in progress.
    pub waiting: u64,
    /// The total duration of the completed calls of `acquire`, whatever their outcome.
    pub waited: Duration,
}

/// The live counters behind [`RateLimitStats`].
#[derive(Default)]
pub(crate) struct RateLimitCounters {
    allowed: Counter,
    denied: Counter,
    unavailable: Counter,
    refused: Counter,
    cancelled: Counter,
    waits_started: Counter,
    waits_ended: Counter,
    waited_us: Counter,
}

impl RateLimitCounters {
    pub(crate) fn start_call(&self) -> CallGuard<'_> {
        CallGuard { counters: self, outcome: &self.cancelled }
    }

    /// Counts a wait until the result is dropped. `elapsed` returns how long it has taken so far.
    pub(crate) fn start_wait<F: Fn() -> Duration>(&self, elapsed: F) -> WaitGuard<'_, F> {
        self.waits_started.add(1);
        WaitGuard { counters: self, elapsed }
    }

    pub(crate) fn snapshot(&self) -> RateLimitStats {
        let ended = self.waits_ended.get();
        RateLimitStats {
            allowed: self.allowed.get(),
            denied: self.denied.get(),
            unavailable: self.unavailable.get(),
            refused: self.refused.get(),
            cancelled: self.cancelled.get(),
            waiting: self.waits_started.get().saturating_sub(ended),
            waited: Duration::from_micros(self.waited_us.get()),
        }
    }
}

/// A call in progress. Dropping it counts the outcome, which is `cancelled` unless [`CallGuard::finish`] was called.
pub(crate) struct CallGuard<'a> {
    counters: &'a RateLimitCounters,
    outcome: &'a Counter,
}

impl CallGuard<'_> {
    pub(crate) fn finish(mut self, allowed: Result<bool, ErrorKind>) {
        self.outcome = match allowed {
            Ok(true) => &self.counters.allowed,
            Ok(false) | Err(ErrorKind::Busy) => &self.counters.denied,
            Err(ErrorKind::Unavailable) => &self.counters.unavailable,
            Err(ErrorKind::Refused) => &self.counters.refused,
            Err(_) => &self.counters.cancelled,
        };
    }
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        self.outcome.add(1);
    }
}

pub(crate) struct WaitGuard<'a, F: Fn() -> Duration> {
    counters: &'a RateLimitCounters,
    elapsed: F,
}

impl<F: Fn() -> Duration> Drop for WaitGuard<'_, F> {
    fn drop(&mut self) {
        self.counters.waited_us.add((self.elapsed)().as_micros() as u64);
        self.counters.waits_ended.add(1);
    }
}
