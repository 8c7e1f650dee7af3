//! Ends the delay after a run: `retry_after` or `at_least_for`.
//!
//! During the delay, the run's token still holds the job's lock. The worker stores that token when it releases its lease, and `forget`
//! releases the same token again without a delay. Tokens are never reused, so this cannot free the lock of a running job. A crashed worker
//! stores nothing, and cannot be distinguished from one that is cut off and still working.

use crate::backend::keys::Keys;
use crate::backend::request::{JobKeys, Release};
use crate::error::Result;
use crate::lease::client_state::ClientState;
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::Verdict;
use std::collections::BTreeSet;
use std::time::Duration;

/// Frees the job's lock if a run that has ended still holds it.
pub(super) async fn end(client: &ClientState, keys: &Keys, job: &JobKeys) -> Result<()> {
    const ACTION: &str = "end the retry delay of";
    // A lease that this client has just dropped is still being released in the background.
    for dropped in client.leases_with(&keys.lock, usize::MAX).into_iter().filter(|lock| lock.released()) {
        drop(dropped.send_exclusively().await);
    }
    let started = client.clock.now();
    let mut records = Ballot::send(client, |backend| backend.read(&job.ended_run), |_| true);
    if records.decide().await != Verdict::Yes {
        return Err(records.error(client, ACTION, started));
    }
    let tokens: BTreeSet<_> = records
        .replies()
        .flatten()
        .filter_map(|it| Some(str::from_utf8(it).ok()?.split_once(' ')?.0.to_owned()))
        .collect();
    for token in tokens {
        let release = Release { keys, token: token.as_bytes(), delay: Duration::ZERO };
        let mut ballot = Ballot::send(client, |backend| backend.release(release, None), |_| true);
        // The process may end right after this call, and a server that misses the release stays taken for the whole delay.
        while ballot.next().await {}
        client.lines.notify_released(&keys.lock);
        if ballot.tally.verdict() != Verdict::Yes {
            return Err(ballot.error(client, ACTION, started));
        }
    }
    Ok(())
}
