//! Keeps track of a client's leases and waiters in one process.

use super::acquiring::contenders::Contenders;
use super::acquiring::wakeups::Wakeups;
use super::closing::holders::Holders;
use super::closing::left_locks::Abandoned;
use super::holding::recheck::RecheckSignal;
use crate::quorum::context::ClientContext;
use crate::runtime::{ProcessLocal, sync::Locked};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::Notify;

/// Owns a client's connections, and closes them when it is dropped. Each lease keeps it alive.
///
/// It is generic over the lease type only because that type depends on it. `ClientState` is the one instantiation.
pub(crate) struct Registry<L> {
    context: ClientContext,
    pub(super) recheck: RecheckSignal,
    pub contenders: Contenders,
    pub(super) wakeups: Arc<Wakeups>,
    leases: Mutex<BTreeMap<u64, Weak<L>>>,
    /// The hash of each lease's key, and its ID. Every waiter looks up its key, and a scan of all leases would delay their renewals.
    ids_by_key: Mutex<BTreeSet<(u64, u64)>>,
    pub(super) holders: Mutex<Holders<L>>,
    /// Notified when a lease is removed, and when an acquire ends during shutdown.
    pub(super) work_ended: Notify,
    pub(super) abandoned: Arc<Abandoned>,
    pub(super) running_acquires: AtomicUsize,
    next_id: AtomicU64,
    /// The IDs of the leases whose own holder has started a drain, which runs in the background.
    pub(super) closers_leases: Mutex<Vec<u64>>,
}

impl<L> Registry<L> {
    pub(super) fn new(context: ClientContext, abandoned: Abandoned) -> Self {
        Registry {
            context,
            recheck: RecheckSignal::default(),
            contenders: Contenders::default(),
            wakeups: Arc::default(),
            leases: Mutex::default(),
            ids_by_key: Mutex::default(),
            holders: Mutex::new(Holders::new()),
            work_ended: Notify::new(),
            abandoned: Arc::new(abandoned),
            running_acquires: AtomicUsize::new(0),
            next_id: AtomicU64::new(0),
            closers_leases: Mutex::default(),
        }
    }

    /// Adds the lease that `create` builds from a new ID.
    pub(super) fn register(&self, key: &str, create: impl FnOnce(u64) -> L) -> Arc<L> {
        // The map is locked first, so that leases appear in the order of their IDs.
        let mut leases = self.leases.locked();
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let lease = Arc::new(create(id));
        leases.insert(id, Arc::downgrade(&lease));
        self.ids_by_key.locked().insert((hash(key), id));
        lease
    }

    /// Returns the ID that the next lease will get.
    pub(crate) fn next_lease_id(&self) -> u64 {
        self.next_id.load(Ordering::Relaxed)
    }

    pub(super) fn unregister(&self, key: &str, id: u64) {
        self.ids_by_key.locked().remove(&(hash(key), id));
        self.leases.locked().remove(&id);
        self.work_ended.notify_waiters();
    }

    /// Returns the latest `count` leases whose key has the same hash as `key`.
    pub(super) fn leases_like(&self, key: &str, count: usize) -> Vec<Arc<L>> {
        let (hash, leases, ids) = (hash(key), self.leases.locked(), self.ids_by_key.locked());
        let latest = ids.range((hash, 0)..=(hash, u64::MAX)).rev().take(count);
        latest.filter_map(|(_, id)| leases.get(id)?.upgrade()).collect()
    }

    pub(super) fn find_lease(&self, matches: impl Fn(&L) -> bool) -> Option<Arc<L>> {
        self.leases_where(matches).pop()
    }

    pub(crate) fn leases_where(&self, matches: impl Fn(&L) -> bool) -> Vec<Arc<L>> {
        // The map is unlocked before filtering. `matches` may end a lease, or its last reference may be dropped here, and that needs the map.
        self.leases_from(0).into_iter().filter(|lease| matches(lease)).collect()
    }

    /// Returns the leases whose ID is at least `first`, in order.
    pub(super) fn leases_from(&self, first: u64) -> Vec<Arc<L>> {
        self.leases.locked().range(first..).filter_map(|(_, lease)| lease.upgrade()).collect()
    }

    /// Waits until no acquire is running, and at most `max_leases` leases are left.
    pub(super) async fn wait_idle(&self, max_leases: usize) {
        // The leases stay locked for both checks, or an acquire could become a lease between them.
        let is_idle = || {
            let leases = self.leases.locked();
            leases.len() <= max_leases && self.running_acquires.load(Ordering::SeqCst) == 0
        };
        loop {
            let work_ended = self.work_ended.notified();
            if is_idle() {
                break;
            }
            work_ended.await;
        }
    }
}

fn hash(key: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key.as_bytes());
    hasher.finish()
}

impl<L> Deref for Registry<L> {
    type Target = ClientContext;

    fn deref(&self) -> &ClientContext {
        &self.context
    }
}

impl<L> ProcessLocal for Registry<L> {
    fn is_current(&self) -> bool {
        self.context.is_current()
    }
}

impl<L> Drop for Registry<L> {
    fn drop(&mut self) {
        // This never runs in a forked child, which leaks its parent's state instead of touching it.
        for backend in &self.backends {
            self.process.spawn(backend.unregister());
            backend.close();
        }
        if !self.abandoned.is_empty() {
            self.process.register(self.abandoned.clone());
        }
    }
}
