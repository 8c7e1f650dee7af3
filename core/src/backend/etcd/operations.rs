//! Implements [`DatabaseSession`] for etcd.

use super::clock::MemberClock;
use super::entries::LockEntries;
use super::grpc::{Grpc, LeaseTime, Txn, TxnResponse, single_key, with_prefix};
use super::leases::Lease;
use super::messages::StatusResponse;
use super::session::{Etcd, Shared, lease_id};
use super::{examine, expiry, transport, version};
use crate::backend::checks::{Finding, Verdict};
use crate::backend::database::{
    Attempt, CALL_TIMEOUT, Contender, Database, DatabaseSession, DbResult, Driver, HolderEntry, Node, Snapshot,
    TRY_OTHER_TRANSPORT,
};
use crate::backend::reply::AcquireReply;
use crate::net::risks::Check;
use crate::runtime::{sync::Locked, weak_map::WeakMap};
use futures_util::future::{join3, try_join_all};
use percent_encoding::percent_decode_str;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::timeout;

/// How many locks one transaction reads. By default, a server allows 128 operations in it.
const LOCKS_PER_TXN: usize = 32;

impl Etcd {
    /// Adds the remaining time of each holder, for which etcd has only a request per lease.
    async fn snapshot(&self, state: LockEntries) -> DbResult<Snapshot> {
        let waiters = state.waiters.iter().map(|waiter| waiter.token().to_owned()).collect();
        let holders = state.holders.into_iter().map(|entry| async move {
            let (fence, label) = entry.fence_and_label();
            let remaining = self.grpc.lease_time(entry.lease).await?.map_or(Duration::ZERO, LeaseTime::rounded_up);
            DbResult::Ok(HolderEntry { token: entry.token().to_owned(), fence, remaining, label: label.to_vec() })
        });
        Ok(Snapshot { holders: try_join_all(holders).await?, waiters, last_fence: None })
    }
}

impl DatabaseSession for Etcd {
    /// Large, because the gRPC proxy forwards keep-alives only twice a second.
    const RENEWALS_IN_FLIGHT: usize = 256;
    const HAS_EQUAL_NODES: bool = true;
    const CHECKS: &[Check] = &[Check::Persistence, Check::Clock];

    async fn connect(database: &Arc<Database>, node: Node) -> DbResult<(Etcd, Driver)> {
        let connected = async {
            let (grpc, driver) = Grpc::connect(database, node).await?;
            let shared = database.state::<Shared>();
            let (leases, contention, epoch, slow_keep_alives) =
                (shared.leases.clone(), Mutex::default(), AtomicU64::new(0), AtomicU32::new(0));
            let clock = MemberClock::new(node);
            let waiter_leases = shared.waiter_leases.clone();
            let etcd = Etcd {
                database: database.clone(),
                grpc,
                leases,
                waiter_leases,
                contention,
                own_releases: WeakMap::default(),
                epoch,
                slow_keep_alives,
                clock,
            };
            // Only a member that is part of a majority answers this read.
            let (epoch, status, mut lease) =
                join3(etcd.get(&etcd.epoch_key()), etcd.grpc.status(), etcd.grant_ahead()).await;
            // A proxy or a missing permission may hide the status.
            if let Ok(StatusResponse { header, version }) = status {
                version::check(&version, &database.endpoint.address.location.to_string(), &database.endpoint.risks)?;
                lease = lease.map(|lease| lease.requested_in(header.map_or(0, |header| header.raft_term)));
            }
            // This comes last, because the previous connection may be in use until the login has ended.
            etcd.leases.locked().begin_connection();
            etcd.waiter_leases.begin_connection(database);
            let unused = lease.and_then(|lease| etcd.leases.locked().add_idle(lease));
            unused.into_iter().for_each(|lease| etcd.revoke_later(lease));
            etcd.epoch.store(epoch?.unwrap_or_default().fence(), Ordering::Relaxed);
            DbResult::Ok((etcd, driver))
        };
        match connected.await {
            Err(error) if !error.permanent && (error.maybe_applied || error.code == TRY_OTHER_TRANSPORT) => {
                Err(timeout(CALL_TIMEOUT, transport::diagnose(database, node)).await.ok().flatten().unwrap_or(error))
            }
            connected => connected,
        }
    }

    async fn listen(&self) -> DbResult<Driver> {
        Ok(Box::pin(self.waiter_leases.clone().keep_alive(self.database.clone(), self.grpc.clone())))
    }

    /// A refusal is an answer too: some versions report their status only to root.
    async fn is_responsive(&self) -> bool {
        self.grpc.status().await.err().is_none_or(|error| error.permanent)
    }

    async fn examine(&self) -> DbResult<Vec<(Check, Verdict)>> {
        let mut unknown = vec![(Check::Persistence, "etcd does not report whether it runs with --unsafe-no-fsync")];
        if self.clock.read(&self.database).await?.date_us.is_none() {
            unknown.push((Check::Clock, "etcd does not serve HTTP on this port, which would reveal its clock"));
        }
        Ok(unknown.into_iter().map(|(check, reason)| (check, Err(reason.to_owned()))).collect())
    }

    async fn examine_nodes(database: &Arc<Database>, nodes: Vec<Node>) -> Vec<Finding> {
        examine::examine_members(database, nodes).await
    }

    async fn is_alone(&self) -> DbResult<bool> {
        self.grpc.is_alone().await
    }

    fn expect_acquire(database: &Database, ttl: Duration) {
        database.state::<Shared>().leases.locked().expected_ttl = Some(ttl);
    }

    async fn acquire(&self, attempt: Attempt<'_>) -> DbResult<AcquireReply> {
        self.admit_or_queue(&attempt).await
    }

    async fn extend(&self, holder: Contender<'_>, ttl: Duration, fence: u64) -> DbResult<bool> {
        self.extend_holder(holder, ttl, fence).await
    }

    async fn release(&self, contender: Contender<'_>, delay: Duration) -> DbResult<bool> {
        self.stop_waiting(contender);
        let (holder, waiter) = (self.holder_key(contender), self.waiter_key(contender));
        let (held, deleted) = if !delay.is_zero()
            && let Some(own) = self.get(&holder).await?
        {
            let granted = self.grpc.grant_any(delay).await?;
            let record = format!("{}{:x}/e", self.expiry_prefix(contender.key), granted.lease);
            let txn = expiry::record(Txn::default(), &record, granted, delay);
            let held = self.rewrite_in(txn, &own, &holder, granted.lease, 0).await?;
            (held, Vec::new())
        } else {
            // Only this token's keys are deleted, so a late or repeated release cannot affect a later lock on the same lease.
            let txn = [&holder, &waiter].iter().fold(Txn::default(), |txn, key| txn.read(&single_key(key)).delete(key));
            let entries = self.grpc.run(txn.list_first(&self.waiters(contender.key))).await?.entries;
            let (own, others): (Vec<_>, Vec<_>) =
                entries.into_iter().partition(|entry| entry.token() == contender.token);
            self.contention.locked().set_busy(contender.key, !others.is_empty());
            let held = own.iter().any(|entry| entry.key == holder);
            if held && !others.is_empty() {
                self.own_releases.get_or_default(&holder).notify_one();
            }
            (held, own)
        };
        // A write that got no reply may still arrive. It fails once its lease is revoked.
        let in_doubt = self.leases.locked().in_doubt(&holder);
        if let Some(lease) = in_doubt {
            self.grpc.revoke(lease).await?;
        }
        self.recycle(&holder, deleted.iter().find(|entry| entry.key == holder).map(|entry| entry.lease));
        Ok(held)
    }

    async fn adopt(&self, old: Contender<'_>, new_token: &str, ttl: Duration) -> DbResult<bool> {
        let new = Contender { token: new_token, ..old };
        let key = self.holder_key(new);
        while let Some(entry) = self.get(&self.holder_key(old)).await? {
            // The write is never marked as answered: a repeated adopt derives the same ID, so the lease must not be reused.
            let lease = lease_id(&format!("{key}{}", entry.mod_revision));
            self.leases.locked().begin_write(&key, Lease::new(lease, self.grpc.term(), ttl));
            if self.rewrite(&entry, &key, self.grpc.grant(lease, ttl).await?, 0).await? {
                return Ok(true);
            }
            // If the key still exists, its holder has moved it to another lease. If not, the new key may have the lease that is being revoked.
            if self.get(&entry.key).await?.is_none() {
                return Ok(false);
            }
        }
        self.extend(new, ttl, 0).await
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
        self.snapshot(self.state(key).await?).await
    }

    async fn inspect_all(&self, keys: &[String]) -> DbResult<Vec<Snapshot>> {
        let batches = keys.chunks(LOCKS_PER_TXN).map(|keys| self.states(keys));
        let states = match try_join_all(batches.collect::<Vec<_>>()).await {
            // The server's `--max-txn-ops` may be below the default.
            Err(error) if error.permanent => {
                return try_join_all(keys.iter().map(|key| self.inspect(key)).collect::<Vec<_>>()).await;
            }
            states => states?,
        };
        let snapshots = keys.iter().zip(states.into_iter().flatten()).map(|(key, state)| async move {
            // Only the read of a single lock deletes a holder that is overdue.
            let may_be_overdue = state.prolonged().next().is_some();
            if may_be_overdue { self.inspect(key).await } else { self.snapshot(state).await }
        });
        try_join_all(snapshots.collect::<Vec<_>>()).await
    }

    async fn write(&self, key: &str, value: &[u8], ttl: Duration, if_held: Option<Contender<'_>>) -> DbResult<bool> {
        let (key, record, mut txn) = (self.path(key, "v"), self.path(key, "e"), Txn::default());
        if let Some(contender) = if_held {
            let Some(own) = self.get(&self.holder_key(contender)).await? else { return Ok(false) };
            txn = txn.if_unchanged(&own);
        }
        txn = txn.read(&single_key(&key));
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

    async fn read_with_time(&self, key: &str) -> DbResult<(Option<Vec<u8>>, u64)> {
        let clock = self.clock.read(&self.database).await?;
        Ok((self.read(key).await?, clock.now_us()))
    }

    async fn scan(&self, prefix: &str) -> DbResult<Vec<String>> {
        let all = format!("{prefix}\0").into()..with_prefix(prefix).end;
        let entries = self.grpc.run(Txn::default().list(&all)).await?.entries;
        let contenders = entries.iter().filter(|entry| !entry.token().is_empty());
        let names = contenders.filter_map(|entry| entry.key.strip_prefix(prefix)?.split_once('/'));
        Ok(names.map(|(name, _)| format!("{prefix}{}", percent_decode_str(name).decode_utf8_lossy())).collect())
    }

    async fn scan_values(&self, prefix: &str, suffix: &str) -> DbResult<Vec<String>> {
        let all = format!("{prefix}\0").into()..with_prefix(prefix).end;
        let entries = self.grpc.run(Txn::default().list(&all)).await?.entries;
        let names = entries.iter().filter_map(|entry| entry.key.strip_circumfix(prefix, "/v"));
        let keys = names.map(|name| format!("{prefix}{}", percent_decode_str(name).decode_utf8_lossy()));
        Ok(keys.filter(|key| key.ends_with(suffix)).collect())
    }
}
