//! Orders the callers of one client that want the same lock. If waiting falls back to polling, one of them polls and the others queue here.

use crate::runtime::{clock::Moment, sync::Locked};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

/// The number of contenders and the queue of each lock that has any, by key.
#[derive(Default)]
pub(crate) struct Contenders(Mutex<BTreeMap<String, (usize, Arc<ContenderQueue>)>>);

/// What the contenders for one lock share.
pub(in crate::lease) struct ContenderQueue {
    /// The right to poll, which is granted in FIFO order.
    turn: Semaphore,
    /// Has no permits, and is closed when the first contender knows whether it has to wait. This keeps later callers behind it.
    first_attempt: Semaphore,
    /// Notified when this client releases the lock.
    pub released: Notify,
    last_round: Mutex<LastRound>,
}

/// Whether enough servers replied to the last round of any contender.
#[derive(Clone, Copy)]
enum LastRound {
    None,
    Reachable,
    OutageSince(Moment),
}

impl ContenderQueue {
    fn new() -> ContenderQueue {
        let (turn, first_attempt) = (Semaphore::new(1), Semaphore::new(0));
        ContenderQueue { turn, first_attempt, released: Notify::new(), last_round: Mutex::new(LastRound::None) }
    }

    pub(in crate::lease) fn record_reachable(&self) {
        *self.last_round.locked() = LastRound::Reachable;
    }

    /// Records a round that too few servers replied to, and returns when the outage started.
    pub(in crate::lease) fn record_outage(&self, round_started: Moment) -> Moment {
        let mut last = self.last_round.locked();
        let since = if let LastRound::OutageSince(since) = *last { since } else { round_started };
        *last = LastRound::OutageSince(since);
        since
    }

    /// Whether the servers replied to the last round. For a caller that never got its turn, this means that the lock was busy.
    pub(in crate::lease) fn found_busy(&self) -> bool {
        matches!(*self.last_round.locked(), LastRound::Reachable)
    }
}

/// One caller in a [`ContenderQueue`]. Dropping it leaves the queue and passes the turn on.
pub(crate) struct Contender<'a> {
    contenders: &'a Contenders,
    key: &'a str,
    pub(in crate::lease) queue: Arc<ContenderQueue>,
    has_turn: bool,
    /// Whether it found no other contender, and does not know yet whether it has to wait.
    is_first_attempt: bool,
}

impl Contenders {
    pub(crate) fn enter<'a>(&'a self, key: &'a str) -> Contender<'a> {
        let mut queues = self.0.locked();
        let (count, queue) = queues.entry(key.to_owned()).or_insert_with(|| (0, Arc::new(ContenderQueue::new())));
        *count += 1;
        Contender { contenders: self, key, queue: queue.clone(), has_turn: false, is_first_attempt: *count == 1 }
    }

    /// Wakes the contender that polls for this lock, if there is one.
    pub(crate) fn notify_released(&self, key: &str) {
        self.0.locked().get(key).inspect(|(_, queue)| queue.released.notify_one());
    }
}

impl Contender<'_> {
    /// Whether other callers of this client wanted the lock earlier.
    pub(in crate::lease) fn is_contended(&self) -> bool {
        !self.is_first_attempt
    }

    /// Waits until the caller that came first knows whether it has to wait.
    pub(in crate::lease) async fn wait_for_first_attempt(&self) {
        if self.is_contended() {
            drop(self.queue.first_attempt.acquire().await);
        }
    }

    pub(in crate::lease) fn end_first_attempt(&mut self) {
        if std::mem::take(&mut self.is_first_attempt) {
            self.queue.first_attempt.close();
        }
    }

    pub(crate) async fn wait_turn(&mut self) {
        self.has_turn = self.queue.turn.acquire().await.map(SemaphorePermit::forget).is_ok();
    }
}

impl Drop for Contender<'_> {
    fn drop(&mut self) {
        self.queue.turn.add_permits(self.has_turn.into());
        self.end_first_attempt();
        let mut queues = self.contenders.0.locked();
        match queues.get_mut(self.key) {
            Some((count @ 2.., _)) => *count -= 1,
            _ => drop(queues.remove(self.key)),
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

    #[test]
    fn later_callers_wait_until_the_first_attempt_ends_or_is_cancelled() {
        let contenders = Contenders::default();
        for is_cancelled in [false, true] {
            let [mut first, second] = std::array::from_fn(|_| contenders.enter("a"));
            assert!(first.wait_for_first_attempt().now_or_never().is_some());
            let mut waiting = Box::pin(second.wait_for_first_attempt());
            assert!(waiting.as_mut().now_or_never().is_none());
            match is_cancelled {
                true => drop(first),
                false => first.end_first_attempt(),
            }
            assert!(waiting.now_or_never().is_some());
            assert!(contenders.enter("a").wait_for_first_attempt().now_or_never().is_some());
        }
    }
}
