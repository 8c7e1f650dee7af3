//! Reads, repairs and forgets the result of a job.
//!
//! On a quorum, a result counts if any server has it: it may have been written to a bare majority, of which one server has restarted since.
//! So `forget` cannot just delete it. It leaves a tombstone with the result's fence, which overrules a server that missed the deletion.
//! Every reader copies the latest result and the tombstone to the servers that lack them (read repair).

use super::encoding::{Given, parse, split};
use crate::backend::interface::{Backend, using};
use crate::backend::reply::{JobState, Response};
use crate::backend::request::JobKeys;
use crate::error::Result;
use crate::lease::client_state::ClientState;
use crate::quorum::ballot::{self, Ballot};
use crate::quorum::votes::{Verdict, majority};
use crate::runtime::clock::Moment;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;

/// A tombstone outlives what it covers by this much, because an unreachable server may have received its copy later.
const TOMBSTONE_MARGIN: Duration = Duration::from_secs(60);
/// A copy expires this much earlier than its original. Otherwise copies of copies could keep a result alive.
const COPY_MARGIN: Duration = Duration::from_millis(20);

/// How many servers must report no result before a read concludes that there is none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadFrom {
    /// Enough to proceed to acquiring the lock.
    Majority,
    /// All servers that reply in time. This is required before the job runs.
    All,
}

type StateBallot = Ballot<Option<JobState>>;

impl JobKeys {
    pub(super) fn new(result: String) -> JobKeys {
        // These suffixes are reserved, so no lock name can collide with the keys.
        JobKeys {
            attempts: format!("{result}:fence"),
            tombstone: format!("{result}:label"),
            ended_run: format!("{result}:queue"),
            result,
        }
    }

    /// Returns the latest result, unless it was forgotten.
    pub(super) async fn read_result(&self, client: &Arc<ClientState>, read_from: ReadFrom) -> Result<Option<Given>> {
        let (started, quorum) = (client.clock.now(), majority(client.backends.len()));
        if client.backends.len() == 1 {
            return self.read_from_single_server(client).await;
        }
        let mut ballot = self.read_states(client);
        let decided = |ballot: &StateBallot| {
            let fence = fence_of(&merge(ballot));
            (fence > 0 || read_from == ReadFrom::Majority)
                && states(ballot).filter(|(_, state)| fence_of(state) == fence).count() >= quorum
        };
        while !decided(&ballot) && ballot.next().await {}
        if ballot.tally.yes < quorum {
            return Err(ballot.error(client, "read the result of", started));
        }
        let result = parse(&merge(&ballot).result).map(|(_, result)| result);
        let in_background = decided(&ballot);
        let repair = self.clone().repair(client.clone(), ballot, started);
        if in_background {
            client.process.spawn(repair);
        } else {
            // The process may end right after this call.
            repair.await;
        }
        Ok(result)
    }

    async fn read_from_single_server(&self, client: &ClientState) -> Result<Option<Given>> {
        let started = client.clock.now();
        let mut ballot = Ballot::send(client, |backend| backend.read(&self.result), |_| true);
        if ballot.decide().await != Verdict::Yes {
            return Err(ballot.error(client, "read the result of", started));
        }
        Ok(ballot.replies().flatten().find_map(|stored| parse(stored)).map(|(_, result)| result))
    }

    /// After `write` has stored a result on a majority, copies it in the background to the servers that did not have the lock.
    pub(super) fn replicate(&self, client: &Arc<ClientState>, mut write: Ballot<bool>) {
        let (keys, client) = (self.clone(), client.clone());
        client.process.spawn(async move {
            while write.next().await {}
            if write.tally.no > 0 {
                let (started, ballot) = (client.clock.now(), keys.read_states(&client));
                keys.repair(client, ballot, started).await;
            }
        });
    }

    /// Returns the largest attempt count on a majority, excluding the attempt with this fence. Every attempt was counted by a majority.
    pub(super) async fn attempts_before(&self, client: &ClientState, fence: u64) -> Result<u64> {
        let (started, mut ballot) = (client.clock.now(), self.read_states(client));
        if ballot.decide().await != Verdict::Yes {
            return Err(ballot.error(client, "record an attempt of", started));
        }
        let forgotten = merge(&ballot).forgotten.1;
        let counts = states(&ballot).filter(|(_, state)| state.attempts_fence > forgotten);
        let before = counts.map(|(_, state)| state.attempts.saturating_sub((state.attempts_fence == fence).into()));
        Ok(before.max().unwrap_or(0))
    }

    /// Forgets the result and the attempts.
    pub(super) async fn forget(&self, client: &ClientState, keep: Duration) -> Result<()> {
        const ACTION: &str = "forget the result of";
        if client.backends.len() == 1 {
            ballot::delete(client, &self.attempts, ACTION).await?;
            return ballot::delete(client, &self.result, ACTION).await;
        }
        let (started, mut found) = (client.clock.now(), self.read_states(client));
        while found.next().await {}
        if found.tally.verdict() != Verdict::Yes {
            return Err(found.error(client, ACTION, started));
        }
        let merged = merge(&found);
        let result = merged.forgotten.0.max(fence_of(&merged));
        let remaining =
            states(&found).map(|(_, state)| state.result_left.max(state.attempts_left)).fold(keep, Duration::max);
        let tombstone = JobState {
            forgotten: (result, merged.forgotten.1.max(merged.attempts_fence).max(result)),
            tombstone_left: merged.tombstone_left.max(remaining + TOMBSTONE_MARGIN),
            ..JobState::default()
        };
        let mut ballot = Ballot::send(client, |backend| self.sync(backend, &tombstone), |synced| *synced);
        if ballot.decide().await != Verdict::Yes {
            return Err(ballot.error(client, ACTION, started));
        }
        ballot.detach(client);
        Ok(())
    }

    fn read_states(&self, client: &ClientState) -> StateBallot {
        Ballot::send(client, |backend| using(backend.reconciliation(), |it| it.read_job(self)), Option::is_some)
    }

    /// Waits for the remaining replies, and updates the servers that differ from the others. A failure is left to the next reader.
    async fn repair(self, client: Arc<ClientState>, mut ballot: StateBallot, started: Moment) {
        while ballot.next().await {}
        let mut merged = merge(&ballot);
        // The replies took time to arrive, and the copy will take about as long.
        let age = client.clock.now().since(started) * 2 + COPY_MARGIN;
        merged.result_left = merged.result_left.saturating_sub(age);
        merged.tombstone_left = merged.tombstone_left.saturating_sub(age);
        let outdated = states(&ballot).filter(|(_, state)| {
            let lacks_result = fence_of(state) < fence_of(&merged) && merged.result_left >= COPY_MARGIN;
            let lacks_tombstone = state.forgotten != merged.forgotten && merged.tombstone_left >= COPY_MARGIN;
            lacks_result || lacks_tombstone || (1..=merged.forgotten.1).contains(&state.attempts_fence)
        });
        let requests: Vec<_> = outdated.map(|(i, _)| self.sync(&*client.backends[i], &merged)).collect();
        join_all(requests).await;
    }

    fn sync(&self, backend: &dyn Backend, state: &JobState) -> Response<bool> {
        using(backend.reconciliation(), |it| it.sync_job(self, state))
    }
}

/// Returns the fence of the run whose result a server has, or 0 if it has none.
fn fence_of(state: &JobState) -> u64 {
    split(&state.result).map_or(0, |(fence, _)| fence)
}

/// Returns the state of each server that has replied, with the server's index.
fn states(ballot: &StateBallot) -> impl Iterator<Item = (usize, &JobState)> {
    ballot.results.iter().enumerate().filter_map(|(i, answer)| Some((i, answer.as_ref()?.as_ref().ok()?.as_ref()?)))
}

/// Returns the state that all servers should have: the latest tombstone, and the latest result that it does not cover.
fn merge(ballot: &StateBallot) -> JobState {
    let mut merged = JobState::default();
    for (_, state) in states(ballot) {
        merged.forgotten = (merged.forgotten.0.max(state.forgotten.0), merged.forgotten.1.max(state.forgotten.1));
        merged.tombstone_left = merged.tombstone_left.max(state.tombstone_left);
        merged.attempts_fence = merged.attempts_fence.max(state.attempts_fence);
    }
    let results = states(ballot).map(|(_, state)| state).filter(|state| fence_of(state) > merged.forgotten.0);
    match results.max_by_key(|state| (fence_of(state), state.result_left)) {
        Some(latest) => JobState { result: latest.result.clone(), result_left: latest.result_left, ..merged },
        None => merged,
    }
}
