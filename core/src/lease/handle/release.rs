//! How the holder ends a lease: by a release, a drop, an export, or by abandoning it.

use super::{borrowed::release_supports, lease::Lease, loss::loss_error, reentrancy::Exit};
use crate::error::{Error, Result};
use crate::lease::holding::machine::{End, Event};
use crate::lease::holding::{HeldLock, worst};
use crate::runtime::{self, events, executor};
use futures_util::future::{OptionFuture, join_all};
use smallvec::SmallVec;
use std::{mem::ManuallyDrop, sync::Arc};

impl Lease {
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
        self.wait_for_early_release().await;
        match self.exit_level(false) {
            Exit::Last => {}
            Exit::Repeated => return Ok(false),
            Exit::Inner | Exit::LastAfterAbandon => {
                let supports = self.take_supports();
                if !supports.is_empty() {
                    release_supports(supports).await?;
                }
                return loss_error(self.locks(), self.level()).map_or_else(|| Ok(self.level_released()), Err);
            }
        }
        if self.others.is_empty() {
            return release(&self.lock, self.lock.must_release_after(Event::Release)).await;
        }
        let due: Vec<_> = self.end_work().filter(|(_, is_due)| *is_due).map(|(lock, _)| Arc::clone(lock)).collect();
        let (is_due, lost) = (!due.is_empty(), self.locks().filter(|lock| lock.lost_while_held().is_some()).last());
        due.iter().for_each(drop_callback);
        let sent = is_due.then(|| self.lock.client.process.finish(Box::pin(release_all(due))));
        let result = OptionFuture::from(sent).await.transpose();
        lost.map_or(result.map(|_| is_due), |lock| Err(lock.lost_error()))
    }

    /// Returns each lock, and whether its release is due. All of them stop being held before any reply can report a loss.
    pub(super) fn end_work(&self) -> impl Iterator<Item = (&Arc<HeldLock>, bool)> {
        let due: SmallVec<bool, 8> = self.locks().map(|lock| lock.must_release_after(Event::Release)).collect();
        self.locks().zip(due)
    }

    /// Releases all locks but the first, which stays held.
    pub(crate) async fn release_others(&self) -> Result<()> {
        let release = |lock| release(lock, HeldLock::must_release_after(lock, Event::Release));
        join_all(self.others.iter().map(release)).await.into_iter().try_for_each(|released| released.map(drop))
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
    /// Treat the string as a secret: whoever has it owns the lock. It can be adopted once, so do not send it in a queue message: after a
    /// crash, the redelivered job could not adopt it, and the lock would stay held for its TTL.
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
        if !self.others.is_empty() || self.lock.name_count() > 1 {
            let reason = "covers several locks; only a lease on one lock can be exported";
            return Err(Error::invalid("lease", self.name(), reason));
        }
        let lock = Arc::clone(&self.lock);
        Ok(runtime::run(Box::pin(async move { lock.export().await })).await?.encode())
    }

    /// Stops renewing the lease, logs a warning, and lets the lock expire with its TTL.
    #[doc(hidden)]
    pub fn abandon(&self) {
        if !self.is_inherited() && self.exit_level(true) == Exit::Last {
            self.abandon_locks();
        }
    }

    fn abandon_locks(&self) {
        for lock in self.locks().filter(|lock| lock.handle(Event::Abandon).ended == Some(End::Abandoned)) {
            events::warn!(@events::LEASE_DROPPED, name = %lock.name, label = lock.label(),
                "a lease was dropped without release: the lock stays held until its TTL expires");
        }
    }

    /// See [`bridge::keep_until_exit`](crate::bridge::keep_until_exit).
    pub(crate) fn keep_until_exit(&self) {
        if self.is_inherited() {
            return;
        }
        for lock in self.locks() {
            lock.handle(Event::Abandon);
            // The exit then need not connect again.
            lock.client.left_locks.keep_connected(lock.token(), lock.client.clone());
        }
    }

    /// Leaves this lease's level. A lease that is not reentrant is its own last level.
    fn exit_level(&self, abandon: bool) -> Exit {
        let exit = self.level.get_or_init(|| None).as_ref().map_or(Exit::Last, |level| level.exit(abandon));
        if exit == Exit::LastAfterAbandon {
            self.abandon_locks();
        }
        exit
    }
}

/// Starts the release if it `is_due`, and returns the result for the holder. Dropping the future does not stop it.
fn release(lock: &Arc<HeldLock>, is_due: bool) -> impl Future<Output = Result<bool>> {
    let was_lost = lock.lost_while_held().is_some();
    let sent = is_due.then(|| {
        drop_callback(lock);
        let (process, lock) = (lock.client.process, Arc::clone(lock));
        process.finish(Box::pin(async move { lock.release().await }))
    });
    async move {
        let result = OptionFuture::from(sent).await.transpose();
        if was_lost { Err(lock.lost_error()) } else { result.map(|_| is_due) }
    }
}

async fn release_all(locks: Vec<Arc<HeldLock>>) -> Result<()> {
    worst(HeldLock::release_all(&locks).await)
}

/// Drops the loss callback of a lock that is about to be released. Doing that here saves a switch to a callback thread.
fn drop_callback(lock: &Arc<HeldLock>) {
    if lock.lost_while_held().is_none() && !executor::in_task() {
        lock.callback.set(None);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.is_inherited() {
            return;
        }
        if self.exit_level(false) == Exit::Last {
            for (lock, is_due) in self.end_work() {
                if is_due {
                    lock.spawn_release();
                }
                lock.callback.set(None);
            }
        }
        if let Some(level) = self.level() {
            level.callback.set(None);
        }
        drop(self.take_supports());
        #[allow(unsafe_code, reason = "the fields must be dropped only in the process that owns them")]
        // SAFETY: the lease is being dropped, so its fields are never used again.
        unsafe {
            ManuallyDrop::drop(&mut self.lock);
            ManuallyDrop::drop(&mut self.others);
            ManuallyDrop::drop(&mut self.level);
        }
    }
}
