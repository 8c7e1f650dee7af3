//! What is behind a lease: its state and its deadline.
//!
//! It relies only on the local clock: when the deadline has passed the lease is lost, whatever the servers say or fail
//! to say. Its state changes once, from held to released, abandoned or lost, and never back.

mod requests;
mod restore;

use crate::backend::keys::Keys;
use crate::backend::request::Grant;
use crate::error::{Error, ErrorKind, LostReason, Result};
use crate::lease::acquire::Granted;
use crate::lease::client_state::ClientState;
use crate::lease::loss_callback::{Callback, RunOn};
use crate::lease::renewal;
use crate::options::{Caller, LockSettings, SOME_BLOCK};
use crate::quorum::votes;
use crate::runtime::Process;
use crate::runtime::clock::Moment;
use crate::runtime::events;
use crate::runtime::owner_thread::Owner;
use restore::Restoring;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Notify;

/// What the lease, its keeper and the client share.
pub(crate) struct HeldLock {
    pub shared: Arc<ClientState>,
    id: u64,
    pub name: String,
    keys: Keys,
    token: String,
    fence: AtomicU64,
    label: String,
    /// For each server, whether it may hold the lock for us: a release is owed to these.
    holders: Arc<[AtomicBool]>,
    restoring: Restoring,
    renew: AtomicBool,
    /// In ms; a later extension may change it, and then governs renewal too.
    ttl_ms: AtomicU64,
    /// How long the servers keep it beyond that if it is lost.
    linger: Duration,
    /// In ms: how long the lock stays taken after its release.
    rest_ms: AtomicU64,
    /// In ns of the lease's clock.
    deadline: AtomicU64,
    /// When the servers were asked that had it last, likewise.
    confirmed: AtomicU64,
    max_hold: OnceLock<Moment>,
    /// The block of code for which it is held; 0 if it is not so.
    block: AtomicU64,
    /// The request for which it was taken; 0 if that is not known.
    request: usize,
    /// The thread that took it.
    pub owner: Owner,
    /// When it was taken.
    since: Moment,
    state: AtomicI32,
    /// Whether the servers may keep the lock for another time than it says here: the last extension has not been confirmed, or
    /// the lease has begun before it was claimed.
    unsettled: AtomicBool,
    /// Wakes whoever waits for the end of the lease.
    pub ended: Notify,
    /// Tells the keeper of another deadline.
    pub changed: Notify,
    /// Held by what is left of the round that took the lock: a release must not overtake it.
    late: Arc<tokio::sync::Mutex<()>>,
    /// Serialises what is sent for this lease: extensions, and the release after them.
    sending: Arc<tokio::sync::Mutex<()>>,
    pub callback: Callback,
}

/// For so long at most the token of a lease is remembered that has left its lock taken.
const LATEST_MESSAGE: Duration = Duration::from_secs(30);

const HELD: i32 = 0;
/// Positive states are the numbers of [`LostReason`].
const RELEASED: i32 = -1;
const ABANDONED: i32 = -2;
/// Given away: another process goes on with it.
const EXPORTED: i32 = -3;

fn earlier(a: Moment, b: Option<Moment>) -> Moment {
    b.map_or(a, |b| a.min(b))
}

impl HeldLock {
    /// Begins with a round that has completed.
    pub(crate) fn begin(
        shared: &Arc<ClientState>,
        name: &str,
        keys: &Keys,
        settings: &LockSettings,
        granted: Granted,
    ) -> Arc<HeldLock> {
        let max_hold = settings.max_hold.map(|limit| granted.began + limit);
        let whole = granted.began + votes::validity(settings.ttl, shared.settings.drift);
        let hold = shared.register(|id| {
            Arc::new(HeldLock {
                shared: shared.clone(),
                id,
                name: name.to_owned(),
                keys: keys.clone(),
                token: granted.token,
                fence: AtomicU64::new(granted.fence),
                label: settings.label.clone().unwrap_or_default(),
                holders: granted.may_hold.into_iter().map(AtomicBool::new).collect(),
                restoring: Restoring::new(granted.present),
                renew: AtomicBool::new(settings.renew),
                ttl_ms: AtomicU64::new(settings.ttl.as_millis() as u64),
                linger: settings.linger,
                rest_ms: AtomicU64::new(0),
                deadline: AtomicU64::new(earlier(granted.deadline, max_hold).0),
                confirmed: AtomicU64::new(granted.began.0),
                max_hold: max_hold.map_or_else(OnceLock::new, OnceLock::from),
                block: AtomicU64::new(0),
                request: settings.caller.request,
                owner: Owner::current(),
                since: shared.clock.now(),
                state: AtomicI32::new(HELD),
                unsettled: AtomicBool::new(granted.deadline < whole),
                ended: Notify::new(),
                changed: Notify::new(),
                late: Arc::default(),
                sending: Arc::default(),
                callback: Callback::default(),
            })
        });
        if let Some(late) = granted.late
            && let Ok(guard) = hold.late.clone().try_lock_owned()
        {
            let hold = hold.clone();
            shared.process.spawn(async move {
                hold.until_ended(late).await;
                drop(guard);
            });
        }
        shared.counters.holding();
        renewal::start(&hold, granted.deadline);
        hold
    }

    pub(crate) fn ttl(&self) -> Duration {
        Duration::from_millis(self.ttl_ms.load(Ordering::Acquire))
    }

    fn max_hold(&self) -> Option<Moment> {
        self.max_hold.get().copied()
    }

    /// Sets when `max_hold` is over, for a lease that began without one. It takes effect with the next extension.
    pub(crate) fn limit_to(&self, end: Moment) {
        self.max_hold.get_or_init(|| end);
    }

    pub(crate) fn fence(&self) -> u64 {
        self.fence.load(Ordering::Acquire)
    }

    pub(crate) fn grant(&self) -> Grant<'_> {
        Grant { keys: &self.keys, token: &self.token, fence: self.fence(), label: &self.label }
    }

    /// What the servers have of it.
    pub(crate) fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Lets the lock stay taken for so long after its release.
    pub(crate) fn rest(&self, rest: Duration) {
        self.rest_ms.store(rest.as_millis() as u64, Ordering::Release);
    }

    /// See [`HeldLock::rest`].
    pub(crate) fn resting(&self) -> Duration {
        Duration::from_millis(self.rest_ms.load(Ordering::Acquire))
    }

    /// How long the lock stays taken if the end of the process releases it. Its holder has not resigned, so `lock_delay` applies.
    pub(crate) fn rest_at_exit(&self) -> Duration {
        self.resting().max(self.linger)
    }

    /// How long the servers keep it without renewal.
    fn kept(&self) -> Duration {
        self.kept_for(self.ttl())
    }

    /// The same with another TTL.
    fn kept_for(&self, ttl: Duration) -> Duration {
        let left = self.max_hold().map(|limit| limit.since(self.shared.clock.now()));
        votes::kept(ttl, left, self.shared.settings.drift) + self.linger
    }

    /// Whether its keeper renews it.
    pub(crate) fn renews(&self) -> bool {
        self.renew.load(Ordering::Acquire)
    }

    /// Renews it no more: it runs out, unless it is released before.
    pub(crate) fn stop_renewing(&self) {
        self.renew.store(false, Ordering::Release);
        self.changed.notify_one();
    }

    pub(crate) fn key(&self) -> &str {
        &self.keys.lock
    }

    /// Notes that it is held for this block of code.
    pub(crate) fn in_block(&self, block: u64) {
        self.block.store(block, Ordering::Release);
    }

    /// Whether it is held for one of these blocks of code, and does not run out before.
    pub(crate) fn kept_by(&self, blocks: &[u64]) -> bool {
        let block = self.block.load(Ordering::Acquire);
        blocks.contains(&block) && self.max_hold().is_none() && self.renews() && self.held()
    }

    /// Whether this caller holds it.
    pub(crate) fn is_of(&self, caller: &Caller) -> bool {
        let request = caller.request != 0 && caller.request == self.request;
        let block = self.block.load(Ordering::Acquire);
        (request || caller.blocks.iter().any(|in_it| *in_it == block || *in_it == SOME_BLOCK)) && self.held()
    }

    /// Since when it is held.
    pub(crate) fn since(&self) -> Moment {
        self.since
    }

    pub(crate) fn token(&self) -> &str {
        &self.token
    }

    pub(crate) fn deadline(&self) -> Moment {
        Moment(self.deadline.load(Ordering::Acquire))
    }

    /// Looks at the clock: a lease whose deadline has passed is lost from that moment on.
    pub(crate) fn held(&self) -> bool {
        if self.state.load(Ordering::Acquire) != HELD {
            return false;
        }
        let now = self.shared.clock.now();
        if now < self.deadline() {
            return true;
        }
        let over = self.max_hold().is_some_and(|limit| now >= limit);
        self.lose(if over { LostReason::MaxHold } else { LostReason::Expired });
        false
    }

    pub(crate) async fn ended(&self) -> Option<LostReason> {
        loop {
            let ended = self.ended.notified();
            if !self.held() {
                return self.lost_reason();
            }
            ended.await;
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

    fn change(&self, state: i32) -> bool {
        let changed = self.state.compare_exchange(HELD, state, Ordering::AcqRel, Ordering::Acquire).is_ok();
        if changed {
            let counters = &self.shared.counters;
            let (end, counter) = match self.lost_reason() {
                Some(reason) => (reason.name(), counters.lost(reason)),
                None if matches!(state, RELEASED | EXPORTED) => ("released", &counters.released),
                None => ("abandoned", &counters.abandoned),
            };
            let held = self.shared.clock.now().since(self.since);
            counters.held(held, counter);
            events::debug!(name = %self.name, label = self.label(), fence = self.fence(), end, held_us = held.as_micros() as u64, "ended");
        }
        changed
    }

    /// Ends a held lease as released; false if it has ended before, or its deadline has passed. [`HeldLock::free`] or
    /// [`HeldLock::settle_release`] must follow, on the runtime, where waking the keeper costs no system call: they tell
    /// those who wait for the end, and let the client forget the lease.
    pub(crate) fn begin_release(&self) -> bool {
        let released = self.held() && self.change(RELEASED);
        if released {
            events::debug!(name = %self.name, label = self.label(), fence = self.fence(),
                held_ms = self.shared.clock.now().since(self.since).as_millis() as u64, "released");
        }
        released
    }

    /// Ends a held lease without releasing it; false if it has ended before.
    pub(crate) fn abandon(self: &Arc<Self>) -> bool {
        let abandoned = self.held() && self.change(ABANDONED);
        if abandoned {
            if self.unsettled.load(Ordering::Acquire) {
                // It is to run out by its TTL, and not before.
                let keep = self.shared.settings.claim_window;
                for (_, backend) in self.shared.links.iter().enumerate().filter(|(server, _)| self.holds(*server)) {
                    backend.claim_in_background(self.grant(), self.kept(), keep);
                }
            }
            self.ended.notify_waiters();
            self.leave_taken();
            self.shared.abandoned.keep(self.id, self);
        }
        abandoned
    }

    /// Ends a held lease whose lock goes on without it, under a token that the program knows.
    pub(crate) fn give_away(&self) {
        if self.change(EXPORTED) {
            self.ended.notify_waiters();
            self.leave_taken();
        }
    }

    /// Lets the client forget a lease whose lock is to stay taken. The message of its grant may yet come, and must not be taken for that of a wait that
    /// has ended, which is given back.
    fn leave_taken(&self) {
        let (unread, left) =
            (self.shared.wakeups.enter(&self.token, &self.keys), self.deadline().since(self.shared.clock.now()));
        self.shared.forget(self.id);
        self.shared.process.spawn(async move {
            tokio::time::sleep(left.min(LATEST_MESSAGE)).await;
            drop(unread);
        });
    }

    /// Ends a held lease as lost; false if it has ended before.
    pub(crate) fn lose(&self, reason: LostReason) -> bool {
        // Before anybody can see the loss, and exit.
        if self.state.load(Ordering::Acquire) == HELD {
            self.shared.process.last_loss.store(self.shared.clock.now().0, Ordering::Relaxed);
        }
        let lost = self.lose_silently(reason);
        if lost {
            self.warn_of_loss(reason);
        }
        lost
    }

    pub(crate) fn warn_of_loss(&self, reason: LostReason) {
        events::warn!(name = %self.name, label = self.label(), fence = self.fence(), reason = reason.name(), "lease lost");
    }

    /// As [`HeldLock::lose`], without the warning.
    pub(crate) fn lose_silently(&self, reason: LostReason) -> bool {
        let lost = self.change(reason as i32);
        if lost {
            // A release that still follows must not cut it short.
            self.rest(self.linger);
            self.ended.notify_waiters();
            self.shared.forget(self.id);
        }
        lost
    }

    /// The servers, asked at that moment, did not have it any more.
    fn gone(&self, asked: Moment) {
        self.lose(LostReason::Taken);
        self.shared.doubt.raise(asked);
    }

    /// Ends a held lease whose runtime [does not last](crate::runtime::Process::lasts): so those who wait for its end, on that
    /// runtime, are not told.
    pub(crate) fn cut_off(&self) -> bool {
        let lost = self.change(LostReason::Closed as i32);
        if lost {
            events::warn!(name = %self.name, label = self.label(), fence = self.fence(), "lease lost: the program has closed all descriptors");
        }
        lost
    }

    pub(crate) fn ensure_held(&self) -> Result<()> {
        if self.held() {
            return Ok(());
        }
        Err(match self.lost_reason() {
            Some(_) => self.lost_error(),
            None => {
                let exported = self.state.load(Ordering::Acquire) == EXPORTED;
                self.lease_error(ErrorKind::Closed, if exported { "was exported" } else { "was already released" })
            }
        })
    }

    pub(crate) fn lost_error(&self) -> Error {
        let what = match self.lost_reason() {
            Some(LostReason::Taken) => "was lost: the lock was broken, deleted or taken by another client",
            Some(LostReason::MaxHold) => "was lost: it was held for longer than max_hold",
            Some(LostReason::Closed) if self.shared.process.was_closed() => {
                "was lost: the program has closed all descriptors"
            }
            Some(LostReason::Closed) => "was lost: the client was closed while it was held",
            Some(LostReason::Expired) | None => {
                let (ttl, renew) = (self.ttl(), self.renews());
                let why = if renew { " without a successful renewal" } else { "" };
                let what = format!("expired after {} s{why}", ttl.as_millis() as f64 / 1000.0);
                return self.lease_error(ErrorKind::Lost, &what).with_lease_options(ttl, renew);
            }
        };
        self.lease_error(ErrorKind::Lost, what)
    }

    /// Creates the error `lease on "NAME" WHAT`.
    fn lease_error(&self, kind: ErrorKind, what: &str) -> Error {
        self.named(Error::about(kind, "lease on".to_owned(), format_args!(" {what}")))
    }

    /// Adds the lock's name and label to an error.
    fn named(&self, error: Error) -> Error {
        error.with_name(&self.name).with_label(Some(&self.label))
    }

    /// The label as a log field, which is omitted if there is none.
    pub(crate) fn label(&self) -> Option<String> {
        (!self.label.is_empty()).then(|| self.label.clone())
    }

    /// Whether this server may have the lock for us.
    fn holds(&self, server: usize) -> bool {
        self.holders[server].load(Ordering::Acquire)
    }

    /// When it has run out here: frees the lock on servers that may have prolonged it without our knowing.
    pub(crate) fn tidy(self: &Arc<Self>) {
        if self.lost_reason() == Some(LostReason::Expired) && self.unsettled.load(Ordering::Acquire) {
            self.settle_release();
        }
    }

    /// Runs the callback if the lease was lost, and drops it if it ended otherwise. For user code, a thread of `process` does either.
    pub(crate) async fn call_back(self: &Arc<Self>, process: &'static Process) {
        match self.callback.runs_on() {
            None => {}
            Some(RunOn::Executor) => self.callback.run(self.lost_reason()),
            Some(RunOn::CallbackThread) => {
                let hold = self.clone();
                process.callbacks.run(Box::new(move || hold.callback.run(hold.lost_reason()))).await;
            }
        }
    }

    async fn until_ended<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let ended = self.ended.notified();
        if self.state.load(Ordering::Acquire) != HELD {
            return None;
        }
        tokio::select! {
            biased;
            () = ended => None,
            done = work => Some(done),
        }
    }
}
