//! Delays that grow with each failure.

use std::time::Duration;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Backoff {
    pub first: Duration,
    pub longest: Duration,
    factor: u32,
    /// Zero before the first failure.
    last: Duration,
}

impl Backoff {
    /// Doubles from `first_ms` to `longest_ms`.
    pub(crate) const fn from_millis(first_ms: u64, longest_ms: u64) -> Backoff {
        let (first, longest) = (Duration::from_millis(first_ms), Duration::from_millis(longest_ms));
        Backoff { first, longest, factor: 2, last: Duration::ZERO }
    }

    /// Grows by this factor instead.
    #[cfg_attr(not(feature = "_stores"), allow(dead_code))]
    pub(crate) const fn times(self, factor: u32) -> Backoff {
        Backoff { factor, ..self }
    }

    /// Returns the delay after one more failure.
    pub(crate) fn next(&mut self) -> Duration {
        self.last = (self.last * self.factor).clamp(self.first, self.longest);
        self.last
    }

    /// Whether the longest delay has been returned.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.last == self.longest
    }

    pub(crate) fn reset(&mut self) {
        self.last = Duration::ZERO;
    }
}
