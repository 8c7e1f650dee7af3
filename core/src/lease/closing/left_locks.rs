//! Leases that have ended without a release: the program dropped them, or closed the client while their work was running. They expire with
//! their TTL, unless the process ends first and releases them. A lease that C's finalizer function has left to expire is not kept here.
//!
//! Only the data for that release is kept, so a client that is dropped too can close its connections. The exit then reconnects.

use crate::backend::{keys::Keys, request::Release};
use crate::quorum::{ballot::Ballot, context::ClientContext};
use crate::runtime::{Process, owner_thread::OwnerThread, sync::Locked};
use crate::runtime::{ShutdownCause, ShutdownHook};
use futures_util::future::BoxFuture;
use std::sync::{Arc, Mutex};
use std::{collections::BTreeMap, time::Duration};
use tokio::sync::{Notify, Semaphore};

/// Limits how many dropped clients reconnect concurrently, because there may be more of them than a server accepts.
static RECONNECTING: Semaphore = Semaphore::const_new(8);

/// What the end of the process needs to release a lock without its lease.
pub(in crate::lease) struct ExitRelease {
    pub keys: Keys,
    pub token: String,
    /// How long the lock stays taken after the process has ended.
    pub delay: Duration,
    pub owner: OwnerThread,
    /// Whether the holder may still release the lock, which needs the client's connections.
    pub awaits_holder: bool,
}

impl ExitRelease {
    /// Sends the release to all servers once, and waits for their replies.
    pub(in crate::lease) async fn send(self, context: &ClientContext, cause: ShutdownCause) {
        let until_dead = match cause {
            ShutdownCause::Exit => Duration::ZERO,
            ShutdownCause::Signal { dead_by } => dead_by.since(context.clock.now()),
        };
        let release = Release { keys: &self.keys, token: self.token.as_bytes(), delay: self.delay + until_dead };
        let mut ballot = Ballot::send(context, |backend| backend.release(release, None), |_| true);
        while ballot.next().await {}
    }
}

/// Sends releases through a temporary client with the same servers and options.
type Reconnect = Box<dyn Fn(Vec<ExitRelease>, ShutdownCause) -> BoxFuture<'static, ()> + Send + Sync>;

/// The abandoned leases of one client. It outlives the client until they have expired.
pub(in crate::lease) struct Abandoned {
    leases: Mutex<BTreeMap<u64, ExitRelease>>,
    removed: Notify,
    reconnect_and_send: Reconnect,
}

impl Abandoned {
    pub(in crate::lease) fn new(reconnect_and_send: Reconnect) -> Abandoned {
        Abandoned { leases: Mutex::default(), removed: Notify::new(), reconnect_and_send }
    }

    pub(in crate::lease) fn is_empty(&self) -> bool {
        self.leases.locked().is_empty()
    }

    /// Remembers a lease for the `remaining` time of its validity.
    pub(in crate::lease) fn insert(
        self: Arc<Self>,
        id: u64,
        lease: ExitRelease,
        remaining: Duration,
        process: &'static Process,
    ) {
        self.leases.locked().insert(id, lease);
        process.spawn(async move {
            tokio::time::sleep(remaining).await;
            self.remove(id);
        });
    }

    pub(in crate::lease) fn remove(&self, id: u64) {
        self.leases.locked().remove(&id);
        self.removed.notify_waiters();
    }

    pub(in crate::lease) fn awaits_holder(&self) -> bool {
        self.leases.locked().values().any(|lease| lease.awaits_holder)
    }

    /// Waits until every lock that its holder may still release is released or has expired.
    pub(in crate::lease) async fn wait_for_holders(&self) {
        loop {
            let removed = self.removed.notified();
            if !self.awaits_holder() {
                return;
            }
            removed.await;
        }
    }

    /// Removes and returns the leases that a shutdown with this `cause` releases. A normal exit skips those whose thread is still running.
    pub(in crate::lease) fn take(&self, cause: ShutdownCause) -> Vec<ExitRelease> {
        let mut leases = self.leases.locked();
        let stays =
            |(_, release): &(u64, ExitRelease)| matches!(cause, ShutdownCause::Exit) && release.owner.is_running();
        let (staying, due): (BTreeMap<_, _>, _) = std::mem::take(&mut *leases).into_iter().partition(stays);
        *leases = staying;
        due.into_values().collect()
    }
}

/// This hook is registered only when the client is dropped. Until then, the client's own hook covers these leases.
impl ShutdownHook for Abandoned {
    fn on_shutdown(self: Arc<Self>, cause: ShutdownCause) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let releases = self.take(cause);
            if !releases.is_empty() {
                let _permit = RECONNECTING.acquire().await;
                (self.reconnect_and_send)(releases, cause).await;
            }
        })
    }

    fn on_descriptors_closed(&self, _: &'static Process) {}
}
