//! Tokens that a client has fetched in advance for its next calls.
//!
//! The servers count them as used, so the limit holds whatever becomes of them. They belong to one process: a forked child has none.

use crate::runtime::clock::Moment;
use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::sync::Mutex;

/// The batches of a client, by the key of their limit.
#[derive(Default)]
pub(super) struct Batches(Mutex<HashMap<String, Batch>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Batch {
    pub left: u64,
    /// When the servers' bucket is full again, if nobody takes any tokens.
    pub full_at: Moment,
    /// Whether a call is fetching the next batch.
    fetching: bool,
}

impl Batches {
    /// Takes `n` tokens if that many are left, and returns the rest of the batch.
    pub(super) fn take(&self, key: &str, n: u64) -> Option<Batch> {
        let mut batches = self.0.locked();
        let batch = batches.get_mut(key).filter(|batch| batch.left >= n)?;
        batch.left -= n;
        Some(*batch)
    }

    /// Starts a fetch for a call that needs `n` tokens, and hands it those that are left. The call must finish with [`Batches::end_fetch`].
    /// Returns `None` if another call has just fetched a batch, or is fetching one: concurrent fetches would leave too many tokens.
    pub(super) fn begin_fetch(&self, key: &str, n: u64, now: Moment) -> Option<u64> {
        let mut batches = self.0.locked();
        if let Some(batch) = batches.get_mut(key) {
            if batch.fetching || batch.left >= n {
                return None;
            }
            batch.fetching = true;
            return Some(std::mem::take(&mut batch.left));
        }
        if batches.len() == batches.capacity() {
            // There may be one limit per user, so limits that are full again are evicted, along with their leftover tokens.
            batches.retain(|_, batch| batch.fetching || batch.full_at > now);
            let room = batches.len().max(16);
            batches.reserve(room);
        }
        batches.insert(key.to_owned(), Batch { left: 0, full_at: now, fetching: true });
        Some(0)
    }

    /// Ends a fetch, and stores the tokens that are `left`. `full_at` is `None` if the servers did not answer.
    pub(super) fn end_fetch(&self, key: &str, left: u64, full_at: Option<Moment>) {
        if let Some(batch) = self.0.locked().get_mut(key) {
            *batch = Batch { left, full_at: full_at.unwrap_or(batch.full_at), fetching: false };
        }
    }

    pub(super) fn left(&self, key: &str) -> u64 {
        self.0.locked().get(key).map_or(0, |batch| batch.left)
    }

    /// Discards the tokens that are left.
    pub(super) fn clear(&self, key: &str) {
        if let Some(batch) = self.0.locked().get_mut(key) {
            batch.left = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_call_fetches_at_a_time() {
        let (batches, now) = (Batches::default(), Moment(5));
        assert_eq!((batches.take("a", 1), batches.left("a")), (None, 0));
        assert_eq!(batches.begin_fetch("a", 1, now), Some(0));
        assert_eq!(batches.begin_fetch("a", 1, now), None);
        assert_eq!(batches.begin_fetch("b", 1, now), Some(0), "another limit has its own");
        batches.end_fetch("a", 3, Some(Moment(9)));
        assert_eq!(batches.take("a", 2).map(|batch| (batch.left, batch.full_at)), Some((1, Moment(9))));
        assert_eq!((batches.take("a", 2), batches.begin_fetch("a", 1, now)), (None, None), "one is left");
        assert_eq!((batches.begin_fetch("a", 2, now), batches.left("a")), (Some(1), 0));
        batches.end_fetch("a", 1, None);
        assert_eq!(batches.take("a", 1).map(|batch| (batch.left, batch.full_at)), Some((0, Moment(9))));
    }

    #[test]
    fn limits_that_are_full_again_are_evicted() {
        let batches = Batches::default();
        for i in 0..10_000 {
            let name = i.to_string();
            assert_eq!(batches.begin_fetch(&name, 1, Moment(i)), Some(0));
            batches.end_fetch(&name, 1, Some(Moment(i + 10)));
        }
        assert!(batches.0.locked().len() < 100);
        assert_eq!(batches.left("9999"), 1);
    }
}
