//! Makes `break_lock` respect a leader's `lock_delay`.
//!
//! Whoever breaks a lock does not know the holder's options, so the holder records the delay beside the lock. The break then puts a
//! placeholder token in the holder's place for that long.

use crate::backend::interface::Backend;
use crate::backend::keys::Keys;
use crate::backend::request::LockDelay;
use crate::backend::token::NO_CLIENT;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::held_lock::HeldLock;
use crate::options::Wait;
use crate::primitives::side_key;
use crate::quorum::ballot::Ballot;
use crate::quorum::retry::Retry;
use crate::quorum::votes::Verdict;
use std::sync::Arc;
use std::time::Duration;

/// Where the delay of this lock is recorded. No name may end so that this would be its key.
pub(super) fn key(keys: &Keys) -> String {
    format!("{}:label", keys.queue)
}

/// The token that holds a lock after the break with this fence.
pub(super) fn placeholder(fence: u64) -> String {
    format!("{NO_CLIENT}.{fence:040x}")
}

/// Records `delay` on a majority of the servers, and keeps it there while the lease is held. Fails as Lost if the lease ends first.
pub(super) async fn record(hold: &Arc<HeldLock>, delay: Duration) -> Result<()> {
    let (shared, began) = (&hold.shared, hold.shared.clock.now());
    let call = move |hold: &HeldLock, backend: &dyn Backend| {
        // The delay begins when the holder learns of the break: at its next renewal, or else at its deadline.
        let unaware = if hold.renews() { hold.ttl() / 3 } else { side_key::lifetime(hold) };
        let (key, ttl) = (&key(hold.keys()), side_key::lifetime(hold) + delay);
        backend.record_lock_delay(&LockDelay { grant: hold.grant(), key, ttl, delay: unaware + delay })
    };
    let write = || async {
        let mut ballot = Ballot::open(shared, |backend| call(hold, backend), |held| *held);
        match ballot.decide().await {
            Verdict::Yes => {
                ballot.go_on(shared);
                Ok(())
            }
            Verdict::No => Err(Error::new(ErrorKind::Lost, "the lease was lost immediately after it was granted")),
            Verdict::NoQuorum | Verdict::Undecided => Err(ballot.failed(shared, "record lock_delay for", began)),
        }
    };
    let left = hold.deadline().since(began);
    Retry::new(shared, Wait::For(left), left).persist(write).await?;
    side_key::while_held(hold, call);
    hold.ensure_held()
}
