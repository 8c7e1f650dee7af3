//! The counter that all metrics are made of.

use std::sync::atomic::{AtomicU64, Ordering};

/// A thread-safe counter. Its updates are not ordered with those of other counters.
#[derive(Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
