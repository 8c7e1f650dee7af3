//! What a lease asks the servers, in order: nothing overtakes the round that took the lock, and nothing follows its release.
//!
//! An extension counts only if a majority confirms it before the deadline in force. Servers that lack the lock get it back (`restore.rs`).

use super::{EXPORTED, HeldLock, earlier};
use crate::backend::interface::Backend;
use crate::backend::reply::Ownership;
use crate::backend::request::{Grant, Release};
use crate::error::{ErrorKind, Result};
use crate::lease::acquire::settle;
use crate::lease::export::Export;
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::{self, Verdict};
use crate::runtime::events;
use crate::runtime::executor;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl HeldLock {
    pub(crate) async fn confirm(&self) -> Result<()> {
        self.check().await.map(drop)
    }

    /// As [`HeldLock::confirm`], and then restores the lock on the servers that lack it.
    pub(crate) async fn confirm_and_restore(&self) -> Result<()> {
        let work = async {
            let _sending = self.sending.lock().await;
            let mut ballot = self.check().await?;
            self.restore(&mut ballot, self.kept_until_deadline()).await;
            Ok(())
        };
        self.until_ended(work).await.unwrap_or(Ok(()))
    }

    async fn check(&self) -> Result<Ballot<Ownership>> {
        let began = self.shared.clock.now();
        let ballot = self.ask(&|backend, grant| backend.check(grant)).await;
        match ballot.tally.verdict() {
            Verdict::Yes => _ = self.confirmed.fetch_max(began.0, Ordering::AcqRel),
            Verdict::No => self.gone(began),
            Verdict::NoQuorum | Verdict::Undecided => {
                return Err(self.named(ballot.short(&self.shared, "confirm the lease on", began)));
            }
        }
        self.ensure_held().map(|()| ballot)
    }

    /// [`Lease::extend`](crate::Lease::extend), on the runtime.
    pub(crate) async fn extend_now(self: &Arc<Self>, ttl: Option<Duration>) -> Result<Duration> {
        let sending = self.sending.clone().lock_owned().await;
        let (mut ballot, kept) = self.extend(ttl, false).await?;
        self.changed.notify_one();
        // Servers that have lost the lock get it back behind the caller's back, unless the lease ends first. A slow one must not hold
        // up the next renewal.
        let hold = self.clone();
        self.shared.process.spawn(async move {
            hold.until_ended(tokio::time::timeout(hold.ttl() / 3, hold.restore(&mut ballot, kept))).await;
            drop(sending);
        });
        Ok(self.deadline().since(self.shared.clock.now()))
    }

    /// One renewal, as [`HeldLock::extend`], with the repair that follows; ends early if the lease does.
    pub(crate) async fn renew_now(&self) -> Result<()> {
        let renewal = async {
            let _sending = self.sending.lock().await;
            let (mut ballot, kept) = self.extend(None, true).await?;
            self.restore(&mut ballot, kept).await;
            Ok(())
        };
        self.until_ended(renewal).await.unwrap_or(Ok(()))
    }

    /// Claims a server that hands the lock to us when we have it already. It counts from the next extension on.
    pub(crate) fn claim_more(self: Arc<Self>, server: usize) {
        let answer = self.shared.links[server].claim(self.grant(), self.kept(), None);
        self.shared.process.spawn(async move {
            if let Some(Ok(reply)) = self.until_ended(answer).await {
                self.note_handoff(server, reply);
            }
        });
    }

    /// One round of extension (ARCHITECTURE.md, "The protocol"). Returns the answers, and how long the servers keep the lock.
    /// The caller holds `sending`.
    async fn extend(&self, ttl: Option<Duration>, background: bool) -> Result<(Ballot<Ownership>, Duration)> {
        self.ensure_held()?;
        let began = self.shared.clock.now();
        let old = self.deadline();
        let ttl = ttl.map_or_else(|| self.ttl(), |ttl| Duration::from_millis(ttl.as_millis() as u64));
        let new = earlier(began + votes::validity(ttl, self.shared.settings.drift), self.max_hold());
        if new < old {
            // Servers never shorten; so the local deadline comes first.
            self.deadline.store(new.0, Ordering::Release);
            self.changed.notify_one();
        }

        let kept = self.kept_for(ttl);
        self.unsettled.store(true, Ordering::Release);
        let ballot = self.ask(&|backend, grant| backend.extend(grant, kept, background)).await;
        match ballot.tally.verdict() {
            Verdict::Yes => {}
            Verdict::No => {
                self.gone(began);
                return Err(self.lost_error());
            }
            Verdict::NoQuorum | Verdict::Undecided => {
                return Err(self.named(ballot.short(&self.shared, "extend the lease on", began)));
            }
        }
        // Confirmed only before the deadline that was in force, by the clock read now.
        self.ensure_held()?;
        self.unsettled.store(false, Ordering::Release);
        self.ttl_ms.store(ttl.as_millis() as u64, Ordering::Release);
        self.deadline.store(new.0, Ordering::Release);
        self.confirmed.fetch_max(began.0, Ordering::AcqRel);
        Ok((ballot, kept))
    }

    /// Takes a larger fence, which then guards this lock too.
    pub(crate) async fn lift(&self, fence: u64) -> Result<()> {
        if fence == self.fence() {
            return Ok(());
        }
        let _alone = self.alone().await;
        let began = self.shared.clock.now();
        // A majority has confirmed this fence for another lock, so it counts however far it is ahead of the clock.
        let raise = |backend: &dyn Backend| backend.raise_fence(Grant { fence, ..self.grant() }, true);
        let mut ballot = Ballot::guarded(&self.shared, raise, Ownership::is_confirmed);
        if ballot.decide().await != Verdict::Yes {
            return Err(self.named(ballot.short(&self.shared, "set the common fencing token on", began)));
        }
        // The slowest server needs it too, or its vote would be lost.
        ballot.go_on(&self.shared);
        self.fence.store(fence, Ordering::Release);
        self.ensure_held()
    }

    /// Ends a held lease here, once it is confirmed for a whole TTL and nothing more is being sent for it: whoever has the
    /// export goes on.
    pub(crate) async fn export(&self) -> Result<Export> {
        let _alone = self.alone().await;
        // What is left to mend would be sent behind the back of whoever goes on.
        drop(self.extend(None, false).await?);
        let now = self.shared.clock.now();
        if !self.held() || !self.change(EXPORTED) {
            self.ensure_held()?;
        }
        self.ended.notify_waiters();
        self.leave_taken();
        events::debug!(name = %self.name, label = self.label(), fence = self.fence(), "exported");
        Ok(Export {
            name: self.name.clone(),
            token: self.token.clone(),
            mode: self.keys.mode,
            fence: self.fence(),
            ttl: self.ttl(),
            renew: self.renews(),
            max_hold: self.max_hold().map(|limit| limit.since(now)),
            linger: self.linger,
            label: self.label.clone(),
        })
    }

    /// Releases on every server, and says what came of it. The lease has ended before.
    pub(crate) async fn free(self: &Arc<Self>) -> Result<bool> {
        let began = self.shared.clock.now();
        self.ended.notify_waiters();
        let _alone = self.alone().await;
        let majority = votes::majority(self.shared.links.len());
        let release =
            |server, backend: &dyn Backend| backend.release(self.release(), self.holds(server).then(|| self.kept()));
        let mut ballot = Ballot::each(&self.shared, release, |released| *released);
        while ballot.tally.yes < majority && ballot.next().await {}
        self.shared.turns.freed(&self.keys.lock);
        let outcome = match ballot.tally.verdict() {
            Verdict::Yes => Ok(true),
            Verdict::No => Err(self.lease_error(ErrorKind::Lost, "was lost: the lock was no longer held at release")),
            // A majority is known to be free of it.
            Verdict::NoQuorum if ballot.tally.yes + ballot.tally.no >= majority => Ok(true),
            Verdict::NoQuorum | Verdict::Undecided => Err(self.named(ballot.short(&self.shared, "release", began))),
        };
        // The client knows the lease until every server has been told, so that closing it does not cut that off.
        if ballot.complete() {
            self.shared.forget(self.id);
        } else {
            let hold = self.clone();
            self.shared.process.spawn(async move {
                while ballot.next().await {}
                hold.shared.forget(hold.id);
            });
        }
        // A waiter of this process that has just been given the lock sends its claim before our caller is woken.
        executor::yield_now().await;
        outcome
    }

    /// Releases on every server in the background.
    pub(crate) fn settle_release(self: &Arc<Self>) {
        let (hold, begun) = (self.clone(), self.shared.process.pending.begin());
        self.shared.process.spawn(async move {
            let _begun = begun;
            hold.ended.notify_waiters();
            let _alone = hold.alone().await;
            settle(&hold.shared, hold.release(), hold.kept(), |server| hold.holds(server));
            hold.shared.forget(hold.id);
            hold.shared.turns.freed(&hold.keys.lock);
        });
    }

    /// Waits until nothing else is being sent for a lease that has ended: what is under way is dropped by its end, and
    /// what was sent goes first on each connection.
    async fn alone(&self) -> (tokio::sync::MutexGuard<'_, ()>, tokio::sync::MutexGuard<'_, ()>) {
        (self.sending.lock().await, self.late.lock().await)
    }

    fn release(&self) -> Release<'_> {
        Release { keys: &self.keys, token: self.token.as_bytes(), delay: self.resting() }
    }
}
