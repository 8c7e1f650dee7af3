//! Keeps track of a client's leases and waiters in one process.

use super::acquiring::line::Lines;
use super::acquiring::wakeups::Wakeups;
use super::closing::left_locks::LeftLocks;
use super::holding::recheck::RecheckSignal;
use super::plain_watches::PlainWatches;
use crate::options::HolderId;
use crate::quorum::context::{ClientContext, Stage};
use crate::runtime::{ProcessLocal, sync::Locked, wait_group::WaitGroup};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::Notify;

/// The value of [`Registry::first_unwatched`] while no lease waits for its watchdog.
pub(super) const ALL_WATCHED: u64 = u64::MAX;

/// Owns a client's connections, and closes them when it is dropped. Each lease keeps it alive.
///
/// It is generic over the lease type only because that type depends on it. `ClientState` is the one instantiation.
pub(crate) struct Registry<L> {
    context: ClientContext,
    pub(super) recheck: RecheckSignal,
    /// Held while the locks are being checked because a server evicts keys.
    pub(super) eviction_checks: tokio::sync::Mutex<()>,
    pub lines: Lines,
    pub(super) wakeups: Arc<Wakeups>,
    leases: Mutex<Leases<L>>,
    pub(super) drain: Mutex<Drain<L>>,
    /// Notified during shutdown, when a lease is removed or an acquire ends.
    pub(super) work_ended: Notify,
    pub left_locks: Arc<LeftLocks>,
    pub plain_watches: PlainWatches,
    /// The jobs that are storing their outcomes. A closed client stays connected for them.
    pub completions: WaitGroup,
    pub(super) running_acquires: AtomicUsize,
    next_id: AtomicU64,
    /// The leases from this ID on may get their watchdogs only at the next tick.
    pub(super) first_unwatched: AtomicU64,
}

/// What the registry needs to know about a lease.
pub(crate) trait Registered {
    fn id(&self) -> u64;
    fn token_and_keys(&self) -> impl Iterator<Item = &str>;
}

struct Leases<L> {
    by_id: BTreeMap<u64, Weak<L>>,
    /// The hashes of each lease's token and keys, with its ID. Waiters and late grants look these up, and a scan would delay the renewals.
    by_hash: BTreeSet<(u64, u64)>,
    /// The leases from this ID on are not in `by_hash` yet. Many end before anybody looks them up.
    first_unindexed: u64,
    /// It has a random seed, because the names may come from a program's users.
    hasher: RandomState,
    /// The IDs of the leases that were released in a transaction that is still open. They stay in `by_id` until it ends.
    in_transaction: BTreeSet<u64>,
}

/// What only a client that drains keeps track of.
pub(super) struct Drain<L> {
    /// Looking at every lease for each waiter would delay the renewals, if there are thousands of both. Ended leases stay in it.
    pub leases_by_holder: HashMap<HolderId, Vec<Weak<L>>>,
    /// The leases from this ID on are not in that index.
    pub next_lease: u64,
    /// The IDs of the leases whose own holder has started the drain.
    pub closers_leases: Vec<u64>,
}

impl<L: Registered> Registry<L> {
    pub(super) fn new(context: ClientContext, left_locks: LeftLocks) -> Self {
        Registry {
            context,
            recheck: RecheckSignal::default(),
            eviction_checks: Default::default(),
            lines: Lines::default(),
            wakeups: Arc::default(),
            leases: Mutex::new(Leases {
                by_id: BTreeMap::new(),
                by_hash: BTreeSet::new(),
                first_unindexed: 0,
                hasher: RandomState::new(),
                in_transaction: BTreeSet::new(),
            }),
            drain: Mutex::new(Drain { leases_by_holder: HashMap::new(), next_lease: 0, closers_leases: Vec::new() }),
            work_ended: Notify::new(),
            left_locks: Arc::new(left_locks),
            plain_watches: PlainWatches::default(),
            completions: WaitGroup::default(),
            running_acquires: AtomicUsize::new(0),
            next_id: AtomicU64::new(0),
            first_unwatched: AtomicU64::new(ALL_WATCHED),
        }
    }

    /// Adds the lease that `create` builds from a new ID.
    pub(super) fn register(&self, create: impl FnOnce(u64) -> L) -> Arc<L> {
        // The map is locked first, so that leases appear in the order of their IDs.
        let mut leases = self.leases.locked();
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let lease = Arc::new(create(id));
        leases.by_id.insert(id, Arc::downgrade(&lease));
        lease
    }

    /// Calls `action` while every lease is in the index.
    fn with_index<T>(&self, action: impl FnOnce(&mut Leases<L>) -> T) -> T {
        let mut leases = self.leases.locked();
        let Leases { by_id, by_hash, first_unindexed, hasher, .. } = &mut *leases;
        let new: Vec<_> = by_id.range(*first_unindexed..).filter_map(|(_, lease)| lease.upgrade()).collect();
        for lease in &new {
            by_hash.extend(lease.token_and_keys().map(|text| (hasher.hash_one(text), lease.id())));
        }
        *first_unindexed = self.next_lease_id();
        let result = action(&mut leases);
        // The last reference to a lease may be in `new`, and its drop may need the map.
        drop(leases);
        result
    }

    pub(super) fn update_index(&self) {
        self.with_index(|_| ());
    }

    /// Returns the ID that the next lease will get.
    pub(crate) fn next_lease_id(&self) -> u64 {
        self.next_id.load(Ordering::Relaxed)
    }

    pub(super) fn lease_count(&self) -> usize {
        self.leases.locked().by_id.len()
    }

    pub(super) fn unregister(&self, lease: &L) {
        let mut leases = self.leases.locked();
        if lease.id() < leases.first_unindexed {
            for text in lease.token_and_keys() {
                let hash = leases.hasher.hash_one(text);
                leases.by_hash.remove(&(hash, lease.id()));
            }
        }
        if !leases.in_transaction.contains(&lease.id()) {
            leases.by_id.remove(&lease.id());
        }
        drop(leases);
        self.notify_work_ended();
    }

    pub(super) fn notify_work_ended(&self) {
        if self.stage() > Stage::Open {
            self.work_ended.notify_waiters();
        }
    }

    /// Makes a lease count as work in progress even after its release.
    pub(super) fn begin_transaction(&self, lease: &L) {
        // The end of the transaction reads in the index whether the release is still running.
        self.with_index(|leases| leases.in_transaction.insert(lease.id()));
    }

    pub(super) fn end_transaction(&self, lease: &L) {
        let mut leases = self.leases.locked();
        leases.in_transaction.remove(&lease.id());
        let is_releasing =
            lease.token_and_keys().any(|text| leases.by_hash.contains(&(leases.hasher.hash_one(text), lease.id())));
        drop(leases);
        if !is_releasing {
            self.unregister(lease);
        }
    }

    pub(super) fn is_in_transaction(&self, lease: &L) -> bool {
        self.leases.locked().in_transaction.contains(&lease.id())
    }

    pub(super) fn leases_in_transaction(&self) -> Vec<Arc<L>> {
        let leases = self.leases.locked();
        leases.in_transaction.iter().filter_map(|id| leases.by_id.get(id)?.upgrade()).collect()
    }

    /// Returns the latest `count` leases that have this key or token.
    pub(crate) fn leases_with(&self, key_or_token: &str, count: usize) -> Vec<Arc<L>> {
        let mut found: Vec<_> = self.with_index(|leases| {
            let hash = leases.hasher.hash_one(key_or_token);
            let latest = leases.by_hash.range((hash, 0)..=(hash, u64::MAX)).rev().take(count);
            latest.filter_map(|(_, id)| leases.by_id.get(id)?.upgrade()).collect()
        });
        found.retain(|lease| lease.token_and_keys().any(|text| text == key_or_token));
        found
    }

    pub(super) fn any_lease(&self, matches: impl Fn(&Arc<L>) -> bool) -> bool {
        let first_from = |id: u64| self.leases.locked().by_id.range(id..).find_map(|(_, lease)| lease.upgrade());
        std::iter::successors(first_from(0), |lease| first_from(lease.id() + 1)).any(|lease| matches(&lease))
    }

    pub(crate) fn leases_where(&self, matches: impl FnMut(&Arc<L>) -> bool) -> Vec<Arc<L>> {
        // The map is unlocked before filtering. `matches` may end a lease, or its last reference may be dropped here, and that needs the map.
        self.leases_from(0).into_iter().filter(matches).collect()
    }

    /// Returns the leases whose ID is at least `first`, in order.
    pub(super) fn leases_from(&self, first: u64) -> Vec<Arc<L>> {
        self.leases.locked().by_id.range(first..).filter_map(|(_, lease)| lease.upgrade()).collect()
    }

    /// Waits until no acquire is running, and at most `max_leases` leases are left.
    pub(super) async fn wait_idle(&self, max_leases: usize) {
        // The leases stay locked for both checks, or an acquire could become a lease between them.
        let is_idle = || {
            let leases = self.leases.locked();
            leases.by_id.len() <= max_leases && self.running_acquires.load(Ordering::SeqCst) == 0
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

impl<L> Deref for Registry<L> {
    type Target = ClientContext;

    fn deref(&self) -> &ClientContext {
        &self.context
    }
}

impl<L: Send + Sync> ProcessLocal for Registry<L> {
    fn is_current(&self) -> bool {
        self.context.is_current()
    }
}

impl<L> Drop for Registry<L> {
    fn drop(&mut self) {
        // This never runs in a forked child, which leaks its parent's state instead of touching it.
        for backend in &self.backends {
            self.process.spawn(backend.connection().unregister());
            backend.connection().close();
        }
        if self.left_locks.awaits_exit() {
            self.process.register(self.left_locks.clone());
        }
    }
}
