//! Keeps a key beside a lock alive while a lease holds that lock.

use crate::backend::interface::Backend;
use crate::backend::reply::Response;
use crate::lease::held_lock::HeldLock;
use crate::quorum::ballot::Ballot;
use std::sync::Arc;
use std::time::Duration;

/// How long a key that is written now has to live to outlast the lease, even if its holder dies just before the next refresh.
pub(super) fn lifetime(hold: &HeldLock) -> Duration {
    hold.deadline().since(hold.shared.clock.now()).max(hold.ttl()) + hold.ttl() / 2
}

/// Sends `call` to all servers at every third of the TTL, until the lease ends.
pub(super) fn while_held<R: Send + 'static>(
    hold: &Arc<HeldLock>,
    call: impl Fn(&HeldLock, &dyn Backend) -> Response<R> + Send + 'static,
) {
    let hold = hold.clone();
    hold.shared.process.spawn(async move {
        loop {
            tokio::select! {
                biased;
                _ = hold.ended() => return,
                () = tokio::time::sleep(hold.ttl() / 3) => {}
            }
            Ballot::open(&hold.shared, |backend| call(&hold, backend), |_| true).go_on(&hold.shared);
        }
    });
}
