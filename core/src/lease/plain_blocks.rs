//! The locks of a drop-in whose `with` blocks are running. They have no lease, but a restart or a failover must not give them a second holder.
//!
//! Only a block says that the lock is still in use. After a bare acquire, another process may have released it by its token.

use crate::backend::interface::using;
use crate::backend::keys::Keys;
use crate::backend::request::{Grant, Release};
use crate::options::MAX_DURATION;
use crate::quorum::context::ClientContext;
use crate::quorum::retry::MAX_BACKOFF;
use crate::runtime::{clock::Moment, sync::Locked};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

/// The running blocks of one client, by owner token.
#[derive(Default)]
pub(crate) struct PlainBlocks(Mutex<BTreeMap<String, Block>>);

#[derive(Clone)]
pub(crate) struct Block {
    pub keys: Keys,
    pub fence: u64,
    /// When the server last had the lock.
    pub confirmed_at: Moment,
    pub expires: Moment,
}

impl PlainBlocks {
    pub(crate) fn enter(&self, token: &str, block: Block) {
        self.0.locked().insert(token.to_owned(), block);
    }

    /// Records that the program has extended the lock. `expires` gets the previous expiry.
    pub(crate) fn extend(&self, token: &str, expires: impl FnOnce(Moment) -> Moment) {
        if let Some(block) = self.0.locked().get_mut(token) {
            block.expires = expires(block.expires);
        }
    }

    /// Call this before the lock is released.
    pub(crate) fn leave(&self, token: &str) {
        self.0.locked().remove(token);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.locked().is_empty()
    }

    /// Restores each lock that the client's only server may have lost in a restart or a failover.
    pub(super) async fn restore(&self, client: &ClientContext) {
        let tokens: Vec<_> = self.0.locked().keys().cloned().collect();
        join_all(tokens.iter().map(|token| self.restore_one(client, token))).await;
    }

    async fn restore_one(&self, client: &ClientContext, token: &str) {
        let [backend] = &client.backends[..] else { return };
        while !client.is_closed() {
            let now = client.clock.now();
            let block = self.0.locked().get(token).cloned();
            let Some(Block { keys, fence, confirmed_at, expires }) = block else { return };
            let ttl = expires.since(now).min(MAX_DURATION);
            // Without a restart, a missing lock was taken away.
            if ttl.as_millis() == 0 || backend.connection().restarted_at() <= confirmed_at {
                return;
            }
            let grant = Grant { keys: &keys, token, fence, label: "" };
            let result = using(backend.reconciliation(), |it| it.restore(grant, ttl, true)).await;
            let is_final = result.as_ref().err().is_none_or(|error| error.permanent);
            match self.0.locked().get_mut(token) {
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
