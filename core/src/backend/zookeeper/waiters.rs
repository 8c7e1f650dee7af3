//! Routes watch events to this connection's waiters, and remembers what makes the next acquire of a lock cheaper.
//!
//! Nothing here decides who holds a lock. A write that relies on an outdated guess fails.

use super::listing::Listing;
use super::record::Stored;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

/// The usage of more locks than this is not remembered.
const MAX_REMEMBERED: usize = 4096;

/// How a lock was used when this connection last saw it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// Its node exists, and no other client was there.
    Alone,
    Contended,
}

struct QueueView {
    watched: Vec<String>,
    /// What it last read, without the holders that have left since.
    listing: Listing,
}

#[derive(Default)]
pub(super) struct Waiters {
    by_token: HashMap<String, QueueView>,
    usage: HashMap<String, Usage>,
    /// The holder nodes that are watched, by path. Each has an event to come, which removes it.
    records: HashMap<String, Arc<OnceLock<Stored>>>,
}

impl Waiters {
    /// Call this before the watches are set.
    pub(super) fn watch(&mut self, token: &str, watched: Vec<String>, listing: Listing) {
        self.by_token.insert(token.to_owned(), QueueView { watched, listing });
    }

    /// Stops notifying a waiter, and returns the lock's probable state.
    pub(super) fn remove(&mut self, token: &str) -> Option<Listing> {
        self.by_token.remove(token).map(|waiter| waiter.listing)
    }

    /// Returns the tokens to wake for a node that has changed.
    pub(super) fn on_event(&mut self, path: &str, is_deleted: bool) -> Vec<String> {
        self.forget_record(path);
        let watching = self.by_token.iter_mut().filter(|(_, waiter)| waiter.watched.iter().any(|node| node == path));
        let woken = watching.map(|(token, QueueView { listing, .. })| {
            // The queue node of a waiter of ours does not count, because that may have left a holder node behind.
            listing.entries.retain(|entry| {
                let decisive = if entry.is_foreign() { entry.queued.first() } else { entry.holder.as_ref() };
                !is_deleted || decisive.is_none_or(|node| node != path)
            });
            token.clone()
        });
        woken.collect()
    }

    /// Returns a watched holder node that has not changed since it was read.
    pub(super) fn record(&self, path: &str) -> Option<Stored> {
        self.records.get(path)?.get().cloned()
    }

    /// Returns the slot for a holder node that is about to be read and watched. An event that comes before it is filled discards it too.
    pub(super) fn expect_record(&mut self, path: &str) -> Arc<OnceLock<Stored>> {
        self.records.entry(path.to_owned()).or_default().clone()
    }

    pub(super) fn forget_record(&mut self, path: &str) {
        self.records.remove(path);
    }

    pub(super) fn usage(&self, key: &str) -> Option<Usage> {
        self.usage.get(key).copied()
    }

    pub(super) fn set_usage(&mut self, key: &str, usage: Usage) {
        if self.usage.len() >= MAX_REMEMBERED {
            self.usage.clear();
        }
        self.usage.insert(key.to_owned(), usage);
    }
}
