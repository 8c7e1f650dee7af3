//! Restores a held lock on the servers that lack it.
//!
//! This follows every confirmed extension. After a restart it also follows an unconfirmed one, which is then repeated. A server restores
//! the lock with the lease's own fence, unless it has a larger fence or another holder.
//!
//! On a quorum, both can come from a rival that never had a majority. So while a majority still has our lock, we take such a server as the
//! first waiter would, which makes a rival waiter yield it. The server then has a larger fence for this lease. Its vote counts again once a
//! later request is confirmed without it, which proves that the larger fence belongs to no other lease and no break. No fence is lowered.

use super::held_lock::HeldLock;
use super::machine::{Event, Lacking};
use super::quorum_view::ServerView;
use crate::backend::interface::{Backend, using};
use crate::backend::reply::{AcquireReply, Ownership, Response};
use crate::backend::request::{Acquire, Grant, IfBusy, Urgency};
use crate::backend::{subscriptions::SubscriptionState, vote::Vote};
use crate::error::Result;
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::{self, Verdict};
use crate::runtime::{clock::Moment, events, sync::Locked};
use futures_util::future::join_all;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A ticket that is earlier than any waiter's.
const FIRST_TICKET: i64 = 1;

impl HeldLock {
    /// Asks the servers whether the name at `index` is still ours, and again if it had to be restored first. `send` gets each server's
    /// expected fence.
    pub(super) async fn vote(
        self: &Arc<Self>,
        index: usize,
        send: &impl Fn(&dyn Backend, Grant) -> Response<Ownership>,
    ) -> Ballot<Ownership> {
        let mut ballot = self.vote_once(index, send).await;
        while ballot.tally.verdict() != Verdict::Yes && self.is_restorable(&ballot) && self.held() {
            let restarted_at = self.only_server_restarted_at();
            let restore = self.restore(index, &mut ballot);
            if self.until_ended(restore).await != Some(true) {
                break;
            }
            ballot = self.vote_once(index, send).await;
            // A second flush or restart may have deleted the restored lock.
            if self.only_server_restarted_at() <= restarted_at {
                break;
            }
        }
        ballot
    }

    fn is_restorable(&self, ballot: &Ballot<Ownership>) -> bool {
        match &self.client.backends[..] {
            [_] => self.only_server_restarted(),
            // A majority has the lock, but some of it restarted too recently to count unless the other servers agree.
            quorum => ballot.yes_voters().count() >= votes::majority(quorum.len()),
        }
    }

    /// Returns `None` on a quorum.
    fn only_server_restarted_at(&self) -> Option<Moment> {
        let [only] = &self.client.backends[..] else { return None };
        Some(only.connection().restarted_at())
    }

    /// Whether a client's only server has restarted since it last confirmed the lock. Otherwise a missing lock was taken away, and must
    /// not be restored. A flush counts only if the program still has the lease, because tests flush to be rid of forgotten ones.
    fn only_server_restarted(&self) -> bool {
        let [only] = &self.client.backends[..] else { return false };
        let restarted_at = only.connection().restarted_at();
        restarted_at > self.validity().confirmed_at
            && !(self.is_collected.load(Ordering::Relaxed) && restarted_at == only.connection().flushed_at())
    }

    /// Restores the lock after a restart, for a last write when the watchdog has stopped. The release must not have been sent yet.
    pub(crate) async fn restore_before_release(self: &Arc<Self>) -> Result<()> {
        let _sending = self.sending.lock().await;
        let (client, started) = (&self.client, self.client.clock.now());
        if !self.only_server_restarted() || self.lost_reason().is_some() || started >= self.validity().deadline {
            return Ok(());
        }
        let ttl = self.server_ttl_until_expiry();
        let restore = |backend: &dyn Backend| using(backend.reconciliation(), |it| it.restore(self.grant(), ttl, true));
        let mut ballot = Ballot::send(client, restore, |_| true);
        if ballot.decide().await == Verdict::Yes { Ok(()) } else { Err(ballot.unavailable(client, "restore", started)) }
    }

    async fn vote_once(
        &self,
        index: usize,
        send: &impl Fn(&dyn Backend, Grant) -> Response<Ownership>,
    ) -> Ballot<Ownership> {
        let (client, own) = (&self.client, self.fence());
        // A server with a larger fence has no vote until that fence is accepted.
        let expected = |reported: u64, accepted| (own.max(reported), reported > own && reported != accepted);
        let (fences, provisional): (Vec<_>, Vec<_>) =
            self.with_views(|views| views.iter().map(|view| expected(view.reported, view.accepted)).unzip());
        let send = |server: usize, backend: &dyn Backend| {
            send(backend, Grant { fence: fences.get(server).copied().unwrap_or(own), ..self.grant_at(index) })
        };
        let send_all = || Ballot::send_each(client, send, Ownership::is_confirmed);
        let mut ballot = Ballot::with_guard(client, provisional, send_all);
        if ballot.decide().await == Verdict::Yes {
            self.with_views(|views| views.iter_mut().zip(fences).for_each(|(view, fence)| view.accepted = fence));
        }
        ballot
    }

    /// Follows up on a confirmed request. Extensions go on until the slowest server has replied, and then wait only for a real restore.
    pub(super) fn restore_in_background(self: &Arc<Self>, mut ballot: Ballot<Ownership>) {
        let Some(writing) = self.quorum.as_ref().map(|quorum| quorum.writing.clone()) else { return };
        let (lock, decided) = (self.clone(), self.client.clock.now());
        self.client.process.spawn(async move {
            lock.until_ended(async {
                lock.collect_replies(&mut ballot).await;
                // If another write has made these replies stale, the watchdog tries again.
                if ballot.replies().any(|reply| !reply.is_confirmed())
                    && let Some(mut restored_at) = writing.try_lock().ok().filter(|at| **at <= decided)
                {
                    // The next extension then knows the restored server's fence, and makes it count.
                    let _sending = lock.sending.lock().await;
                    if lock.held() {
                        // On a quorum, a lock has one name.
                        lock.restore(0, &mut ballot).await;
                    }
                    *restored_at = lock.client.clock.now();
                }
                // The watchdog's schedule depends on which servers lack the lock.
                lock.changed.notify_waiters();
            })
            .await;
        });
    }

    async fn collect_replies(&self, ballot: &mut Ballot<Ownership>) {
        while ballot.next().await {}
        for (server, present) in self.present().iter().enumerate() {
            let is_present = matches!(ballot.results[server], Some(Ok(Ownership::Confirmed)));
            present.store(is_present, Ordering::Release);
            self.with_view(server, |view| drop(view.subscription.take_if(|_| is_present)));
        }
    }

    /// Restores the lock on each server that votes no in this ballot. Returns whether there was one.
    async fn restore(self: &Arc<Self>, index: usize, ballot: &mut Ballot<Ownership>) -> bool {
        self.collect_replies(ballot).await;
        let (ttl, mut restores) = (self.server_ttl_until_expiry(), Vec::new());
        for (server, result) in ballot.results.iter().enumerate() {
            if let Some(Ok(reply)) = result
                && !reply.is_confirmed()
            {
                restores.push(self.restore_on(server, index, *reply, ttl));
            }
        }
        !join_all(restores).await.is_empty()
    }

    /// On a quorum this is safe, because a majority has just confirmed our lock, so no rival can have one.
    async fn restore_on(self: &Arc<Self>, server: usize, index: usize, reply: Ownership, ttl: Duration) {
        let (backend, single) = (&self.client.backends[server], self.client.backends.len() == 1);
        if let (Ownership::OtherFence(fence), false) = (reply, single) {
            return self.reconcile_fence(server, fence).await;
        }
        self.inner.locked().may_hold[server] = true;
        let queued = self.with_view(server, |view| {
            (view.reported, view.accepted) = (0, 0);
            view.subscription.is_some()
        });
        if !queued {
            // Nobody relies on what a recently restarted server had before its restart, so we may replace an older holder there.
            let recent = single || backend.connection().vote(self.client.clock.now()) != Vote::Full;
            let restarted = recent && backend.connection().restarted_at() > self.acquired_at;
            let result = using(backend.reconciliation(), |it| it.restore(self.grant_at(index), ttl, restarted)).await;
            let restored = result == Ok(true);
            if restarted {
                events::info!(
                    name = self.name_at(index),
                    label = self.label(),
                    fence = self.fence(),
                    server = backend.address(),
                    put_back = restored,
                    "a server no longer had a held lock"
                );
            }
            self.present().get(server).inspect(|present| present.store(restored, Ordering::Release));
            if restored || result.is_err() {
                return;
            }
        }
        if !single {
            self.take_from_rivals(server, ttl).await;
        }
    }

    /// Takes the server's lock if it is free, and otherwise joins its queue at the front.
    async fn take_from_rivals(self: &Arc<Self>, server: usize, ttl: Duration) {
        let backend = &self.client.backends[server];
        let mut subscription = backend.connection().subscribe(&self.keys.lock);
        if subscription.observe() == SubscriptionState::Pending {
            let _ = tokio::time::timeout(backend.connection().timeout(), subscription.changed()).await;
        }
        let subscribed = matches!(subscription.state(), SubscriptionState::Confirmed(_));
        self.with_view(server, |view| view.subscription = Some(subscription));
        let Grant { keys, token, label, .. } = self.grant();
        let if_busy = if subscribed { IfBusy::Queue(FIRST_TICKET) } else { IfBusy::Return };
        let request = Acquire {
            keys,
            token,
            ttl,
            proposal_us: 0,
            label,
            if_busy,
            new_lease_ttl: None,
            needs_safe_server: false,
            wait_deadline: None,
            background: true,
            is_claim: false,
        };
        if let Ok(AcquireReply::Granted { fence, .. }) = backend.acquire(&request).await {
            self.reconcile_fence(server, fence).await;
        }
    }

    /// Handles a server that has our lock with another fence. A smaller one is raised to ours, and a larger one is recorded.
    async fn reconcile_fence(self: &Arc<Self>, server: usize, fence: u64) {
        if fence < self.fence() {
            self.with_view(server, |view| view.reported = 0);
            let _ = self.client.backends[server].raise_fence(self.grant(), false, Urgency::default()).await;
        } else {
            self.record_fence(server, fence);
        }
    }

    /// Handles the reply to [`HeldLock::claim_late_handoff`].
    pub(super) fn on_late_claim_reply(self: &Arc<Self>, server: usize, reply: Ownership) {
        let queued = self.with_view(server, |view| view.subscription.is_some());
        self.present().get(server).inspect(|present| _ = present.fetch_or(reply.is_confirmed(), Ordering::AcqRel));
        if let (true, Ownership::OtherFence(fence)) = (queued, reply) {
            self.record_fence(server, fence);
        }
    }

    fn record_fence(self: &Arc<Self>, server: usize, fence: u64) {
        if self.with_view(server, |view| std::mem::replace(&mut view.reported, fence) != fence) {
            self.handle(Event::Recheck);
        }
    }

    /// While a server of a quorum lacks the lock, one restart may leave the lease without a majority.
    pub(super) fn lacking(&self) -> Lacking {
        let lacking =
            self.client.backends.iter().zip(self.present()).filter(|(_, present)| !present.load(Ordering::Acquire));
        let kinds =
            lacking.map(
                |(backend, _)| {
                    if backend.connection().is_reachable() { Lacking::Reachable } else { Lacking::Unreachable }
                },
            );
        kinds.max().unwrap_or(Lacking::None)
    }

    fn present(&self) -> &[AtomicBool] {
        self.quorum.as_ref().map_or(&[], |quorum| &quorum.present)
    }

    /// Returns the default for a single server.
    fn with_views<T: Default>(&self, change: impl FnOnce(&mut [ServerView]) -> T) -> T {
        self.quorum.as_ref().map(|quorum| change(&mut quorum.servers.locked())).unwrap_or_default()
    }

    fn with_view<T: Default>(&self, server: usize, change: impl FnOnce(&mut ServerView) -> T) -> T {
        self.with_views(|views| views.get_mut(server).map(change).unwrap_or_default())
    }
}
