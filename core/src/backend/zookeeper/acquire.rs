//! Acquires a lock on ZooKeeper, or joins its queue.
//!
//! If nobody uses the lock, one transaction creates its node and the holder's. Otherwise the contender creates a queue node, lists the
//! children and applies the admission rule. Those who come later count its queue node, so it can then add its holder node without a race.
//! Two changes could escape that count: a holder that gets a new token, and a waiter that is overtaken. Both write the lock's own node,
//! whose version each admission checks.
//!
//! A waiter behind another one of the same client only creates its queue node. It lists and watches once it is that client's first,
//! or a new holder of that client has found room for it.

use super::layout::{CURATOR_MARKER, KAZOO_MARKER, holder_node, queue_node};
use super::listing::{Entry, Listing, parse_queued};
use super::protocol::{ANY_VERSION, Acl, Kind, NO_NODE, Txn};
use super::readers::MAX_ACL_AGE;
use super::record::Record;
use super::registry::{ABANDONED_AFTER, Own};
use super::session::{Session, nodes_deleted};
use super::stamp::{BASE_LIFETIME, Stamp};
use super::waiters::Usage;
use crate::backend::database::{Attempt, Contender, DbResult, WOKEN_TOGETHER, busy, fingerprint, following};
use crate::backend::mode::Mode;
use crate::backend::reply::{AcquireReply, Busy};
use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use futures_util::future::{try_join, try_join3};
use std::time::Duration;

/// How long readers get the last writer's fence.
const LAST_WRITER_TTL: Duration = Duration::from_hours(1);
/// Sequence numbers have 31 bits, and no longer give the order once they overflow.
const MAX_POSITION: i64 = 2_000_000_000;
/// How often a contender tries to take an unused lock without joining the queue. A distant client can lose that race to near ones every time.
const MAX_UNQUEUED_TRIES: u32 = 2;

impl Session {
    pub(super) async fn admit_or_queue(&self, attempt: &Attempt<'_>) -> DbResult<AcquireReply> {
        let &Attempt { contender: contender @ Contender { key, token }, ttl, ticket, .. } = attempt;
        let is_exact = self.layout.is_exact(key);
        if is_exact {
            self.require_session_for(ttl)?;
        }
        let mut own = self.own(contender).await;
        own.require_room()?;
        own.waits |= ticket.is_some();
        if attempt.follows
            && let Some(reply) = self.follow(attempt, &mut own).await?
        {
            return Ok(reply);
        }
        let mut was_queued = own.is_known();
        let mut next = self.first_listing(attempt, &mut own).await?;
        let mut tries = 0;
        loop {
            let listing = match next.take() {
                Some(listing) => listing,
                None => self.list_for_admission(key).await?,
            };
            let (entry, admits) = (listing.find(token), listing.admits(token));
            // A queue node needs the lock's node, which only an admission creates.
            let skips_queue =
                listing.is_unused && !is_exact && (tries < MAX_UNQUEUED_TRIES || listing.version.is_none());
            let fence = if entry.is_some_and(|entry| entry.holder.is_some()) {
                self.resume(&mut own, &listing, ttl).await?
            } else if entry.is_some_and(|entry| !(0..MAX_POSITION).contains(&entry.position)) {
                self.delete_nodes(&mut own).await?;
                let cause =
                    format!("the sequence numbers of {} are used up: delete it once it is unused", listing.lock);
                return Err(BackendError { code: "SEQUENCE".into(), ..BackendError::not_sent(cause) });
            } else if admits && (entry.is_some() || skips_queue) {
                tries += 1;
                self.admit(attempt, &mut own, &listing).await?
            } else if entry.is_none() && (admits || ticket.is_some()) {
                if is_exact && listing.version.is_none() {
                    self.create_path(&listing.lock).await?;
                }
                (next, was_queued) = (self.join_queue(attempt, &mut own).await?, false);
                None
            } else if let Some(retry_in) = self.watch(contender, &listing, ticket.is_some()).await? {
                match entry {
                    Some(_) if own.waits => own.keep_for(ABANDONED_AFTER),
                    None if !own.is_known() => {}
                    _ => _ = self.delete_nodes(&mut own).await?,
                }
                self.waiters.locked().set_usage(key, Usage::Contended);
                let foreign_holder = usize::from(listing.foreign_holder().is_some());
                let rank = listing.waiters_ahead(token).count().saturating_sub(foreign_holder) as u64;
                let busy =
                    busy(ticket.map(|_| rank), entry.map_or(0, |entry| entry.position.cast_unsigned()), retry_in);
                let holder = listing.holders().last().or(listing.foreign_holder()).map(|it| fingerprint(it.position));
                return Ok(AcquireReply::Busy(Busy { was_queued, holder, ..busy }));
            } else {
                None
            };
            if let Some(fence) = fence {
                own.delete_after(ttl);
                let ours = listing.admitted_behind(token).filter(|next| next.starts_with(self.database.client()));
                ours.take(WOKEN_TOGETHER).for_each(|next| self.database.wake(next, 0));
                let is_alone = listing.entries.iter().all(|entry| entry.token == token);
                let mut waiters = self.waiters.locked();
                waiters.remove(token);
                waiters.set_usage(key, if is_alone { Usage::Alone } else { Usage::Contended });
                return Ok(AcquireReply::granted(fence));
            }
        }
    }

    /// Makes sure that the contender has a queue node, without listing the queue. Returns `None` if a listing is needed after all.
    async fn follow(&self, attempt: &Attempt<'_>, own: &mut Own<'_>) -> DbResult<Option<AcquireReply>> {
        let Contender { key, token } = attempt.contender;
        if own.in_doubt || own.paths.contains(&holder_node(&self.layout.lock(key), token)) {
            return Ok(None);
        }
        let session = match own.paths.first() {
            Some(path) => self.get(path, false).await?.map(|(_, stat)| stat.session),
            None if own.is_known() => return Ok(None),
            None => None,
        };
        match session {
            Some(session) if session != self.connection.session.key.id => return Ok(None),
            Some(_) => own.keep_for(ABANDONED_AFTER),
            None => {
                let acl = self.queue_acl(key).await?;
                let join = self.commit(self.with_queue_nodes(self.txn(), attempt.contender, attempt.label, &acl));
                let Ok(applied) = Self::creating(own, join).await? else { return Ok(None) };
                own.paths = applied.created;
            }
        }
        self.waiters.locked().remove(token);
        let position = own.paths.first().and_then(|path| parse_queued(path.rsplit('/').next()?));
        Ok(position.map(|(_, position)| following(position.cast_unsigned(), session.is_some())))
    }

    /// Saves the first read if the lock's state can be guessed. A guess is returned only if it admits the contender.
    async fn first_listing(&self, attempt: &Attempt<'_>, own: &mut Own<'_>) -> DbResult<Option<Listing>> {
        let Contender { key, token } = attempt.contender;
        let (last_seen, usage) = {
            let mut waiters = self.waiters.locked();
            (waiters.remove(token), waiters.usage(key))
        };
        // The fence of a read-write lock depends on a value that must be read.
        let can_guess = self.layout.last_writer(key).is_none();
        if own.is_known() {
            return Ok(last_seen.filter(|listing| can_guess && listing.admits(token)));
        }
        let (is_exact, is_contended) = (self.layout.is_exact(key), usage == Some(Usage::Contended));
        // A busy client may never read the ACL otherwise.
        if self.refreshed_at.locked().elapsed() > MAX_ACL_AGE {
            return Ok(None);
        }
        let needs_queue_node = if is_contended { attempt.ticket.is_some() } else { is_exact && usage.is_some() };
        if needs_queue_node {
            return self.join_queue(attempt, own).await;
        }
        let unused = Listing::new(self.layout.lock(key), usage.map(|_| ANY_VERSION), &[]);
        let is_likely = can_guess && !is_exact && !is_contended && self.knows_base(BASE_LIFETIME);
        Ok(Some(unused).filter(|listing| is_likely && listing.admits(token)))
    }

    async fn list_for_admission(&self, key: &str) -> DbResult<Listing> {
        Ok(try_join3(self.list(key), self.refresh_if_old(), self.readers_of(key)).await?.0)
    }

    /// Adds the creation of a contender's queue nodes. Kazoo shows their data as the contender's identifier.
    pub(super) fn with_queue_nodes(
        &self,
        txn: Txn,
        Contender { key, token }: Contender,
        label: &[u8],
        acl: &Acl,
    ) -> Txn {
        let markers = if self.layout.is_exact(key) { &[KAZOO_MARKER, CURATOR_MARKER][..] } else { &[KAZOO_MARKER] };
        let paths = markers.iter().map(|marker| queue_node(&self.layout.lock(key), token, marker));
        paths.fold(txn, |txn, path| txn.create_with_acl(&path, label, Kind::EphemeralSequential, acl))
    }

    /// Returns the lock's state after joining, or `None` if the lock's node does not exist.
    async fn join_queue(&self, attempt: &Attempt<'_>, own: &mut Own<'_>) -> DbResult<Option<Listing>> {
        let acl = self.queue_acl(attempt.contender.key).await?;
        let join = self.commit(self.with_queue_nodes(self.txn(), attempt.contender, attempt.label, &acl));
        let (joined, listing) =
            try_join(Self::creating(own, join), self.list_for_admission(attempt.contender.key)).await?;
        own.paths = listing.find(attempt.contender.token).map(Entry::nodes).unwrap_or_default();
        Ok(joined.is_ok().then_some(listing))
    }

    /// Creates the holder node, and returns its fence. Returns `None` if `listing` is outdated.
    async fn admit(&self, attempt: &Attempt<'_>, own: &mut Own<'_>, listing: &Listing) -> DbResult<Option<u64>> {
        let &Attempt { contender: Contender { key, token }, ttl, label, .. } = attempt;
        let (lock, is_exact) = (&listing.lock, self.layout.is_exact(key));
        if is_exact {
            self.require_session_for(ttl)?;
        }
        let (txn, mut nodes) = self.claim_position(listing, token);
        // If this token has had a holder node before, a new base stops whoever is about to delete that one as expired.
        let (mut txn, mut stamp, base) = self.begin_fence(txn, own.in_doubt);
        if let Some(path) = self.layout.last_writer(key) {
            let (last, is_reader) = (listing.last_writer.as_ref(), Mode::from_token(token) == Some(Mode::Read));
            match last.filter(|last| is_reader && !self.remaining(last).is_zero()) {
                Some(last) => (txn, stamp) = (txn.check(&path, last.stat.version), Stamp::exactly(last.fence())),
                None => {
                    let record = Record { ttl: LAST_WRITER_TTL, stamp, ..Record::default() };
                    txn = txn.put(&path, record.encode(), last.map(|last| last.stat.version));
                }
            }
        }
        let (holder, record) =
            (holder_node(lock, token), Record { ttl, is_held: true, stamp, payload: label.to_vec() });
        // Writing the queue node wakes the next waiter, so that it is ready when the lock is released.
        let txn = txn.create(&holder, record.encode(), Kind::Persistent).set(&nodes[0], label, ANY_VERSION);
        let stat = match Self::creating(own, self.commit(txn)).await? {
            Ok(applied) => applied.stat,
            Err(conflict) => {
                let lacks_parent = listing.version.is_none() && conflict.path == *lock;
                let is_deleted =
                    conflict.code == NO_NODE && (lacks_parent || conflict.path.starts_with(&self.layout.values));
                return if is_deleted && listing.last_writer.is_none() { Err(nodes_deleted()) } else { Ok(None) };
            }
        };
        nodes.push(holder);
        own.paths = nodes;
        self.end_fence(base, stat.zxid);
        if stamp.is_valid(stat.zxid) && stat.session == self.connection.session.key.id {
            return Ok(Some(stamp.fence(stat.zxid)));
        }
        self.delete_nodes(own).await.map(|_| None)
    }

    /// Begins a transaction that fails unless `listing` still admits the token. Also returns the token's queue nodes.
    fn claim_position(&self, listing: &Listing, token: &str) -> (Txn, Vec<String>) {
        let (lock, txn) = (&listing.lock, self.txn());
        let Some(entry) = listing.find(token) else {
            // A node can be deleted only if it has no children.
            let txn = if listing.version.is_some() { txn.delete(lock, ANY_VERSION) } else { txn };
            let queued = queue_node(lock, token, KAZOO_MARKER) + "0000000000";
            return (txn.create(lock, "", Kind::Container).create(&queued, "", Kind::Ephemeral), vec![queued]);
        };
        let version = listing.version.unwrap_or_default();
        if listing.overtaken(token).next().is_none() {
            return (txn.check(lock, version), entry.queued.clone());
        }
        // Each of these waiters must either fail its own admission or make this one fail. A holder node can be created only if it is absent.
        let txn = listing
            .overtaken(token)
            .map(|waiter| holder_node(lock, &waiter.token))
            .fold(txn.set(lock, "", version), |txn, path| {
                txn.create(&path, "", Kind::Persistent).delete(&path, ANY_VERSION)
            });
        (txn, entry.queued.clone())
    }

    /// Completes an admission whose reply was lost.
    async fn resume(&self, own: &mut Own<'_>, listing: &Listing, ttl: Duration) -> DbResult<Option<u64>> {
        let stored = self.get_record(&holder_node(&listing.lock, own.contender().token), false).await?;
        if stored.is_some_and(|stored| stored.record.stamp.is_valid(stored.stat.zxid)) {
            return self.renew(own, ttl, 0).await;
        }
        self.delete_nodes(own).await.map(|_| None)
    }
}
