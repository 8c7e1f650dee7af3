//! A connection to etcd, and the layout of its keys.
//!
//! Each contender is a key: `KEY/hTOKEN` (holder), `KEY/rTOKEN` (reader) or `KEY/wTOKEN` (waiter). A holder or reader has its own lease.
//!
//! A holder's fence is the revision at which its key was written plus the *epoch*, a value that is raised whenever fences fall behind the
//! clock. Fences are therefore µs since 1970, as on every backend. Readers use the fence that the last writer left at `KEY/f`.

use super::clock::MemberClock;
use super::contention::Contention;
use super::entries::LockEntries;
use super::grpc::{Entry, Grpc, KeyRange, Txn, TxnResponse, latest, range, single_key, with_prefix};
use super::leases::{Lease, Leases};
use super::messages::RangeRequest;
use super::waiter_leases::WaiterLeases;
use crate::backend::database::{Contender, Database, DbResult};
use crate::backend::mode::Mode;
use crate::runtime::{sync::Locked, weak_map::WeakMap};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;

/// A connection stops reusing leases after this many slow keep-alives in a row. The gRPC proxy forwards them only twice a second.
const MAX_SLOW_KEEP_ALIVES: u32 = 3;
/// How many waiters a contender reads, including itself. That is enough to find its predecessor, and how often to check.
pub(super) const NEAREST_WAITERS: usize = 8;

/// What a client keeps from one connection to the next.
#[derive(Default)]
pub(super) struct Shared {
    /// A release must revoke the lease of a write that got no reply on an earlier connection.
    pub leases: Arc<Mutex<Leases>>,
    pub waiter_leases: Arc<WaiterLeases>,
}

pub(crate) struct Etcd {
    pub(super) database: Arc<Database>,
    pub(super) grpc: Grpc,
    pub(super) leases: Arc<Mutex<Leases>>,
    pub(super) waiter_leases: Arc<WaiterLeases>,
    pub(super) contention: Mutex<Contention>,
    /// By holder key. Wakes a successor in this client, whose watch may not have begun yet.
    pub(super) own_releases: WeakMap<Notify>,
    /// The epoch as it was last read, or 0 if there was none.
    pub(super) epoch: AtomicU64,
    pub(super) slow_keep_alives: AtomicU32,
    pub(super) clock: MemberClock,
}

pub(super) fn holder_value(fence: impl ToString, label: &[u8]) -> Vec<u8> {
    [fence.to_string().as_bytes(), b" ", label].concat()
}

/// Derives a lease ID from a key, so that a repeated grant finds the same lease.
pub(super) fn lease_id(key: &str) -> u64 {
    sha1_smol::Sha1::from(key).digest().bytes().iter().fold(0, |number, byte| number << 8 | u64::from(*byte)) >> 1 | 1
}

pub(super) fn is_reader(token: &str) -> bool {
    Mode::from_token(token) == Some(Mode::Read)
}

impl Etcd {
    /// Returns the etcd key `KEY/last`. Slashes after the prefix are escaped, or one lock's entries would be in the range of another's.
    pub(super) fn path(&self, key: &str, last: &str) -> String {
        let prefix = &self.database.setup.settings.prefix;
        format!("{prefix}{}/{last}", key.trim_prefix(prefix).replace('%', "%25").replace('/', "%2F"))
    }

    pub(super) fn holder_key(&self, contender: Contender) -> String {
        self.path(contender.key, if is_reader(contender.token) { "r" } else { "h" }) + contender.token
    }

    pub(super) fn waiter_prefix(&self, key: &str) -> String {
        self.path(key, "w")
    }

    pub(super) fn waiter_key(&self, contender: Contender) -> String {
        self.waiter_prefix(contender.key) + contender.token
    }

    /// The prefix of a lock's [`expiry`] records. It cannot collide with a name, because no escaped name contains `%r`.
    pub(super) fn expiry_prefix(&self, key: &str) -> String {
        let mut path = self.path(key, "");
        path.insert_str(path.len() - 1, "%released");
        path
    }

    /// The key range of the holders that count against this contender.
    pub(super) fn conflicting_holders(&self, contender: Contender) -> KeyRange {
        let end = if is_reader(contender.token) { "i" } else { "s" };
        self.path(contender.key, "h").into()..self.path(contender.key, end).into()
    }

    pub(super) fn waiters(&self, key: &str) -> KeyRange {
        with_prefix(&self.waiter_prefix(key))
    }

    pub(super) fn epoch_key(&self) -> String {
        format!("{}epoch", self.database.setup.settings.prefix)
    }

    pub(super) async fn get(&self, key: &str) -> DbResult<Option<Entry>> {
        Ok(self.grpc.run(Txn::default().read(&single_key(key))).await?.entries.pop())
    }

    /// Whether the Raft term is still `term`, by a read of `key`.
    ///
    /// Only a read after a keep-alive shows which leader has answered it. The keep-alive's reply has the term of its arrival.
    pub(super) async fn is_in_term(&self, key: &str, term: u64) -> DbResult<bool> {
        Ok(self.grpc.run(Txn::default().list(&single_key(key))).await?.term == term)
    }

    /// Reads the state of a lock, with all its waiters.
    pub(super) async fn state(&self, key: &str) -> DbResult<LockEntries> {
        self.state_near(key, None).await
    }

    /// Like [`Etcd::state`]. With a `revision`, it reads only the [`NEAREST_WAITERS`] up to that one, or the last ones if it is 0.
    pub(super) async fn state_near(&self, key: &str, revision: Option<u64>) -> DbResult<LockEntries> {
        loop {
            let txn = self.state_ranges(key, revision).into_iter().fold(Txn::default(), Txn::read_range);
            if let Some(state) = self.state_from(key, self.grpc.run(txn).await?).await? {
                return Ok(state);
            }
        }
    }

    /// Reads the holders and waiters of several locks in one transaction, with two operations for each. The states have no epoch.
    pub(super) async fn states(&self, keys: &[String]) -> DbResult<Vec<LockEntries>> {
        let prefixes = |key: &str| [self.path(key, ""), self.expiry_prefix(key)];
        let ranges = keys.iter().flat_map(|key| prefixes(key));
        let txn = ranges.fold(Txn::default(), |txn, prefix| txn.read(&with_prefix(&prefix)));
        let mut response = self.grpc.run(txn).await?;
        let state = |key: &String| {
            let prefixes = prefixes(key);
            let is_own = |entry: &mut Entry| prefixes.iter().any(|prefix| entry.key.starts_with(prefix));
            let entries = response.entries.extract_if(.., is_own).collect();
            self.parse_state(key, TxnResponse { entries, ..response })
        };
        Ok(keys.iter().map(state).collect())
    }

    pub(super) fn state_ranges(&self, key: &str, revision: Option<u64>) -> [RangeRequest; 4] {
        let (waiters, holders) = (self.waiters(key), self.path(key, "").into()..self.waiter_prefix(key).into());
        let waiters = revision.map_or_else(|| range(&waiters), |revision| latest(&waiters, NEAREST_WAITERS, revision));
        [range(&single_key(self.epoch_key())), range(&holders), waiters, range(&with_prefix(&self.expiry_prefix(key)))]
    }

    /// Interprets a read of `state_ranges`. Returns `None` if it has deleted an overdue holder, so that the state must be read again.
    pub(super) async fn state_from(&self, key: &str, response: TxnResponse) -> DbResult<Option<LockEntries>> {
        let state = self.parse_state(key, response);
        self.epoch.store(state.epoch.fence(), Ordering::Relaxed);
        let overdue = state.prolonged().find(|(_, remaining)| remaining.is_zero());
        let Some((overdue, _)) = overdue else { return Ok(Some(state)) };
        self.grpc.run(Txn::default().if_unchanged(overdue).delete(&overdue.key)).await?;
        self.revoke_later(overdue.lease);
        Ok(None)
    }

    fn parse_state(&self, key: &str, TxnResponse { revision, term, entries, .. }: TxnResponse) -> LockEntries {
        let (epoch, records) = (Entry { key: self.epoch_key(), ..Entry::default() }, self.expiry_prefix(key));
        let mut state = LockEntries { revision, term, epoch, ..LockEntries::default() };
        for entry in entries {
            match entry.kind_and_token().0 {
                _ if entry.key == state.epoch.key => state.epoch = entry,
                _ if entry.key.starts_with(&records) => state.expiry_records.push(entry),
                "f" => state.last_writer = Some(entry),
                "w" => state.waiters.push(entry),
                _ => state.holders.push(entry),
            }
        }
        state.waiters.sort_by_key(|waiter| waiter.mod_revision);
        state
    }

    /// Rewrites a holder's entry at `key`, with `lease` and at least `fence`. Returns false if the entry has changed or is gone.
    pub(super) async fn rewrite(&self, old: &Entry, key: &str, lease: u64, fence: u64) -> DbResult<bool> {
        self.rewrite_in(Txn::default(), old, key, lease, fence).await
    }

    /// Like `rewrite`, as part of `txn`.
    pub(super) async fn rewrite_in(&self, txn: Txn, old: &Entry, key: &str, lease: u64, fence: u64) -> DbResult<bool> {
        let (old_fence, label) = old.fence_and_label();
        let txn = txn.if_unchanged(old).put(key, holder_value(old_fence.max(fence), label), lease);
        let replaced = self.grpc.run(if key == old.key { txn } else { txn.delete(&old.key) }).await?.succeeded;
        if lease != old.lease {
            if replaced {
                self.leases.locked().remove_unless_in_doubt(&old.key);
            }
            self.revoke_later(if replaced { old.lease } else { lease });
        }
        Ok(replaced)
    }

    /// Gives up the lease of `key`, which no longer exists. `deleted` is the lease that the key had if this client has just deleted it.
    pub(super) fn recycle(&self, key: &str, deleted: Option<u64>) {
        let (mut leases, reuses) = (self.leases.locked(), self.reuses_leases());
        let unused = match leases.remove(key) {
            Some(lease) if Some(lease.id) == deleted => [if reuses { leases.add_idle(lease) } else { deleted }, None],
            other => [other.map(|lease| lease.id), deleted],
        };
        drop(leases);
        unused.into_iter().flatten().for_each(|lease| self.revoke_later(lease));
    }

    fn reuses_leases(&self) -> bool {
        self.slow_keep_alives.load(Ordering::Relaxed) < MAX_SLOW_KEEP_ALIVES
    }

    pub(super) async fn grant_lease(&self, ttl: Duration) -> DbResult<Lease> {
        let term = self.grpc.term();
        self.grpc.grant_any(ttl).await.map(|granted| Lease::new(granted.lease, granted.term, ttl).requested_in(term))
    }

    /// Moves a holder's entry to a new lease, with at least `fence`. Returns false if the entry has changed or is gone.
    pub(super) async fn move_to(&self, own: &Entry, lease: Lease, fence: u64) -> DbResult<bool> {
        let moved = self.rewrite(own, &own.key, lease.id, fence).await?;
        if moved {
            self.leases.locked().record(&own.key, lease);
        }
        Ok(moved)
    }

    /// Grants the lease that the acquire which is waiting for this connection will need. If that fails, the acquire reports the error.
    pub(super) async fn grant_ahead(&self) -> Option<Lease> {
        let expected_ttl = self.leases.locked().expected_ttl.take()?;
        self.grant_lease(expected_ttl).await.ok()
    }

    /// Revokes an unused lease in the background, because etcd limits how many leases expire per second.
    pub(super) fn revoke_later(&self, lease: u64) {
        let grpc = self.grpc.clone();
        self.database.endpoint.process.spawn(async move { grpc.revoke(lease).await });
    }
}
