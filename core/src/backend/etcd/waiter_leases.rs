//! The one etcd lease that a client's waiters for a lock share, so that they cost one keep-alive and expire together.
//!
//! These leases never mix with those of [`Leases`](super::leases::Leases). One that carried a holder's key would free that lock when it
//! expires.
//!
//! A key can outlive its waiter, if its write arrives late, its release fails, or a snapshot restores it. The other waiters would keep it
//! alive, so the client looks for such keys regularly. It recognizes them by their lease, because copies of a process's memory snapshot
//! share the client's ID.

use super::grpc::{Grpc, Txn, with_prefix};
use crate::backend::database::{Database, DbResult};
use crate::runtime::sync::Locked;
use futures_util::{StreamExt, stream};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, timeout};

/// The waiters of a crashed client block those behind them for this long.
pub(super) const WAITER_TTL: Duration = Duration::from_secs(5);
pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_millis(1250);
/// A lease without waiters is not used again if it expires within this time.
const MIN_REMAINING: Duration = Duration::from_millis(500);
/// Large, because the gRPC proxy forwards keep-alives only twice a second.
const RENEWALS_IN_FLIGHT: usize = 256;

/// By the prefix of a lock's waiter keys.
#[derive(Default)]
pub(super) struct WaiterLeases(Mutex<HashMap<String, WaiterLease>>);

struct WaiterLease {
    /// The first waiter that needs it requests the grant.
    id: Arc<OnceCell<u64>>,
    renewed: Instant,
    swept: Instant,
    /// The revision of each waiter's key, by token.
    revisions: HashMap<String, u64>,
    /// The token for which it was last requested. That key may exist without being in `revisions`.
    latest_token: String,
}

impl WaiterLease {
    fn new(id: Option<u64>) -> WaiterLease {
        let now = Instant::now();
        let (revisions, latest_token) = Default::default();
        WaiterLease { id: Arc::new(OnceCell::new_with(id)), renewed: now, swept: now, revisions, latest_token }
    }

    fn is_usable(&self) -> bool {
        !self.revisions.is_empty() || self.renewed.elapsed() + MIN_REMAINING < WAITER_TTL
    }

    fn first_token(&self) -> Option<String> {
        self.revisions.iter().min_by_key(|(_, revision)| **revision).map(|(token, _)| token.clone())
    }
}

impl WaiterLeases {
    /// Forgets the leases that no waiter needs. Each copy of a process's snapshot has to reconnect, so no two copies then share a lease.
    pub(super) fn begin_connection(&self, database: &Database) {
        let is_waiting = |token: &String| database.setup.observer.is_waiting(token);
        self.0.locked().retain(|_, lease| lease.revisions.keys().chain([&lease.latest_token]).any(is_waiting));
    }

    /// Returns the lease for a new waiter, and the time since its last renewal.
    pub(super) async fn get(&self, prefix: &str, token: &str, grpc: &Grpc) -> DbResult<(u64, Duration)> {
        let (id, age) = {
            let mut leases = self.0.locked();
            if leases.len() == leases.capacity() {
                leases.retain(|_, lease| lease.is_usable());
            }
            let lease = leases.entry(prefix.to_owned()).or_insert_with(|| WaiterLease::new(None));
            if !lease.is_usable() {
                *lease = WaiterLease::new(None);
            }
            token.clone_into(&mut lease.latest_token);
            (lease.id.clone(), lease.renewed.elapsed())
        };
        let grant = || async { grpc.grant_any(WAITER_TTL).await.map(|granted| granted.lease) };
        Ok((*id.get_or_try_init(grant).await?, age))
    }

    pub(super) fn revision(&self, prefix: &str, token: &str) -> Option<u64> {
        self.0.locked().get(prefix)?.revisions.get(token).copied()
    }

    /// Returns the tokens of the first `limit` waiters that joined after `revision`, in order.
    pub(super) fn after(&self, prefix: &str, revision: u64, limit: usize) -> Vec<String> {
        let leases = self.0.locked();
        let all = leases.get(prefix).into_iter().flat_map(|lease| &lease.revisions);
        let mut later: BinaryHeap<_> =
            all.filter(|it| *it.1 > revision).map(|(token, at)| (Reverse(at), token)).collect();
        std::iter::from_fn(|| later.pop()).take(limit).map(|(_, token)| token.clone()).collect()
    }

    /// Records a waiter's key. The lease is renewed while it has any.
    pub(super) fn add(&self, prefix: &str, token: &str, id: u64, revision: u64) {
        let mut leases = self.0.locked();
        let lease = leases.entry(prefix.to_owned()).or_insert_with(|| WaiterLease::new(Some(id)));
        if lease.revisions.is_empty() && lease.id.get() != Some(&id) {
            *lease = WaiterLease::new(Some(id));
        }
        lease.revisions.insert(token.to_owned(), revision);
    }

    pub(super) fn remove(&self, prefix: &str, token: &str) {
        self.update(prefix, |lease| lease.revisions.remove(token));
    }

    /// Forgets all keys of a lock, because one of them is gone.
    pub(super) fn remove_all(&self, prefix: &str) {
        self.update(prefix, |lease| lease.revisions.clear());
    }

    /// Forgets a lease that has expired, and returns the token of its first waiter.
    pub(super) fn expire(&self, prefix: &str, id: u64) -> Option<String> {
        let mut leases = self.0.locked();
        leases.get(prefix).filter(|lease| lease.id.get() == Some(&id))?;
        leases.remove(prefix)?.first_token()
    }

    fn update<T>(&self, prefix: &str, update: impl FnOnce(&mut WaiterLease) -> T) -> Option<T> {
        self.0.locked().get_mut(prefix).map(update)
    }

    /// Renews the leases that have waiters. Never returns.
    pub(super) async fn keep_alive(self: Arc<Self>, database: Arc<Database>, grpc: Grpc) {
        loop {
            let renewals = stream::iter(self.in_use());
            let (this, database, grpc) = (&*self, &*database, &grpc);
            renewals
                .for_each_concurrent(RENEWALS_IN_FLIGHT, |(prefix, id)| this.renew(prefix, id, database, grpc))
                .await;
            sleep(RENEWAL_INTERVAL).await;
        }
    }

    fn in_use(&self) -> Vec<(String, u64)> {
        let leases = self.0.locked();
        let in_use = leases.iter().filter(|(_, lease)| !lease.revisions.is_empty());
        in_use.filter_map(|(prefix, lease)| Some((prefix.clone(), *lease.id.get()?))).collect()
    }

    /// Wakes the first waiter if the renewal fails. Its check replaces a hung connection, or finds that all have to rejoin.
    async fn renew(&self, prefix: String, id: u64, database: &Database, grpc: &Grpc) {
        let first = match timeout(WAITER_TTL / 3, grpc.renew(id)).await {
            Ok(Ok(ttl)) if ttl.is_zero() => self.expire(&prefix, id),
            Ok(Ok(_)) => {
                self.update(&prefix, |lease| lease.renewed = Instant::now());
                if self.update(&prefix, |lease| lease.swept.elapsed() >= WAITER_TTL) == Some(true) {
                    let _ = timeout(RENEWAL_INTERVAL, self.sweep(&prefix, id, database, grpc)).await;
                }
                None
            }
            _ => self.update(&prefix, |lease| lease.first_token()).flatten(),
        };
        first.inspect(|token| database.wake(token, 100));
    }

    /// Deletes the keys of the lease `id` that have no waiter. It lists them only if their number shows that there may be any. A key with
    /// another lease expires by itself, or belongs to another copy of this process.
    async fn sweep(&self, prefix: &str, id: u64, database: &Database, grpc: &Grpc) -> DbResult<()> {
        let (observer, own) = (&database.setup.observer, with_prefix(&[prefix, database.client()].concat()));
        let stored = grpc.run(Txn::default().list_first(&own)).await?.count;
        let waiting = self.update(prefix, |lease| {
            lease.revisions.retain(|token, _| observer.is_waiting(token));
            lease.swept = Instant::now();
            lease.revisions.len() as u64
        });
        if stored > waiting.unwrap_or_default() {
            let mut entries = grpc.run(Txn::default().list(&own)).await?.entries;
            entries.retain(|entry| entry.lease == id && !observer.is_waiting(entry.token()));
            // A transaction has at most 128 operations.
            for batch in entries.chunks(100) {
                grpc.run(batch.iter().fold(Txn::default(), |txn, entry| txn.delete(&entry.key))).await?;
            }
        }
        Ok(())
    }
}
