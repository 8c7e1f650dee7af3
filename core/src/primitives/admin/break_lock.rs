//! Taking a lock away from whoever holds it: the lock of a name, its semaphore's permits, its readers' and writers' hold.
//!
//! The holder is told at its next renewal or question. Until then it may go on writing, so what protects the data is
//! the fence: the new one is above every earlier grant's, and below every later one's.
//!
//! Two steps, each sent to all servers. The first (`outdate.lua`) takes a new fence on each of them, so that none of the holder's
//! extensions counts any more. F, the largest of these that a majority can have, is the fence of the break. The second (`break.lua`)
//! lifts every server to F, deletes the lock and hands it to the first waiter, with a larger fence. Each earlier lease had one of these servers,
//! with a lower fence; each later one needs one of them, with a higher. In one step a waiter could
//! be served with a fence below F, and be outdated in the same moment. And each step may arrive twice: where the lock was
//! granted since, the second finds nothing to do.
//!
//! What several can hold has a fence of its own, so F is the largest of all.

use crate::backend::interface::Backend;
use crate::backend::keys::{self, Keys};
use crate::backend::mode::Mode;
use crate::backend::request::ForceRelease;
use crate::error::{Outcome, Result};
use crate::lease::client_handle::ClientHandle;
use crate::lease::client_state::ClientState;
use crate::primitives::lock_delay;
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::{self, Verdict};
use crate::runtime::{self, events};
use futures_util::future::try_join_all;
use std::sync::Arc;

pub(crate) async fn break_lock(handle: &ClientHandle, name: &str) -> Result<u64> {
    // The lock itself comes first: what is wrong is told of it.
    let keys = Mode::KINDS.map(|mode| keys::in_mode(name, handle.settings(), mode));
    let keys = keys.into_iter().collect::<Result<Vec<_>>>()?;
    let shared = handle.shared().map_err(|e| e.with_name(name))?.clone();
    let fence = runtime::run_to_end(Box::pin(async move { break_all(&shared, &keys).await })).await;
    let fence = fence.map_err(|e| e.with_name(name))?;
    events::warn!(name, fence, "lock broken");
    Ok(fence)
}

/// Frees what has these keys, with one fence for all.
async fn break_all(shared: &Arc<ClientState>, keys: &[Keys]) -> Result<u64> {
    let given = try_join_all(keys.iter().map(|keys| outdate(shared, keys))).await?;
    let fence = given.iter().map(|given| given.fence).max().unwrap_or_default();
    try_join_all(keys.iter().zip(&given).map(|(keys, given)| take_away(shared, keys, given, fence))).await?;
    Ok(fence)
}

/// What the first step found on each server.
struct Outdated {
    /// The largest fence that a majority can have; 0 where nobody has held it lately.
    fence: u64,
    /// Each server's own.
    own: Vec<Option<u64>>,
}

/// The first step.
async fn outdate(shared: &Arc<ClientState>, keys: &Keys) -> Result<Outdated> {
    let began = shared.clock.now();
    // As for an acquire: one server's own clock decides.
    let proposal = if shared.links.len() == 1 { 0 } else { shared.clock.wall_us() };
    let mut ballot = Ballot::open(shared, |backend| backend.next_fence(keys, proposal), |_| true);
    // All of them, if they answer in time: a fence that we do not know of may be larger.
    while ballot.next().await {}
    let given =
        ballot.answers.iter().map(|answer| answer.as_ref()?.as_ref().ok().map(|new| (new.fence, new.max_accepted)));
    let given: Vec<_> = given.collect();
    let Some(fence) = votes::break_fence(&given) else {
        return Err(ballot.failed(shared, "break", began));
    };
    if given.iter().flatten().any(|(own, _)| *own > fence) {
        events::warn!(
            fence,
            "a server returned a fencing token far in the future: its clock is ahead; synchronize the clocks"
        );
    }
    Ok(Outdated { fence, own: given.into_iter().map(|given| Some(given?.0)).collect() })
}

/// The second step.
async fn take_away(shared: &Arc<ClientState>, keys: &Keys, given: &Outdated, fence: u64) -> Result<()> {
    if given.fence == 0 {
        return Ok(());
    }
    let began = shared.clock.now();

    let delay = (keys.mode == Mode::Exclusive).then(|| lock_delay::key(keys));
    let placeholder = lock_delay::placeholder(fence);
    let call = |i: usize, backend: &dyn Backend| {
        // A server that is far ahead keeps its own.
        let fence = given.own[i].map_or(fence, |own| own.max(fence));
        backend.force_release(&ForceRelease { keys, fence, delay_key: delay.as_deref(), placeholder: &placeholder })
    };
    let mut ballot = Ballot::each(shared, call, |released| *released);
    let verdict = ballot.decide().await;
    // Those of this process who ask now and again need not wait for it.
    shared.turns.freed(&keys.lock);
    if verdict != Verdict::Yes {
        // Whatever came of the second step, the first has been done.
        return Err(ballot.failed(shared, "break", began).with_outcome(Outcome::Unknown));
    }
    // Those that are late still get it.
    ballot.go_on(shared);
    Ok(())
}
