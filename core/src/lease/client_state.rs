//! A client's state in one process, and its graceful shutdown: on `close`, at exit, and on a signal.

use super::closing::left_locks::ExitRelease;
use super::holding::HeldLock;
use super::registry::Registry;
use crate::net::adaptive_timeout::SINGLE_SERVER_TIMEOUT;
use crate::options::{Caller, MAX_DURATION};
use crate::runtime::{Process, events, interrupt::InterruptMark, owner_thread::OwnerThread, sync::Locked};
use crate::runtime::{ShutdownCause, ShutdownHook};
use crate::{error::Error, error::LostReason, quorum::context::Stage};
use futures_util::future::{BoxFuture, join, join_all};
use std::sync::{Arc, atomic::Ordering};
use std::{mem::ManuallyDrop, ops::Deref, time::Duration};

/// Of the leases that are lost when the client closes, this many get a warning of their own.
const MAX_LOSS_WARNINGS: usize = 10;

/// The least time that `close` allows for running calls to end. A cancelled call may need its reply, and then a second request to undo it.
const MIN_TIME_TO_UNDO: Duration = SINGLE_SERVER_TIMEOUT.saturating_mul(2);

/// A client's connections, leases and waiters. It dereferences to its `ClientContext`.
pub(crate) type ClientState = Registry<HeldLock>;

impl ShutdownHook for ClientState {
    fn on_shutdown(self: Arc<Self>, cause: ShutdownCause) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            match cause {
                _ if self.stage() == Stage::Disconnected => self.abandoned.clone().on_shutdown(cause).await,
                ShutdownCause::Exit => self.close_at_exit().await,
                ShutdownCause::Signal { .. } => self.release_after_death(cause).await,
            }
        })
    }

    fn on_descriptors_closed(&self, new_process: &'static Process) {
        let locks = self.leases_where(|_| true);
        for lock in &locks {
            lock.lose_with_runtime();
        }
        for lock in locks.into_iter().map(ManuallyDrop::new) {
            new_process.spawn(async move { lock.run_callback(new_process).await });
        }
    }
}

impl ClientState {
    /// Whether this caller may not acquire locks, because the client is closing or a signal is ending the process.
    pub(crate) fn refuses(&self, caller: &Caller) -> bool {
        let stage = self.stage();
        let is_holder = || caller.is_holder || self.has_lease_of(caller);
        stage >= Stage::Closed || self.process.is_terminating() || stage == Stage::Draining && !is_holder()
    }

    /// Whether `caller` counts as a lease's holder during a drain. That may admit too much, which is harmless.
    fn has_lease_of(&self, caller: &Caller) -> bool {
        let (thread, mut holders) = (OwnerThread::current(), self.holders.locked());
        for lock in self.leases_from(holders.next_lease) {
            lock.add_to(&mut holders);
            holders.next_lease = lock.id + 1;
        }
        holders.of(caller, &thread).any(|lock| lock.id < caller.first_new_lease && lock.held())
    }

    /// Waits until the shutdown refuses `caller`, or an interrupt after `since` cancels its call. Returns the error to report.
    pub(super) async fn wait_until_stopped(&self, caller: &Caller, since: &InterruptMark) -> Error {
        let stop = || self.refuses(caller).then(|| self.refusal()).or_else(|| self.interrupts.since(since));
        self.interrupts.wait_for(stop).await
    }

    /// Makes every lock expire just after the process has died. Until then the program runs on and notices nothing: its leases stay held,
    /// and its waits leave their queues but do not return.
    async fn release_after_death(&self, cause: ShutdownCause) {
        self.advance_to(Stage::Draining);
        let held = self.leases_where(|lock| lock.held() && !lock.is_left_to_expire());
        held.iter().for_each(|lock| lock.stop_renewing());
        let releases = held.iter().map(|lock| lock.exit_release()).chain(self.abandoned.take(cause));
        join(join_all(releases.map(|release| release.send(self, cause))), self.wait_idle(usize::MAX)).await;
    }

    /// See [`Client::close`](crate::Client::close). `caller` waits for this, so it is not working under its bare leases.
    pub(crate) async fn close(self: &Arc<Self>, drain: Duration, caller: &OwnerThread) {
        if !drain.is_zero() {
            let _ = tokio::time::timeout(drain.min(MAX_DURATION), self.wait_idle(0)).await;
        }
        self.advance_to(Stage::Closed);
        let to_release =
            self.leases_where(|lock| !lock.is_in_use_beside(caller) && lock.lose_silently(LostReason::Closed));
        let in_use = self.leases_where(HeldLock::leave_to_holder);
        let lost = in_use.iter().chain(&to_release);
        lost.clone().take(MAX_LOSS_WARNINGS).for_each(|lock| lock.warn_of_loss(LostReason::Closed));
        if let count @ 1.. = lost.count().saturating_sub(MAX_LOSS_WARNINGS) {
            events::warn!(count, "more leases lost: the client was closed");
        }
        self.release_and_disconnect(to_release, Vec::new()).await;
        if !in_use.is_empty() {
            let client = self.clone();
            self.process.spawn(async move {
                client.abandoned.wait_for_holders().await;
                client.release_and_disconnect(Vec::new(), Vec::new()).await;
            });
        }
    }

    /// See [`bridge::begin_drain`](crate::bridge::begin_drain).
    pub(crate) fn begin_drain(self: Arc<Self>, drain: Duration, own: &[&Arc<HeldLock>], is_interrupted: bool) -> bool {
        // The drain starts first, so that no lease is granted to this thread after the check.
        self.advance_to(Stage::Draining);
        let caller = OwnerThread::current();
        let of_thread = self.leases_where(|lock| lock.owner.is(&caller));
        let own = own.iter().copied().filter(|lock| Arc::ptr_eq(&lock.client, &self));
        own.clone().chain(&of_thread).for_each(|lock| lock.mark_in_use());
        let frozen = own.chain(of_thread.iter().filter(|_| is_interrupted)).filter(|lock| lock.held());
        let frozen: Vec<_> = frozen.map(|lock| lock.id).collect();
        if !frozen.is_empty() {
            self.closers_leases.locked().extend(&frozen);
            self.process.spawn(async move { self.close(drain, &caller).await });
        }
        !frozen.is_empty()
    }

    /// See [`bridge::wait_for_other_holders`](crate::bridge::wait_for_other_holders).
    pub(crate) async fn wait_for_other_holders(&self) {
        loop {
            let (work_ended, own) = (self.work_ended.notified(), self.closers_leases.locked().clone());
            if own.is_empty() || self.find_lease(|lock| !own.contains(&lock.id) && lock.held()).is_none() {
                return;
            }
            work_ended.await;
        }
    }

    /// Closes the client because the program is exiting. Leases are released rather than lost, except those of threads that are still
    /// running, which stay held.
    pub(crate) async fn close_at_exit(&self) {
        self.advance_to(Stage::Closed);
        let ended =
            self.leases_where(|lock| !lock.owner.is_running() && !lock.is_left_to_expire() && lock.begin_release());
        ended.iter().for_each(|lock| lock.set_release_delay(lock.exit_delay()));
        self.release_and_disconnect(ended, self.abandoned.take(ShutdownCause::Exit)).await;
    }

    /// Sends these releases, waits for the requests in flight, and closes the connections unless a lock still needs them.
    async fn release_and_disconnect(&self, ended: Vec<Arc<HeldLock>>, abandoned: Vec<ExitRelease>) {
        // The guard keeps a concurrent `close` from cutting off these releases.
        let guard = self.track_acquire();
        join(self.release_all(ended), join_all(abandoned.into_iter().map(|it| it.send(self, ShutdownCause::Exit))))
            .await;
        drop(guard);
        let still_held = self.leases_where(HeldLock::held).len();
        // Background requests are already on their way, so they get only as long as a healthy server takes.
        let timeout = self.backends.iter().map(|backend| backend.timeout()).max().unwrap_or_default();
        let flushed = async {
            let _ = tokio::time::timeout(timeout.max(MIN_TIME_TO_UNDO), self.wait_idle(still_held)).await;
            let _ = tokio::time::timeout(timeout, join_all(self.backends.iter().map(|it| it.flushed()))).await;
        };
        // A lock that stays taken still needs its connection, and the registration that names its holder.
        let disconnects = still_held == 0 && !self.abandoned.awaits_holder();
        let unused = || self.backends.iter().filter(|_| disconnects);
        let unregistered = join_all(unused().map(|backend| backend.unregister()));
        let _ = join(flushed, tokio::time::timeout(timeout, unregistered)).await;
        if disconnects {
            self.advance_to(Stage::Disconnected);
            self.backends.iter().for_each(|backend| backend.close());
        }
    }

    /// Releases leases that have ended. Each gets its own task, because one task for thousands would block its thread for too long.
    async fn release_all(&self, locks: Vec<Arc<HeldLock>>) {
        let start = |lock: Arc<HeldLock>| self.process.executor.spawn(async move { lock.release().await });
        for task in locks.into_iter().map(start).collect::<Vec<_>>() {
            task.await;
        }
    }

    pub(crate) fn track_acquire(&self) -> AcquireGuard<&ClientState> {
        AcquireGuard::new(self)
    }
}

/// Counts an acquire as running until it is dropped, so that `close` can wait for its rollback.
pub(crate) struct AcquireGuard<S: Deref<Target = ClientState>>(S);

impl<S: Deref<Target = ClientState>> AcquireGuard<S> {
    pub(crate) fn new(client: S) -> Self {
        client.running_acquires.fetch_add(1, Ordering::SeqCst);
        Self(client)
    }
}

impl<S: Deref<Target = ClientState>> Drop for AcquireGuard<S> {
    fn drop(&mut self) {
        self.0.running_acquires.fetch_sub(1, Ordering::SeqCst);
        if self.0.stage() > Stage::Open {
            self.0.work_ended.notify_waiters();
        }
    }
}
