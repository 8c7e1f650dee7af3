//! The `with` block of a drop-in, whose lock is restored after a restart or a failover.

use crate::backend::keys::Keys;
use crate::lease::client_state::ClientState;
use crate::lease::holding::HeldLock;
use crate::lease::plain_blocks::{Block, CHECK_INTERVAL};
use crate::options::MAX_DURATION;
use crate::runtime::{ProcessLocal, clock::Moment};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Keeps a drop-in's lock from being forgotten in a restart or a failover, until it is released or this is dropped. It never renews the lock.
pub struct PlainBlock {
    client: Arc<ClientState>,
    token: String,
    keys: Keys,
}

impl PlainBlock {
    /// `lock` has just been acquired for `ttl`, or without expiry.
    pub(super) fn enter(lock: &HeldLock, ttl: Option<Duration>) -> PlainBlock {
        let (client, token) = (lock.client.clone(), lock.token().to_owned());
        let expires = client.clock.now() + ttl.unwrap_or(MAX_DURATION).min(MAX_DURATION);
        let block = Block { keys: lock.keys().clone(), fence: lock.fence(), confirmed_at: lock.acquired_at(), expires };
        if client.is_current() && client.plain_blocks.enter(&token, block) {
            client.process.spawn(watch(Arc::downgrade(&client)));
        }
        PlainBlock { client, token, keys: lock.keys().clone() }
    }

    /// Records that the program has added `time` to the lock's TTL, or with `replaces` has made it the TTL.
    pub fn extended(&self, time: Duration, replaces: bool) {
        if self.client.is_current() {
            let now = self.client.clock.now();
            let left = |expires: Moment| if replaces { Duration::ZERO } else { expires.since(now) };
            self.client
                .plain_blocks
                .extend(&self.token, |expires| now + left(expires).saturating_add(time).min(MAX_DURATION));
        }
    }

    /// Checks the lock in the background, because the program has found it missing. Unless a restart explains that, it never returns.
    pub fn check(&self) {
        if self.client.is_current() {
            let (client, token) = (self.client.clone(), self.token.clone());
            self.client.process.spawn(async move { client.plain_blocks.check_one(&client, &token).await });
        }
    }
}

impl Drop for PlainBlock {
    fn drop(&mut self) {
        if self.client.is_current() {
            self.client.plain_blocks.leave(&self.token, &self.keys);
        }
    }
}

async fn watch(client: Weak<ClientState>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(client) = client.upgrade().filter(|client| client.plain_blocks.keeps_watching()) else { return };
        client.plain_blocks.check(&client).await;
    }
}
