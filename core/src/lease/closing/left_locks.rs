//! The locks that stay taken although their leases have ended. One timer for each client forgets them when they expire.
//!
//! They are those that the exit may release. Only the data for that release is kept, so a client that is dropped can close its connections;
//! the exit then reconnects.

use crate::backend::{keys::Keys, request::Release};
use crate::lease::holding::machine::ReleaseDelay;
use crate::quorum::{ballot::Ballot, context::ClientContext};
use crate::runtime::clock::{Clock, Moment};
use crate::runtime::owner_thread::{OwnerThread, TaskBodies};
use crate::runtime::{PerProcess, Process, ProcessLocal, ShutdownCause, ShutdownHook, sync::Locked};
use futures_util::future::{BoxFuture, join_all};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};

/// Limits how many dropped clients reconnect concurrently, because there may be more of them than a server accepts.
struct Reconnecting(Semaphore);

static RECONNECTING: PerProcess<Reconnecting> = PerProcess::new();

impl ProcessLocal for Reconnecting {}

impl Default for Reconnecting {
    fn default() -> Reconnecting {
        Reconnecting(Semaphore::new(8))
    }
}

/// What the end of the process needs to release a lock without its lease.
pub(in crate::lease) struct ExitRelease {
    /// The keys of each name.
    pub keys: Vec<Keys>,
    pub token: Box<str>,
    /// How long the lock stays taken after the process has ended.
    pub delay: ReleaseDelay,
    pub owner: OwnerThread,
    pub task_bodies: TaskBodies,
}

impl ExitRelease {
    /// Sends the release to all servers once, and waits for their replies.
    pub(in crate::lease) async fn send(self, context: &ClientContext, cause: ShutdownCause) {
        let now = context.clock.now();
        let until_dead = match cause {
            ShutdownCause::Exit => Duration::ZERO,
            ShutdownCause::Signal { dead_by } => dead_by.since(now),
        };
        let (token, delay) = (self.token.as_bytes(), self.delay.at(now) + until_dead);
        let release = |keys| async move {
            let mut ballot =
                Ballot::send(context, |backend| backend.release(Release { keys, token, delay }, None), |_| true);
            while ballot.next().await {}
        };
        join_all(self.keys.iter().map(release)).await;
    }
}

/// Sends releases through a temporary client with the same servers and options.
type Reconnect = Box<dyn Fn(Vec<ExitRelease>, ShutdownCause) -> BoxFuture<'static, ()> + Send + Sync>;

pub(in crate::lease) struct LeftLock {
    pub until: Moment,
    pub at_exit: Option<Box<ExitRelease>>,
    /// The client, if it must stay connected for the lock's release. Its drop reads the table, so the table must not be locked then.
    pub connections: Option<Arc<dyn Send + Sync>>,
}

/// The left locks of one client. It outlives the client until they have expired.
pub(crate) struct LeftLocks {
    table: Mutex<Table>,
    changed: Notify,
    reconnect_and_send: Reconnect,
}

#[derive(Default)]
struct Table {
    by_token: BTreeMap<Arc<str>, LeftLock>,
    by_expiry: BTreeSet<(Moment, Arc<str>)>,
    has_timer: bool,
}

impl Table {
    fn remove(&mut self, token: &str) -> Option<LeftLock> {
        let (token, lock) = self.by_token.remove_entry(token)?;
        self.by_expiry.remove(&(lock.until, token));
        Some(lock)
    }
}

impl LeftLocks {
    pub(in crate::lease) fn new(reconnect_and_send: Reconnect) -> LeftLocks {
        LeftLocks { table: Mutex::default(), changed: Notify::new(), reconnect_and_send }
    }

    /// Adds or replaces the lock of `token`.
    pub(in crate::lease) fn insert(self: &Arc<Self>, client: &ClientContext, token: &str, lock: LeftLock) {
        let (token, mut table) = (Arc::<str>::from(token), self.table.locked());
        let _replaced = table.remove(&token);
        table.by_expiry.insert((lock.until, token.clone()));
        table.by_token.insert(token, lock);
        if !std::mem::replace(&mut table.has_timer, true) {
            client.process.spawn(self.clone().forget_expired(client.clock.clone()));
        }
        drop(table);
        self.changed.notify_waiters();
    }

    /// Runs until the table is empty.
    async fn forget_expired(self: Arc<Self>, clock: Arc<dyn Clock>) {
        loop {
            let changed = self.changed.notified();
            let first = {
                let mut table = self.table.locked();
                table.has_timer = !table.by_expiry.is_empty();
                table.by_expiry.first().cloned()
            };
            match first.map(|(until, token)| (until.since(clock.now()), token)) {
                None => return,
                Some((Duration::ZERO, token)) => self.remove(&token),
                Some((remaining, _)) => _ = tokio::time::timeout(remaining, changed).await,
            }
        }
    }

    pub(crate) fn remove(&self, token: &str) {
        let _removed = self.table.locked().remove(token);
        self.changed.notify_waiters();
    }

    pub(in crate::lease) fn contains(&self, token: &str) -> bool {
        self.table.locked().by_token.contains_key(token)
    }

    pub(in crate::lease) fn cancel_exit_release(&self, token: &str) {
        if let Some(lock) = self.table.locked().by_token.get_mut(token) {
            lock.at_exit = None;
        }
    }

    /// Keeps `client` connected until the lock of `token` is released or has expired.
    pub(in crate::lease) fn keep_connected(&self, token: &str, client: Arc<dyn Send + Sync>) {
        if let Some(lock) = self.table.locked().by_token.get_mut(token).filter(|lock| lock.at_exit.is_some()) {
            lock.connections = Some(client);
        }
    }

    pub(in crate::lease) fn awaits_exit(&self) -> bool {
        self.table.locked().by_token.values().any(|lock| lock.at_exit.is_some())
    }

    pub(super) fn awaits_holder(&self) -> bool {
        self.table.locked().by_token.values().any(|lock| lock.connections.is_some())
    }

    /// Waits until every lock that its holder may still release is released or has expired.
    pub(super) async fn wait_for_holders(&self) {
        loop {
            let changed = self.changed.notified();
            if !self.awaits_holder() {
                return;
            }
            changed.await;
        }
    }

    /// Removes and returns the releases of a shutdown with this `cause`. A normal exit skips those whose thread or task still works.
    pub(super) fn take(&self, cause: ShutdownCause) -> Vec<ExitRelease> {
        let works = |it: &ExitRelease| it.owner.is_running() || it.task_bodies.any_open();
        let is_due = |it: &mut Box<ExitRelease>| !(matches!(cause, ShutdownCause::Exit) && works(it));
        let take = |lock: &mut LeftLock| Some((*lock.at_exit.take_if(is_due)?, lock.connections.take()));
        let due: Vec<_> = self.table.locked().by_token.values_mut().filter_map(take).collect();
        due.into_iter().map(|(release, _)| release).collect()
    }
}

/// This hook is registered only when the client is dropped. Until then, the client's own hook covers these locks.
impl ShutdownHook for LeftLocks {
    fn on_shutdown(self: Arc<Self>, cause: ShutdownCause) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let releases = self.take(cause);
            if !releases.is_empty() {
                let _permit = RECONNECTING.get_or_default().0.acquire().await;
                (self.reconnect_and_send)(releases, cause).await;
            }
        })
    }

    fn on_descriptors_closed(&self, _: &'static Process) {}
}
