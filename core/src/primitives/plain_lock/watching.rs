//! The handle that keeps a drop-in's lock [watched](crate::lease::plain_watches).

use super::Grant;
use crate::lease::client_state::ClientState;
use crate::lease::plain_watches::{CHECK_INTERVAL, WatchId, WatchedLock};
use crate::options::MAX_DURATION;
use crate::runtime::ProcessLocal;
use futures_util::future::join_all;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::{sync::oneshot, time::Instant};

/// How long a program waits for its lock to be restored. After the grace period, a rival may have it.
const MAX_CHECK_TIME: Duration = Duration::from_secs(2);

/// Keeps a drop-in's lock through a restart, a failover or an LRU eviction, until it is released or this is dropped. It never renews or
/// releases the lock.
pub struct PlainWatch {
    client: Arc<ClientState>,
    ids: Vec<WatchId>,
}

impl Grant {
    /// Starts watching the lock. Returns `None` on a quorum, whose restart guard protects the lock, and for a chosen token, which the next
    /// holder may have too.
    ///
    /// A restart restores the lock even if another process has released it since the last check. So watch a lock without a TTL only while
    /// it is certainly in use.
    pub fn watch(&self) -> Option<PlainWatch> {
        let client = &self.lease.first_lock().client;
        if self.is_chosen || client.backends.len() > 1 || !client.is_current() {
            return None;
        }
        let expires = client.clock.now() + self.ttl.unwrap_or(MAX_DURATION).min(MAX_DURATION);
        let mut ids = Vec::new();
        for (lock, keys) in self.lease.locks().flat_map(|lock| lock.all_keys().map(move |keys| (lock, keys))) {
            let id = WatchId::new(&self.token, keys);
            let watched = WatchedLock {
                keys: keys.clone(),
                fence: lock.fence(),
                confirmed_at: lock.acquired_at(),
                expires,
                is_released: Arc::default(),
            };
            if client.plain_watches.insert(id.clone(), watched) {
                client.process.spawn(check_periodically(Arc::downgrade(client)));
            }
            ids.push(id);
        }
        Some(PlainWatch { client: client.clone(), ids })
    }
}

impl PlainWatch {
    /// Checks the lock, because the program has found it missing. It is restored if a restart explains that, and otherwise never returns.
    pub fn check(&self) -> impl Future<Output = ()> + Send + use<> {
        let checks = join_all(self.ids.iter().map(|id| check_now(self.client.clone(), id.clone())));
        async move { drop(checks.await) }
    }
}

impl Drop for PlainWatch {
    fn drop(&mut self) {
        if self.client.is_current() {
            self.ids.iter().for_each(|id| self.client.plain_watches.forget(id));
        }
    }
}

/// Starts a check of one lock. The future ends with the check, or after `MAX_CHECK_TIME`. The check continues without it.
pub(super) fn check_now(client: Arc<ClientState>, id: WatchId) -> impl Future<Output = ()> + Send {
    let (done, ended) = oneshot::channel::<()>();
    let process = client.is_current().then_some(client.process);
    if let Some(process) = process {
        process.spawn(async move {
            client.plain_watches.check_one(&client, &id, MAX_CHECK_TIME).await;
            drop(done);
        });
    }
    async move {
        if let Some(process) = process {
            process.timeout_at(Instant::now() + MAX_CHECK_TIME, ended).await;
        }
    }
}

async fn check_periodically(client: Weak<ClientState>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(client) = client.upgrade().filter(|client| client.plain_watches.keeps_watching()) else { return };
        client.plain_watches.check(&client).await;
    }
}
