//! Force-releases everything that is held under a name: its lock, its semaphore's permits and its read-write lock.
//!
//! The holder notices at its next renewal or check, and may keep writing until then. So it is the fence that protects the data: the new one
//! is larger than that of every earlier grant, and smaller than that of every later one.
//!
//! A break has two steps, each sent to all servers. [`issue_fences`] issues a new fence on each, so that the holder's extensions no longer
//! count. The fence of the break, F, is the largest of these that a majority can accept. [`force_release`] then raises every server to F,
//! deletes the lock, and hands it off to the first waiter with a larger fence. Every earlier lease had one of these servers with a smaller
//! fence, and every later lease needs one of them with a larger fence.
//!
//! With a single step, a waiter could be granted a fence below F, which would be stale immediately. Either step may arrive twice: where the
//! lock has been granted again since, the repetition does nothing.
//!
//! The semaphore and the read-write lock have fences of their own, so F is the largest of all three.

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
    // The exclusive lock comes first, so that an error refers to it.
    let keys = Mode::KINDS.map(|mode| keys::for_mode(name, handle.settings(), mode));
    let keys = keys.into_iter().collect::<Result<Vec<_>>>()?;
    let client = handle.state().map_err(|e| e.with_name(name))?.clone();
    let fence = runtime::run_to_completion(Box::pin(async move { break_all(&client, &keys).await })).await;
    let fence = fence.map_err(|e| e.with_name(name))?;
    events::warn!(@events::LOCK_BROKEN, name, fence, "lock broken");
    Ok(fence)
}

/// Breaks the locks at all of `keys` with one common fence.
async fn break_all(client: &Arc<ClientState>, keys: &[Keys]) -> Result<u64> {
    let started = client.clock.now();
    let issued = try_join_all(keys.iter().map(|keys| issue_fences(client, keys))).await?;
    let fence = issued.iter().map(|fences| fences.majority).max().unwrap_or_default().max(client.min_fence(started));
    let readers_last = may_have_job_behind_readers(client, keys).await;
    for is_last in [false, true] {
        let step = keys.iter().zip(&issued).filter(|(keys, _)| is_last == (readers_last && is_rw_lock(keys)));
        try_join_all(step.map(|(keys, fences)| force_release(client, keys, fences, fence))).await?;
    }
    Ok(fence)
}

fn is_rw_lock(keys: &Keys) -> bool {
    matches!(keys.mode, Mode::Read | Mode::Write)
}

/// Whether a job may hold the plain lock while it waits for readers (see `job_lock.rs`). If those were removed first, it would start just
/// before it loses its lock. On Redis it cannot, because the first step of the break already stops its confirmation.
///
/// Otherwise the readers must not be removed late, or a shared job that the break has let in would be among them.
async fn may_have_job_behind_readers(client: &ClientState, keys: &[Keys]) -> bool {
    let backend = &client.backends[0];
    if backend.reconciliation().is_some() {
        return false;
    }
    let both = keys.iter().filter(|keys| keys.mode == Mode::Exclusive || is_rw_lock(keys));
    let states = try_join_all(both.map(|keys| backend.inspect(keys))).await;
    !states.is_ok_and(|states| states.iter().any(|state| state.owner.is_none()))
}

/// The fences that the first step has issued.
struct NewFences {
    /// The largest fence that a majority can accept; 0 if the lock has not been held recently.
    majority: u64,
    /// `None` for a server that did not reply.
    per_server: Vec<Option<u64>>,
}

async fn issue_fences(client: &Arc<ClientState>, keys: &Keys) -> Result<NewFences> {
    let started = client.clock.now();
    // As in an acquire, a single server uses its own clock.
    let proposal = if client.backends.len() == 1 { 0 } else { client.clock.wall_us() };
    let mut ballot = Ballot::send(client, |backend| backend.next_fence(keys, proposal), |_| true);
    // Wait for every server that replies in time, because a fence that we miss could be larger.
    while ballot.next().await {}
    let replies = ballot.results.iter().map(|answer| answer.as_ref()?.as_ref().ok());
    let issued: Vec<_> = replies.map(|new| new.map(|new| (new.fence, new.max_accepted))).collect();
    let Some(fence) = votes::break_fence(&issued) else {
        return Err(ballot.error(client, "break", started));
    };
    if issued.iter().flatten().any(|(own, _)| *own > fence) {
        events::warn!(
            fence,
            "a server returned a fencing token far in the future: its clock is ahead; synchronize the clocks"
        );
    }
    Ok(NewFences { majority: fence, per_server: issued.into_iter().map(|reply| Some(reply?.0)).collect() })
}

async fn force_release(client: &Arc<ClientState>, keys: &Keys, fences: &NewFences, fence: u64) -> Result<()> {
    if fences.majority == 0 {
        return Ok(());
    }
    let started = client.clock.now();
    let delay = (keys.mode == Mode::Exclusive).then(|| lock_delay::key(keys));
    let placeholder = lock_delay::placeholder(fence);
    let send = |i: usize, backend: &dyn Backend| {
        // A server whose fence is far ahead keeps that fence.
        let fence = fences.per_server[i].map_or(fence, |own| own.max(fence));
        backend.force_release(&ForceRelease { keys, fence, delay_key: delay.as_deref(), placeholder: &placeholder })
    };
    let mut ballot = Ballot::send_each(client, send, |released| *released);
    let verdict = ballot.decide().await;
    // Wake this process's polling waiters, so that they need not wait for their next poll.
    client.lines.notify_released(&keys.lock);
    if verdict != Verdict::Yes {
        // The first step was applied, whatever happened to the second.
        return Err(ballot.error(client, "break", started).with_outcome(Outcome::Unknown));
    }
    // Slow servers still receive the request.
    ballot.detach(client);
    Ok(())
}
