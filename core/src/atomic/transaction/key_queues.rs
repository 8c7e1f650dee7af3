//! Makes the transactions of one client take turns on each key, in FIFO order, so that they do not make each other retry.
//!
//! Watching the keys is enough for correctness, so a transaction may stop waiting for its turn. It has to, because the turn's holder may be
//! waiting for it, as when transactions are nested. If the queue does not move for 1 s, the waiting transactions go
//! ahead and retry on conflict.

use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout_at};

/// A transaction goes ahead without its turn if the queue has not moved for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The queues of the keys that transactions use now. Cheap to clone.
#[derive(Default, Clone)]
pub(in crate::atomic) struct KeyQueues(Arc<Mutex<HashMap<String, Arc<Queue>>>>);

#[derive(Default)]
struct Queue {
    turn: Arc<AsyncMutex<()>>,
    served: AtomicU64,
}

/// The turn on some keys. Dropping it lets the next transactions proceed.
pub(super) struct KeyTurns {
    queues: KeyQueues,
    entered: Vec<(String, Arc<Queue>)>,
    held: Vec<OwnedMutexGuard<()>>,
}

impl KeyQueues {
    /// Waits for the turn on all `keys`, for `timeout` at most. Keys are taken in sorted order, so two callers never wait for each other.
    pub(super) async fn wait(&self, keys: &[String], timeout: Duration) -> KeyTurns {
        let deadline = Instant::now() + timeout;
        let mut sorted: Vec<_> = keys.iter().collect();
        sorted.sort_unstable();
        let mut turns = KeyTurns { queues: self.clone(), entered: Vec::new(), held: Vec::new() };
        for key in sorted {
            let queue = self.0.locked().entry(key.clone()).or_default().clone();
            turns.entered.push((key.clone(), queue));
            let (_, queue) = &turns.entered[turns.entered.len() - 1];
            let Some(turn) = queue.next_turn(deadline).await else { break };
            turns.held.push(turn);
        }
        turns
    }
}

impl Queue {
    async fn next_turn(&self, deadline: Instant) -> Option<OwnedMutexGuard<()>> {
        let mut waiting = std::pin::pin!(self.turn.clone().lock_owned());
        loop {
            let served = self.served.load(Ordering::Relaxed);
            if let Ok(turn) = timeout_at(deadline.min(Instant::now() + STALL_TIMEOUT), &mut waiting).await {
                self.served.fetch_add(1, Ordering::Relaxed);
                return Some(turn);
            }
            if Instant::now() >= deadline || self.served.load(Ordering::Relaxed) == served {
                return None;
            }
        }
    }
}

impl Drop for KeyTurns {
    fn drop(&mut self) {
        self.held.clear();
        let mut queues = self.queues.0.locked();
        for (key, queue) in self.entered.drain(..) {
            // Only the map and this entry refer to it.
            if Arc::strong_count(&queue) == 2 {
                queues.remove(&key);
            }
        }
    }
}
