//! Keeps an auxiliary key alive while a lease holds its lock.

use crate::backend::interface::Backend;
use crate::backend::reply::Response;
use crate::lease::holding::HeldLock;
use crate::quorum::ballot::Ballot;
use std::sync::Arc;
use std::time::Duration;

/// Returns the TTL that a key written now needs to outlast the lease, even if the holder crashes just before the next refresh.
pub(super) fn lifetime(lock: &HeldLock) -> Duration {
    lock.validity().deadline.since(lock.client.clock.now()).max(lock.ttl()) + lock.ttl() / 2
}

/// Calls `send` for every server after each third of the TTL, until the lease ends.
pub(super) fn refresh_while_held<R: Send + 'static>(
    lock: &Arc<HeldLock>,
    send: impl Fn(&HeldLock, &dyn Backend) -> Response<R> + Send + 'static,
) {
    let lock = lock.clone();
    lock.client.process.spawn(async move {
        loop {
            tokio::select! {
                biased;
                () = lock.ended() => return,
                () = tokio::time::sleep(lock.ttl() / 3) => {}
            }
            Ballot::send(&lock.client, |backend| send(&lock, backend), |_| true).detach(&lock.client);
        }
    });
}
