//! What a connection knows about contended locks. A conditional write costs an fsync even if it fails, so those locks are read first.

use super::grpc::Entry;
use crate::backend::database::Contender;
use crate::runtime::executor::Task;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

const MAX_BUSY_KEYS: usize = 1024;

#[derive(Default)]
pub(super) struct Contention {
    busy_keys: HashSet<String>,
    /// By token.
    waiters: HashMap<String, PredecessorWatch>,
}

struct PredecessorWatch {
    _watch: Task<()>,
    /// The waiter's entry, once the only holder that was ahead of it has gone.
    next_in_line: Arc<OnceLock<Entry>>,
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
    pub(super) fn is_likely_free(&self, Contender { key, token }: Contender) -> (bool, Option<Entry>) {
        match self.waiters.get(token) {
            Some(waiter) => waiter.next_in_line.get().map_or((false, None), |own| (true, Some(own.clone()))),
            None => (!self.busy_keys.contains(key), None),
        }
    }

    pub(super) fn start_waiting(&mut self, token: &str, watch: Task<()>, next_in_line: Arc<OnceLock<Entry>>) {
        self.waiters.insert(token.to_owned(), PredecessorWatch { _watch: watch, next_in_line });
    }

    pub(super) fn stop_waiting(&mut self, token: &str) {
        self.waiters.remove(token);
    }
}
