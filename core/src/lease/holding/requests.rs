//! The requests of a held lock: confirm, extend, export and release.
//!
//! They are ordered: a release never overtakes the acquire, and nothing follows the release. An extension counts only if a majority
//! confirms it before the current deadline.

use super::held_lock::{EXPORTED, HeldLock, earlier};
use crate::backend::request::{Grant, LockDelay, Release};
use crate::backend::{interface::Backend, reply::Ownership};
use crate::error::{Error, ErrorKind, LostReason, Result};
use crate::lease::export::Export;
use crate::lease::rollback::{release_in_background, remember_release};
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::{self, Verdict};
use crate::runtime::{clock::Moment, events, executor};
use futures_util::future::join_all;
use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;
use tokio::sync::MutexGuard;

impl HeldLock {
    /// Verifies with the servers that the lock is still ours, and returns their replies.
    pub(in crate::lease) async fn confirm(&self) -> Result<Ballot<Ownership>> {
        let started = self.client.clock.now();
        let ballot = self.vote(&|backend, grant| backend.check(grant)).await;
        match ballot.tally.verdict() {
            Verdict::Yes => _ = self.confirmed_at.fetch_max(started.0, Ordering::AcqRel),
            Verdict::No => self.on_missing(started),
            Verdict::NoQuorum | Verdict::Undecided => {
                return Err(self.named(ballot.unavailable(&self.client, "confirm the lease on", started)));
            }
        }
        self.ensure_held().map(|()| ballot)
    }

    /// Confirms the lock, and then restores it on the servers that lack it. Returns early if the lease ends.
    pub(in crate::lease) async fn confirm_and_restore(&self) -> Result<()> {
        let work = async {
            let _sending = self.sending.lock().await;
            // After a restart or a failover, the only server may have the lock but not its last extension.
            let may_be_short = matches!(&self.client.backends[..], [only] if only.restarted_at() > self.acquired_at);
            let mut ballot = if may_be_short { self.revalidate().await?.0 } else { self.confirm().await? };
            self.restore(&mut ballot, self.server_ttl_until_deadline()).await;
            Ok(())
        };
        self.until_ended(work).await.unwrap_or(Ok(()))
    }

    /// Extends the lock for the watchdog, and then restores it on the servers that lack it. Returns early if the lease ends.
    pub(in crate::lease) async fn renew(&self) -> Result<()> {
        let work = async {
            let _sending = self.sending.lock().await;
            let (mut ballot, server_ttl) =
                if self.renews() { self.send_extend(None, true).await? } else { self.revalidate().await? };
            self.restore(&mut ballot, server_ttl).await;
            Ok(())
        };
        self.until_ended(work).await.unwrap_or(Ok(()))
    }

    /// Implements [`Lease::extend`](crate::Lease::extend). It must run on the runtime.
    pub(crate) async fn extend(self: &Arc<Self>, ttl: Option<Duration>) -> Result<Duration> {
        let sending = self.sending.clone().lock_owned().await;
        let (mut ballot, server_ttl) = self.send_extend(ttl, false).await?;
        self.wake_watchdog.notify_one();
        // The caller does not wait while the lock is restored. The timeout keeps a slow server from delaying the next renewal.
        let lock = self.clone();
        self.client.process.spawn(async move {
            lock.until_ended(tokio::time::timeout(lock.reliable_ttl() / 3, lock.restore(&mut ballot, server_ttl)))
                .await;
            drop(sending);
        });
        Ok(self.deadline().since(self.client.clock.now()))
    }

    /// Sends one extension. Returns the replies, and how long the servers keep the lock. The caller must hold `sending`.
    async fn send_extend(&self, ttl: Option<Duration>, background: bool) -> Result<(Ballot<Ownership>, Duration)> {
        self.ensure_held()?;
        let (started, old_expiry) = (self.client.clock.now(), self.expiry());
        let ttl = ttl.map_or_else(|| self.ttl(), |ttl| Duration::from_millis(ttl.as_millis() as u64));
        let new_expiry = earlier(started + votes::validity(ttl, self.client.settings.drift), self.max_hold_end());
        if new_expiry < old_expiry {
            // Servers never shorten a lock, so a shorter TTL takes effect locally, before it is sent.
            self.shorten_to(new_expiry);
            self.wake_watchdog.notify_one();
        }
        self.ensure_outlasts_old_primary()?;
        let server_ttl = self.server_ttl(ttl);
        self.kept_until.fetch_max((started + server_ttl).0, Ordering::AcqRel);
        self.expiry_unknown.store(true, Ordering::Release);
        let ballot = self.vote(&|backend, grant| backend.extend(grant, server_ttl, background)).await;
        match ballot.tally.verdict() {
            Verdict::Yes => {}
            Verdict::No => {
                self.on_missing(started);
                return Err(self.lost_error());
            }
            Verdict::NoQuorum | Verdict::Undecided => {
                let error = self.named(ballot.unavailable(&self.client, "extend the lease on", started));
                return Err(self.last_failure.record(error));
            }
        }
        // The extension counts only if the current deadline has not passed yet.
        self.ensure_held()?;
        self.ensure_outlasts_old_primary()?;
        self.expiry_unknown.store(false, Ordering::Release);
        self.last_failure.clear();
        self.ttl_ms.store(ttl.as_millis() as u64, Ordering::Release);
        self.on_extended(started, new_expiry);
        Ok((ballot, server_ttl))
    }

    /// Fails if the lock expires on an old primary that other clients may still use. An extension on the new one does not keep them out.
    fn ensure_outlasts_old_primary(&self) -> Result<()> {
        let [only] = &self.client.backends[..] else { return Ok(()) };
        let in_use_for = only.old_primary_in_use_for();
        if in_use_for.is_zero() || self.remaining() >= in_use_for {
            return Ok(());
        }
        let cause = "it expires during a failover, while other clients may still acquire locks on the old primary";
        let error = Error::cannot(ErrorKind::Unavailable, "extend the lease on", cause);
        let error = error.with_servers(self.client.server_reports(|_| Some(cause.to_owned())));
        Err(self.last_failure.record(self.named(error)))
    }

    /// Ends the lease because a request sent at `sent` found that the lock is no longer ours.
    pub(super) fn on_missing(&self, sent: Moment) {
        // After the deadline the lock may just have expired, so `held` records the reason.
        if self.held() {
            self.lose(LostReason::Taken);
        }
        self.client.recheck.lock_missing(sent);
    }

    /// Claims a server that hands us the lock after the lease has started. It counts from the next extension on.
    pub(in crate::lease) fn claim_late_handoff(self: Arc<Self>, server: usize) {
        let response = self.client.backends[server].claim(self.grant(), self.server_ttl(self.ttl()), None);
        self.client.process.spawn(async move {
            if let Some(Ok(reply)) = self.until_ended(response).await {
                self.on_late_claim_reply(server, reply);
            }
        });
    }

    /// Raises the lock's fence to the common fence of a multi-lock.
    pub(crate) async fn raise_fence(&self, fence: u64) -> Result<()> {
        if fence == self.fence() {
            return Ok(());
        }
        let _exclusive = self.send_exclusively().await;
        let started = self.client.clock.now();
        // A majority has confirmed this fence for another lock, so it counts however far it is ahead of the clock.
        let raise = |backend: &dyn Backend| backend.raise_fence(Grant { fence, ..self.grant() }, true);
        let mut ballot = Ballot::send_guarded(&self.client, raise, Ownership::is_confirmed);
        if ballot.decide().await != Verdict::Yes {
            return Err(self.named(ballot.unavailable(&self.client, "set the common fencing token on", started)));
        }
        // The slowest server needs the fence too, or its vote would be lost.
        ballot.detach(&self.client);
        self.fence.store(fence, Ordering::Release);
        self.ensure_held()
    }

    /// Extends the lock by a full TTL and ends the lease here, so that whoever has the export can take over.
    pub(crate) async fn export(&self) -> Result<Export> {
        let _exclusive = self.send_exclusively().await;
        // The lock is not restored on the servers that lack it, because those requests would race with the new owner's.
        drop(self.send_extend(None, false).await?);
        let now = self.client.clock.now();
        if !self.held() || !self.end_as(EXPORTED) {
            self.ensure_held()?;
        }
        self.detach();
        events::debug!(name = %self.name, label = self.label(), fence = self.fence(), "exported");
        Ok(Export {
            name: self.name.clone(),
            token: self.token.clone(),
            mode: self.keys.mode,
            fence: self.fence(),
            ttl: self.ttl(),
            renew: self.renews(),
            max_hold: self.max_hold_end().map(|end| end.since(now)),
            lock_delay: self.lock_delay,
            label: self.label.clone(),
        })
    }

    /// Releases the lock on every server, and returns when the outcome is decided. The lease must have ended already.
    pub(crate) async fn release(self: &Arc<Self>) -> Result<bool> {
        let (client, started) = (&self.client, self.client.clock.now());
        self.on_end.notify_waiters();
        let _exclusive = self.send_exclusively().await;
        self.record_delayed_release().await;
        let majority = votes::majority(client.backends.len());
        let retry_for = |server| self.may_hold(server).then(|| self.server_ttl(self.ttl()));
        let release = |server, backend: &dyn Backend| backend.release(self.release_request(), retry_for(server));
        let mut ballot = Ballot::send_each(client, release, |released| *released);
        while ballot.tally.yes < majority && ballot.next().await {}
        // Any earlier, a repetition could overtake the release, which would then find no lock and report a loss.
        self.remember_release();
        client.contenders.notify_released(&self.keys.lock);
        let result = match ballot.tally.verdict() {
            Verdict::Yes => Ok(true),
            Verdict::No => {
                let error = self.lease_error(ErrorKind::Lost, "was lost: the lock was no longer held at release");
                Err(error.with_lost_reason(LostReason::Taken))
            }
            // A majority is known not to hold our lock any more.
            Verdict::NoQuorum if ballot.tally.yes + ballot.tally.no >= majority => Ok(true),
            Verdict::NoQuorum | Verdict::Undecided => Err(self.named(ballot.unavailable(client, "release", started))),
        };
        // The lease stays registered until every server has replied, so that closing the client does not cut off the release.
        if ballot.is_complete() {
            client.unregister(self.key(), self.id);
        } else {
            let lock = self.clone();
            client.process.spawn(async move {
                while ballot.next().await {}
                lock.client.unregister(lock.key(), lock.id);
            });
        }
        // If the lock was handed to a waiter in this process, let it send its claim before our caller is woken.
        executor::yield_now().await;
        result
    }

    /// Like [`HeldLock::release`], but does not wait for the outcome.
    pub(crate) fn release_in_background(self: &Arc<Self>) {
        let (lock, pending) = (self.clone(), self.client.process.background.enter());
        self.client.process.spawn(async move {
            let _pending = pending;
            lock.on_end.notify_waiters();
            let _exclusive = lock.send_exclusively().await;
            lock.record_delayed_release().await;
            lock.remember_release();
            release_in_background(&lock.client, lock.release_request(), lock.server_ttl(lock.ttl()), |server| {
                lock.may_hold(server)
            });
            lock.client.unregister(lock.key(), lock.id);
            lock.client.contenders.notify_released(&lock.keys.lock);
        });
    }

    /// Releases a lock that its closed client has left to the holder. The exit waits for this, and the client can then disconnect.
    pub(in crate::lease) fn release_after_close(self: &Arc<Self>) -> impl Future<Output = Result<()>> + use<> {
        let (lock, pending) = (self.clone(), self.client.process.background.enter());
        async move {
            lock.set_release_delay(lock.exit_delay());
            // The holder gets a Lost error, whatever the servers reply.
            let _ = lock.release().await;
            drop(pending);
            lock.client.process.spawn(async move {
                // A release that failed is retried, which needs the connections too.
                join_all(lock.client.backends.iter().map(|backend| backend.flushed())).await;
                lock.client.abandoned.remove(lock.id);
            });
            Ok(())
        }
    }

    /// Releases the lock of an expired lease if the servers may have extended it without our knowledge. A lease that was lost before its
    /// expiry keeps its lock until its release or the exit, because the program may count on the TTL.
    pub(in crate::lease) fn clean_up_after_expiry(self: &Arc<Self>) {
        if self.lost_reason() != Some(LostReason::Expired) {
            return;
        }
        if self.ends_early() {
            self.client.abandoned.clone().insert(self.id, self.exit_release(), self.remaining(), self.client.process);
        } else if self.expiry_unknown.load(Ordering::Acquire) {
            self.release_in_background();
        }
    }

    /// Waits until nothing else is being sent for this lock. The end of the lease cancels such work, and what was already sent stays ahead
    /// on its connection.
    async fn send_exclusively(&self) -> MutexGuard<'_, ()> {
        let sending = self.sending.lock().await;
        if let Some(pending_acquire) = &self.pending_acquire {
            drop(pending_acquire.lock().await);
        }
        sending
    }

    /// Waits for the requests that are being sent for this lock.
    pub(crate) async fn wait_until_sent(&self) {
        drop(self.sending.lock().await);
    }

    /// Stores the token at `release_record_key`, unless the lease was lost: its work may then still be running. If this fails, the delay
    /// just cannot be ended early.
    async fn record_delayed_release(&self) {
        let (client, delay) = (&self.client, self.release_delay());
        let Some(key) = self.release_record_key.get().filter(|_| self.released() && !delay.is_zero()) else { return };
        // Boxing keeps the future of every other release small.
        Box::pin(async {
            let record = LockDelay { grant: self.grant(), key, ttl: delay, delay };
            let mut ballot = Ballot::send(client, |backend| backend.record_lock_delay(&record), |held| *held);
            ballot.decide().await;
            ballot.detach(client);
        })
        .await;
    }

    fn remember_release(&self) {
        let kept_for = Moment(self.kept_until.load(Ordering::Acquire)).since(self.client.clock.now());
        let ttl = kept_for.max(self.server_ttl(self.ttl()));
        remember_release(&self.client, self.release_request(), ttl, |server| self.may_hold(server));
        if let Some(token) = self.adopted_token.get() {
            let release = Release { token: token.as_bytes(), ..self.release_request() };
            remember_release(&self.client, release, ttl, |_| true);
            if self.lost_reason() == Some(LostReason::Taken) {
                // The adoption may have been undone already.
                release_in_background(&self.client, release, ttl, |_| true);
            }
        }
    }

    fn release_request(&self) -> Release<'_> {
        Release { keys: &self.keys, token: self.token.as_bytes(), delay: self.release_delay() }
    }
}
