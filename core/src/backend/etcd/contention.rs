//! What a connection knows about contended locks. A conditional write costs an fsync even if it fails, so those locks are read first.

use super::grpc::Entry;
use crate::backend::database::Contender;
use crate::runtime::{executor::Task, sync::Locked};
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, OnceLock};

const MAX_BUSY_KEYS: usize = 1024;

#[derive(Default)]
pub(super) struct Contention {
    busy_keys: HashSet<String>,
    /// The task that watches for each waiter, by token.
    waiters: HashMap<String, (Task<()>, Arc<Predecessor>)>,
}

/// What a waiter knows about the contender whose release will leave the lock to it.
#[derive(Default)]
pub(super) struct Predecessor {
    /// That contender's holder key, and the revision after which it is watched. It is `None` while no watch is running.
    pub watched: Mutex<Option<(String, u64)>>,
    /// The waiter's own entry, once that key is gone.
    pub next_in_line: OnceLock<Entry>,
}

impl Contention {
    pub(super) fn set_busy(&mut self, key: &str, is_busy: bool) {
        if !is_busy {
            self.busy_keys.remove(key);
            return;
        }
        if self.busy_keys.len() == MAX_BUSY_KEYS {
            self.busy_keys.clear();
        }
        self.busy_keys.insert(key.to_owned());
    }

    /// Returns whether a write without a read is likely to acquire the lock, and the contender's queue entry if it is.
    pub(super) fn is_likely_free(&mut self, Contender { key, token }: Contender) -> (bool, Option<Entry>) {
        let Some((_, predecessor)) = self.waiters.get(token) else { return (!self.busy_keys.contains(key), None) };
        let own = predecessor.next_in_line.get().cloned();
        if own.is_some() {
            self.stop_waiting(token);
        }
        (own.is_some(), own)
    }

    /// Whether the waiter will be woken for a deletion of this holder key after `revision`, or has been.
    pub(super) fn watches(&self, token: &str, holder: &str, revision: u64) -> bool {
        let watched = self.waiters.get(token).and_then(|(_, predecessor)| predecessor.watched.locked().clone());
        watched.is_some_and(|(key, from)| key == holder && from <= revision)
    }

    pub(super) fn start_waiting(&mut self, token: &str, watch: Task<()>, predecessor: Arc<Predecessor>) {
        self.waiters.insert(token.to_owned(), (watch, predecessor));
    }

    pub(super) fn stop_waiting(&mut self, token: &str) {
        self.waiters.remove(token);
    }
}
