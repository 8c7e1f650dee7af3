//! What a client has left of the tokens that it took from rate limits for its next calls, too.
//!
//! The servers count them as used, so whatever becomes of them, never more are used than there are. They belong to a
//! process: a forked child has none.

use crate::runtime::clock::Moment;
use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};

/// The batches of a client, by the key of their limit.
#[derive(Default)]
pub(crate) struct Batches(Mutex<HashMap<String, Batch>>);

/// What is left of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Batch {
    pub left: u64,
    /// When the servers have all tokens again, if nobody takes any.
    pub full: Moment,
    /// A call is taking the next one.
    fetching: bool,
}

impl Batches {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Batch>> {
        self.0.locked()
    }

    /// Takes `n` tokens, if so many are left; what is left then.
    pub(crate) fn take(&self, key: &str, n: u64) -> Option<Batch> {
        let mut batches = self.lock();
        let batch = batches.get_mut(key).filter(|batch| batch.left >= n)?;
        batch.left -= n;
        Some(*batch)
    }

    /// Begins to take the next batch, for a call that needs `n`: gives all that are left, to be put back by
    /// [`Batches::put`]. `None` if another call does so now (of several batches at once, too many would be left), or
    /// has just done so.
    pub(crate) fn next(&self, key: &str, n: u64, now: Moment) -> Option<u64> {
        let mut batches = self.lock();
        if let Some(batch) = batches.get_mut(key) {
            if batch.fetching || batch.left >= n {
                return None;
            }
            batch.fetching = true;
            return Some(std::mem::take(&mut batch.left));
        }
        if batches.len() == batches.capacity() {
            // There may be as many limits as users: those that are long full again are forgotten, with what is left of them.
            batches.retain(|_, batch| batch.fetching || batch.full > now);
            let room = batches.len().max(16);
            batches.reserve(room);
        }
        batches.insert(key.to_owned(), Batch { left: 0, full: now, fetching: true });
        Some(0)
    }

    /// Ends what [`Batches::next`] has begun: so many are left. `full` is what the servers have said, if they have.
    pub(crate) fn put(&self, key: &str, left: u64, full: Option<Moment>) {
        if let Some(batch) = self.lock().get_mut(key) {
            *batch = Batch { left, full: full.unwrap_or(batch.full), fetching: false };
        }
    }

    /// How many are left.
    pub(crate) fn left(&self, key: &str) -> u64 {
        self.lock().get(key).map_or(0, |batch| batch.left)
    }

    /// Gives up what is left.
    pub(crate) fn clear(&self, key: &str) {
        if let Some(batch) = self.lock().get_mut(key) {
            batch.left = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_call_at_a_time_takes_a_batch() {
        let (batches, now) = (Batches::default(), Moment(5));
        assert_eq!((batches.take("a", 1), batches.left("a")), (None, 0));
        assert_eq!(batches.next("a", 1, now), Some(0));
        assert_eq!(batches.next("a", 1, now), None);
        assert_eq!(batches.next("b", 1, now), Some(0), "another limit has its own");
        batches.put("a", 3, Some(Moment(9)));
        assert_eq!(batches.take("a", 2).map(|batch| (batch.left, batch.full)), Some((1, Moment(9))));
        assert_eq!((batches.take("a", 2), batches.next("a", 1, now)), (None, None), "one is left");
        assert_eq!((batches.next("a", 2, now), batches.left("a")), (Some(1), 0));
        batches.put("a", 1, None);
        assert_eq!(batches.take("a", 1).map(|batch| (batch.left, batch.full)), Some((0, Moment(9))));
    }

    #[test]
    fn limits_that_are_full_again_are_forgotten() {
        let batches = Batches::default();
        for i in 0..10_000 {
            let name = i.to_string();
            assert_eq!(batches.next(&name, 1, Moment(i)), Some(0));
            batches.put(&name, 1, Some(Moment(i + 10)));
        }
        assert!(batches.lock().len() < 100);
        assert_eq!(batches.left("9999"), 1);
    }
}
