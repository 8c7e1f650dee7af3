//! A lock that is held, as its holder sees it.

use crate::error::{Error, ErrorKind, LostReason, Result};
use crate::lease::held_lock::HeldLock;
use crate::lease::loss_callback::{Function, RunOn, with_callers_signal_mask};
use crate::lease::reentrancy::{Exit, Level};
use crate::runtime::events;
use crate::runtime::executor;
use crate::runtime::sync::Locked;
use crate::runtime::{self, Lasting};
use futures_util::future::{join_all, select, select_all, try_join_all};
use std::fmt;
use std::mem::ManuallyDrop;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

/// A held lock. It stays held until it is released, dropped or lost.
///
/// By default, a watchdog task renews the lease in the background. Dropping the lease releases it in the background. A
/// lease is thread-safe. In a forked child it is inert: its operations fail with Closed, and dropping it does nothing.
///
/// A lease from [`Client::lock_all`](crate::Client::lock_all) covers several locks. Its operations apply to all of
/// them, and it is lost as soon as any of them is lost.
#[must_use = "dropping a lease releases it"]
pub struct Lease {
    /// Not dropped in a forked child, where nothing that belongs to the parent may be touched.
    hold: ManuallyDrop<Arc<HeldLock>>,
    /// The others, if it has several.
    others: ManuallyDrop<Vec<Arc<HeldLock>>>,
    /// Set if the lease is one entry into a reentrant lock, whose other levels have the same holds.
    level: ManuallyDrop<OnceLock<Arc<Level>>>,
}

impl Lease {
    pub(crate) fn new(hold: Arc<HeldLock>) -> Lease {
        Lease { hold: ManuallyDrop::new(hold), others: ManuallyDrop::default(), level: ManuallyDrop::default() }
    }

    /// Creates the lease for an inner level of a reentrant lock.
    pub(crate) fn of_level(level: Arc<Level>) -> Lease {
        let mut lease = Lease::new(level.holds()[0].clone());
        lease.others.extend_from_slice(&level.holds()[1..]);
        *lease.level = level.into();
        lease
    }

    /// Returns the lease's level, and makes it an outermost one if it has none.
    pub(crate) fn make_reentrant(&self) -> &Arc<Level> {
        self.level.get_or_init(|| Level::first(self.holds().cloned().collect()))
    }

    pub(crate) fn level(&self) -> Option<&Arc<Level>> {
        self.level.get()
    }

    /// Whether this level was released while the lock stayed held for other levels.
    fn level_released(&self) -> bool {
        self.level().is_some_and(|level| level.is_released())
    }

    /// Leaves this lease's level. A lease that is not reentrant is its own last level.
    fn exit_level(&self, abandon: bool) -> Exit {
        let exit = self.level().map_or(Exit::Last, |level| level.exit(abandon));
        if exit == Exit::LastAfterAbandon {
            self.abandon_holds();
        }
        exit
    }

    /// Fails if other levels rely on the lock, which `action` would take away from them.
    pub(crate) fn ensure_only_level(&self, action: &str) -> Result<()> {
        match self.level().map_or(1, |level| level.open_levels()) {
            0 | 1 => Ok(()),
            levels => {
                let why = format_args!("cannot {action} a reentrant lock that is held {levels} times");
                Err(Error::invalid("lease", format_args!("{:?}", self.name()), why))
            }
        }
    }

    /// All of these as one.
    pub(crate) fn together(first: Lease, others: Vec<Lease>) -> Lease {
        let mut all = first;
        all.others.extend(others.into_iter().flat_map(Lease::into_holds));
        let holds: Vec<_> = all.holds().cloned().collect();
        all.hold.shared.process.spawn(async move {
            // Nothing renews the others for a holder that has been told to stop.
            if ended(holds.iter(), None).await.is_some() {
                holds.iter().for_each(|hold| hold.stop_renewing());
            }
        });
        all
    }

    /// What is behind it; nothing is released.
    fn into_holds(self) -> Vec<Arc<HeldLock>> {
        let mut lease = ManuallyDrop::new(self);
        #[allow(unsafe_code, reason = "fields cannot be moved out of what has a drop of its own")]
        // SAFETY: the lease is neither dropped nor used again, so each field is taken once.
        let (first, mut others) =
            unsafe { (ManuallyDrop::take(&mut lease.hold), ManuallyDrop::take(&mut lease.others)) };
        others.insert(0, first);
        others
    }

    pub(crate) fn first(&self) -> &Arc<HeldLock> {
        &self.hold
    }

    pub(crate) fn holds(&self) -> impl Iterator<Item = &Arc<HeldLock>> + Clone {
        std::iter::once(&*self.hold).chain(self.others.iter())
    }

    /// Returns the lock's name, or the first name of a multi-lock. See [`Lease::names`].
    pub fn name(&self) -> &str {
        self.level().map_or(&self.hold.name, |level| &level.names[0])
    }

    /// Returns the names of all the lease's locks, in the order in which they were passed.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let names: Vec<_> = match self.level() {
            Some(level) => level.names.iter().collect(),
            None => self.holds().map(|hold| &hold.name).collect(),
        };
        names.into_iter().map(String::as_str)
    }

    /// Returns the fencing token.
    ///
    /// The token is below 2^53, and larger than that of every earlier lease on this name. Pass it to the protected
    /// resource, which must reject smaller tokens. A multi-lock has one token for all its locks.
    pub fn fence(&self) -> u64 {
        self.hold.fence()
    }

    /// Returns the TTL with which the lease was acquired or last extended.
    pub fn ttl(&self) -> Duration {
        self.hold.ttl()
    }

    /// Records that the lease is held for the code block `block`, and released at its end. For bindings; see
    /// [`Lock::inside`](crate::Lock::inside).
    pub fn in_block(&self, block: u64) {
        if self.level().is_none_or(|level| level.outermost) {
            self.holds().for_each(|hold| hold.in_block(block));
        }
    }

    /// Returns whether the lease is still held. This uses the local clock and makes no network call.
    pub fn held(&self) -> bool {
        !self.foreign() && !self.level_released() && self.holds().all(|hold| hold.held())
    }

    /// Returns how long the lease remains valid without renewal, by the local clock.
    ///
    /// The result is zero after a release or loss, and in another process. On a single server, a lease obtained by
    /// waiting starts with the claim window, and has its full TTL a few milliseconds later.
    pub fn remaining(&self) -> Duration {
        if !self.held() {
            return Duration::ZERO;
        }
        let now = self.hold.shared.clock.now();
        self.holds().map(|hold| hold.deadline().since(now)).min().unwrap_or_default()
    }

    /// Checks that the lease is still held. This uses the local clock and makes no network call.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lease was lost.
    /// - [`Closed`](crate::ErrorKind::Closed): the lease was released, or belongs to another process.
    pub fn ensure_held(&self) -> Result<()> {
        self.check_process()?;
        if self.level_released() {
            return Err(Error::new(ErrorKind::Closed, "the lease was already released").with_name(self.name()));
        }
        self.holds().try_for_each(|hold| hold.ensure_held())
    }

    /// Returns why the lease was lost, or `None` if it was not.
    pub fn lost_reason(&self) -> Option<LostReason> {
        let process = self.hold.shared.process;
        if self.level_released() || !process.lasts() && !process.was_closed() {
            return None;
        }
        self.holds().find_map(|hold| {
            let _ = if process.lasts() { hold.held() } else { hold.cut_off() };
            hold.lost_reason()
        })
    }

    /// Returns whether the lease was ended by [`Lease::release`] or [`Lease::export`] while it was still held.
    pub fn released(&self) -> bool {
        self.level_released() || self.holds().all(|hold| hold.released())
    }

    /// Verifies with the servers that the lock is still held and that no larger fencing token has been issued.
    ///
    /// Call it after a pause to find out for certain whether work may continue. It does not extend the lease.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lease was lost. Nothing is sent if its deadline has passed.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the server or the quorum did not respond. The lease is still
    ///   valid.
    /// - [`Closed`](crate::ErrorKind::Closed): the lease was released, or belongs to another process.
    pub async fn confirm(&self) -> Result<()> {
        self.ensure_held()?;
        self.each(|hold| async move { hold.confirm().await }).await.map(drop)
    }

    /// Resets the remaining time to `ttl` from now, and returns the new remaining time.
    ///
    /// `ttl` defaults to the lease's current TTL, and is not added to the remaining time. A `ttl` passed here also
    /// applies to later renewals.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `ttl` is out of range.
    /// - [`Lost`](crate::ErrorKind::Lost): the lease was lost. Nothing is sent if its deadline has passed.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the server or the quorum did not respond. The lease is valid
    ///   until its deadline.
    /// - [`Closed`](crate::ErrorKind::Closed): the lease was released, or belongs to another process.
    ///
    /// # Cancel safety
    /// If the future is dropped, the extension may or may not have been applied. The lease is valid until the earlier
    /// of the two deadlines.
    pub async fn extend(&self, ttl: Option<Duration>) -> Result<Duration> {
        if let Some(ttl) = ttl {
            self.hold.shared.settings.check_ttl("ttl", ttl)?;
        }
        self.ensure_held()?;
        let left = self.each(move |hold| async move { hold.extend_now(ttl).await }).await?;
        Ok(left.into_iter().min().unwrap_or_default())
    }

    /// Runs this on the runtime for the lock, or for each of several at once. Gives what it gave for each.
    async fn each<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        ask: impl Fn(Arc<HeldLock>) -> F,
    ) -> Result<Vec<T>> {
        let asked: Vec<_> = self.holds().cloned().map(ask).collect();
        runtime::run(Box::pin(try_join_all(asked))).await
    }

    /// Releases the lock. Returns true, or false if the lease was already released.
    ///
    /// After this call, nothing but the release is sent for the lease. If a server does not respond, the release is
    /// retried there in the background.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lease had already been lost. Another holder's lock is not affected.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the server or the quorum did not confirm the release. The lock
    ///   becomes free when its TTL expires, at the latest.
    /// - [`Closed`](crate::ErrorKind::Closed): the lease belongs to another process.
    ///
    /// # Cancel safety
    /// Dropping the future does not stop the release.
    pub async fn release(&self) -> Result<bool> {
        self.check_process()?;
        match self.exit_level(false) {
            Exit::Last => {}
            Exit::Repeated => return Ok(false),
            Exit::Inner | Exit::LastAfterAbandon => {
                return loss(self.holds(), self.level()).map_or_else(|| Ok(self.level_released()), Err);
            }
        }
        if self.others.is_empty() {
            return release(&self.hold).await;
        }
        let released = join_all(self.holds().map(release)).await;
        // A loss is the worst news, and no answer worse than any.
        let rank = |answer: &Result<bool>| match answer {
            Err(error) if error.kind() == ErrorKind::Lost => 3,
            Err(_) => 2,
            Ok(released) => i32::from(*released),
        };
        released.into_iter().max_by_key(rank).unwrap_or(Ok(false))
    }

    /// Releases what a call has taken on its way and does not give to its caller. A drop would do it later, and who asks after that call
    /// would be told that others hold the lock. If it fails, it goes on in the background.
    pub(crate) async fn give_back(&self) {
        let _ = self.release().await;
    }

    /// Exports the lease as a string, which another process can pass to [`Client::adopt`](crate::Client::adopt) in any
    /// language.
    ///
    /// The lease keeps its fencing token. It is first extended by a full TTL, which is the time available to adopt it.
    /// After this call, it is neither held nor renewed here.
    ///
    /// Treat the string as a secret: whoever has it owns the lock. It can be adopted once.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lease was lost.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the server or the quorum did not respond. The lease is still
    ///   held here.
    /// - [`Invalid`](crate::ErrorKind::Invalid): the lease covers several locks.
    /// - [`Closed`](crate::ErrorKind::Closed): the lease was released, or belongs to another process.
    ///
    /// # Cancel safety
    /// If the future is dropped, the lease may have been exported with no recipient. The lock then expires with its
    /// TTL.
    pub async fn export(&self) -> Result<String> {
        self.ensure_held()?;
        self.ensure_only_level("export")?;
        if !self.others.is_empty() {
            return Err(Error::invalid(
                "lease",
                self.name(),
                "covers several locks; only a lease on one lock can be exported",
            ));
        }
        let hold = Arc::clone(&self.hold);
        Ok(runtime::run(Box::pin(async move { hold.export().await })).await?.to_text())
    }

    /// Waits until the lease is lost, and returns the reason. Never completes if the lease is released first.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn lost(&self) -> LostReason {
        match self.ended().await {
            Some(reason) => reason,
            None => std::future::pending().await,
        }
    }

    /// Waits until the lease ends. Returns the reason for a loss, or `None` if it was released or abandoned.
    ///
    /// In another process, this completes immediately.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn ended(&self) -> Option<LostReason> {
        if self.foreign() { None } else { ended(self.holds(), self.level()).await }
    }

    /// Like [`Lease::ended`], but returns a future that does not borrow the lease or keep it alive.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lease was lost.
    /// - [`Closed`](crate::ErrorKind::Closed): the lease belongs to another process.
    pub fn end(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        let holds = self.check_process().map(|()| self.holds().cloned().collect::<Vec<_>>());
        let level = self.level().cloned();
        async move {
            let holds = holds?;
            ended(holds.iter(), level.as_ref()).await;
            loss(holds.iter(), level.as_ref()).map_or(Ok(()), Err)
        }
    }

    /// Like [`Lease::ended`], but waits for at most `timeout`, and also returns `None` when that expires. A `timeout`
    /// of `None` waits indefinitely.
    ///
    /// # Errors
    /// - [`Closed`](crate::ErrorKind::Closed): the lease belongs to another process.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn wait_lost(&self, timeout: Option<Duration>) -> Result<Option<LostReason>> {
        self.check_process()?;
        let holds: Vec<_> = self.holds().cloned().collect();
        let level = self.level().cloned();
        let waited = runtime::run(Box::pin(async move {
            let ended = ended(holds.iter(), level.as_ref());
            match timeout {
                None => Ok(ended.await),
                Some(limit) => Ok(tokio::time::timeout(limit, ended).await.unwrap_or(None)),
            }
        }));
        // Fails only when the descriptors are closed, which ends the lease.
        waited.await.or_else(|error| self.lost_reason().map(Some).ok_or(error))
    }

    /// Runs `callback` once when the lease is lost, or immediately if it is lost already. Replaces the previous callback; `None` removes
    /// it. When this returns, no earlier callback is still running, unless this is called from inside that callback.
    ///
    /// The callback runs on a thread of the library, with the signal mask of the thread that calls this method. A slow callback delays
    /// neither renewals nor the callbacks of other leases, which may then run concurrently.
    pub fn on_lost(&self, callback: Option<Box<dyn FnOnce(LostReason) + Send>>) {
        if callback.is_some() && !self.foreign() {
            self.hold.shared.process.callbacks.prepare();
        }
        self.set_callback(callback.map(with_callers_signal_mask), RunOn::CallbackThread);
    }

    pub(crate) fn set_callback(&self, callback: Option<Function>, on: RunOn) {
        if self.foreign() {
            return;
        }
        if let Some(level) = self.level() {
            let wanted = callback.is_some();
            level.callback.set(callback.map(|callback| (callback, on)));
            if wanted {
                self.set_hold_callback(Some(level.broadcast()), on);
            }
        } else {
            self.set_hold_callback(callback, on);
        }
    }

    fn set_hold_callback(&self, callback: Option<Function>, on: RunOn) {
        let Some(callback) = callback else { return self.holds().for_each(|hold| hold.callback.set(None)) };
        if self.others.is_empty() {
            return call_when_lost(&self.hold, callback, on);
        }
        // The first loss runs it.
        let once = Arc::new(Mutex::new(Some(callback)));
        for hold in self.holds() {
            let once = once.clone();
            let callback = move |reason| {
                let callback = once.locked().take();
                if let Some(callback) = callback {
                    callback(reason);
                }
            };
            call_when_lost(hold, Box::new(callback), on);
        }
    }

    /// Stops renewing the lease, logs a warning, and lets the lock expire with its TTL.
    ///
    /// Bindings call this when a lease is garbage-collected. They must not release it, because the program may still
    /// rely on the lock.
    pub fn abandon(&self) {
        if !self.foreign() && self.exit_level(true) == Exit::Last {
            self.abandon_holds();
        }
    }

    fn abandon_holds(&self) {
        for hold in self.holds().filter(|hold| hold.abandon()) {
            events::warn!(name = %hold.name, label = hold.label(), "a lease was dropped without release: the lock stays held until its TTL expires");
        }
    }

    /// See [`bridge::keep_until_exit`](crate::bridge::keep_until_exit).
    pub(crate) fn keep_until_exit(&self) {
        if self.foreign() {
            return;
        }
        for hold in self.holds().filter(|hold| hold.abandon()) {
            // The client stays connected, so the exit need not connect again.
            let (client, left) = (hold.shared.clone(), hold.deadline().since(hold.shared.clock.now()));
            hold.shared.process.spawn(async move {
                tokio::time::sleep(left).await;
                drop(client);
            });
        }
    }

    /// Whether it was acquired in another process, before a fork, or before the program closed all descriptors.
    fn foreign(&self) -> bool {
        !self.hold.shared.lasts()
    }

    fn check_process(&self) -> Result<()> {
        let here = self.hold.shared.check_process("the lease was acquired");
        here.map_err(|error| match self.lost_reason() {
            Some(_) => self.hold.lost_error(),
            None => error.with_name(&self.hold.name),
        })
    }
}

async fn release(hold: &Arc<HeldLock>) -> Result<bool> {
    if hold.begin_release() {
        if !executor::inside() {
            // Dropping it here saves the switch to a callback thread.
            hold.callback.set(None);
        }
        let hold = Arc::clone(hold);
        return runtime::run_to_end(Box::pin(async move { hold.free().await })).await;
    }
    match hold.lost_reason() {
        None => Ok(false),
        // It has run out on the servers too.
        Some(LostReason::Expired) => Err(hold.lost_error()),
        // Some servers may hold it still.
        Some(_) => {
            hold.settle_release();
            Err(hold.lost_error())
        }
    }
}

/// Waits until the first of them ends; gives a loss, if there is one.
async fn ended(holds: impl Iterator<Item = &Arc<HeldLock>> + Clone, level: Option<&Arc<Level>>) -> Option<LostReason> {
    let first = select_all(holds.clone().map(|hold| Box::pin(hold.ended())));
    if let Some(level) = level {
        select(first, pin!(level.wait_released())).await;
        if level.is_released() {
            return None;
        }
    } else {
        first.await;
    }
    holds.into_iter().find_map(|hold| hold.lost_reason())
}

/// Returns the error for the first lock that was lost, unless `level` was released before that.
fn loss<'a>(mut holds: impl Iterator<Item = &'a Arc<HeldLock>>, level: Option<&Arc<Level>>) -> Option<Error> {
    let released = level.is_some_and(|level| level.is_released());
    holds.find(|hold| !released && hold.lost_reason().is_some()).map(|hold| hold.lost_error())
}

fn call_when_lost(hold: &Arc<HeldLock>, callback: Function, on: RunOn) {
    hold.callback.set(Some((callback, on)));
    if hold.lost_reason().is_some() {
        let hold = Arc::clone(hold);
        hold.shared.process.spawn(async move { hold.call_back(hold.shared.process).await });
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.foreign() {
            return;
        }
        if self.exit_level(false) == Exit::Last {
            for hold in self.holds() {
                if hold.begin_release() {
                    hold.settle_release();
                }
                hold.callback.set(None);
            }
        }
        if let Some(level) = self.level() {
            level.callback.set(None);
        }
        #[allow(unsafe_code, reason = "the only way to drop, or not to drop, by the process")]
        // SAFETY: this is the end of their owner, so the fields are never touched again.
        unsafe {
            ManuallyDrop::drop(&mut self.hold);
            ManuallyDrop::drop(&mut self.others);
            ManuallyDrop::drop(&mut self.level);
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut s = f.debug_struct("Lease");
        s.field("name", &self.name()).field("fence", &self.fence()).field("held", &self.held());
        s.finish()
    }
}
