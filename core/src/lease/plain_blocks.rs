//! The locks of a drop-in whose `with` blocks are running. They have no lease, but a restart or a failover must not give them a second holder.
//!
//! Only a block says that the lock is still in use. After a bare acquire, another process may have released it by its token.

use crate::backend::interface::using;
use crate::backend::keys::Keys;
use crate::backend::reply::Ownership;
use crate::backend::request::{Grant, Release};
use crate::quorum::context::ClientContext;
use crate::quorum::retry::MAX_BACKOFF;
use crate::runtime::{clock::Moment, sync::Locked};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How often the locks are checked, as a lease with the default TTL is. One that was deleted or expired must not be restored later.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The pause before a failed check is repeated. It fails at once while the client has no connection.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The running blocks of one client, by owner token.
#[derive(Default)]
pub(crate) struct PlainBlocks {
    blocks: Mutex<BTreeMap<String, Block>>,
    /// Whether a task checks them. It changes only while `blocks` is locked.
    is_watched: AtomicBool,
}

#[derive(Clone)]
pub(crate) struct Block {
    pub keys: Keys,
    pub fence: u64,
    /// When the lock was acquired, or last restored.
    pub confirmed_at: Moment,
    pub expires: Moment,
}

impl PlainBlocks {
    /// Returns whether the caller must start a task that calls [`PlainBlocks::check`] while [`PlainBlocks::keeps_watching`].
    pub(crate) fn enter(&self, token: &str, block: Block) -> bool {
        let mut blocks = self.blocks.locked();
        blocks.insert(token.to_owned(), block);
        !self.is_watched.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn keeps_watching(&self) -> bool {
        let blocks = self.blocks.locked();
        self.is_watched.store(!blocks.is_empty(), Ordering::Relaxed);
        !blocks.is_empty()
    }

    /// Records that the program has extended the lock. `expires` gets the previous expiry.
    pub(crate) fn extend(&self, token: &str, expires: impl FnOnce(Moment) -> Moment) {
        if let Some(block) = self.blocks.locked().get_mut(token) {
            block.expires = expires(block.expires);
        }
    }

    /// Call this before `token` releases the lock at `keys`.
    pub(crate) fn leave(&self, token: &str, keys: &Keys) {
        let mut blocks = self.blocks.locked();
        if blocks.get(token).is_some_and(|block| block.keys.lock == keys.lock) {
            blocks.remove(token);
        }
    }

    pub(super) fn count(&self) -> usize {
        self.blocks.locked().len()
    }

    /// Restores each lock that the client's only server may have lost in a restart or a failover. Forgets those that are gone otherwise.
    pub(crate) async fn check(&self, client: &ClientContext) {
        let tokens: Vec<_> = self.blocks.locked().keys().cloned().collect();
        join_all(tokens.iter().map(|token| self.check_one(client, token, Duration::ZERO))).await;
    }

    /// Like [`PlainBlocks::check`], for one block. A check that fails is repeated for up to `patience`.
    pub(crate) async fn check_one(&self, client: &ClientContext, token: &str, patience: Duration) {
        let [backend] = &client.backends[..] else { return };
        let gives_up = client.clock.now() + patience;
        while !client.is_closed() {
            let now = client.clock.now();
            let block = self.blocks.locked().get(token).cloned();
            let Some(Block { keys, fence, confirmed_at, expires }) = block else { return };
            let grant = Grant { keys: &keys, token, fence, label: "" };
            let has_restarted = || backend.connection().restarted_at() > confirmed_at;
            if !has_restarted() {
                let ownership = backend.check(grant).await;
                // The reply may come from a server that has restarted meanwhile.
                if has_restarted() {
                    continue;
                }
                if ownership.as_ref().is_err_and(|error| !error.permanent) && client.clock.now() < gives_up {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    continue;
                }
                if ownership == Ok(Ownership::NotHeld) {
                    self.leave(token, &keys);
                }
                return;
            }
            let ttl = expires.since(now);
            if ttl.as_millis() == 0 {
                return;
            }
            let result = using(backend.reconciliation(), |it| it.restore(grant, ttl, true)).await;
            let is_final = result.as_ref().err().is_none_or(|error| error.permanent);
            match self.blocks.locked().get_mut(token) {
                Some(block) if is_final => return block.confirmed_at = now,
                Some(_) => {}
                // The block's release may have overtaken this request.
                None => {
                    let release = Release { keys: &keys, token: token.as_bytes(), delay: Duration::ZERO };
                    return backend.release_in_background(release, ttl.min(client.settings.ttl()));
                }
            }
            tokio::time::sleep(MAX_BACKOFF).await;
        }
    }
}
