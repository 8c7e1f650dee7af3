//! The local state of a held lock, and its deadline.
//!
//! Only the local clock decides: once the deadline has passed, the lease is lost, whatever the servers reply or fail to reply. The state
//! changes exactly once, from held to released, exported, abandoned or lost.

use super::expiry_cause::LastFailure;
use super::loss_callback::{Callback, RunOn};
use super::quorum_view::QuorumView;
use crate::backend::{keys::Keys, request::Grant};
use crate::error::{Error, ErrorKind, LostReason, Result};
use crate::lease::closing::holders::Holders;
use crate::lease::closing::left_locks::ExitRelease;
use crate::lease::grant::Granted;
use crate::lease::registry::Registry;
use crate::options::LockSettings;
use crate::quorum::{context::Stage, per_server::PerServer, votes};
use crate::runtime::{Process, clock::Moment, events, owner_thread::OwnerThread, sync::Locked};
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{future::poll_fn, pin::pin, task::Poll};
use tokio::sync::{Mutex, Notify};

/// The longest time that a handoff notification is expected to be delayed.
const MAX_NOTIFICATION_DELAY: Duration = Duration::from_secs(30);

// The values of `HeldLock::state`. Positive values are the numbers of `LostReason`.
const HELD: i32 = 0;
const RELEASED: i32 = -1;
const ABANDONED: i32 = -2;
/// The lock stays taken, and whoever knows its token is responsible for it.
pub(super) const EXPORTED: i32 = -3;

/// The state that a `Lease`, its watchdog and its client share.
pub(crate) struct HeldLock {
    pub client: Arc<Registry<HeldLock>>,
    pub(in crate::lease) id: u64,
    pub name: String,
    pub(super) keys: Keys,
    pub(super) token: String,
    /// The exported token that this one has replaced. A failover or a snapshot can bring it back.
    pub adopted_token: OnceLock<String>,
    pub(super) fence: AtomicU64,
    pub(super) label: String,
    /// For each server, whether it may hold our lock, so that the release must reach it.
    pub(super) may_hold: PerServer<AtomicBool>,
    pub(super) quorum: QuorumView,
    renew: AtomicBool,
    /// An extension may change the TTL, which then applies to renewals too.
    pub(super) ttl_ms: AtomicU64,
    /// How long the servers keep the lock beyond its TTL if the lease is lost.
    pub(super) lock_delay: Duration,
    /// How long the lock stays taken after its release.
    release_delay_ms: AtomicU64,
    /// Where a delayed release stores its token, so that others can end the delay.
    pub release_record_key: OnceLock<String>,
    /// A [`Moment`].
    pub(super) deadline: AtomicU64,
    /// The [`Moment`] at which the TTL ends. It is later than `deadline` only if the TTL outlasts a quorum's restart guard.
    pub(super) expiry: AtomicU64,
    /// Whether the program has released or abandoned a lease that was lost before its expiry.
    pub(super) given_up: AtomicBool,
    /// The [`Moment`] at which the last request that a majority confirmed was sent.
    pub(super) confirmed_at: AtomicU64,
    /// The latest [`Moment`] until which a server was asked to keep the lock. A shorter TTL does not shorten that.
    pub(super) kept_until: AtomicU64,
    max_hold_end: OnceLock<Moment>,
    /// The code block for which the lock is held, or 0.
    block: AtomicU64,
    /// Whether a block, a function or a second thread has started work under the lease.
    in_use: AtomicBool,
    /// Whether closing the client has left the lock on the servers, for its holder to release.
    left_to_holder: AtomicBool,
    /// Whether the program wants the lock to stay until its TTL expires, even if the process ends.
    left_to_expire: AtomicBool,
    /// How many of the program's futures are waiting for the lease's loss.
    pub(in crate::lease) loss_watchers: AtomicUsize,
    /// The request for which the lock was acquired, or 0 if that is unknown.
    request: usize,
    /// The thread that acquired the lock.
    pub(in crate::lease) owner: OwnerThread,
    pub(super) acquired_at: Moment,
    state: AtomicI32,
    /// Whether the expiry on the servers may not match `deadline`: the last extension is unconfirmed, or the lock is not claimed yet.
    pub(super) expiry_unknown: AtomicBool,
    pub(super) last_failure: LastFailure,
    pub on_end: Notify,
    /// Notified when the deadline or the watchdog's schedule changes.
    pub(in crate::lease) wake_watchdog: Notify,
    /// Locked while requests of the acquire are still in flight, because a release must not overtake them. `None` if there were none.
    pub(super) pending_acquire: Option<Arc<Mutex<()>>>,
    /// Serializes the extensions of this lock, and the release after them.
    pub(super) sending: Arc<Mutex<()>>,
    pub(in crate::lease) callback: Callback,
}

impl HeldLock {
    /// Creates the state for a confirmed grant, and adds it to the client. [`HeldLock::start`] also starts the watchdog.
    pub(in crate::lease) fn register(
        client: &Arc<Registry<HeldLock>>,
        name: &str,
        keys: &Keys,
        settings: &LockSettings,
        granted: Granted,
    ) -> Arc<HeldLock> {
        let max_hold_end = settings.max_hold.map(|max_hold| granted.started + max_hold);
        let full_deadline = granted.started + votes::validity(settings.ttl, client.settings.drift);
        let expiry = earlier(granted.deadline, max_hold_end);
        let lock = client.register(&keys.lock, |id| HeldLock {
            client: client.clone(),
            id,
            name: name.to_owned(),
            keys: keys.clone(),
            token: granted.token,
            adopted_token: OnceLock::new(),
            fence: AtomicU64::new(granted.fence),
            label: settings.label.clone().unwrap_or_default(),
            may_hold: granted.may_hold.into_iter().map(AtomicBool::new).collect(),
            quorum: QuorumView::new(granted.present),
            renew: AtomicBool::new(settings.renew),
            ttl_ms: AtomicU64::new(settings.ttl.as_millis() as u64),
            lock_delay: settings.lock_delay,
            release_delay_ms: AtomicU64::new(0),
            release_record_key: OnceLock::new(),
            deadline: AtomicU64::new(expiry.min(granted.started + settings.validity(&client.settings)).0),
            expiry: AtomicU64::new(expiry.0),
            given_up: AtomicBool::new(false),
            confirmed_at: AtomicU64::new(granted.started.0),
            max_hold_end: max_hold_end.map_or_else(OnceLock::new, OnceLock::from),
            kept_until: AtomicU64::new((granted.started + settings.ttl + settings.lock_delay).0),
            block: AtomicU64::new(0),
            in_use: AtomicBool::new(false),
            left_to_holder: AtomicBool::new(false),
            left_to_expire: AtomicBool::new(false),
            loss_watchers: AtomicUsize::new(0),
            request: settings.caller.request,
            owner: OwnerThread::current(),
            acquired_at: client.clock.now(),
            state: AtomicI32::new(HELD),
            expiry_unknown: AtomicBool::new(granted.deadline < full_deadline),
            last_failure: LastFailure::default(),
            on_end: Notify::new(),
            wake_watchdog: Notify::new(),
            pending_acquire: granted.pending_replies.is_some().then(Arc::default),
            sending: Arc::default(),
            callback: Callback::default(),
        });
        if let Some(pending_replies) = granted.pending_replies
            && let Some(Ok(guard)) = lock.pending_acquire.clone().map(Mutex::try_lock_owned)
        {
            let lock = lock.clone();
            client.process.spawn(async move {
                lock.until_ended(pending_replies).await;
                drop(guard);
            });
        }
        client.counters.record_grant();
        lock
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
        (!self.label.is_empty()).then(|| self.label.clone())
    }

    pub(crate) fn ttl(&self) -> Duration {
        Duration::from_millis(self.ttl_ms.load(Ordering::Acquire))
    }

    pub(crate) fn acquired_at(&self) -> Moment {
        self.acquired_at
    }

    pub(crate) fn deadline(&self) -> Moment {
        Moment(self.deadline.load(Ordering::Acquire))
    }

    /// The time until the lock expires, even if the lease has ended. The holder may rely on it only until [`HeldLock::deadline`].
    pub(crate) fn remaining(&self) -> Duration {
        self.expiry().since(self.client.clock.now())
    }

    pub(super) fn max_hold_end(&self) -> Option<Moment> {
        self.max_hold_end.get().copied()
    }

    /// Sets when `max_hold` is over, for a lease that started without one. It takes effect with the next extension.
    pub(crate) fn set_max_hold_end(&self, end: Moment) {
        self.max_hold_end.get_or_init(|| end);
    }

    /// Makes the lock stay taken for `delay` after its release.
    pub(crate) fn set_release_delay(&self, delay: Duration) {
        self.release_delay_ms.store(delay.as_millis() as u64, Ordering::Release);
    }

    pub(super) fn release_delay(&self) -> Duration {
        Duration::from_millis(self.release_delay_ms.load(Ordering::Acquire))
    }

    /// The release delay if the end of the process releases the lock. Its holder has not resigned, so `lock_delay` applies.
    pub(crate) fn exit_delay(&self) -> Duration {
        self.release_delay().max(self.lock_delay)
    }

    pub(in crate::lease) fn exit_release(&self) -> ExitRelease {
        let (keys, token) = (self.keys.clone(), self.token.clone());
        let awaits_holder = self.left_to_holder.load(Ordering::Acquire);
        ExitRelease { keys, token, delay: self.exit_delay(), owner: self.owner.clone(), awaits_holder }
    }

    /// How long the servers must keep the lock from now for a lease of `ttl`.
    pub(super) fn server_ttl(&self, ttl: Duration) -> Duration {
        let max_validity = self.max_hold_end().map(|end| end.since(self.client.clock.now()));
        votes::server_ttl(ttl, max_validity, self.client.settings.drift) + self.lock_delay
    }

    pub(super) fn may_hold(&self, server: usize) -> bool {
        self.may_hold[server].load(Ordering::Acquire)
    }

    pub(crate) fn renews(&self) -> bool {
        self.renew.load(Ordering::Acquire)
    }

    /// Lets the lease expire, unless it is released first.
    pub(crate) fn stop_renewing(&self) {
        self.renew.store(false, Ordering::Release);
        self.wake_watchdog.notify_one();
    }

    pub(in crate::lease) fn set_block(self: &Arc<Self>, block: u64) {
        self.block.store(block, Ordering::SeqCst);
        // A drain may have indexed the lease without its block.
        if self.client.process.is_current_cached() && self.client.stage() == Stage::Draining {
            self.add_to(&mut self.client.holders.locked());
        }
    }

    /// Whether the lock is held for one of these code blocks, and will not expire before that block ends.
    pub(in crate::lease) fn is_held_throughout(&self, blocks: &[u64]) -> bool {
        let block = self.block.load(Ordering::Acquire);
        blocks.contains(&block) && self.max_hold_end().is_none() && self.renews() && self.held()
    }

    pub(in crate::lease) fn add_to(self: &Arc<Self>, holders: &mut Holders<HeldLock>) {
        holders.add(self, self.request, &self.owner, self.block.load(Ordering::SeqCst));
    }

    pub(in crate::lease) fn mark_in_use(&self) {
        self.in_use.store(true, Ordering::Release);
    }

    /// Keeps `close`, an exit and a signal from releasing the lock.
    pub(in crate::lease) fn leave_to_expire(&self) {
        self.mark_in_use();
        self.left_to_expire.store(true, Ordering::SeqCst);
        self.client.abandoned.remove(self.id);
    }

    pub(in crate::lease) fn is_left_to_expire(&self) -> bool {
        self.left_to_expire.load(Ordering::SeqCst)
    }

    /// Whether work under the lease may be running while `caller` closes the client.
    pub(in crate::lease) fn is_in_use_beside(&self, caller: &OwnerThread) -> bool {
        self.in_use.load(Ordering::Acquire) || self.owner.runs_beside(caller)
    }

    /// Returns whether the lease is still held. If its deadline has passed, this marks it as lost.
    pub(crate) fn held(&self) -> bool {
        if self.state.load(Ordering::Acquire) != HELD {
            return false;
        }
        let now = self.client.clock.now();
        if now < self.deadline() {
            return true;
        }
        let max_hold_over = self.max_hold_end().is_some_and(|end| now >= end);
        self.lose(if max_hold_over { LostReason::MaxHold } else { LostReason::Expired });
        false
    }

    /// Waits until the lease ends. Returns the reason if it was lost.
    pub(crate) async fn ended(&self) -> Option<LostReason> {
        loop {
            let mut ended = pin!(self.on_end.notified());
            // Every poll reads the clock. When a paused process resumes, the caller's timers may fire before the watchdog's.
            poll_fn(|cx| if self.held() { ended.as_mut().poll(cx) } else { Poll::Ready(()) }).await;
            if !self.held() {
                return self.lost_reason();
            }
        }
    }

    /// Runs `work`. Returns `None` if the lease ends first.
    pub(in crate::lease) async fn until_ended<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let ended = self.on_end.notified();
        if self.state.load(Ordering::Acquire) != HELD {
            return None;
        }
        tokio::select! {
            biased;
            () = ended => None,
            result = work => Some(result),
        }
    }

    pub(crate) fn lost_reason(&self) -> Option<LostReason> {
        match self.state.load(Ordering::Acquire) {
            1 => Some(LostReason::Expired),
            2 => Some(LostReason::Taken),
            3 => Some(LostReason::MaxHold),
            4 => Some(LostReason::Closed),
            _ => None,
        }
    }

    pub(crate) fn released(&self) -> bool {
        matches!(self.state.load(Ordering::Acquire), RELEASED | EXPORTED)
    }

    /// Leaves the held state. Like the methods below that call it, it returns false if the lease has already ended.
    pub(super) fn end_as(&self, state: i32) -> bool {
        let changed = self.state.compare_exchange(HELD, state, Ordering::AcqRel, Ordering::Acquire).is_ok();
        if changed {
            let counters = &self.client.counters;
            let (end, counter) = match self.lost_reason() {
                Some(reason) => (reason.name(), counters.lost(reason)),
                None if matches!(state, RELEASED | EXPORTED) => ("released", &counters.released),
                None => ("abandoned", &counters.abandoned),
            };
            let held = self.client.clock.now().since(self.acquired_at);
            counters.record_lease_end(held, counter);
            events::debug!(name = %self.name, label = self.label(), fence = self.fence(), end, held_us = held.as_micros() as u64, "ended");
        }
        changed
    }

    /// Marks the lease as released, unless its deadline has passed. [`HeldLock::release`] or [`HeldLock::release_in_background`] must
    /// follow. They wake the tasks that wait for the end and unregister the lease, on the runtime, where waking costs no system call.
    pub(crate) fn begin_release(&self) -> bool {
        let released = self.held() && self.end_as(RELEASED);
        if released {
            events::debug!(name = %self.name, label = self.label(), fence = self.fence(),
                held_ms = self.client.clock.now().since(self.acquired_at).as_millis() as u64, "released");
        }
        released
    }

    /// Ends the lease without a release, so that the lock expires with its TTL.
    pub(in crate::lease) fn abandon(&self) -> bool {
        self.given_up.store(true, Ordering::Release);
        let abandoned = self.held() && self.end_as(ABANDONED);
        // If the client has closed, the lock no longer waits for a release either.
        self.take_pending_release();
        if abandoned {
            self.leave_on_servers(self.remaining());
        }
        abandoned
    }

    /// Marks the lease as lost because its client is closed, but leaves the lock for its holder to release.
    pub(in crate::lease) fn leave_to_holder(&self) -> bool {
        // The holder may release as soon as it sees the loss.
        let lost =
            self.held() && !self.left_to_holder.swap(true, Ordering::AcqRel) && self.end_as(LostReason::Closed as i32);
        if lost {
            self.leave_on_servers(self.server_ttl(self.ttl()));
        }
        lost
    }

    /// Returns true, once, if [`HeldLock::leave_to_holder`] has ended the lease.
    pub(in crate::lease) fn take_pending_release(&self) -> bool {
        self.lost_reason() == Some(LostReason::Closed) && self.left_to_holder.swap(false, Ordering::AcqRel)
    }

    /// Leaves the lock of an ended lease to its TTL, or to an exit within `remaining`.
    fn leave_on_servers(&self, remaining: Duration) {
        let client = &self.client;
        if self.expiry_unknown.load(Ordering::Acquire) {
            // The lock must last for its TTL, and not only for the claim window.
            let retry_for = client.settings.claim_window;
            for (_, backend) in client.backends.iter().enumerate().filter(|(server, _)| self.may_hold(*server)) {
                backend.claim_in_background(self.grant(), self.server_ttl(self.ttl()), retry_for);
            }
        }
        client.abandoned.clone().insert(self.id, self.exit_release(), remaining, client.process);
        // This follows the insert, so that a concurrent `leave_to_expire` cannot miss it.
        if self.is_left_to_expire() {
            client.abandoned.remove(self.id);
        }
        self.detach();
    }

    /// Ends the lease, but leaves its lock taken under a token that the program knows.
    pub(crate) fn mark_exported(&self) {
        if self.end_as(EXPORTED) {
            self.detach();
        }
    }

    /// Signals the end of a lease whose lock stays taken, and unregisters it.
    pub(super) fn detach(&self) {
        self.on_end.notify_waiters();
        // This mailbox swallows a delayed handoff notification. Otherwise the client would assume a cancelled wait, and release the lock.
        let (mailbox, remaining) = (self.client.wakeups.register(&self.token, &self.keys), self.remaining());
        self.client.unregister(self.key(), self.id);
        self.client.process.spawn(async move {
            tokio::time::sleep(remaining.min(MAX_NOTIFICATION_DELAY)).await;
            drop(mailbox);
        });
    }

    /// Marks the lease as lost, unless it has already ended.
    pub(crate) fn lose(&self, reason: LostReason) {
        // The exit reads `last_loss`, so it must be set before anybody can see the loss and exit.
        if self.state.load(Ordering::Acquire) == HELD {
            self.client.process.last_loss.store(self.client.clock.now().0, Ordering::Relaxed);
        }
        if self.lose_silently(reason) {
            self.warn_of_loss(reason);
        }
    }

    pub(in crate::lease) fn warn_of_loss(&self, reason: LostReason) {
        events::warn!(name = %self.name, label = self.label(), fence = self.fence(), reason = reason.name(),
            cause = self.expiry_cause().filter(|_| reason == LostReason::Expired), "lease lost");
    }

    pub(crate) fn expiry_cause(&self) -> Option<String> {
        self.last_failure.explain(self.needs_renewal(), self.expiry_unknown.load(Ordering::Acquire))
    }

    pub(in crate::lease) fn lose_silently(&self, reason: LostReason) -> bool {
        let lost = self.end_as(reason as i32);
        if lost {
            // A release that still follows must not shorten the lock delay.
            self.set_release_delay(self.lock_delay);
            self.on_end.notify_waiters();
            self.client.unregister(self.key(), self.id);
        }
        lost
    }

    /// Marks the lease as lost after the program has closed all descriptors. This wakes nobody, because the old runtime is unusable.
    pub(in crate::lease) fn lose_with_runtime(&self) -> bool {
        let lost = self.end_as(LostReason::Closed as i32);
        if lost {
            events::warn!(name = %self.name, label = self.label(), fence = self.fence(), "lease lost: the program has closed all descriptors");
        }
        lost
    }

    /// Runs the callback if the lease was lost, and drops it otherwise. For user code, a callback thread of `process` does either.
    pub(in crate::lease) async fn run_callback(self: &Arc<Self>, process: &'static Process) {
        match self.callback.runs_on() {
            None => {}
            Some(RunOn::Executor) => self.callback.run(self.lost_reason()),
            Some(RunOn::CallbackThread) => {
                let lock = self.clone();
                process.callbacks.run(Box::new(move || lock.callback.run(lock.lost_reason()))).await;
            }
        }
    }

    pub(crate) fn ensure_held(&self) -> Result<()> {
        if self.held() {
            return Ok(());
        }
        Err(match self.state.load(Ordering::Acquire) {
            EXPORTED => self.lease_error(ErrorKind::Closed, "was exported"),
            RELEASED | ABANDONED => self.lease_error(ErrorKind::Closed, "was already released"),
            _ => self.lost_error(),
        })
    }

    pub(crate) fn lost_error(&self) -> Error {
        let reason = self.lost_reason();
        let lost = |what: &str| {
            self.lease_error(ErrorKind::Lost, what).with_lost_reason(reason.unwrap_or(LostReason::Expired))
        };
        let what = match reason {
            Some(LostReason::Taken) => "was lost: the lock was broken, deleted or taken by another client",
            Some(LostReason::MaxHold) => "was lost: it was held for longer than max_hold",
            Some(LostReason::Closed) if self.client.process.descriptors_closed() => {
                "was lost: the program has closed all descriptors"
            }
            Some(LostReason::Closed) => "was lost: the client was closed while it was held",
            Some(LostReason::Expired) if self.ends_early() => &self.describe_early_loss(),
            Some(LostReason::Expired) | None => {
                let (ttl, renew) = (self.ttl(), self.renews());
                let why = self.expiry_cause().map(|cause| format!(" without a successful renewal: {cause}"));
                let (why, servers) = (why.unwrap_or_default(), self.last_failure.servers());
                let what = format!("expired after {} s{why}", ttl.as_millis() as f64 / 1000.0);
                return lost(&what).with_lease_options(ttl, renew).with_servers(servers);
            }
        };
        lost(what)
    }

    /// Creates the error `lease on "NAME" WHAT`.
    pub(super) fn lease_error(&self, kind: ErrorKind, what: &str) -> Error {
        self.named(Error::about(kind, "lease on".to_owned(), format_args!(" {what}")))
    }

    /// Adds the lock's name and label to an error.
    pub(super) fn named(&self, error: Error) -> Error {
        error.with_name(&self.name).with_label(Some(&self.label))
    }
}

pub(super) fn earlier(a: Moment, b: Option<Moment>) -> Moment {
    b.map_or(a, |b| a.min(b))
}
