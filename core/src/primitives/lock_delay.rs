//! Makes `break_lock` respect a leader's `lock_delay`.
//!
//! The client that breaks a lock does not know the holder's options, so the holder records the delay next to the lock. The break then
//! replaces the holder's token with a placeholder for that long.

use crate::backend::interface::Backend;
use crate::backend::keys::Keys;
use crate::backend::request::LockDelay;
use crate::backend::token::NO_CLIENT;
use crate::error::Result;
use crate::lease::holding::HeldLock;
use crate::options::{Caller, Wait};
use crate::primitives::side_key;
use crate::quorum::ballot::Ballot;
use crate::quorum::retry::Retry;
use crate::quorum::votes::Verdict;
use std::sync::Arc;
use std::time::Duration;

/// Returns the key that stores this lock's delay. Its suffix is reserved, so no lock name can collide with it.
pub(super) fn key(keys: &Keys) -> String {
    format!("{}:label", keys.queue())
}

/// The token that holds a lock after the break with this fence.
pub(super) fn placeholder(fence: u64) -> String {
    format!("{NO_CLIENT}.{fence:040x}")
}

/// Records `delay` on a majority of the servers, and keeps it there while the lease is held. Fails as Lost if the lease ends first.
/// It retries during an outage, for `wait` at most, or until the shutdown refuses `caller`.
pub(super) async fn record(lock: &Arc<HeldLock>, delay: Duration, wait: Wait, caller: Option<Caller>) -> Result<()> {
    let (client, started) = (&lock.client, lock.client.clock.now());
    let send = move |lock: &HeldLock, backend: &dyn Backend| {
        // The delay begins when the holder learns of the break: at its next renewal, or else at its deadline.
        let until_noticed = if lock.validity().renew { lock.ttl() / 3 } else { side_key::lifetime(lock) };
        let (key, ttl) = (&key(lock.keys()), side_key::lifetime(lock) + delay);
        backend.record_lock_delay(&LockDelay { grant: lock.grant(), key, ttl, delay: until_noticed + delay })
    };
    let write = || async {
        let mut ballot = Ballot::send(client, |backend| send(lock, backend), |held| *held);
        match ballot.decide().await {
            Verdict::Yes => {
                ballot.detach(client);
                Ok(())
            }
            Verdict::No => Err(lock.on_missing(started)),
            Verdict::NoQuorum | Verdict::Undecided => Err(ballot.error(client, "record lock_delay for", started)),
        }
    };
    let remaining = lock.validity().deadline.since(started);
    let timeout = if let Wait::For(timeout) = wait { timeout.min(remaining) } else { remaining };
    let state = client.clone();
    let is_refused = move || caller.as_ref().is_some_and(|caller| state.refuses(caller));
    Retry::new(client, Wait::For(timeout), remaining).unless(is_refused).run(write).await?;
    side_key::refresh_while_held(lock, send);
    lock.ensure_held()
}
