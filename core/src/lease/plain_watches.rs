//! The locks of a drop-in that the program may still rely on. They have no lease, but a restart, a failover or an eviction must not give
//! them a second holder.
//!
//! Another process can release such a lock by its token. So each is checked periodically, and one that is gone is never restored.

use crate::backend::interface::{Backend, using};
use crate::backend::keys::Keys;
use crate::backend::reply::Ownership;
use crate::backend::request::{Grant, Release};
use crate::quorum::context::ClientContext;
use crate::quorum::retry::MAX_BACKOFF;
use crate::runtime::{clock::Moment, sync::Locked};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How often the locks are checked, as a lease with the default TTL is. One that was deleted or expired must not be restored later.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The pause before a failed check is repeated. It fails at once while the client has no connection.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The watched locks of one client.
#[derive(Default)]
pub(crate) struct PlainWatches {
    locks: Mutex<BTreeMap<WatchId, WatchedLock>>,
    /// Whether a task checks them. It changes only while `locks` is locked.
    has_task: AtomicBool,
}

/// Names one grant of one lock. The locks of an acquire with several names share their token.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WatchId {
    token: String,
    lock_key: String,
}

impl WatchId {
    pub(crate) fn new(token: &[u8], keys: &Keys) -> WatchId {
        WatchId { token: String::from_utf8_lossy(token).into_owned(), lock_key: keys.lock.clone() }
    }
}

#[derive(Clone)]
pub(crate) struct WatchedLock {
    pub keys: Keys,
    pub fence: u64,
    /// A server that has run since this time has the lock, with its latest extension.
    pub confirmed_at: Moment,
    pub expires: Moment,
    /// A restore that is under way shares this, because a lock that is only forgotten must stay on the server.
    pub is_released: Arc<AtomicBool>,
}

impl WatchedLock {
    fn may_be_forgotten_by(&self, backend: &dyn Backend) -> bool {
        backend.connection().restarted_at() > self.confirmed_at
    }
}

impl PlainWatches {
    /// Returns whether the caller must start a task that calls [`PlainWatches::check`] while [`PlainWatches::keeps_watching`].
    pub(crate) fn insert(&self, id: WatchId, lock: WatchedLock) -> bool {
        let mut locks = self.locks.locked();
        locks.insert(id, lock);
        !self.has_task.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn keeps_watching(&self) -> bool {
        let locks = self.locks.locked();
        self.has_task.store(!locks.is_empty(), Ordering::Relaxed);
        !locks.is_empty()
    }

    /// Returns when the lock expires, or `None` if it is not watched.
    pub(crate) fn expiry(&self, id: &WatchId) -> Option<Moment> {
        self.locks.locked().get(id).map(|lock| lock.expires)
    }

    /// Records an extension that began at `started`. Returns whether the lock needs a check, because the server may have lost it since.
    pub(crate) fn record_extension(
        &self,
        client: &ClientContext,
        id: &WatchId,
        started: Moment,
        expires: Moment,
    ) -> bool {
        let mut locks = self.locks.locked();
        let Some(lock) = locks.get_mut(id) else { return false };
        lock.expires = expires;
        lock.confirmed_at = lock.confirmed_at.min(started);
        let lock = lock.clone();
        drop(locks);
        client.backends.iter().any(|backend| lock.may_be_forgotten_by(&**backend))
    }

    pub(crate) fn forget(&self, id: &WatchId) {
        self.locks.locked().remove(id);
    }

    /// Forgets a lock that is about to be released.
    pub(crate) fn before_release(&self, id: &WatchId) {
        let mut locks = self.locks.locked();
        if let Some(lock) = locks.remove(id) {
            lock.is_released.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn count(&self) -> usize {
        self.locks.locked().len()
    }

    /// Restores each lock that the client's only server may have lost in a restart or a failover. Forgets those that are gone otherwise.
    pub(crate) async fn check(&self, client: &ClientContext) {
        join_all(self.ids().iter().map(|id| self.check_one(client, id, Duration::ZERO))).await;
    }

    pub(super) fn ids(&self) -> Vec<WatchId> {
        self.locks.locked().keys().cloned().collect()
    }

    /// Calls `action` with the lock, if it is still watched.
    pub(super) fn with_grant(&self, id: &WatchId, action: impl FnOnce(Grant<'_>)) {
        let Some(lock) = self.locks.locked().get(id).cloned() else { return };
        action(Grant { keys: &lock.keys, token: &id.token, fence: lock.fence, label: "" });
    }

    /// Like [`PlainWatches::check`], for one lock. A check that fails is repeated for up to `retry_for`.
    pub(crate) async fn check_one(&self, client: &ClientContext, id: &WatchId, retry_for: Duration) {
        let [backend] = &client.backends[..] else { return };
        let gives_up = client.clock.now() + retry_for;
        while !client.is_closed() {
            let now = client.clock.now();
            let Some(lock) = self.locks.locked().get(id).cloned() else { return };
            let grant = Grant { keys: &lock.keys, token: &id.token, fence: lock.fence, label: "" };
            if !lock.may_be_forgotten_by(&**backend) {
                let ownership = backend.check(grant).await;
                // The reply may come from a server that has restarted meanwhile.
                if lock.may_be_forgotten_by(&**backend) {
                    continue;
                }
                if ownership.as_ref().is_err_and(|error| !error.permanent) && client.clock.now() < gives_up {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    continue;
                }
                if ownership == Ok(Ownership::NotHeld) {
                    self.forget(id);
                }
                return;
            }
            let ttl = lock.expires.since(now);
            if ttl.as_millis() == 0 {
                return self.forget(id);
            }
            let result = using(backend.reconciliation(), |it| it.restore(grant, ttl, true)).await;
            let is_final = result.as_ref().err().is_none_or(|error| error.permanent);
            match self.locks.locked().get_mut(id) {
                // The old server has confirmed an extension meanwhile.
                Some(current) if current.expires > lock.expires => continue,
                Some(current) if is_final => return current.confirmed_at = now,
                Some(_) => {}
                // The lock's release may have overtaken this request.
                None if lock.is_released.load(Ordering::Relaxed) => {
                    let release = Release { keys: &lock.keys, token: id.token.as_bytes(), delay: Duration::ZERO };
                    return backend.release_in_background(release, ttl.min(client.settings.ttl()));
                }
                None => return,
            }
            tokio::time::sleep(MAX_BACKOFF).await;
        }
    }
}
