//! What a lease asks the servers, in order: nothing overtakes the round that took the lock, and nothing follows its release.
//!
//! An extension counts only if a majority confirms it before the deadline in force. Servers that lack the lock get it back (`restore.rs`).

use super::{EXPORTED, HeldLock, earlier};
use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::Call;
use crate::error::{ErrorKind, Result};
use crate::lease::acquire::{release_call, settle};
use crate::lease::export::Export;
use crate::lease::round::raise_call;
use crate::lease::wait_queue::claim_call;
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

    async fn check(&self) -> Result<Ballot> {
        let began = self.shared.clock.now();
        let call = |fence: u64| {
            let args = [self.token.clone(), fence.to_string()];
            Call::new(self.keys.mode.scripts().check, [&self.keys.lock, &self.keys.fence], args)
        };
        let ballot = self.ask(&call).await;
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
        let (mut ballot, kept) = self.extend(ttl, |call| call).await?;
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
            let (mut ballot, kept) = self.extend(None, Call::unhurried).await?;
            self.restore(&mut ballot, kept).await;
            Ok(())
        };
        self.until_ended(renewal).await.unwrap_or(Ok(()))
    }

    /// Claims a server that hands the lock to us when we have it already. It counts from the next extension on.
    pub(crate) fn claim_more(self: Arc<Self>, server: usize) {
        let answer = self.shared.links[server].run(Arc::new(self.claim_call()));
        self.shared.process.spawn(async move {
            if let Some(Ok(reply)) = self.until_ended(answer).await {
                self.note_handoff(server, &reply);
            }
        });
    }

    /// One round of extension (ARCHITECTURE.md, "The protocol"). Returns the answers, and how long the servers keep the lock.
    /// The caller holds `sending`, and says in `send` whether it is in a hurry.
    async fn extend(&self, ttl: Option<Duration>, send: fn(Call) -> Call) -> Result<(Ballot, Duration)> {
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
        let single = self.shared.links.len() == 1;
        let kept = self.kept_for(ttl);
        let call = |fence: u64| {
            send(Call::new(
                self.keys.mode.scripts().extend,
                // A cluster that is migrating the slot runs a script only if all its keys exist, and the label's may not.
                self.keys.first(if self.label.is_empty() { 2 } else { 3 }),
                [
                    self.token.clone(),
                    kept.as_millis().to_string(),
                    fence.to_string(),
                    u8::from(single).to_string(),
                    self.label.clone(),
                ],
            ))
        };
        self.unsettled.store(true, Ordering::Release);
        let ballot = self.ask(&call).await;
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
        let raise = raise_call(&self.keys, &self.token, fence).with(1);
        let mut ballot = Ballot::guarded(&self.shared, raise, |reply| reply.code() == 1);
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
        drop(self.extend(None, |call| call).await?);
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
        // A second sending that finds nothing has met the first one's work.
        let freed = |reply: &Reply| reply.code() == 1 || reply.resent;
        let mut ballot = Ballot::insist(&self.shared, self.release_call(), freed, &self.holders, self.kept());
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
            settle(&hold.shared, hold.kept(), || hold.release_call(), |server| hold.holds(server));
            hold.shared.forget(hold.id);
            hold.shared.turns.freed(&hold.keys.lock);
        });
    }

    /// Waits until nothing else is being sent for a lease that has ended: what is under way is dropped by its end, and
    /// what was sent goes first on each connection.
    async fn alone(&self) -> (tokio::sync::MutexGuard<'_, ()>, tokio::sync::MutexGuard<'_, ()>) {
        (self.sending.lock().await, self.late.lock().await)
    }

    fn release_call(&self) -> Call {
        release_call(&self.shared, &self.keys, &self.token, self.resting())
    }

    pub(super) fn claim_call(&self) -> Call {
        claim_call(&self.keys, &self.token, self.kept(), self.fence(), &self.label)
    }
}
