//! Locks on etcd. Each contender is a key with its own lease: `KEY/hTOKEN` (holder), `KEY/rTOKEN` (reader) or `KEY/wTOKEN` (waiter).
//!
//! A contender that passes the admission rule writes its key, on condition that no conflicting holder has appeared since it read the state.
//! Its fence is the revision of that write plus the *epoch*, a value that is raised whenever fences fall behind the clock. Fences are
//! therefore µs since 1970, as on every backend. Readers use the fence that the last writer left at `KEY/f`.
//!
//! Each waiter watches the waiter ahead of it, and the first one watches the holders.

use super::entries::LockEntries;
use super::grpc::{Entry, Grpc, KeyRange, Txn, TxnResponse, single_key, with_prefix};
use super::{expiry, transport};
use crate::backend::database::{
    Attempt, CALL_TIMEOUT, Contender, Database, DatabaseSession, DbResult, Driver, HolderEntry, Snapshot,
    TRY_OTHER_TRANSPORT, busy,
};
use crate::backend::mode::Mode;
use crate::backend::reply::AcquireReply;
use crate::runtime::executor::Task;
use crate::runtime::sync::Locked;
use futures_util::future::try_join_all;
use percent_encoding::percent_decode_str;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The TTL of a waiter's lease. A crashed waiter blocks those behind it for this long.
const WAITER_TTL: Duration = Duration::from_secs(5);
/// A waiter checks the lock this often if nothing wakes it.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const HOUR: Duration = Duration::from_secs(3600);

pub(crate) struct Etcd {
    database: Arc<Database>,
    grpc: Grpc,
    /// Each waiter's watch task, by token.
    watches: Mutex<HashMap<String, Task<()>>>,
}

fn holder_value(fence: impl ToString, label: &[u8]) -> Vec<u8> {
    [fence.to_string().as_bytes(), b" ", label].concat()
}

/// Derives a lease ID from a key, so that a lease can be revoked even if its grant got no reply. A write still in flight then fails.
fn lease_id(key: &str) -> u64 {
    sha1_smol::Sha1::from(key).digest().bytes().iter().fold(0, |number, byte| number << 8 | u64::from(*byte)) >> 1 | 1
}

fn is_reader(token: &str) -> bool {
    Mode::from_token(token) == Some(Mode::Read)
}

impl Etcd {
    /// Returns the etcd key `KEY/last`. Slashes after the prefix are escaped, or one lock's entries would be in the range of another's.
    fn path(&self, key: &str, last: &str) -> String {
        let prefix = &self.database.setup.settings.prefix;
        format!("{prefix}{}/{last}", key.strip_prefix(prefix).unwrap_or(key).replace('%', "%25").replace('/', "%2F"))
    }

    fn holder_key(&self, contender: Contender) -> String {
        self.path(contender.key, if is_reader(contender.token) { "r" } else { "h" }) + contender.token
    }

    fn waiter_key(&self, contender: Contender) -> String {
        self.path(contender.key, "w") + contender.token
    }

    /// The prefix of a lock's [`expiry`] records. It cannot collide with a name, because no escaped name contains `%r`.
    fn expiry_prefix(&self, key: &str) -> String {
        let mut path = self.path(key, "");
        path.insert_str(path.len() - 1, "%released");
        path
    }

    /// The key range of the holders that count against this contender.
    fn conflicting_holders(&self, contender: Contender) -> KeyRange {
        let end = if is_reader(contender.token) { "i" } else { "s" };
        self.path(contender.key, "h").into()..self.path(contender.key, end).into()
    }

    async fn get(&self, key: &str) -> DbResult<Option<Entry>> {
        Ok(self.grpc.run(Txn::default().read(&single_key(key))).await?.entries.pop())
    }

    async fn state(&self, key: &str) -> DbResult<LockEntries> {
        loop {
            let state = self.read_state(key).await?;
            let overdue = state.prolonged().find(|(_, remaining)| remaining.is_zero());
            let Some((overdue, _)) = overdue else { return Ok(state) };
            self.grpc.run(Txn::default().if_unchanged(overdue).delete(&overdue.key)).await?;
            self.revoke_later(overdue.lease);
        }
    }

    async fn read_state(&self, key: &str) -> DbResult<LockEntries> {
        let epoch = Entry { key: format!("{}epoch", self.database.setup.settings.prefix), ..Entry::default() };
        let records = self.expiry_prefix(key);
        let txn = Txn::default().read(&single_key(&epoch.key)).read(&with_prefix(&self.path(key, "")));
        let TxnResponse { revision, term, entries, .. } = self.grpc.run(txn.read(&with_prefix(&records))).await?;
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
        Ok(state)
    }

    /// Writes the holder's key and returns its fence, or `None` if a conflicting write has happened since `state` was read.
    async fn admit(&self, new: Contender<'_>, state: &LockEntries, lease: u64, label: &[u8]) -> DbResult<Option<u64>> {
        let (epoch, txn) = state.begin_fence(false);
        let txn = txn.if_unchanged_since(&self.conflicting_holders(new), state.revision);
        let mut txn = txn.delete(&self.waiter_key(new));
        let mut entry = Entry { value: holder_value(format!("+{epoch}"), label), ..Entry::default() };
        if matches!(Mode::from_token(new.token), Some(Mode::Read | Mode::Write)) {
            let last = state.last_writer.clone().unwrap_or(Entry { key: self.path(new.key, "f"), ..Entry::default() });
            txn = txn.if_unchanged(&last);
            if is_reader(new.token) && state.last_writer.is_some() {
                entry.value = holder_value(last.fence(), label);
            } else {
                // All fence keys that are written in the same hour share one lease.
                let hour = lease_id(&format!("{}{}", state.epoch.key, epoch / HOUR.as_micros() as u64));
                txn = txn.put(&last.key, &entry.value, self.grpc.grant(hour, HOUR).await?);
            }
        }
        let response = self.grpc.run(txn.put(&self.holder_key(new), &entry.value, lease)).await?;
        Ok(response.succeeded.then(|| Entry { mod_revision: response.revision, ..entry }.fence()))
    }

    /// Renews a waiter's lease, and wakes the waiter when an entry that blocks it is deleted, or when the watch or the renewal fails.
    fn watch(&self, contender: Contender, state: &LockEntries) {
        let (keys, count) = match state.waiters_ahead(contender.token).last() {
            Some(waiter) => (single_key(&waiter.key), 1),
            None => (self.conflicting_holders(contender), state.holders.len()),
        };
        let (database, grpc, revision) = (self.database.clone(), self.grpc.clone(), state.revision);
        let (token, lease) = (contender.token.to_owned(), lease_id(&self.waiter_key(contender)));
        let watch = self.database.start(async move {
            let deleted = async {
                let (from, mut deletions) = grpc.watch(&keys).await?;
                let unchanged =
                    |now: Vec<Entry>| now.iter().filter(|entry| entry.mod_revision <= revision).count() == count;
                if from <= revision || unchanged(grpc.run(Txn::default().list(&keys)).await?.entries) {
                    deletions.fired().await?;
                }
                DbResult::Ok(())
            };
            let keep_alive = async {
                while let Ok(Ok(ttl)) = timeout(WAITER_TTL / 3, grpc.renew(lease)).await
                    && !ttl.is_zero()
                {
                    sleep(WAITER_TTL / 4).await;
                }
            };
            let was_deleted = tokio::select! { deleted = deleted => deleted.is_ok(), () = keep_alive => false };
            database.wake(&token, if was_deleted { 0 } else { 100 });
        });
        self.watches.locked().insert(contender.token.to_owned(), watch);
    }

    /// Rewrites a holder's entry at `key`, with `lease` and at least `fence`. Returns false if the entry has changed or is gone.
    async fn rewrite(&self, old: &Entry, key: &str, lease: u64, fence: u64) -> DbResult<bool> {
        self.rewrite_in(Txn::default(), old, key, lease, fence).await
    }

    /// Like `rewrite`, as part of `txn`.
    async fn rewrite_in(&self, txn: Txn, old: &Entry, key: &str, lease: u64, fence: u64) -> DbResult<bool> {
        let (old_fence, label) = old.fence_and_label();
        let txn = txn.if_unchanged(old).put(key, holder_value(old_fence.max(fence), label), lease);
        let replaced = self.grpc.run(if key == old.key { txn } else { txn.delete(&old.key) }).await?.succeeded;
        if lease != old.lease {
            self.revoke_later(if replaced { old.lease } else { lease });
        }
        Ok(replaced)
    }

    /// Revokes an unused lease in the background, because etcd limits how many leases expire per second.
    fn revoke_later(&self, lease: u64) {
        let grpc = self.grpc.clone();
        self.database.endpoint.process.spawn(async move { grpc.revoke(lease).await });
    }
}

impl DatabaseSession for Etcd {
    /// Large, because the gRPC proxy forwards keep-alives only twice a second.
    const RENEWALS_IN_FLIGHT: usize = 256;

    async fn connect(database: &Arc<Database>, node: usize) -> DbResult<(Etcd, Driver)> {
        let connected = async {
            let (grpc, driver) = Grpc::connect(database, node).await?;
            let etcd = Etcd { database: database.clone(), grpc, watches: Mutex::default() };
            // Only a member that is part of a majority answers this read.
            etcd.get(&database.setup.channel).await?;
            DbResult::Ok((etcd, driver))
        };
        match connected.await {
            Err(error) if !error.permanent && (error.maybe_applied || error.code == TRY_OTHER_TRANSPORT) => {
                Err(timeout(CALL_TIMEOUT, transport::diagnose(database, node)).await.ok().flatten().unwrap_or(error))
            }
            connected => connected,
        }
    }

    async fn acquire(&self, Attempt { contender, ttl, label, ticket }: Attempt<'_>) -> DbResult<AcquireReply> {
        let mut granted = None;
        loop {
            let state = self.state(contender.key).await?;
            let queued = state.waiters.iter().find(|waiter| waiter.token() == contender.token);
            if let Some(own) = state.holders.iter().find(|entry| entry.token() == contender.token) {
                if self.extend(contender, ttl, 0).await? {
                    return Ok(AcquireReply::Granted { fence: own.fence() });
                }
            } else if state.admits(contender.token) {
                let lease = match granted {
                    Some(lease) => lease,
                    None => *granted.insert(self.grpc.grant(lease_id(&self.holder_key(contender)), ttl).await?),
                };
                if let Some(fence) = self.admit(contender, &state, lease, label).await? {
                    self.watches.locked().remove(contender.token);
                    queued.iter().for_each(|entry| self.revoke_later(entry.lease));
                    return Ok(AcquireReply::Granted { fence });
                }
            } else if ticket.is_some() && queued.is_none() {
                let key = self.waiter_key(contender);
                self.grpc.run(Txn::default().put(&key, "", self.grpc.grant(lease_id(&key), WAITER_TTL).await?)).await?;
            } else {
                // An unused lease is left to expire. The next attempt uses the same ID, so a late revocation would release the lock.
                if ticket.is_some() {
                    self.watch(contender, &state);
                }
                let retry_in = state.prolonged().map(|(_, remaining)| remaining).fold(CHECK_INTERVAL, Duration::min);
                return Ok(busy(ticket.map(|_| state.waiters_ahead(contender.token).count() as u64), 0, retry_in));
            }
        }
    }

    async fn extend(&self, holder: Contender<'_>, ttl: Duration, fence: u64) -> DbResult<bool> {
        // Read the key first, because the lease of an evicted holder can still be renewed.
        let Some(own) = self.get(&self.holder_key(holder)).await? else { return Ok(false) };
        match self.grpc.renew(own.lease).await? {
            Duration::ZERO => Ok(false),
            time if time < ttl => self.rewrite(&own, &own.key, self.grpc.grant_any(ttl).await?.lease, fence).await,
            _ if fence > own.fence() => self.rewrite(&own, &own.key, own.lease, fence).await,
            _ => Ok(true),
        }
    }

    async fn release(&self, contender: Contender<'_>, delay: Duration) -> DbResult<bool> {
        self.watches.locked().remove(contender.token);
        let key = self.holder_key(contender);
        match self.get(&key).await? {
            Some(own) if delay.is_zero() => self.grpc.revoke(own.lease).await.map(|()| true),
            Some(own) => {
                let granted = self.grpc.grant_any(delay).await?;
                let record = format!("{}{:x}/e", self.expiry_prefix(contender.key), granted.lease);
                let txn = expiry::record(Txn::default(), &record, granted, delay);
                self.rewrite_in(txn, &own, &key, granted.lease, 0).await
            }
            None => {
                let leases = [key, self.waiter_key(contender)].map(|key| lease_id(&key));
                try_join_all(leases.map(|lease| self.grpc.revoke(lease))).await.map(|_| false)
            }
        }
    }

    async fn adopt(&self, old: Contender<'_>, new_token: &str, ttl: Duration) -> DbResult<bool> {
        let new = Contender { token: new_token, ..old };
        let key = self.holder_key(new);
        match self.get(&self.holder_key(old)).await? {
            Some(entry) => self.rewrite(&entry, &key, self.grpc.grant(lease_id(&key), ttl).await?, 0).await,
            None => self.extend(new, ttl, 0).await,
        }
    }

    async fn next_fence(&self, key: &str) -> DbResult<u64> {
        loop {
            let (epoch, txn) = self.state(key).await?.begin_fence(true);
            let response = self.grpc.run(txn).await?;
            if response.succeeded {
                return Ok(epoch.saturating_add(response.revision));
            }
        }
    }

    async fn evict(&self, key: &str, fence: u64) -> DbResult<()> {
        loop {
            let state = self.state(key).await?;
            let fenced = state.last_writer.iter().chain(&state.holders);
            // A transaction has at most 128 operations.
            let old: Vec<_> = fenced.filter(|entry| entry.fence() < fence).take(100).collect();
            if old.is_empty() {
                return Ok(());
            }
            let txn = old.iter().fold(Txn::default(), |txn, entry| txn.if_unchanged(entry).delete(&entry.key));
            self.grpc.run(txn).await?;
        }
    }

    async fn inspect(&self, key: &str) -> DbResult<Snapshot> {
        let state = self.state(key).await?;
        let waiters = state.waiters.iter().map(|waiter| waiter.token().to_owned()).collect();
        let holders = state.holders.into_iter().map(|entry| async move {
            let (fence, label) = entry.fence_and_label();
            let remaining = self.grpc.time_to_live(entry.lease).await?;
            DbResult::Ok(HolderEntry { token: entry.token().to_owned(), fence, remaining, label: label.to_vec() })
        });
        Ok(Snapshot { holders: try_join_all(holders).await?, waiters, last_fence: None })
    }

    async fn write(&self, key: &str, value: &[u8], ttl: Duration, if_held: Option<Contender<'_>>) -> DbResult<bool> {
        let (key, record, mut txn) = (self.path(key, "v"), self.path(key, "e"), Txn::default());
        if let Some(contender) = if_held {
            let Some(own) = self.get(&self.holder_key(contender)).await? else { return Ok(false) };
            txn = txn.if_unchanged(&own);
        }
        txn = txn.list(&single_key(&key));
        let txn = if ttl.is_zero() {
            txn.delete(&key)
        } else {
            let granted = self.grpc.grant_any(ttl).await?;
            expiry::record(txn.put(&key, value, granted.lease), &record, granted, ttl)
        };
        let response = self.grpc.run(txn).await?;
        for old in response.entries {
            self.grpc.revoke(old.lease).await?;
        }
        Ok(response.succeeded)
    }

    async fn read(&self, key: &str) -> DbResult<Option<Vec<u8>>> {
        let (value, record) = (self.path(key, "v"), self.path(key, "e"));
        let txn = Txn::default().read(&single_key(record)).read(&single_key(&value));
        let TxnResponse { mut entries, term, .. } = self.grpc.run(txn).await?;
        let entry = entries.pop().filter(|entry| entry.key == value);
        let entry = entry.filter(|entry| expiry::remaining(entry, &entries, term) != Some(Duration::ZERO));
        Ok(entry.map(|entry| entry.value))
    }

    async fn scan(&self, prefix: &str) -> DbResult<Vec<String>> {
        let all = format!("{prefix}\0").into()..with_prefix(prefix).end;
        let entries = self.grpc.run(Txn::default().list(&all)).await?.entries;
        let contenders = entries.iter().filter(|entry| !entry.token().is_empty());
        let names = contenders.filter_map(|entry| entry.key.strip_prefix(prefix)?.split_once('/'));
        Ok(names.map(|(name, _)| format!("{prefix}{}", percent_decode_str(name).decode_utf8_lossy())).collect())
    }
}
