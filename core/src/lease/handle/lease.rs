//! [`Lease`], the public handle to one or more held locks.

use super::reentrancy::{Exit, Level};
use crate::error::{Error, ErrorKind, LostReason, Result};
use crate::lease::holding::HeldLock;
use crate::lease::holding::loss_callback::{LossFn, RunOn, with_callers_signal_mask};
use crate::runtime::{self, ProcessLocal, events, executor, sync::Locked};
use futures_util::FutureExt;
use futures_util::future::{join_all, select, select_all, try_join_all};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock};
use std::{fmt, mem::ManuallyDrop, pin::pin, time::Duration};

/// A held lock. It stays held until it is released, dropped or lost.
///
/// By default, a watchdog task renews the lease in the background. Dropping the lease releases it in the background. A
/// lease is thread-safe. In a forked child it is inert: its operations fail with Closed, and dropping it does nothing.
///
/// Stop the protected work when the lease is lost: await [`Lease::lost`] beside it, or call [`Lease::ensure_held`] between its steps.
///
/// A lease from [`Client::lock_all`](crate::Client::lock_all) covers several locks. Its operations apply to all of
/// them, and it is lost as soon as any of them is lost.
#[must_use = "dropping a lease releases it"]
pub struct Lease {
    /// The fields are not dropped in a forked child, which must not touch anything that belongs to its parent.
    lock: ManuallyDrop<Arc<HeldLock>>,
    /// The remaining locks of a multi-lock.
    others: ManuallyDrop<Vec<Arc<HeldLock>>>,
    /// Set if the lease is one of several nested entries, or may become so. Its end sets it to `None`, after which nobody can enter.
    level: ManuallyDrop<OnceLock<Option<Arc<Level>>>>,
}

/// Counts as one of a lock's `loss_watchers` while it lives.
struct LossWatcher<'a>(&'a HeldLock);

impl<'a> LossWatcher<'a> {
    fn new(lock: &'a HeldLock) -> Self {
        lock.loss_watchers.fetch_add(1, Ordering::Relaxed);
        LossWatcher(lock)
    }
}

impl Drop for LossWatcher<'_> {
    fn drop(&mut self) {
        self.0.loss_watchers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Lease {
    pub(crate) fn new(lock: Arc<HeldLock>) -> Lease {
        Lease { lock: ManuallyDrop::new(lock), others: ManuallyDrop::default(), level: ManuallyDrop::default() }
    }

    /// Creates the lease for an inner level of a reentrant lock.
    pub(crate) fn from_level(level: Arc<Level>) -> Lease {
        let mut lease = Lease::new(level.locks()[0].clone());
        lease.others.extend_from_slice(&level.locks()[1..]);
        *lease.level = Some(level).into();
        lease
    }

    /// Returns the lease's level, and makes it an outermost one if it has none. Returns `None` after a release or a fork.
    pub(crate) fn make_reentrant(&self) -> Option<&Arc<Level>> {
        if self.is_inherited() {
            return None;
        }
        let mut callback = None;
        let level = self.level.get_or_init(|| {
            callback = self.lock.callback.take();
            Some(Level::first(self.locks().cloned().collect()))
        });
        // From now on, the locks call the callback of every level.
        if let Some((callback, on)) = callback {
            self.set_callback(Some(callback), on);
        }
        level.as_ref()
    }

    pub(crate) fn level(&self) -> Option<&Arc<Level>> {
        self.level.get()?.as_ref()
    }

    /// Ends nesting within this lease, and returns true, unless another level still relies on the lock.
    pub(crate) fn exit_if_last(&self) -> bool {
        self.level.get_or_init(|| None).as_ref().is_none_or(|level| level.exit_if_last())
    }

    /// See [`bridge::mark_in_use`](crate::bridge::mark_in_use).
    pub(crate) fn mark_in_use(&self) {
        self.locks().for_each(|lock| lock.mark_in_use());
    }

    /// Whether this level was released while the lock stayed held for other levels.
    fn level_released(&self) -> bool {
        self.level().is_some_and(|level| level.is_released())
    }

    /// Leaves this lease's level. A lease that is not reentrant is its own last level.
    fn exit_level(&self, abandon: bool) -> Exit {
        let exit = self.level.get_or_init(|| None).as_ref().map_or(Exit::Last, |level| level.exit(abandon));
        if exit == Exit::LastAfterAbandon {
            self.abandon_locks();
        }
        exit
    }

    /// Fails if other levels rely on the lock, which `action` would take away from them.
    pub(crate) fn ensure_only_level(&self, action: &str) -> Result<()> {
        match self.level().map_or(1, |level| level.open_levels()) {
            0 | 1 => Ok(()),
            levels => {
                let reason = format_args!("cannot {action} a reentrant lock that is held {levels} times");
                Err(Error::invalid("lease", format_args!("{:?}", self.name()), reason))
            }
        }
    }

    /// Combines the leases of a multi-lock into one.
    pub(crate) fn combine(mut lease: Lease, others: Vec<Lease>) -> Lease {
        lease.others.extend(others.into_iter().flat_map(Lease::into_locks));
        let locks: Vec<_> = lease.locks().cloned().collect();
        lease.lock.client.process.spawn(async move {
            // Once one lock is lost the holder must stop, so the others are no longer renewed.
            if ended(locks.iter(), None).await.is_some() {
                locks.iter().for_each(|lock| lock.stop_renewing());
            }
        });
        lease
    }

    /// Takes the lease apart without releasing its locks.
    fn into_locks(self) -> Vec<Arc<HeldLock>> {
        let mut lease = ManuallyDrop::new(self);
        #[allow(unsafe_code, reason = "fields cannot be moved out of a type that implements Drop")]
        // SAFETY: the lease is neither dropped nor used again, so each field is taken once.
        let (first, mut others) =
            unsafe { (ManuallyDrop::take(&mut lease.lock), ManuallyDrop::take(&mut lease.others)) };
        others.insert(0, first);
        others
    }

    pub(crate) fn first_lock(&self) -> &Arc<HeldLock> {
        &self.lock
    }

    pub(crate) fn locks(&self) -> impl Iterator<Item = &Arc<HeldLock>> + Clone {
        std::iter::once(&*self.lock).chain(self.others.iter())
    }

    /// Returns the lock's name, or the first name of a multi-lock. See [`Lease::names`].
    pub fn name(&self) -> &str {
        self.level().map_or(&self.lock.name, |level| &level.names[0])
    }

    /// Returns the names of all the lease's locks, in the order in which they were passed.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let names: Vec<_> = match self.level() {
            Some(level) => level.names.iter().collect(),
            None => self.locks().map(|lock| &lock.name).collect(),
        };
        names.into_iter().map(String::as_str)
    }

    /// Returns the fencing token.
    ///
    /// The token is below 2^53, and larger than that of every earlier lease on this name. Pass it to the protected
    /// resource, which must reject smaller tokens. A multi-lock has one token for all its locks.
    pub fn fence(&self) -> u64 {
        self.lock.fence()
    }

    /// Returns the TTL with which the lease was acquired or last extended.
    pub fn ttl(&self) -> Duration {
        self.lock.ttl()
    }

    /// Records that the lease is held for the code block `block`, and released at its end. For bindings; see
    /// [`Lock::inside`](crate::Lock::inside).
    #[doc(hidden)]
    pub fn in_block(&self, block: u64) {
        self.mark_in_use();
        if self.level().is_none_or(|level| level.outermost) {
            self.locks().for_each(|lock| lock.set_block(block));
        }
    }

    /// Returns whether the lease is still held. This uses the local clock and makes no network call.
    pub fn held(&self) -> bool {
        !self.is_inherited() && !self.level_released() && self.locks().all(|lock| lock.held())
    }

    /// Returns how long the lease remains valid without renewal, by the local clock.
    ///
    /// The result is zero after a release or loss, and in another process. On a single server, a lease obtained by
    /// waiting starts with the claim window, and has its full TTL a few milliseconds later. On a quorum, the result is
    /// at most `max_ttl`: a longer lease is confirmed in the background until its TTL ends, even without renewal.
    pub fn remaining(&self) -> Duration {
        if !self.held() {
            return Duration::ZERO;
        }
        let now = self.lock.client.clock.now();
        self.locks().map(|lock| lock.deadline().since(now)).min().unwrap_or_default()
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
        self.locks().try_for_each(|lock| lock.ensure_held())
    }

    /// Returns why the lease was lost, or `None` if it was not.
    pub fn lost_reason(&self) -> Option<LostReason> {
        let process = self.lock.client.process;
        if self.level_released() || !process.is_current() && !process.descriptors_closed() {
            return None;
        }
        self.locks().find_map(|lock| {
            let _ = if process.is_current() { lock.held() } else { lock.lose_with_runtime() };
            lock.lost_reason()
        })
    }

    /// Returns the error of a lease that is lost.
    pub(crate) fn loss_error(&self) -> Error {
        loss_error(self.locks(), None).unwrap_or_else(|| self.lock.lost_error())
    }

    /// Returns whether the lease was ended by [`Lease::release`] or [`Lease::export`] while it was still held.
    pub fn released(&self) -> bool {
        self.level_released() || self.locks().all(|lock| lock.released())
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
        self.for_each_lock(|lock| async move { lock.confirm().await.map(drop) }).await.map(drop)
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
            self.lock.client.settings.check_ttl("ttl", ttl)?;
        }
        self.ensure_held()?;
        let left = self.for_each_lock(move |lock| async move { lock.extend(ttl).await }).await?;
        Ok(left.into_iter().min().unwrap_or_default())
    }

    /// Runs `request` for all locks concurrently, on the runtime.
    async fn for_each_lock<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        request: impl Fn(Arc<HeldLock>) -> F,
    ) -> Result<Vec<T>> {
        let requests: Vec<_> = self.locks().cloned().map(request).collect();
        runtime::run(Box::pin(try_join_all(requests))).await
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
                return loss_error(self.locks(), self.level()).map_or_else(|| Ok(self.level_released()), Err);
            }
        }
        if self.others.is_empty() {
            return release(&self.lock).await;
        }
        let released = join_all(self.locks().map(release)).await;
        // Report the worst result: a loss, and then any other error.
        let rank = |result: &Result<bool>| match result {
            Err(error) if error.kind() == ErrorKind::Lost => 3,
            Err(_) => 2,
            Ok(released) => i32::from(*released),
        };
        released.into_iter().max_by_key(rank).unwrap_or(Ok(false))
    }

    /// Releases a lease that a call has acquired but does not return. A drop would release it later, and the caller's next attempt could
    /// find the lock busy. A failed release continues in the background.
    pub(crate) async fn release_quietly(&self) {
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
            let reason = "covers several locks; only a lease on one lock can be exported";
            return Err(Error::invalid("lease", self.name(), reason));
        }
        let lock = Arc::clone(&self.lock);
        Ok(runtime::run(Box::pin(async move { lock.export().await })).await?.encode())
    }

    /// Waits until the lease is lost, and returns the reason. Never completes if the lease is released first.
    ///
    /// It completes by the lease's deadline on the local clock, even if the servers hang. [`Lock::run`](crate::Lock::run) does this
    /// for you.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn work() {}
    /// # async fn demo(lease: quorlock::Lease) {
    /// tokio::select! {
    ///     biased; // check the lease first, also after a pause
    ///     reason = lease.lost() => println!("stopped: {reason}"),
    ///     () = work() => {}
    /// }
    /// # }
    /// ```
    pub async fn lost(&self) -> LostReason {
        match self.ended().await {
            Some(reason) => reason,
            None => std::future::pending().await,
        }
    }

    /// Runs `work`, or drops it and fails with Lost.
    pub(crate) async fn until_lost<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            // The lease is checked before each step, because the work's timers also fire when a paused process resumes.
            biased;
            Some(_) = self.wait_for_end() => Err(self.loss_error()),
            output = work => Ok(output),
        }
    }

    /// Like [`Lease::until_lost`], but work that is itself waiting for the loss is polled once more. Released programs rely on that, for
    /// example to clear an `is_leader` flag.
    pub(crate) async fn until_lost_and_handled<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        let mut work = pin!(work);
        self.until_lost(work.as_mut()).await.or_else(|error| {
            let is_waiting = self.lock.loss_watchers.load(Ordering::Relaxed) > 0;
            is_waiting.then(|| work.now_or_never()).flatten().ok_or(error)
        })
    }

    /// Waits until the lease ends. Returns the reason for a loss, or `None` if it was released or abandoned.
    ///
    /// In another process, this completes immediately.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    #[doc(hidden)]
    pub async fn ended(&self) -> Option<LostReason> {
        let _watcher = (!self.is_inherited()).then(|| LossWatcher::new(&self.lock));
        self.wait_for_end().await
    }

    async fn wait_for_end(&self) -> Option<LostReason> {
        if self.is_inherited() { None } else { ended(self.locks(), self.level()).await }
    }

    /// Like [`Lease::ended`], but returns a future that does not borrow the lease or keep it alive.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lease was lost.
    /// - [`Closed`](crate::ErrorKind::Closed): the lease belongs to another process.
    #[doc(hidden)]
    pub fn end(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        let locks = self.check_process().map(|()| self.locks().cloned().collect::<Vec<_>>());
        let level = self.level().cloned();
        async move {
            let locks = locks?;
            let _watcher = LossWatcher::new(&locks[0]);
            ended(locks.iter(), level.as_ref()).await;
            loss_error(locks.iter(), level.as_ref()).map_or(Ok(()), Err)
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
    #[doc(hidden)]
    pub async fn wait_lost(&self, timeout: Option<Duration>) -> Result<Option<LostReason>> {
        self.check_process()?;
        let _watcher = LossWatcher::new(&self.lock);
        let locks: Vec<_> = self.locks().cloned().collect();
        let level = self.level().cloned();
        let waited = runtime::run(Box::pin(async move {
            let ended = ended(locks.iter(), level.as_ref());
            match timeout {
                None => Ok(ended.await),
                Some(timeout) => Ok(tokio::time::timeout(timeout, ended).await.unwrap_or(None)),
            }
        }));
        // This fails only if the program has closed all descriptors, which ends the lease.
        waited.await.or_else(|error| self.lost_reason().map(Some).ok_or(error))
    }

    /// Runs `callback` once when the lease is lost, or immediately if it is lost already. Replaces the previous callback; `None` removes
    /// it. When this returns, no earlier callback is still running, unless this is called from inside that callback.
    ///
    /// The callback runs on a thread of the library, with the signal mask of the thread that calls this method. A slow callback delays
    /// neither renewals nor the callbacks of other leases, which may then run concurrently.
    #[doc(hidden)]
    pub fn on_lost(&self, callback: Option<Box<dyn FnOnce(LostReason) + Send>>) {
        if callback.is_some() && !self.is_inherited() {
            self.lock.client.process.callbacks.prepare();
        }
        self.set_callback(callback.map(with_callers_signal_mask), RunOn::CallbackThread);
    }

    pub(crate) fn set_callback(&self, callback: Option<LossFn>, on: RunOn) {
        if self.is_inherited() {
            return;
        }
        if let Some(level) = self.level() {
            let wanted = callback.is_some();
            level.callback.set(callback.map(|callback| (callback, on)));
            if wanted {
                self.set_lock_callback(Some(level.broadcast()), on);
            }
        } else {
            self.set_lock_callback(callback, on);
        }
    }

    fn set_lock_callback(&self, callback: Option<LossFn>, on: RunOn) {
        let Some(callback) = callback else { return self.locks().for_each(|lock| lock.callback.set(None)) };
        if self.others.is_empty() {
            return call_when_lost(&self.lock, callback, on);
        }
        // The first lock that is lost runs the callback.
        let once = Arc::new(Mutex::new(Some(callback)));
        for lock in self.locks() {
            let once = once.clone();
            let callback = move |reason| {
                let callback = once.locked().take();
                if let Some(callback) = callback {
                    callback(reason);
                }
            };
            call_when_lost(lock, Box::new(callback), on);
        }
    }

    /// Stops renewing the lease, logs a warning, and lets the lock expire with its TTL.
    ///
    /// Bindings call this when a lease is garbage-collected. They must not release it, because the program may still
    /// rely on the lock.
    #[doc(hidden)]
    pub fn abandon(&self) {
        if !self.is_inherited() && self.exit_level(true) == Exit::Last {
            self.abandon_locks();
        }
    }

    fn abandon_locks(&self) {
        for lock in self.locks().filter(|lock| lock.abandon()) {
            events::warn!(name = %lock.name, label = lock.label(), "a lease was dropped without release: the lock stays held until its TTL expires");
        }
    }

    /// See [`bridge::keep_until_exit`](crate::bridge::keep_until_exit).
    pub(crate) fn keep_until_exit(&self) {
        if self.is_inherited() {
            return;
        }
        for lock in self.locks().filter(|lock| lock.abandon()) {
            // The client stays connected, so the exit need not connect again.
            let (client, left) = (lock.client.clone(), lock.remaining());
            lock.client.process.spawn(async move {
                tokio::time::sleep(left).await;
                drop(client);
            });
        }
    }

    /// Whether the lease was acquired before a fork, or before the program closed all descriptors.
    fn is_inherited(&self) -> bool {
        !self.lock.client.is_current()
    }

    fn check_process(&self) -> Result<()> {
        let here = self.lock.client.check_process("the lease was acquired");
        here.map_err(|error| match self.lost_reason() {
            Some(_) => self.lock.lost_error(),
            None => error.with_name(&self.lock.name),
        })
    }
}

async fn release(lock: &Arc<HeldLock>) -> Result<bool> {
    if lock.begin_release() {
        if !executor::in_task() {
            // Dropping the callback here saves a switch to a callback thread.
            lock.callback.set(None);
        }
        let (process, lock) = (lock.client.process, Arc::clone(lock));
        return process.run_to_completion(Box::pin(async move { lock.release().await })).await;
    }
    lock.release_if_lost_early();
    match lock.lost_reason() {
        None => Ok(false),
        // The lock has expired on the servers too, or was released just now.
        Some(LostReason::Expired) => Err(lock.lost_error()),
        // This waits for the reply, because the process may be about to end without its exit handler.
        Some(_) if lock.take_pending_release() => {
            let _ = runtime::run_to_completion(Box::pin(lock.release_after_close())).await;
            Err(lock.lost_error())
        }
        // Some servers may still hold the lock.
        Some(_) => {
            lock.release_in_background();
            Err(lock.lost_error())
        }
    }
}

/// Waits until any of the locks ends, or `level` is released. Returns the reason if a lock was lost.
async fn ended(locks: impl Iterator<Item = &Arc<HeldLock>> + Clone, level: Option<&Arc<Level>>) -> Option<LostReason> {
    let first = select_all(locks.clone().map(|lock| Box::pin(lock.ended())));
    if let Some(level) = level {
        select(first, pin!(level.wait_released())).await;
        if level.is_released() {
            return None;
        }
    } else {
        first.await;
    }
    locks.into_iter().find_map(|lock| lock.lost_reason())
}

/// Returns the error for the first lock that was lost, unless `level` was released before that.
fn loss_error<'a>(mut locks: impl Iterator<Item = &'a Arc<HeldLock>>, level: Option<&Arc<Level>>) -> Option<Error> {
    let released = level.is_some_and(|level| level.is_released());
    locks.find(|lock| !released && lock.lost_reason().is_some()).map(|lock| lock.lost_error())
}

fn call_when_lost(lock: &Arc<HeldLock>, callback: LossFn, on: RunOn) {
    lock.callback.set(Some((callback, on)));
    if lock.lost_reason().is_some() {
        let lock = Arc::clone(lock);
        lock.client.process.spawn(async move { lock.run_callback(lock.client.process).await });
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.is_inherited() {
            return;
        }
        if self.exit_level(false) == Exit::Last {
            for lock in self.locks() {
                if lock.begin_release() {
                    lock.release_in_background();
                } else if lock.take_pending_release() {
                    lock.client.process.spawn(lock.release_after_close());
                }
                lock.release_if_lost_early();
                lock.callback.set(None);
            }
        }
        if let Some(level) = self.level() {
            level.callback.set(None);
        }
        #[allow(unsafe_code, reason = "the fields must be dropped only in the process that owns them")]
        // SAFETY: the lease is being dropped, so its fields are never used again.
        unsafe {
            ManuallyDrop::drop(&mut self.lock);
            ManuallyDrop::drop(&mut self.others);
            ManuallyDrop::drop(&mut self.level);
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, fence, held) = (self.name(), self.fence(), self.held());
        f.debug_struct("Lease").field("name", &name).field("fence", &fence).field("held", &held).finish()
    }
}
