//! What a client has in one process: beside its [`ClientContext`] its leases, and who waits for more.

use crate::error::LostReason;
use crate::lease::abandoned::{Abandoned, Reconnect, Release};
use crate::lease::contenders::Turns;
use crate::lease::held_lock::HeldLock;
use crate::lease::renewal::Doubt;
use crate::lease::wakeups::Wakeups;
use crate::options::Caller;
use crate::quorum::context::{ClientContext, Stage};
use crate::runtime::events;
use crate::runtime::shutdown::{End, ShutdownHook};
use crate::runtime::sync::Locked;
use crate::runtime::{Lasting, Process};
use futures_util::future::{BoxFuture, join, join_all};
use std::collections::BTreeMap;
use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// Of the leases that closing ends, so many get a warning of their own.
const NAMED: usize = 10;

/// See the module.
pub(crate) struct ClientState {
    base: ClientContext,
    /// Whether its leases may be gone before their time.
    pub doubt: Doubt,
    /// Who wants to take which lock now.
    pub turns: Turns,
    /// Who waits for messages of the servers.
    pub wakeups: Arc<Wakeups>,
    leases: Mutex<BTreeMap<u64, Weak<HeldLock>>>,
    lease_gone: Notify,
    /// Leases that nobody refers to any more, and that run out by themselves if the process goes on.
    pub abandoned: Arc<Abandoned>,
    acquiring: AtomicUsize,
    next_lease: AtomicU64,
}

impl Deref for ClientState {
    type Target = ClientContext;

    fn deref(&self) -> &ClientContext {
        &self.base
    }
}

impl Lasting for ClientState {
    fn lasts(&self) -> bool {
        self.base.lasts()
    }
}

impl ShutdownHook for ClientState {
    fn leave(self: Arc<Self>, end: End) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            match end {
                // The program has closed it, so its connections are gone.
                _ if self.is_closed() => self.abandoned.clone().leave(end).await,
                End::Exit => self.close(Duration::ZERO, true).await,
                End::Signal { .. } => self.release_after_death(end).await,
            }
        })
    }

    fn cut_off(&self, now: &'static Process) {
        let leases = self.leases_where(|_| true);
        for lease in &leases {
            lease.cut_off();
        }
        for lease in leases {
            let lease = ManuallyDrop::new(lease);
            now.spawn(async move { lease.call_back(now).await });
        }
    }
}

impl ClientState {
    pub(crate) fn new(base: ClientContext, wakeups: Arc<Wakeups>, reconnect: Reconnect) -> Arc<ClientState> {
        let shared = Arc::new(ClientState {
            base,
            doubt: Doubt::default(),
            turns: Turns::default(),
            wakeups,
            leases: Mutex::default(),
            lease_gone: Notify::new(),
            abandoned: Abandoned::new(reconnect),
            acquiring: AtomicUsize::new(0),
            next_lease: AtomicU64::new(0),
        });
        shared.wakeups.serve(&shared);
        shared
    }

    /// Whether a lock is refused to this caller as the client is closing, or a signal is ending the process.
    pub(crate) fn refuses(&self, caller: &Caller) -> bool {
        let stage = *self.stage.borrow();
        stage == Stage::Closed
            || self.process.is_dying()
            || stage == Stage::Draining && self.lease(|lease| lease.is_of(caller)).is_none()
    }

    /// Ends when it is.
    pub(crate) async fn refusing(&self, caller: &Caller) {
        let mut stage = self.stage.subscribe();
        while !self.refuses(caller) && stage.changed().await.is_ok() {}
    }

    fn leases(&self) -> MutexGuard<'_, BTreeMap<u64, Weak<HeldLock>>> {
        self.leases.locked()
    }

    pub(crate) fn register(&self, make: impl FnOnce(u64) -> Arc<HeldLock>) -> Arc<HeldLock> {
        let id = self.next_lease.fetch_add(1, Ordering::Relaxed);
        let inner = make(id);
        self.leases().insert(id, Arc::downgrade(&inner));
        inner
    }

    pub(crate) fn forget(&self, id: u64) {
        self.leases().remove(&id);
        self.lease_gone.notify_waiters();
    }

    /// A lease of this process.
    pub(crate) fn lease(&self, is: impl Fn(&HeldLock) -> bool) -> Option<Arc<HeldLock>> {
        self.leases_where(is).pop()
    }

    /// All such leases of this process.
    pub(crate) fn leases_where(&self, are: impl Fn(&HeldLock) -> bool) -> Vec<Arc<HeldLock>> {
        // Not in one expression: the last reference to a lease may be dropped here, or `are` may end it, which needs the list.
        let leases: Vec<_> = self.leases().values().filter_map(Weak::upgrade).collect();
        leases.into_iter().filter(|lease| are(lease)).collect()
    }

    /// Ends when no acquire is under way, and at most this many leases are left.
    async fn quiet(&self, leases: usize) {
        loop {
            let gone = self.lease_gone.notified();
            if self.leases().len() <= leases && self.acquiring.load(Ordering::Acquire) == 0 {
                break;
            }
            gone.await;
        }
    }

    /// Makes every lock expire just after the process is dead. The program runs on until then and notices nothing: its leases stay held, and
    /// its waits leave their queues but do not return.
    async fn release_after_death(&self, end: End) {
        self.reach(Stage::Draining);
        let held = self.leases_where(HeldLock::held);
        held.iter().for_each(|hold| hold.stop_renewing());
        let releases = held.iter().map(|hold| Release::of(hold)).chain(self.abandoned.take(end));
        join(join_all(releases.map(|release| release.send(self, end))), self.quiet(usize::MAX)).await;
    }

    /// See [`Client::close`](crate::Client::close). When the program is `ending`, leases are released rather than lost, except those of threads
    /// that are still running: they stay held.
    pub(crate) async fn close(&self, drain: Duration, ending: bool) {
        if !drain.is_zero() {
            let _ = tokio::time::timeout(drain, self.quiet(0)).await;
        }
        self.reach(Stage::Closed);
        // Another call that closes must not cut these releases off.
        let freeing = self.acquiring();
        let release = |lease: &HeldLock| !lease.owner.is_running() && lease.begin_release();
        let left =
            self.leases_where(|lease| if ending { release(lease) } else { lease.lose_silently(LostReason::Closed) });
        let mut abandoned = Vec::new();
        if ending {
            left.iter().for_each(|lease| lease.rest(lease.rest_at_exit()));
            abandoned = self.abandoned.take(End::Exit);
        } else {
            left.iter().take(NAMED).for_each(|lease| lease.warn_of_loss(LostReason::Closed));
            if left.len() > NAMED {
                events::warn!(count = left.len() - NAMED, "more leases lost: the client was closed");
            }
        }
        join(self.free(left), join_all(abandoned.into_iter().map(|release| release.send(self, End::Exit)))).await;
        drop(freeing);
        let staying = self.leases_where(HeldLock::held).len();
        // What is being released or undone now is given the time that one call to a server may take.
        let undone = async {
            self.quiet(staying).await;
            join_all(self.links.iter().map(|link| link.flushed())).await;
        };
        // A lease that stays held still needs its connection, and the registration that names its holder.
        let unused = || self.links.iter().filter(|_| !ending || staying == 0);
        let unregistered = join_all(unused().map(|link| link.unregister()));
        let longest = self.links.iter().map(|link| link.timeout()).max().unwrap_or_default();
        let _ = tokio::time::timeout(longest, join(undone, unregistered)).await;
        unused().for_each(|link| link.close());
    }

    /// Releases leases that have ended. Each has a task of its own: one for thousands would be a long step for whichever thread runs it.
    async fn free(&self, leases: impl IntoIterator<Item = Arc<HeldLock>>) {
        let free = |lease: Arc<HeldLock>| self.process.tasks.start(async move { lease.free().await });
        for freed in leases.into_iter().map(free).collect::<Vec<_>>() {
            freed.await;
        }
    }

    /// Counts an acquire as long as it lives, so that closing can wait for its undoing.
    pub(crate) fn acquiring(&self) -> Acquiring<&ClientState> {
        Acquiring::new(self)
    }
}

/// See [`ClientState::acquiring`].
pub(crate) struct Acquiring<S: Deref<Target = ClientState>>(S);

impl<S: Deref<Target = ClientState>> Acquiring<S> {
    pub(crate) fn new(shared: S) -> Acquiring<S> {
        shared.acquiring.fetch_add(1, Ordering::AcqRel);
        Acquiring(shared)
    }
}

impl<S: Deref<Target = ClientState>> Drop for Acquiring<S> {
    fn drop(&mut self) {
        self.0.acquiring.fetch_sub(1, Ordering::AcqRel);
        if *self.0.stage.borrow() > Stage::Open {
            self.0.lease_gone.notify_waiters();
        }
    }
}

impl Drop for ClientState {
    fn drop(&mut self) {
        // In a forked child nothing of the parent's may be touched; there it is never dropped, only leaked.
        for link in &self.links {
            self.process.spawn(link.unregister());
            link.close();
        }
        if !self.abandoned.is_empty() {
            self.process.register(self.abandoned.clone());
        }
    }
}
