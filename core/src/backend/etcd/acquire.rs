//! Acquires a lock on etcd, or joins its queue.
//!
//! If the lock is probably free, one transaction checks that and writes the holder's key. Otherwise the contender reads the lock's state
//! and applies the admission rule. It then writes its key on condition that no conflicting holder has appeared since the read.
//!
//! That condition admits one caller of a semaphore per round trip. So under contention, a caller writes its key *tentatively*: without the
//! condition, but with a list of the holders in the same transaction. It withdraws the key unless all fit (`tests/model/src/permits.rs`).
//!
//! A client's first waiter [watches](super::wake_up) what blocks it. Its other waiters only write their keys, until
//! they are first or a new holder of that client has found room for them.

use super::entries::{LockEntries, begin_fence_unread};
use super::grpc::{Entry, Txn, TxnResponse, lacks_lease, range, single_key};
use super::leases::Lease;
use super::session::{Etcd, NEAREST_WAITERS, holder_value, is_reader, lease_id};
use super::waiter_leases::RENEWAL_INTERVAL;
use crate::backend::database::{
    Attempt, Contender, DatabaseSession, DbResult, WOKEN_TOGETHER, admits, also_admitted, busy, demand, fingerprint,
    following,
};
use crate::backend::mode::Mode;
use crate::backend::reply::{AcquireReply, Busy};
use crate::runtime::sync::Locked;
use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

/// The longest delay that a reply asks for. `wait_queue/position.rs` checks sooner.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const HOUR: Duration = Duration::from_hours(1);
/// How long a new holder waits at least for the keep-alive of a reused lease after its write, before it moves to a new lease.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_millis(50);

#[allow(clippy::large_enum_variant, reason = "it is only returned, never stored")]
enum Outcome {
    Admitted {
        fence: u64,
    },
    /// The contender does not hold the lock. The state is there if the same transaction has read it.
    NotAdmitted(Option<LockEntries>),
}

fn is_rw_lock(token: &str) -> bool {
    matches!(Mode::from_token(token), Some(Mode::Read | Mode::Write))
}

fn takes_permits(token: &str) -> bool {
    matches!(Mode::from_token(token), Some(Mode::Permits { .. }))
}

impl Etcd {
    pub(super) async fn admit_or_queue(&self, attempt: &Attempt<'_>) -> DbResult<AcquireReply> {
        let &Attempt { contender, ttl, ticket, .. } = attempt;
        if attempt.follows {
            return self.follow(contender).await;
        }
        let (position, own_demand) = (self.revision_of(contender), demand(contender.token));
        let (mut was_queued, mut taken) = (position.is_some(), own_demand.weight);
        let mut had_conflict = false;
        let mut outcome = self.admit_if_free(attempt).await?;
        loop {
            let mut state = match outcome {
                Outcome::Admitted { fence } => {
                    self.stop_waiting(contender);
                    if let Some(position) = position.filter(|_| taken < own_demand.capacity) {
                        let later =
                            self.waiter_leases.after(&self.waiter_prefix(contender.key), position, WOKEN_TOGETHER);
                        also_admitted(taken, later.iter().map(String::as_str))
                            .for_each(|next| self.database.wake(next, 0));
                    }
                    return Ok(AcquireReply::granted(fence));
                }
                Outcome::NotAdmitted(Some(state)) => state,
                Outcome::NotAdmitted(None) => {
                    self.state_near(contender.key, self.revision_of(contender).or(Some(0))).await?
                }
            };
            if state.waiters.len() >= NEAREST_WAITERS && state.admits(contender.token) {
                state = self.state(contender.key).await?;
            }
            let queued = state.waiters.iter().find(|waiter| waiter.token() == contender.token);
            outcome = if let Some(own) = state.holders.iter().find(|entry| entry.token() == contender.token) {
                let held = if takes_permits(contender.token) {
                    // The key may be tentative. A new revision makes a delayed withdrawal fail.
                    self.keep_if_fits(own, state.holders.iter().collect(), queued).await?
                        && self.move_to(own, self.grant_lease(ttl).await?, 0).await?
                } else {
                    self.extend(contender, ttl, 0).await?
                };
                if held { Outcome::Admitted { fence: own.fence() } } else { Outcome::NotAdmitted(None) }
            } else if queued.is_none() && std::mem::take(&mut was_queued) {
                // The read has left out the waiters that were behind the missing key.
                self.waiter_leases.remove_all(&self.waiter_prefix(contender.key));
                Outcome::NotAdmitted(None)
            } else if state.admits(contender.token) {
                taken = state.rivals(contender.token).chain([contender.token]).map(|it| demand(it).weight).sum();
                // A tentative write costs a waiter one more request, because it must keep its place until it has counted.
                let expects_conflict = had_conflict || (queued.is_none() && !state.holders.is_empty());
                let is_tentative = expects_conflict && takes_permits(contender.token) && taken < own_demand.capacity;
                had_conflict = true;
                self.admit(attempt, &state, queued, is_tentative).await?
            } else if ticket.is_some() && queued.is_none() {
                Outcome::NotAdmitted(self.join_queue(contender).await?)
            } else {
                self.contention.locked().set_busy(contender.key, true);
                let own = queued.filter(|_| ticket.is_some());
                own.inspect(|own| self.watch(contender, own, &state));
                let retry_in = state.prolonged().map(|(_, remaining)| remaining).fold(CHECK_INTERVAL, Duration::min);
                let rank = ticket.map(|_| state.waiters_ahead(contender.token).count() as u64);
                let busy = busy(rank, own.map_or(0, |own| own.mod_revision), retry_in);
                let holder = state.holders.iter().map(Entry::fence).max().map(fingerprint);
                return Ok(AcquireReply::Busy(Busy { was_queued, holder, ..busy }));
            };
        }
    }

    /// The revision of the contender's waiter key, if it is known to have one.
    fn revision_of(&self, Contender { key, token }: Contender) -> Option<u64> {
        self.waiter_leases.revision(&self.waiter_prefix(key), token)
    }

    pub(super) fn stop_waiting(&self, Contender { key, token }: Contender) {
        self.contention.locked().stop_waiting(token);
        self.waiter_leases.remove(&self.waiter_prefix(key), token);
    }

    /// Acquires the lock without reading it first, if it has no holder and no earlier waiter. Sends nothing if that is unlikely.
    async fn admit_if_free(&self, attempt: &Attempt<'_>) -> DbResult<Outcome> {
        let Contender { key, token } = attempt.contender;
        let (is_likely, queued) = self.contention.locked().is_likely_free(attempt.contender);
        // The fence of a read-write lock depends on the last writer's entry.
        let applies = is_likely && !is_rw_lock(token) && demand(token).weight <= demand(token).capacity;
        let begin = || begin_fence_unread(&self.epoch_key(), self.epoch.load(Ordering::Relaxed), self.grpc.revision());
        if !applies || begin().is_none() {
            return Ok(Outcome::NotAdmitted(None));
        }
        // A grant updates the revision, which is stale after a long idle time.
        let lease = self.lease_for(&self.holder_key(attempt.contender), attempt.ttl).await?;
        let Some((epoch, txn)) = begin() else { return Ok(Outcome::NotAdmitted(None)) };
        let txn = txn.if_empty(&self.conflicting_holders(attempt.contender));
        let txn = match &queued {
            Some(own) => txn.if_oldest(own, &self.waiters(key)),
            None => txn.if_empty(&self.waiters(key)),
        };
        let value = holder_value(format!("+{epoch}"), attempt.label);
        self.write_holder(attempt, txn, value, lease, queued.as_ref(), None).await
    }

    /// Acquires the lock unless a conflicting write has happened since `state` was read, or else tentatively.
    async fn admit(
        &self,
        attempt: &Attempt<'_>,
        state: &LockEntries,
        queued: Option<&Entry>,
        is_tentative: bool,
    ) -> DbResult<Outcome> {
        let &Attempt { contender: new, ttl, label, .. } = attempt;
        let (epoch, txn) = state.begin_fence(false);
        let mut txn = match is_tentative {
            true => txn
                .if_unchanged(&Entry { key: self.holder_key(new), ..Entry::default() })
                .list(&self.conflicting_holders(new)),
            false => txn.if_unchanged_since(&self.conflicting_holders(new), state.revision),
        };
        let mut value = holder_value(format!("+{epoch}"), label);
        if is_rw_lock(new.token) {
            let last = state.last_writer.clone().unwrap_or(Entry { key: self.path(new.key, "f"), ..Entry::default() });
            txn = txn.if_unchanged(&last);
            if is_reader(new.token) && state.last_writer.is_some() {
                value = holder_value(last.fence(), label);
            } else {
                // All fence keys that are written in the same hour share one lease.
                let hour = lease_id(&format!("{}{}", state.epoch.key, epoch / HOUR.as_micros() as u64));
                // Granting a lease that exists would cost a round trip before the same renewal.
                if last.lease != hour || self.grpc.renew(hour).await? < HOUR {
                    self.grpc.grant(hour, HOUR).await?;
                }
                txn = txn.put(&last.key, &value, hour);
            }
        }
        let lease = self.lease_for(&self.holder_key(new), ttl).await?;
        let outcome = self.write_holder(attempt, txn, value, lease, queued, is_tentative.then_some(state)).await?;
        if matches!(outcome, Outcome::Admitted { .. }) {
            self.epoch.store(epoch, Ordering::Relaxed);
        }
        Ok(outcome)
    }

    /// Completes `txn` with the write of the holder's key, and makes sure that its lease lasts for the TTL from the start of the call.
    /// For a `tentative` write, pass the state that has the waiters ahead.
    async fn write_holder(
        &self,
        &Attempt { contender, ttl, .. }: &Attempt<'_>,
        txn: Txn,
        value: Vec<u8>,
        (lease, is_reused): (Lease, bool),
        queued: Option<&Entry>,
        tentative: Option<&LockEntries>,
    ) -> DbResult<Outcome> {
        let (key, waiter_key) = (self.holder_key(contender), self.waiter_key(contender));
        let txn = if queued.is_some() && tentative.is_none() { txn.delete(&waiter_key) } else { txn };
        let ranges = self.state_ranges(contender.key, self.revision_of(contender).or(Some(0)));
        let txn = ranges.into_iter().fold(txn.put(&key, &value, lease.id), Txn::else_read);
        let (keep_alive, sent) = (is_reused.then(|| self.start_keep_alive(lease.id)), Instant::now());
        let Some(response) = self.write_with(lease, &key, txn).await? else { return Ok(Outcome::NotAdmitted(None)) };
        if !response.succeeded {
            // After an earlier write without a reply, the key may exist with this lease.
            if self.leases.locked().in_doubt(&key).is_none() && response.entries.iter().all(|entry| entry.key != key) {
                self.recycle(&key, Some(lease.id));
            }
            return Ok(Outcome::NotAdmitted(self.state_from(contender.key, response).await?));
        }
        let own = Entry { key, mod_revision: response.revision, value, lease: lease.id };
        let lasts = match keep_alive {
            Some(keep_alive) if lease.term == response.term => {
                self.is_renewed(&own.key, keep_alive, ttl, lease.term, sent.elapsed()).await?
            }
            Some(_) => false,
            None => true,
        };
        let others =
            tentative.map(|state| response.entries.iter().chain(state.waiters_ahead(contender.token)).collect());
        if let Some(others) = others
            && !self.keep_if_fits(&own, others, queued).await?
        {
            return Ok(Outcome::NotAdmitted(None));
        }
        self.stop_waiting(contender);
        let held = lasts || self.move_to(&own, self.grant_lease(ttl).await?, 0).await?;
        Ok(if held { Outcome::Admitted { fence: own.fence() } } else { Outcome::NotAdmitted(None) })
    }

    /// Keeps a tentative key and leaves the queue if its permits fit beside those of `others`. Otherwise withdraws it, and returns false.
    async fn keep_if_fits(&self, own: &Entry, others: Vec<&Entry>, queued: Option<&Entry>) -> DbResult<bool> {
        let others: HashSet<_> = others.into_iter().map(Entry::token).filter(|token| *token != own.token()).collect();
        let fits = admits(own.token(), others.into_iter());
        if let Some(surplus) = if fits { queued } else { Some(own) } {
            let is_deleted = self.grpc.run(Txn::default().if_unchanged(surplus).delete(&surplus.key)).await?.succeeded;
            if !fits && is_deleted && self.leases.locked().in_doubt(&own.key).is_none() {
                self.recycle(&own.key, Some(own.lease));
            }
        }
        Ok(fits)
    }

    /// Renews a lease in a task of its own, so that the stream ends properly even if nobody waits for the reply.
    pub(super) fn start_keep_alive(&self, lease: u64) -> oneshot::Receiver<Duration> {
        let (grpc, limit, (sender, receiver)) = (self.grpc.clone(), self.database.abandon_after(), oneshot::channel());
        self.database.endpoint.process.spawn(async move {
            if let Ok(Ok(ttl)) = timeout(limit, grpc.renew(lease)).await {
                let _ = sender.send(ttl);
            }
        });
        receiver
    }

    /// Waits for the keep-alive of a reused lease. Returns false if that fails or is slow.
    ///
    /// Moving to a new lease takes two writes, so it is worth waiting for as long as one write has taken.
    async fn is_renewed(
        &self,
        key: &str,
        keep_alive: oneshot::Receiver<Duration>,
        ttl: Duration,
        term: u64,
        write_time: Duration,
    ) -> DbResult<bool> {
        let began = Instant::now();
        let Ok(reply) = timeout(write_time.max(KEEP_ALIVE_TIMEOUT), keep_alive).await else {
            self.slow_keep_alives.fetch_add(1, Ordering::Relaxed);
            return Ok(false);
        };
        // A longer wait leaves time for an election.
        let is_renewed = reply.is_ok_and(|renewed_for| !renewed_for.is_zero() && renewed_for >= ttl)
            && (began.elapsed() <= KEEP_ALIVE_TIMEOUT || self.is_in_term(key, term).await?);
        if is_renewed {
            self.slow_keep_alives.store(0, Ordering::Relaxed);
            self.leases.locked().renewed(key);
        }
        Ok(is_renewed)
    }

    /// Returns a lease for `key`, and whether it is reused. A reused lease has less than `ttl` left, and may even be gone.
    async fn lease_for(&self, key: &str, ttl: Duration) -> DbResult<(Lease, bool)> {
        let reused = self.leases.locked().reuse(key, ttl);
        match reused {
            Some(lease) => Ok((lease, true)),
            None => Ok((self.grant_lease(ttl).await?, false)),
        }
    }

    /// Runs a transaction that writes `key` with `lease`. Returns `None` if the lease is gone.
    async fn write_with(&self, lease: Lease, key: &str, txn: Txn) -> DbResult<Option<TxnResponse>> {
        self.leases.locked().begin_write(key, lease);
        match self.grpc.run(txn).await {
            Err(error) if lacks_lease(&error) => {
                // A read-write lock's transaction has a second lease, so this one may still exist.
                self.grpc.revoke(lease.id).await?;
                self.leases.locked().remove(key);
                Ok(None)
            }
            response => response.inspect(|_| self.leases.locked().end_write(key)).map(Some),
        }
    }

    /// Writes the waiter's key and returns the state after that.
    async fn join_queue(&self, contender: Contender<'_>) -> DbResult<Option<LockEntries>> {
        let key = self.waiter_key(contender);
        let join = |lease| {
            let ranges = self.state_ranges(contender.key, Some(0));
            ranges.into_iter().fold(Txn::default().put(&key, "", lease), Txn::read_range)
        };
        let (_, response) = self.write_waiter(contender, join).await?;
        self.state_from(contender.key, response).await
    }

    /// Makes sure that the contender has a waiter key, without reading the queue. The client's first waiter notices if the keys are gone.
    async fn follow(&self, contender: Contender<'_>) -> DbResult<AcquireReply> {
        self.contention.locked().stop_waiting(contender.token);
        if let Some(revision) = self.revision_of(contender) {
            return Ok(following(revision, true));
        }
        let missing = Entry { key: self.waiter_key(contender), ..Entry::default() };
        let join = |lease| {
            let txn = Txn::default().if_unchanged(&missing).put(&missing.key, "", lease);
            txn.else_read(range(&single_key(&missing.key)))
        };
        let (lease, response) = self.write_waiter(contender, join).await?;
        let (lease, revision) =
            response.entries.first().map_or((lease, response.revision), |own| (own.lease, own.mod_revision));
        self.waiter_leases.add(&self.waiter_prefix(contender.key), contender.token, lease, revision);
        Ok(following(revision, !response.succeeded))
    }

    /// Runs the transaction that `join` builds for the waiters' lease. Returns that lease too.
    async fn write_waiter(&self, contender: Contender<'_>, join: impl Fn(u64) -> Txn) -> DbResult<(u64, TxnResponse)> {
        let prefix = self.waiter_prefix(contender.key);
        loop {
            let (lease, age) = self.waiter_leases.get(&prefix, contender.token, &self.grpc).await?;
            // An idle lease could otherwise expire during a slow write, and the waiter would lose its position.
            if age > 2 * RENEWAL_INTERVAL {
                self.start_keep_alive(lease);
            }
            match self.grpc.run(join(lease)).await {
                Err(error) if lacks_lease(&error) => {
                    self.waiter_leases.expire(&prefix, lease).inspect(|first| self.database.wake(first, 0));
                }
                response => return Ok((lease, response?)),
            }
        }
    }
}
