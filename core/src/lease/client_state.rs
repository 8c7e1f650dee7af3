//! A client's state in one process, and its graceful shutdown: on `close`, at exit, and on a signal.

use super::{held_lock::HeldLock, registry::Registry};
use crate::runtime::{Process, events};
use crate::runtime::{ShutdownCause, ShutdownHook};
use crate::{error::LostReason, options::Caller, quorum::context::Stage};
use futures_util::future::{BoxFuture, join, join_all};
use std::sync::{Arc, atomic::Ordering};
use std::{mem::ManuallyDrop, ops::Deref, time::Duration};

/// Of the leases that are lost when the client closes, this many get a warning of their own.
const MAX_LOSS_WARNINGS: usize = 10;

/// A client's connections, leases and waiters. It dereferences to its `ClientContext`.
pub(crate) type ClientState = Registry<HeldLock>;

impl ShutdownHook for ClientState {
    fn on_shutdown(self: Arc<Self>, cause: ShutdownCause) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            match cause {
                // The program has closed the client, so its connections are gone.
                _ if self.is_closed() => self.abandoned.clone().on_shutdown(cause).await,
                ShutdownCause::Exit => self.close(Duration::ZERO, true).await,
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
        let stage = *self.stage.borrow();
        stage == Stage::Closed
            || self.process.is_terminating()
            || stage == Stage::Draining && self.find_lease(|lock| lock.is_held_by(caller)).is_none()
    }

    pub(super) async fn wait_until_refused(&self, caller: &Caller) {
        let mut stage = self.stage.subscribe();
        while !self.refuses(caller) && stage.changed().await.is_ok() {}
    }

    /// Makes every lock expire just after the process has died. Until then the program runs on and notices nothing: its leases stay held,
    /// and its waits leave their queues but do not return.
    async fn release_after_death(&self, cause: ShutdownCause) {
        self.advance_to(Stage::Draining);
        let held = self.leases_where(HeldLock::held);
        held.iter().for_each(|lock| lock.stop_renewing());
        let releases = held.iter().map(|lock| lock.exit_release()).chain(self.abandoned.take(cause));
        join(join_all(releases.map(|release| release.send(self, cause))), self.wait_idle(usize::MAX)).await;
    }

    /// See [`Client::close`](crate::Client::close). If the program is `exiting`, leases are released rather than lost, except those of
    /// threads that are still running, which stay held.
    pub(crate) async fn close(&self, drain: Duration, exiting: bool) {
        if !drain.is_zero() {
            let _ = tokio::time::timeout(drain, self.wait_idle(0)).await;
        }
        self.advance_to(Stage::Closed);
        // The guard keeps a concurrent `close` from cutting off these releases.
        let guard = self.track_acquire();
        let (ended, abandoned) = if exiting {
            let ended = self.leases_where(|lock| !lock.owner.is_running() && lock.begin_release());
            ended.iter().for_each(|lock| lock.set_release_delay(lock.exit_delay()));
            (ended, self.abandoned.take(ShutdownCause::Exit))
        } else {
            let ended = self.leases_where(|lock| lock.lose_silently(LostReason::Closed));
            ended.iter().take(MAX_LOSS_WARNINGS).for_each(|lock| lock.warn_of_loss(LostReason::Closed));
            if ended.len() > MAX_LOSS_WARNINGS {
                events::warn!(count = ended.len() - MAX_LOSS_WARNINGS, "more leases lost: the client was closed");
            }
            (ended, Vec::new())
        };
        join(self.release_all(ended), join_all(abandoned.into_iter().map(|it| it.send(self, ShutdownCause::Exit))))
            .await;
        drop(guard);
        let still_held = self.leases_where(HeldLock::held).len();
        let flushed = async {
            self.wait_idle(still_held).await;
            join_all(self.backends.iter().map(|backend| backend.flushed())).await;
        };
        // A lease that stays held still needs its connection, and the registration that names its holder.
        let unused = || self.backends.iter().filter(|_| !exiting || still_held == 0);
        let unregistered = join_all(unused().map(|backend| backend.unregister()));
        // The releases and rollbacks in flight get as long as one request may take.
        let timeout = self.backends.iter().map(|backend| backend.timeout()).max().unwrap_or_default();
        let _ = tokio::time::timeout(timeout, join(flushed, unregistered)).await;
        unused().for_each(|backend| backend.close());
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
        client.running_acquires.fetch_add(1, Ordering::AcqRel);
        Self(client)
    }
}

impl<S: Deref<Target = ClientState>> Drop for AcquireGuard<S> {
    fn drop(&mut self) {
        self.0.running_acquires.fetch_sub(1, Ordering::AcqRel);
        if *self.0.stage.borrow() > Stage::Open {
            self.0.work_ended.notify_waiters();
        }
    }
}
