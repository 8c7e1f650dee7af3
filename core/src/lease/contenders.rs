//! Orders the callers of one client that want the same lock. If waiting falls back to polling, one of them polls and the others queue here.

use crate::runtime::{clock::Moment, sync::Locked};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use tokio::sync::{Notify, OwnedMutexGuard, OwnedRwLockWriteGuard, RwLock};

/// The queue of each lock that has contenders, by key.
#[derive(Default)]
pub(crate) struct Contenders(Mutex<HashMap<String, Arc<ContenderQueue>>>);

/// What the contenders for one lock share.
#[derive(Default)]
pub(super) struct ContenderQueue {
    /// The right to poll, which is granted in FIFO order.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Locked by a caller that found no other contender, until it knows whether it has to wait. This keeps later callers behind it.
    first_attempt: Arc<RwLock<()>>,
    /// Notified when this client releases the lock.
    pub released: Notify,
    last_round: Mutex<LastRound>,
}

/// Whether enough servers replied to the last round of any contender.
#[derive(Default, Clone, Copy)]
enum LastRound {
    #[default]
    None,
    Reachable,
    OutageSince(Moment),
}

impl ContenderQueue {
    pub(super) fn record_reachable(&self) {
        *self.last_round.locked() = LastRound::Reachable;
    }

    /// Records a round that too few servers replied to, and returns when the outage started.
    pub(super) fn record_outage(&self, round_started: Moment) -> Moment {
        let mut last = self.last_round.locked();
        let since = if let LastRound::OutageSince(since) = *last { since } else { round_started };
        *last = LastRound::OutageSince(since);
        since
    }

    /// Whether the servers replied to the last round. For a caller that never got its turn, this means that the lock was busy.
    pub(super) fn found_busy(&self) -> bool {
        matches!(*self.last_round.locked(), LastRound::Reachable)
    }
}

/// One caller in a [`ContenderQueue`]. Dropping it leaves the queue and passes the turn on.
pub(crate) struct Contender<'a> {
    contenders: &'a Contenders,
    key: &'a str,
    pub(super) queue: Arc<ContenderQueue>,
    turn: Option<OwnedMutexGuard<()>>,
    first_attempt: Option<OwnedRwLockWriteGuard<()>>,
}

impl Contenders {
    pub(crate) fn enter<'a>(&'a self, key: &'a str) -> Contender<'a> {
        let mut queues = self.0.locked();
        let existing = queues.get(key).cloned();
        let queue = existing.unwrap_or_else(|| queues.entry(key.to_owned()).or_default().clone());
        // One reference is the map's, and one is ours.
        let alone = Arc::strong_count(&queue) == 2;
        let first_attempt = alone.then(|| queue.first_attempt.clone().try_write_owned().ok()).flatten();
        Contender { contenders: self, key, queue, turn: None, first_attempt }
    }

    /// Wakes the contender that polls for this lock, if there is one.
    pub(crate) fn notify_released(&self, key: &str) {
        self.0.locked().get(key).inspect(|queue| queue.released.notify_one());
    }
}

impl Contender<'_> {
    /// Whether other callers of this client wanted the lock earlier.
    pub(super) fn is_contended(&self) -> bool {
        self.first_attempt.is_none()
    }

    /// Waits until the caller that came first knows whether it has to wait.
    pub(super) async fn wait_for_first_attempt(&self) {
        if self.is_contended() {
            drop(self.queue.first_attempt.read().await);
        }
    }

    pub(super) fn end_first_attempt(&mut self) {
        self.first_attempt = None;
    }

    pub(crate) async fn wait_turn(&mut self) {
        self.turn = Some(self.queue.turn.clone().lock_owned().await);
    }
}

impl Drop for Contender<'_> {
    fn drop(&mut self) {
        self.turn = None;
        self.first_attempt = None;
        let mut queues = self.contenders.0.locked();
        // Only the map's reference and ours are left.
        if Arc::strong_count(&self.queue) == 2 {
            queues.remove(self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn turns_are_taken_in_order_and_nothing_is_left() {
        let contenders = Contenders::default();
        let [mut first, mut second, mut third] = std::array::from_fn(|_| contenders.enter("a"));
        assert!(first.wait_turn().now_or_never().is_some());
        assert!(contenders.enter("b").wait_turn().now_or_never().is_some(), "another name has its own queue");
        {
            let mut second_turn = Box::pin(second.wait_turn());
            let mut third_turn = Box::pin(third.wait_turn());
            assert!(second_turn.as_mut().now_or_never().is_none());
            assert!(third_turn.as_mut().now_or_never().is_none());
            drop(first);
            assert!(third_turn.as_mut().now_or_never().is_none(), "the second comes first");
            assert!(second_turn.now_or_never().is_some());
        }
        drop(third);
        assert_eq!(contenders.0.locked().len(), 1);
        drop(second);
        assert!(contenders.0.locked().is_empty());
    }
}
