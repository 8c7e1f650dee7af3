//! Drains and closes a client.

use super::left_locks::ExitRelease;
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::lease::holding::HeldLock;
use crate::lease::holding::machine::{End, Event};
use crate::net::adaptive_timeout::SINGLE_SERVER_TIMEOUT;
use crate::options::MAX_DURATION;
use crate::runtime::{ShutdownCause, events, owner_thread::OwnerThread, sync::Locked};
use crate::{error::LostReason, quorum::context::Stage};
use futures_util::future::{join, join_all};
use std::{sync::Arc, time::Duration};

/// Of the leases that are lost when the client closes, this many get a warning of their own.
const MAX_LOSS_WARNINGS: usize = 10;

/// The least time that `close` allows for running calls to end. A cancelled call may need its reply, and then a second request to undo it.
const MIN_TIME_TO_UNDO: Duration = SINGLE_SERVER_TIMEOUT.saturating_mul(2);

impl ClientState {
    /// Starts the shutdown, and returns the rest of it, which must run to completion. See [`Client::close`](crate::Client::close).
    pub(in crate::lease) fn close(self: Arc<Self>, drain: Duration) -> impl Future<Output = ()> {
        self.advance_to(if drain.is_zero() { Stage::Closed } else { Stage::Draining });
        async move {
            if !drain.is_zero() {
                let _ = tokio::time::timeout(drain.min(MAX_DURATION), self.wait_idle(0)).await;
            }
            self.advance_to(Stage::Closed);
            self.end_leases();
            self.release_and_disconnect(Vec::new(), Vec::new()).await;
            if self.stage() < Stage::Disconnected {
                self.process.spawn(async move {
                    self.left_locks.wait_for_holders().await;
                    self.completions.wait().await;
                    self.release_and_disconnect(Vec::new(), Vec::new()).await;
                });
            }
        }
    }

    /// Reports every lease as lost. Their holders, the exit or the TTL free the locks.
    fn end_leases(&self) {
        let mut lost = 0;
        for lock in self.leases_from(0) {
            if lock.handle(Event::Close).ended == Some(End::Lost(LostReason::Closed)) && lock.is_first_lost() {
                lost += 1;
                if lost <= MAX_LOSS_WARNINGS {
                    lock.warn_of_loss(LostReason::Closed);
                }
            }
        }
        if lost > MAX_LOSS_WARNINGS {
            events::warn!(count = (lost - MAX_LOSS_WARNINGS), "more leases lost: the client was closed");
        }
    }

    /// See [`bridge::begin_drain`](crate::bridge::begin_drain).
    pub(crate) fn begin_drain(self: Arc<Self>, drain: Duration, own: &[&Arc<HeldLock>], is_interrupted: bool) -> bool {
        // The drain starts first, so that no lease is granted to this thread after the check.
        let caller = OwnerThread::current().id();
        let close = self.clone().close(drain);
        let of_thread = self.leases_where(|lock| lock.owner.is(caller));
        let own = own.iter().copied().filter(|lock| Arc::ptr_eq(&lock.client, &self));
        let delays_drain = |lock: &&Arc<HeldLock>| {
            lock.is_in_transaction() || !lock.released() && !self.leases_with(lock.token(), 1).is_empty()
        };
        let frozen = own.chain(of_thread.iter().filter(|_| is_interrupted)).filter(delays_drain);
        let frozen: Vec<_> = frozen.map(|lock| lock.id).collect();
        if !frozen.is_empty() {
            self.drain.locked().closers_leases.extend(&frozen);
            self.process.spawn(close);
        }
        !frozen.is_empty()
    }

    /// See [`bridge::wait_for_other_holders`](crate::bridge::wait_for_other_holders).
    pub(crate) async fn wait_for_other_holders(&self) {
        if !self.drain.locked().closers_leases.is_empty() {
            self.wait_for_drain_beside(|lock| self.drain.locked().closers_leases.contains(&lock.id)).await;
        }
    }

    /// See [`bridge::wait_for_drain`](crate::bridge::wait_for_drain).
    pub(crate) async fn wait_for_drain(&self, enclosing: &[&Lease]) {
        self.wait_for_drain_beside(|lock| enclosing.iter().any(|lease| lease.locks().any(|it| Arc::ptr_eq(it, lock))))
            .await;
    }

    /// Waits until no drain is running, or it waits only for leases that the caller cannot release meanwhile.
    async fn wait_for_drain_beside(&self, is_own: impl Fn(&Arc<HeldLock>) -> bool) {
        loop {
            let work_ended = self.work_ended.notified();
            if self.stage() != Stage::Draining || !self.any_lease(|lock| !is_own(lock)) && self.any_lease(&is_own) {
                return;
            }
            work_ended.await;
        }
    }

    /// Sends these releases, waits for the requests in flight, and closes the connections unless a lock still needs them.
    pub(super) async fn release_and_disconnect(&self, ended: Vec<Arc<HeldLock>>, left: Vec<ExitRelease>) {
        // Only a drain waits for a transaction that needs its lock no longer.
        self.leases_in_transaction().iter().for_each(|lock| self.end_transaction(lock));
        // The guard keeps a concurrent `close` from cutting off these releases.
        let guard = self.track_acquire();
        join(self.release_all(ended), join_all(left.into_iter().map(|it| it.send(self, ShutdownCause::Exit)))).await;
        drop(guard);
        let still_held = self.leases_where(HeldLock::held).len();
        // Background requests are already on their way, so they get only as long as a healthy server takes.
        let timeout = self.backends.iter().map(|backend| backend.connection().timeout()).max().unwrap_or_default();
        let flushed = async {
            let _ = tokio::time::timeout(timeout.max(MIN_TIME_TO_UNDO), self.wait_idle(still_held)).await;
            let _ = tokio::time::timeout(
                timeout,
                join_all(self.backends.iter().map(|it| it.connection().traffic().background.wait())),
            )
            .await;
        };
        // A lock that stays taken still needs its connection, and the registration that names its holder.
        let disconnects = still_held == 0 && !self.left_locks.awaits_holder() && self.completions.count() == 0;
        let unused = || self.backends.iter().filter(|_| disconnects);
        let unregistered = join_all(unused().map(|backend| backend.connection().unregister()));
        let _ = join(flushed, tokio::time::timeout(timeout, unregistered)).await;
        if disconnects {
            self.advance_to(Stage::Disconnected);
            self.backends.iter().for_each(|backend| backend.connection().close());
        }
    }

    /// Releases leases that have ended. Each gets its own task, because one task for thousands would block its thread for too long.
    async fn release_all(&self, locks: Vec<Arc<HeldLock>>) {
        let start = |lock: Arc<HeldLock>| self.process.executor.spawn(async move { lock.release().await });
        for task in locks.into_iter().map(start).collect::<Vec<_>>() {
            task.await;
        }
    }
}
