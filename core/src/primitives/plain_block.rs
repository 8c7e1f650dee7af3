//! The `with` block of a drop-in, whose lock is restored after a restart or a failover.

use crate::backend::keys::Keys;
use crate::lease::client_state::ClientState;
use crate::lease::holding::HeldLock;
use crate::lease::plain_blocks::{Block, CHECK_INTERVAL};
use crate::options::MAX_DURATION;
use crate::runtime::{ProcessLocal, clock::Moment};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::{sync::oneshot, time::Instant};

/// How long a program waits for its lock to be restored. After the grace period, a rival may have it.
const MAX_CHECK_TIME: Duration = Duration::from_secs(2);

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

    /// Checks the lock, because the program has found it missing. It is restored if a restart explains that, and otherwise never returns.
    /// The future ends with the check, or after `MAX_CHECK_TIME`. The check continues without it.
    pub fn check(&self) -> impl Future<Output = ()> + Send + use<> {
        let (client, token, (done, ended)) = (self.client.clone(), self.token.clone(), oneshot::channel::<()>());
        let process = client.is_current().then_some(client.process);
        if let Some(process) = process {
            process.spawn(
                async move { (client.plain_blocks.check_one(&client, &token, MAX_CHECK_TIME).await, drop(done)) },
            );
        }
        async move {
            if let Some(process) = process {
                process.timeout_at(Instant::now() + MAX_CHECK_TIME, ended).await;
            }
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
