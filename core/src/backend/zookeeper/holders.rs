//! Renews, transfers, releases and evicts the holders of a lock.

use super::layout::holder_node;
use super::listing::{Entry, Listing};
use super::protocol::{ANY_VERSION, Kind};
use super::record::{Record, Stored};
use super::registry::Own;
use super::session::Session;
use super::stamp::Stamp;
use crate::backend::database::{Contender, DbResult, HolderEntry, Snapshot};
use crate::options::MAX_DURATION;
use crate::runtime::sync::Locked;
use futures_util::future::{try_join, try_join_all, try_join3};
use std::time::Duration;

impl Session {
    /// Reads a holder's nodes. Returns `None` if the token does not hold the lock.
    async fn read_holder(&self, Contender { key, token }: Contender<'_>) -> DbResult<Option<(Entry, Stored)>> {
        let path = holder_node(&self.layout.lock(key), token);
        let (listing, stored) = try_join(self.list(key), self.get_record(&path, false)).await?;
        let entry = listing.find(token).filter(|entry| entry.holder.is_some());
        // Other libraries see only the queue node, so one of them may have taken the lock if that is gone.
        Ok(entry.filter(|entry| !entry.queued.is_empty() || !self.layout.is_exact(key)).cloned().zip(stored))
    }

    async fn read_holders<'a>(&self, listing: &'a Listing) -> DbResult<Vec<(&'a Entry, Stored)>> {
        let paths = listing.holders().filter_map(|entry| entry.holder.as_ref());
        let records = try_join_all(paths.map(|path| self.get_record(path, false))).await?;
        Ok(listing.holders().zip(records).filter_map(|(entry, stored)| Some((entry, stored?))).collect())
    }

    /// Keeps the lock for at least `ttl`, and raises its fence to at least `fence`. Returns the fence, or `None` if the lock is lost.
    pub(super) async fn renew(&self, own: &mut Own<'_>, ttl: Duration, fence: u64) -> DbResult<Option<u64>> {
        loop {
            let Some((entry, stored)) = self.read_holder(own.contender()).await? else {
                return self.delete_nodes(own).await.map(|_| None);
            };
            let (fence, is_exact) = (fence.max(stored.fence()), self.layout.is_exact(own.contender().key));
            let record =
                Record { ttl: ttl.max(self.remaining(&stored)), stamp: Stamp::exactly(fence), ..stored.record };
            let mut paths = entry.nodes();
            if entry.queued.is_empty() {
                self.refresh_if_old().await?;
            }
            let txn = self.txn().set(&paths[0], record.encode(), stored.stat.version);
            let result = match entry.queued.first() {
                _ if ttl.is_zero() => self.commit(txn).await?,
                Some(queued) if is_exact => {
                    self.require_session_for(ttl)?;
                    self.commit(txn.set(queued, &record.payload, ANY_VERSION)).await?
                }
                Some(_) => self.commit(txn).await?,
                // The session has expired since the last renewal.
                None => {
                    let acl = self.queue_acl(own.contender().key).await?;
                    let commit = self.commit(self.with_queue_nodes(txn, own.contender(), &record.payload, &acl));
                    Self::creating(own, commit).await?
                }
            };
            let Ok(applied) = result else { continue };
            if ttl.is_zero() {
                return Ok(Some(fence));
            }
            if is_exact && applied.stat.session != self.connection.session.key.id {
                return self.delete_nodes(own).await.map(|_| None);
            }
            paths.extend(applied.created);
            own.paths = paths;
            if entry.queued.is_empty() {
                own.delete_after(record.ttl)
            } else {
                own.keep_for(ttl)
            }
            return Ok(Some(fence));
        }
    }

    /// Moves a lock from `old` to the token of `own`, and into this session.
    pub(super) async fn transfer(&self, old: Contender<'_>, own: &mut Own<'_>, ttl: Duration) -> DbResult<bool> {
        let (lock, token) = (self.layout.lock(old.key), own.contender().token.to_owned());
        own.require_room()?;
        try_join(self.refresh_if_old(), self.readers_of(old.key)).await?;
        let acl = self.queue_acl(old.key).await?;
        loop {
            let Some((entry, stored)) = self.read_holder(old).await? else {
                // An earlier copy of this request may have been applied.
                return Ok(self.renew(own, ttl, 0).await?.inspect(|_| own.delete_after(ttl)).is_some());
            };
            if self.remaining(&stored).is_zero() {
                return Ok(false);
            }
            // With `exact_keys`, other programs may keep data in the lock's node.
            let Some((data, stat)) = self.get(&lock, false).await? else { continue };
            if self.layout.is_exact(old.key) {
                self.require_session_for(ttl)?;
            }
            let stamp = Stamp::exactly(stored.fence());
            let record = Record { ttl, is_held: true, stamp, payload: stored.record.payload };
            let txn = self.txn().set(&lock, data, stat.version).delete_all(&entry.queued);
            let txn = txn.delete(&holder_node(&lock, old.token), stored.stat.version);
            let mut txn = txn.create(&holder_node(&lock, &token), record.encode(), Kind::Persistent);
            // The new queue nodes keep the old sequence numbers, which other libraries go by.
            for path in &entry.queued {
                txn = txn.create_with_acl(&path.replace(old.token, &token), &record.payload, Kind::Ephemeral, &acl);
            }
            if entry.queued.is_empty() {
                txn = self.with_queue_nodes(txn, own.contender(), &record.payload, &acl);
            }
            if let Ok(applied) = Self::creating(own, self.commit(txn)).await? {
                own.paths = applied.created;
                own.delete_after(ttl);
                return Ok(true);
            }
        }
    }

    /// Keeps a lock taken for `delay` after its release. Returns false if the token does not hold it.
    pub(super) async fn release_later(&self, own: &mut Own<'_>, delay: Duration) -> DbResult<bool> {
        while let Some((entry, stored)) = self.read_holder(own.contender()).await? {
            let record = Record { ttl: delay, is_held: false, stamp: Stamp::exactly(stored.fence()), ..stored.record };
            // Deleting the queue node makes the first waiter read the new TTL. Other libraries see only that node, so they need it.
            let mut kept = entry.nodes();
            let deleted = if self.layout.is_exact(own.contender().key) { Vec::new() } else { kept.split_off(1) };
            let txn = self.txn().set(&kept[0], record.encode(), stored.stat.version).delete_all(&deleted);
            if self.commit(txn).await?.is_ok() {
                own.paths = kept;
                own.delete_after(delay);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes all nodes of a token. Returns whether it held the lock.
    pub(super) async fn delete_nodes(&self, own: &mut Own<'_>) -> DbResult<bool> {
        let Contender { key, token } = own.contender();
        self.waiters.locked().remove(token);
        let mut known = Some(own.paths.clone()).filter(|paths| !paths.is_empty() && !own.in_doubt);
        let deleted = loop {
            let paths = match known.take() {
                Some(paths) => paths,
                None => self.list(key).await?.find(token).map(Entry::nodes).unwrap_or_default(),
            };
            if paths.is_empty() || self.commit(self.txn().delete_all(&paths)).await?.is_ok() {
                break paths;
            }
        };
        // With `exact_keys`, a holder node without a queue node excludes no other library.
        let held = deleted.contains(&holder_node(&self.layout.lock(key), token))
            && (deleted.len() > 1 || !self.layout.is_exact(key));
        own.deleted();
        Ok(held)
    }

    /// Whether another client may delete this holder.
    pub(super) fn has_expired(&self, entry: &Entry, stored: &Stored) -> bool {
        self.remaining(stored).is_zero() && (entry.queued.is_empty() || !stored.record.is_held)
    }

    /// Deletes those of these holders that have expired, after reading them and the leader's time anew.
    pub(super) async fn delete_expired(&self, key: &str, tokens: &[String]) -> DbResult<()> {
        let (_, base, mut listing) = try_join3(self.read_clock(), self.read_base(), self.list(key)).await?;
        listing.entries.retain(|entry| tokens.contains(&entry.token));
        let holders = self.read_holders(&listing).await?;
        let expired = holders.iter().filter(|(entry, stored)| self.has_expired(entry, stored));
        let delete = |(entry, stored): &(&Entry, Stored)| {
            let txn = self.txn().check(&self.layout.fence, base.version);
            self.commit(txn.delete(&entry.nodes()[0], stored.stat.version).delete_all(&entry.queued))
        };
        try_join_all(expired.map(delete)).await.map(drop)
    }

    /// Returns the tokens of the holders that [`Session::delete_expired`] would delete.
    pub(super) async fn expired_holders(&self, key: &str) -> DbResult<Vec<String>> {
        let listing = self.list(key).await?;
        let holders = self.read_holders(&listing).await?.into_iter();
        Ok(holders
            .filter(|(entry, stored)| self.has_expired(entry, stored))
            .map(|(entry, _)| entry.token.clone())
            .collect())
    }

    /// Notes the holder from another library, which has no fence, for [`Session::evict_below`]. A repeated eviction then spares the next.
    pub(super) async fn mark_foreign_holder(&self, key: &str) -> DbResult<()> {
        if self.layout.is_exact(key) {
            let path = self.list(key).await?.foreign_holder().map(|entry| entry.queued[0].clone());
            let mut marked = self.client.foreign_holders.locked();
            marked.remove(key);
            marked.extend(path.map(|path| (key.to_owned(), path)));
        }
        Ok(())
    }

    pub(super) async fn evict_below(&self, key: &str, fence: u64) -> DbResult<()> {
        let foreign = self.client.foreign_holders.locked().get(key).cloned();
        if let Some(path) = foreign {
            let _ = self.commit(self.txn().delete(&path, ANY_VERSION)).await?;
            self.client.foreign_holders.locked().remove(key);
        }
        loop {
            let listing = self.list(key).await?;
            let mut deletions = Vec::new();
            // This comes first, or a reader that is woken would get the old fence.
            if let Some((path, last)) = self.layout.last_writer(key).zip(listing.last_writer.as_ref())
                && last.fence() < fence
            {
                deletions.push(self.txn().delete(&path, last.stat.version));
            }
            for (entry, stored) in self.read_holders(&listing).await? {
                if stored.fence() < fence {
                    deletions.push(self.txn().delete(&entry.nodes()[0], stored.stat.version).delete_all(&entry.queued));
                }
            }
            // A holder that got a new token since the listing has changed the version.
            if deletions.is_empty() && self.list(key).await?.version == listing.version {
                return Ok(());
            }
            try_join_all(deletions.into_iter().map(|txn| self.commit(txn))).await?;
        }
    }

    /// Returns the state of a lock, starting from its current `listing`.
    pub(super) async fn snapshot(&self, key: &str, mut listing: Listing) -> DbResult<Snapshot> {
        // A leader that is cut off still answers reads for a while, which must not confirm a lease.
        if listing.holders().any(|entry| self.client.registry.contains(&entry.token)) {
            listing = try_join(self.read_clock(), self.list(key)).await?.1;
        }
        let mut snapshot = Snapshot::default();
        for (entry, stored) in self.read_holders(&listing).await? {
            if !self.has_expired(entry, &stored) {
                let (token, fence, remaining) = (entry.token.clone(), stored.fence(), self.remaining(&stored));
                snapshot.holders.push(HolderEntry { token, fence, remaining, label: stored.record.payload });
            }
        }
        let foreign_holder = listing.foreign_holder();
        if let Some(entry) = foreign_holder
            && let Some((mut label, _)) = self.get(&entry.queued[0], false).await?
        {
            label.truncate(crate::options::MAX_LABEL_BYTES);
            snapshot.holders.push(HolderEntry { token: String::new(), fence: 0, remaining: MAX_DURATION, label });
        }
        let waiters = listing.entries.iter().filter(|entry| entry.holder.is_none());
        snapshot.waiters = waiters.skip(foreign_holder.iter().count()).map(|entry| entry.token.clone()).collect();
        Ok(snapshot)
    }
}
