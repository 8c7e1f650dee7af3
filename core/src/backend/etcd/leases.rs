//! Tracks the etcd leases of a client's holders, so that an acquire can reuse one instead of waiting for a grant.
//!
//! A lease belongs to one key at a time, so one lock's renewals never keep another lock alive. It becomes idle only if this client has
//! deleted that key itself and every write with the lease was answered. Any other lease is revoked: a late write then fails, and a client
//! that has adopted the lock can revoke the lease without harming a later lock. Idle leases expire by themselves.
//!
//! A lock leaves its lease after an election. A former leader that resumes after a stall has missed the later keep-alives, and can revoke
//! every lease that it knows.
//!
//! Safety does not depend on the expiry times in this file. An acquire renews a reused lease and waits for the reply.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

const MAX_IDLE: usize = 64;
/// A lease with a longer TTL is revoked after use, because it would stay on the server for too long.
const MAX_IDLE_TTL: Duration = Duration::from_hours(24);
/// An idle lease is not reused if it expires within this time.
const MIN_REMAINING: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
pub(super) struct Lease {
    pub id: u64,
    /// No leader of an earlier Raft term knows it. 0 if that is unknown.
    pub term: u64,
    pub ttl: Duration,
    renewed: Instant,
    unanswered_writes: u32,
}

impl Lease {
    /// Describes a lease that was just granted for `ttl`.
    pub(super) fn new(id: u64, term: u64, ttl: Duration) -> Lease {
        Lease { id, term, ttl: whole_seconds(ttl), renewed: Instant::now(), unanswered_writes: 0 }
    }

    /// Takes the term from before the request, unless that is 0. The reply can carry a later term than that of the leader which granted it.
    pub(super) fn requested_in(self, term: u64) -> Lease {
        if term == 0 { self } else { Lease { term: term.min(self.term), ..self } }
    }

    /// The time since its last renewal.
    fn age(&self) -> Duration {
        self.renewed.elapsed()
    }

    fn is_usable(&self) -> bool {
        self.age() + MIN_REMAINING < self.ttl
    }
}

/// Rounds a TTL up to etcd's resolution.
pub(super) fn whole_seconds(ttl: Duration) -> Duration {
    Duration::from_secs(ttl.as_millis().div_ceil(1000) as u64)
}

fn insert(leases: &mut HashMap<String, Lease>, key: &str, lease: Lease) {
    if leases.len() == leases.capacity() {
        // Locks that were exported or left to expire are never released.
        leases.retain(|_, lease| lease.renewed.elapsed() < lease.ttl * 2);
    }
    leases.insert(key.to_owned(), lease);
}

#[derive(Default)]
pub(super) struct Leases {
    /// By the etcd key that was written with the lease.
    in_use: HashMap<String, Lease>,
    /// The latest lease of each key, for its TTL and term only. It saves a renewal the question, also after a reconnect or a move to a new lease.
    ttls: HashMap<String, Lease>,
    /// Oldest first.
    idle: VecDeque<Lease>,
    /// The TTL of the latest acquire. A new connection grants such a lease while it checks the member.
    pub expected_ttl: Option<Duration>,
}

impl Leases {
    /// Forgets the leases of earlier connections, unless they are in doubt.
    ///
    /// The cluster may have been restored from a snapshot in which a lease still has an earlier key. Reuse would keep that key alive.
    /// And copies of this process's snapshot, which all reconnect, would share the idle leases.
    pub(super) fn begin_connection(&mut self) {
        self.idle.clear();
        self.in_use.retain(|_, lease| lease.unanswered_writes > 0);
    }

    fn find_idle(&self, ttl: Duration) -> Option<usize> {
        self.idle.iter().rposition(|lease| lease.ttl == whole_seconds(ttl) && lease.is_usable())
    }

    /// Returns the lease that `key` already has, or else an idle one.
    pub(super) fn reuse(&mut self, key: &str, ttl: Duration) -> Option<Lease> {
        self.in_use.get(key).copied().or_else(|| self.idle.remove(self.find_idle(ttl)?))
    }

    /// Records that `key` is about to be written with `lease`.
    pub(super) fn begin_write(&mut self, key: &str, lease: Lease) {
        insert(&mut self.in_use, key, Lease { unanswered_writes: lease.unanswered_writes + 1, ..lease });
        self.record(key, Lease::new(lease.id, lease.term, lease.ttl));
    }

    /// Records the lease of `key`. etcd may have raised its TTL to the minimum.
    pub(super) fn record(&mut self, key: &str, lease: Lease) {
        insert(&mut self.ttls, key, lease);
    }

    pub(super) fn recorded(&self, key: &str) -> Option<Lease> {
        self.ttls.get(key).copied()
    }

    /// Records that the server has answered a write of `key`.
    pub(super) fn end_write(&mut self, key: &str) {
        if let Some(lease) = self.in_use.get_mut(key) {
            lease.unanswered_writes = lease.unanswered_writes.saturating_sub(1);
        }
    }

    pub(super) fn renewed(&mut self, key: &str) {
        for lease in [self.in_use.get_mut(key), self.ttls.get_mut(key)].into_iter().flatten() {
            lease.renewed = Instant::now();
        }
    }

    /// Returns the lease of `key` if a write with it may still be in flight.
    pub(super) fn in_doubt(&self, key: &str) -> Option<u64> {
        self.in_use.get(key).filter(|lease| lease.unanswered_writes > 0).map(|lease| lease.id)
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<Lease> {
        self.ttls.remove(key);
        self.in_use.remove(key)
    }

    pub(super) fn remove_unless_in_doubt(&mut self, key: &str) {
        if self.in_doubt(key).is_none() {
            self.remove(key);
        }
    }

    /// Keeps a lease that has no key for reuse. Returns a lease that the caller should revoke instead.
    pub(super) fn add_idle(&mut self, lease: Lease) -> Option<u64> {
        if lease.unanswered_writes > 0 || lease.ttl > MAX_IDLE_TTL {
            return Some(lease.id);
        }
        self.idle.retain(Lease::is_usable);
        self.idle.push_back(lease);
        if self.idle.len() > MAX_IDLE { self.idle.pop_front().map(|oldest| oldest.id) } else { None }
    }
}
