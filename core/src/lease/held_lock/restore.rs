//! Restoring a lease's lock on the servers that lack it.
//!
//! This follows every confirmed extension. After a restart it also follows one that was not confirmed, and the servers are then asked again.
//! `repair.lua` restores the lock with the lease's own fence, unless the server has a larger fence or another holder.
//!
//! On a quorum both can come from a rival that never had a majority. So while a majority still has its lock, the holder takes such a server as
//! the first waiter would: that makes a waiter yield it. The server then has a larger fence for this lease. It counts again once a round that
//! began later is confirmed without it, which proves that the larger fence belongs to no other lease and no break. No fence is ever lowered.

use super::HeldLock;
use crate::backend::interface::{Backend, using};
use crate::backend::reply::{AcquireReply, Ownership, Response};
use crate::backend::request::{Acquire, Grant, IfBusy};
use crate::backend::subscriptions::{Subscription, SubscriptionState};
use crate::backend::vote::Vote;
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::{self, Verdict};
use crate::runtime::events;
use crate::runtime::sync::Locked;
use futures_util::future::join_all;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// Earlier than the ticket of any waiter.
const FIRST_TICKET: i64 = 1;

/// What a lease knows of the servers of a quorum on which it has another fence, or is queued.
pub(super) struct Restoring {
    /// Empty for a single server.
    servers: Mutex<Vec<OnServer>>,
    /// Whether each server was last seen to have the lock, with a fence that counts.
    present: Arc<[AtomicBool]>,
    /// Whether the watchdog should ask the servers now, so that a reported fence is accepted.
    recheck: AtomicBool,
}

#[derive(Default)]
struct OnServer {
    /// The fence with which the server last had our lock, if that is not the lease's own.
    reported: u64,
    /// The reported fence, once it counts.
    accepted: u64,
    /// Kept while the lease is in the server's queue, which drops waiters that do not listen.
    listening: Option<Subscription>,
}

impl Restoring {
    pub(super) fn new(present: Arc<[AtomicBool]>) -> Restoring {
        let servers = present.iter().map(|_| OnServer::default()).collect();
        Restoring { servers: Mutex::new(servers), present, recheck: AtomicBool::new(false) }
    }

    fn servers(&self) -> MutexGuard<'_, Vec<OnServer>> {
        self.servers.locked()
    }
}

impl HeldLock {
    /// Asks whether the lock is still ours. `call` gets the fence that a server is expected to have.
    pub(super) async fn ask(
        &self,
        call: &impl Fn(&dyn Backend, Grant<'_>) -> Response<Ownership>,
    ) -> Ballot<Ownership> {
        let mut ballot = self.ask_once(call).await;
        let restorable = match &self.shared.links[..] {
            // Without a restart, a lock that is gone was taken away.
            [single] => single.restarted_at().0 > self.confirmed.load(Ordering::Acquire),
            // A majority has it, of which some are too young to count without the others.
            quorum => ballot.in_favour().count() >= votes::majority(quorum.len()),
        };
        if ballot.tally.verdict() != Verdict::Yes && restorable && self.held() {
            let restore = self.restore(&mut ballot, self.kept_until_deadline());
            if self.until_ended(restore).await == Some(true) {
                ballot = self.ask_once(call).await;
            }
        }
        ballot
    }

    async fn ask_once(&self, call: &impl Fn(&dyn Backend, Grant<'_>) -> Response<Ownership>) -> Ballot<Ownership> {
        let own = self.fence();
        let (fences, provisional): (Vec<_>, _) = self
            .restoring
            .servers()
            .iter()
            .map(|it| (own.max(it.reported), it.reported > own && it.reported != it.accepted))
            .unzip();
        let each = |server: usize, backend: &dyn Backend| {
            call(backend, Grant { fence: fences.get(server).copied().unwrap_or(own), ..self.grant() })
        };
        let mut ballot =
            Ballot::guard(&self.shared, provisional, || Ballot::each(&self.shared, each, Ownership::is_confirmed));
        if ballot.decide().await == Verdict::Yes {
            self.restoring.servers().iter_mut().zip(fences).for_each(|(server, fence)| server.accepted = fence);
        }
        ballot
    }

    /// How long a server must keep the lock to cover the deadline in force.
    pub(super) fn kept_until_deadline(&self) -> Duration {
        let left = self.deadline().since(self.shared.clock.now());
        votes::kept(self.ttl(), Some(left), self.shared.settings.drift) + self.linger
    }

    /// Restores the lock for `kept` on each server that answers no to this ballot. Returns whether there was one.
    pub(super) async fn restore(&self, ballot: &mut Ballot<Ownership>, kept: Duration) -> bool {
        while ballot.next().await {}
        for (server, present) in self.restoring.present.iter().enumerate() {
            present.store(matches!(&ballot.answers[server], Some(Ok(Ownership::Confirmed))), Ordering::Release);
        }
        let mut restores = Vec::new();
        for (server, answer) in ballot.answers.iter().enumerate() {
            match answer {
                Some(Ok(reply)) if !reply.is_confirmed() => restores.push(self.restore_on(server, *reply, kept)),
                Some(Ok(_)) => self.restoring.servers().get_mut(server).into_iter().for_each(|it| it.listening = None),
                _ => {}
            }
        }
        !join_all(restores).await.is_empty()
    }

    /// On a quorum, a majority has just said that it has the lock, so no rival can have one.
    async fn restore_on(&self, server: usize, reply: Ownership, kept: Duration) {
        let (link, single) = (&self.shared.links[server], self.shared.links.len() == 1);
        if let (Ownership::OtherFence(fence), false) = (reply, single) {
            return self.note_fence(server, fence).await;
        }
        self.holders[server].store(true, Ordering::Release);
        let queued = self.restoring.servers().get_mut(server).is_some_and(|it| {
            (it.reported, it.accepted) = (0, 0);
            it.listening.is_some()
        });
        if !queued {
            // Nobody relies on what a young server had before its restart.
            let young = single || link.vote(self.shared.clock.now()) != Vote::Full;
            let restarted = young && link.restarted_at() > self.since;
            let answer = using(link.reconciliation(), |it| it.restore(self.grant(), kept, restarted)).await;
            let put_back = answer == Ok(true);
            if restarted {
                events::info!(name = %self.name, label = self.label(), fence = self.fence(), server = link.address(), put_back, "a server no longer had a held lock");
            }
            self.restoring.present.get(server).inspect(|present| present.store(put_back, Ordering::Release));
            if put_back || answer.is_err() {
                return;
            }
        }
        if !single {
            self.take_from_rivals(server, kept).await;
        }
    }

    /// Takes the server's lock if it is free, and else joins its queue at the front.
    async fn take_from_rivals(&self, server: usize, kept: Duration) {
        let link = &self.shared.links[server];
        let mut listening = link.subscribe(&self.keys.lock);
        if listening.now() == SubscriptionState::Pending {
            let _ = tokio::time::timeout(link.timeout(), listening.changed()).await;
        }
        let subscribed = matches!(listening.peek(), SubscriptionState::On(_));
        self.restoring.servers()[server].listening = Some(listening);
        let otherwise = if subscribed { IfBusy::Queue(FIRST_TICKET) } else { IfBusy::Return };
        let request = Acquire {
            keys: &self.keys,
            token: &self.token,
            ttl: kept,
            proposal_us: 0,
            label: &self.label,
            if_busy: otherwise,
            new_lease_ttl: None,
            background: true,
        };
        if let Ok(AcquireReply::Granted { fence }) = link.acquire(&request).await {
            self.note_fence(server, fence).await;
        }
    }

    /// The server has our lock with this fence.
    async fn note_fence(&self, server: usize, fence: u64) {
        if fence < self.fence() {
            self.restoring.servers()[server].reported = 0;
            let _ = self.shared.links[server].raise_fence(self.grant(), false).await;
        } else {
            self.report(server, fence);
        }
    }

    /// Reads the reply to the claim of a server that has handed the lock to this lease.
    pub(super) fn note_handoff(&self, server: usize, reply: Ownership) {
        let queued = self.restoring.servers().get(server).is_some_and(|it| it.listening.is_some());
        self.restoring
            .present
            .get(server)
            .inspect(|present| _ = present.fetch_or(reply.is_confirmed(), Ordering::AcqRel));
        if let (true, Ownership::OtherFence(fence)) = (queued, reply) {
            self.report(server, fence);
        }
    }

    fn report(&self, server: usize, fence: u64) {
        if std::mem::replace(&mut self.restoring.servers()[server].reported, fence) != fence {
            self.restoring.recheck.store(true, Ordering::Release);
            self.changed.notify_one();
        }
    }

    /// The servers of a quorum that lack the lock. Until they have it, one restart may leave the lease without a majority.
    pub(crate) fn missing(&self) -> impl Iterator<Item = &Arc<dyn Backend>> {
        let servers = self.shared.links.iter().zip(self.restoring.present.iter());
        servers.filter(|(_, present)| !present.load(Ordering::Acquire)).map(|(link, _)| link)
    }

    /// Whether the watchdog should ask the servers now. True once for each reason.
    pub(crate) fn take_recheck(&self) -> bool {
        self.restoring.recheck.swap(false, Ordering::AcqRel)
    }
}
