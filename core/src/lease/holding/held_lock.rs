//! [`HeldLock`]: passes events to a lease's state machine, and carries out the actions that it returns.

use super::loss_callback::{Callback, RunOn};
use super::machine::{Actions, Custody, End, Event, Free, LeaseState, Validity};
use super::quorum_view::QuorumView;
use crate::backend::{keys::Keys, request::Grant};
use crate::error::{LostReason, TransactionOutcome, report::Reports};
use crate::lease::grant::Granted;
use crate::lease::registry::{Registered, Registry};
use crate::options::{HolderId, HolderIds, LockSettings};
use crate::quorum::per_server::PerServer;
use crate::runtime::owner_thread::{OwnerThread, TaskBodies};
use crate::runtime::wait_group::{WaitGroup, WaitGuard};
use crate::runtime::{Process, clock::Moment, events, sync::Locked};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;
use std::{future::poll_fn, pin::pin, task::Poll};
use tokio::sync::Notify;

/// What a `Lease`, its watchdog and its client share.
pub(crate) struct HeldLock {
    pub client: Arc<Registry<HeldLock>>,
    pub(in crate::lease) id: u64,
    /// The first of the [`HeldLock::names`].
    pub name: String,
    pub(super) keys: Keys,
    pub(super) others: Option<Box<OtherNames>>,
    pub(super) token: Box<str>,
    pub(super) label: Box<str>,
    /// A multi-lock raises it before the holder starts. A forked child can read it.
    pub(super) fence: AtomicU64,
    /// The thread that acquired the lock.
    pub(in crate::lease) owner: OwnerThread,
    pub(crate) task_bodies: TaskBodies,
    pub(super) acquired_at: Moment,
    /// A copy of [`LeaseState::held_until`], or 0, so that checking a lease takes no mutex.
    held_until: AtomicU64,
    pub(super) inner: Mutex<Inner>,
    /// Notified when the lease is no longer held, and when the watchdog must wake earlier.
    pub(super) changed: Notify,
    /// Serializes the extensions of this lock, and the release after them.
    pub(super) sending: tokio::sync::Mutex<()>,
    /// `None` for a single server that has answered every request of the acquire.
    pub(super) quorum: Option<Box<QuorumView>>,
    pub(in crate::lease) callback: Callback,
    pub(super) has_watchdog: AtomicBool,
    /// What became of the latest fenced transaction, for the lease's errors.
    pub last_transaction: Mutex<Option<TransactionOutcome>>,
    /// [`Process::transaction_steps`] at the grant.
    pub(super) transaction_steps: u64,
    /// Whether the lease is that of a job or an election, or may have been before its adoption.
    pub(in crate::lease) forbids_early_release: AtomicBool,
    /// Whether a garbage collector has freed the program's handle.
    pub(in crate::lease) is_collected: AtomicBool,
    /// Set in a lease's first lock once it is released after a claim. It counts the releases that have no result yet.
    pub(in crate::lease) early_releases: OnceLock<WaitGroup>,
}

/// The state machine, and the records that none of its decisions depends on.
pub(super) struct Inner {
    pub state: LeaseState,
    /// When the lease stopped being held.
    stopped_at: Moment,
    /// For each server, whether it may hold our lock, so that the release must reach it.
    pub may_hold: PerServer<bool>,
    /// The request and the block for which the lock is held.
    holders: HolderIds,
    /// Each server's response to the last extension, if that failed.
    pub last_failure: Option<Box<Reports>>,
    pub release_extras: Option<Box<ReleaseExtras>>,
    group: Option<Arc<Group>>,
    /// Counts in [`Group::releases`] until the release of this lock has its verdict.
    pub undecided_release: Option<WaitGuard>,
}

/// What few releases need. It is boxed, so that other leases do not pay for it.
#[derive(Clone, Default)]
pub(super) struct ReleaseExtras {
    /// The exported token that this one has replaced. A failover or a snapshot can bring it back.
    pub adopted_token: Option<Box<str>>,
    /// Where a delayed release stores its token, so that others can end the delay.
    pub record_key: Option<Box<str>>,
}

/// The names of a [`HeldLock`] after the first.
pub(super) struct OtherNames {
    pub names: Vec<(String, Keys)>,
    /// The index of the name whose loss has ended the lease.
    pub first_lost: OnceLock<usize>,
}

/// Locks that were acquired one by one. They are one lease, so the first loss ends all of them and explains it.
struct Group {
    locks: Vec<Weak<HeldLock>>,
    first_loss: OnceLock<Weak<HeldLock>>,
    /// The releases that may still find a loss.
    releases: WaitGroup,
}

impl HeldLock {
    /// Creates the state for a confirmed grant, and adds it to the client. [`HeldLock::start`] also starts the watchdog.
    pub(super) fn register(
        client: &Arc<Registry<HeldLock>>,
        name: &str,
        keys: &Keys,
        other_names: Vec<(String, Keys)>,
        settings: &LockSettings,
        granted: Granted,
    ) -> Arc<HeldLock> {
        let Granted { pending_replies, token, fence, started, deadline, may_hold, present } = granted;
        let now = client.clock.now();
        let state = LeaseState::new(&client.settings, settings, started, deadline, now);
        let quorum = (!present.is_empty() || pending_replies.is_some()).then(|| Box::new(QuorumView::new(present)));
        let pending =
            pending_replies.map(|replies| (replies, quorum.as_ref().map(|it| it.writing.clone().try_lock_owned())));
        let inner = Inner {
            state,
            stopped_at: now,
            may_hold,
            holders: settings.caller.ids.iter().copied().filter(|id| matches!(id, HolderId::Request(_))).collect(),
            last_failure: None,
            release_extras: None,
            group: None,
            undecided_release: None,
        };
        client.counters.record_grants(1 + other_names.len());
        let lock = client.register(|id| HeldLock {
            client: client.clone(),
            id,
            name: name.to_owned(),
            keys: keys.clone(),
            others: (!other_names.is_empty())
                .then(|| Box::new(OtherNames { names: other_names, first_lost: OnceLock::new() })),
            token: token.into(),
            label: settings.label.as_deref().unwrap_or_default().into(),
            fence: AtomicU64::new(fence),
            owner: OwnerThread::current(),
            task_bodies: TaskBodies::default(),
            acquired_at: now,
            held_until: AtomicU64::new(state.validity().deadline.0),
            inner: Mutex::new(inner),
            changed: Notify::new(),
            sending: tokio::sync::Mutex::default(),
            quorum,
            callback: Callback::default(),
            has_watchdog: AtomicBool::new(false),
            last_transaction: Mutex::default(),
            transaction_steps: client.process.transaction_steps.load(Ordering::Relaxed),
            forbids_early_release: AtomicBool::new(false),
            is_collected: AtomicBool::new(false),
            early_releases: OnceLock::new(),
        });
        if let Some((replies, writing)) = pending {
            let lock = lock.clone();
            client.process.spawn_straggler(async move {
                lock.until_ended(replies).await;
                drop(writing);
            });
        }
        lock
    }

    /// Handles an event, and carries out its actions. The caller must carry out `send`, [`Free::Confirmed`] and [`Free::AfterDeath`].
    pub(crate) fn handle(self: &Arc<Self>, event: Event) -> Actions {
        let actions = self.transition(event);
        if actions.free == Some(Free::Background) {
            self.release_in_background();
        }
        // `close` logs its own losses, because there may be thousands. It also reaches every lock of a multi-lock.
        if let Some(reason) = actions.ended.and_then(End::lost_reason).filter(|it| *it != LostReason::Closed)
            && self.is_first_lost()
        {
            self.warn_of_loss(reason);
            let group = self.inner.locked().group.clone();
            group
                .iter()
                .flat_map(|it| &it.locks)
                .filter_map(Weak::upgrade)
                .for_each(|it| _ = it.handle(Event::Lose(reason)));
        }
        // A release does both later, on the runtime, where waking costs no system call.
        if actions.stopped && actions.ended.is_some() {
            self.stop_requests();
            if !matches!(actions.custody, Some(Custody::AsIfHeld)) {
                self.client.unregister(self);
            }
        } else if actions.wake_watchdog {
            self.changed.notify_waiters();
        }
        actions
    }

    /// Changes the state, together with everything that must be true by the time that somebody sees the change.
    fn transition(self: &Arc<Self>, event: Event) -> Actions {
        let (client, mut inner) = (&self.client, self.inner.locked());
        let now = client.clock.now();
        let actions = inner.state.handle(&client.settings, event, now);
        if actions.stopped {
            inner.stopped_at = now;
            client.counters.record_holds(self.name_count(), now.since(self.acquired_at));
        }
        if actions.stopped && actions.ended.is_none() {
            inner.undecided_release = inner.group.as_ref().map(|group| group.releases.enter());
        }
        if let Some(custody) = actions.custody.filter(|_| event != Event::DescriptorsClosed) {
            self.record_custody(custody, &inner.state);
        }
        let end = actions.ended.map(|end| self.count(end, now));
        if let (Some(group), Some(_)) = (&inner.group, actions.ended.and_then(End::lost_reason)) {
            group.first_loss.get_or_init(|| Arc::downgrade(self));
        }
        self.held_until.store(inner.state.held_until().map_or(0, |deadline| deadline.0), Ordering::Release);
        let held = inner.stopped_at.since(self.acquired_at);
        drop(inner);
        if (end.is_some() || actions.stopped) && events::enabled(tracing::Level::DEBUG) {
            self.log_end(end, held);
        }
        actions
    }

    /// Logs for each name how the lease has ended, or else that its release has begun.
    fn log_end(&self, end: Option<&'static str>, held: Duration) {
        for (index, (name, _)) in self.names().enumerate() {
            if let Some(end) = end {
                let lease_id = if index == 0 { self.log_id() } else { format!("{}-{index}", self.log_id()) };
                events::debug!(
                    name,
                    label = self.label(),
                    fence = self.fence(),
                    lease_id,
                    end,
                    held_us = held.as_micros() as u64,
                    "ended"
                );
            } else {
                events::debug!(
                    name,
                    label = self.label(),
                    fence = self.fence(),
                    held_ms = held.as_millis() as u64,
                    "released"
                );
            }
        }
    }

    /// Counts an end, and returns its name.
    fn count(&self, end: End, now: Moment) -> &'static str {
        if matches!(end, End::Lost(reason) if reason != LostReason::Closed) {
            self.client.process.last_loss.store(now.0, Ordering::Relaxed);
        }
        let counters = &self.client.counters;
        let (name, counter) = match end {
            End::Released | End::Exported => ("released", &counters.released),
            End::Abandoned => ("abandoned", &counters.abandoned),
            End::Lost(reason) | End::LostAtRelease(reason) => (reason.name(), counters.lost(reason)),
        };
        counter.add(self.name_count() as u64);
        name
    }

    /// Ends the lease after the program has closed all descriptors. This wakes nobody, because the old runtime is unusable.
    pub(in crate::lease) fn lose_with_runtime(self: &Arc<Self>) {
        if self.transition(Event::DescriptorsClosed).stopped && self.is_first_lost() {
            events::warn!(name = %self.name, label = self.label(), fence = self.fence(), "lease lost: the program has closed all descriptors");
        }
    }

    /// Makes `locks` one lease.
    pub(in crate::lease) fn combine<'a>(locks: impl Iterator<Item = &'a Arc<HeldLock>> + Clone) {
        let group = Arc::new(Group {
            locks: locks.clone().map(Arc::downgrade).collect(),
            first_loss: OnceLock::new(),
            releases: WaitGroup::default(),
        });
        locks.clone().for_each(|lock| lock.inner.locked().group = Some(group.clone()));
        if let Some((lost, reason)) = locks.clone().find_map(|lock| Some((lock, lock.lost_reason()?))) {
            group.first_loss.get_or_init(|| Arc::downgrade(lost));
            locks.for_each(|lock| _ = lock.handle(Event::Lose(reason)));
        }
    }

    /// Waits until the release of no other lock of this lease can find a loss, which would end this one too.
    pub(super) async fn wait_for_other_releases(&self) {
        let group = self.inner.locked().group.clone();
        if let Some(group) = group {
            group.releases.wait().await;
        }
    }

    /// Returns the lock of this lease that was lost first, or else this one.
    pub(super) fn first_lost(self: &Arc<Self>) -> Arc<HeldLock> {
        let first = self.inner.locked().group.as_ref().and_then(|group| group.first_loss.get()?.upgrade());
        first.unwrap_or_else(|| self.clone())
    }

    /// Whether the loss of this lock is the one that is logged for its lease.
    pub(in crate::lease) fn is_first_lost(self: &Arc<Self>) -> bool {
        Arc::ptr_eq(&self.first_lost(), self)
    }

    /// Returns the time until the deadline, or `None` if the lease is not held. If the deadline has passed, this marks it as lost.
    pub(in crate::lease) fn held_for(self: &Arc<Self>) -> Option<Duration> {
        loop {
            let deadline = Some(self.held_until.load(Ordering::Acquire)).filter(|deadline| *deadline != 0)?;
            match Moment(deadline).since(self.client.clock.now()) {
                Duration::ZERO => self.handle(Event::Tick),
                remaining => return Some(remaining),
            };
        }
    }

    pub(crate) fn held(self: &Arc<Self>) -> bool {
        self.held_for().is_some()
    }

    /// Waits until the lease is no longer held.
    pub(crate) async fn ended(self: &Arc<Self>) {
        while self.held() {
            let mut changed = pin!(self.changed.notified());
            // Every poll reads the clock. When a paused process resumes, the caller's timers may fire before the watchdog's.
            poll_fn(|cx| if self.held() { changed.as_mut().poll(cx) } else { Poll::Ready(()) }).await;
        }
    }

    /// Runs `work`. Returns `None` if the lease ends first.
    pub(super) async fn until_ended<T>(self: &Arc<Self>, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.ended() => None,
            result = work => Some(result),
        }
    }

    /// Reads the state. In a forked child, the mutex may be locked forever, and the result is then the default.
    pub(super) fn read<T: Default>(&self, read: impl FnOnce(&LeaseState) -> T) -> T {
        if self.client.process.identity.is_current() {
            return read(&self.inner.locked().state);
        }
        self.inner.try_lock().map(|inner| read(&inner.state)).unwrap_or_default()
    }

    pub(crate) fn lost_reason(self: &Arc<Self>) -> Option<LostReason> {
        let reason_of = |lock: &HeldLock| lock.read(LeaseState::end)?.lost_reason();
        reason_of(self).and_then(|_| reason_of(&self.first_lost()))
    }

    /// Like [`HeldLock::lost_reason`], but without a loss that only the release has found.
    pub(in crate::lease) fn lost_while_held(self: &Arc<Self>) -> Option<LostReason> {
        self.lost_reason().filter(|_| !self.released())
    }

    pub(crate) fn released(&self) -> bool {
        self.read(LeaseState::is_released)
    }

    pub(crate) fn ttl(&self) -> Duration {
        self.read(|state| state.validity().ttl)
    }

    pub(crate) fn validity(&self) -> Validity {
        self.inner.locked().state.validity()
    }

    /// The time until the lock expires, even if the lease has ended. The holder may rely on it only until its deadline.
    pub(crate) fn remaining(&self) -> Duration {
        self.validity().expiry.since(self.client.clock.now())
    }

    pub(crate) fn keys(&self) -> &Keys {
        &self.keys
    }

    pub(crate) fn key(&self) -> &str {
        &self.keys.lock
    }

    pub(crate) fn token(&self) -> &str {
        &self.token
    }

    pub(crate) fn fence(&self) -> u64 {
        self.fence.load(Ordering::Acquire)
    }

    pub(crate) fn grant(&self) -> Grant<'_> {
        Grant { keys: &self.keys, token: &self.token, fence: self.fence(), label: &self.label }
    }

    /// The label as a log field, which is omitted if there is none.
    pub(crate) fn label(&self) -> Option<String> {
        (!self.label.is_empty()).then(|| self.label.to_string())
    }

    /// Identifies the lock in the process. Its name and fence do not, because readers share them, and each client counts its own IDs.
    pub(crate) fn log_id(&self) -> String {
        format!("{}-{}", self.acquired_at.0, self.id)
    }

    pub(crate) fn acquired_at(&self) -> Moment {
        self.acquired_at
    }

    /// A caller that has one of these IDs is the lease's holder.
    pub(crate) fn holders(&self) -> impl Iterator<Item = HolderId> + use<> {
        self.inner.locked().holders.clone().into_iter().chain(self.owner.id()).chain([HolderId::Unknown])
    }

    pub(in crate::lease) fn add_holder(self: &Arc<Self>, id: HolderId) {
        self.inner.locked().holders.push(id);
        self.client.index_holder(id, self);
    }

    /// Runs [`HeldLock::run_callback`] in a task of its own.
    pub(in crate::lease) fn spawn_callback(self: &Arc<Self>) {
        let lock = self.clone();
        self.client.process.spawn(async move { lock.run_callback(lock.client.process).await });
    }

    /// Runs the callback if the lease was lost, and drops it otherwise. For user code, a callback thread of `process` does either.
    pub(in crate::lease) async fn run_callback(self: &Arc<Self>, process: &'static Process) {
        match self.callback.runs_on() {
            None => {}
            Some(RunOn::Executor) => self.callback.run(self.lost_while_held()),
            Some(RunOn::CallbackThread) => {
                let lock = self.clone();
                process.callbacks.run(Box::new(move || lock.callback.run(lock.lost_while_held()))).await;
            }
        }
    }
}

impl Registered for HeldLock {
    fn id(&self) -> u64 {
        self.id
    }

    fn token_and_keys(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.token()).chain(self.all_keys().map(|keys| keys.lock.as_str()))
    }
}
