//! Reads, repairs and forgets the result of a job.
//!
//! On a quorum a result counts if any server has it: it may have been written to a bare majority, of which one server has restarted since.
//! So `forget` cannot just delete it. It leaves a tombstone with the result's fence, which overrules a server that missed the deletion.
//! Whoever reads copies the latest result and the tombstone to the servers that lack them.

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

/// How many servers have to deny that there is a result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Search {
    /// Enough to go on and take the lock.
    Majority,
    /// All that answer in time: needed before the job runs.
    All,
}

type StateBallot = Ballot<Option<JobState>>;

impl JobKeys {
    pub(super) fn of(result: String) -> JobKeys {
        // No name may end so that one of these would be its key.
        JobKeys { attempts: format!("{result}:fence"), tombstone: format!("{result}:label"), result }
    }

    /// Returns the latest result, unless it was forgotten.
    pub(super) async fn look(&self, shared: &Arc<ClientState>, search: Search) -> Result<Option<Given>> {
        let (began, need) = (shared.clock.now(), majority(shared.links.len()));
        if shared.links.len() == 1 {
            return self.look_on_one(shared).await;
        }
        let mut ballot = self.read(shared);
        let decided = |ballot: &StateBallot| {
            let fence = fence_of(&merge(ballot));
            (fence > 0 || search == Search::Majority)
                && views(ballot).filter(|(_, view)| fence_of(view) == fence).count() >= need
        };
        while !decided(&ballot) && ballot.next().await {}
        if ballot.tally.yes < need {
            return Err(ballot.failed(shared, "read the result of", began));
        }
        let given = parse(&merge(&ballot).result).map(|(_, given)| given);
        let in_background = decided(&ballot);
        let repair = self.clone().repair(shared.clone(), ballot, began);
        if in_background {
            shared.process.spawn(repair);
        } else {
            // The process may end right after this call.
            repair.await;
        }
        Ok(given)
    }

    async fn look_on_one(&self, shared: &ClientState) -> Result<Option<Given>> {
        let began = shared.clock.now();
        let mut ballot = Ballot::open(shared, |backend| backend.read_result(self), |_| true);
        if ballot.decide().await != Verdict::Yes {
            return Err(ballot.failed(shared, "read the result of", began));
        }
        let kept = ballot.replies().flatten().find_map(|result| parse(result));
        Ok(kept.map(|(_, given)| given))
    }

    /// After `kept` has written a result to a majority, copies it in the background to the servers that did not have the lock.
    pub(super) fn spread(&self, shared: &Arc<ClientState>, mut kept: Ballot<bool>) {
        let (keys, shared) = (self.clone(), shared.clone());
        shared.process.spawn(async move {
            while kept.next().await {}
            if kept.tally.no > 0 {
                let (began, ballot) = (shared.clock.now(), keys.read(&shared));
                keys.repair(shared, ballot, began).await;
            }
        });
    }

    /// The highest count of attempts before the one with this fence, among a majority. Every attempt was counted by a majority.
    pub(super) async fn attempts_before(&self, shared: &ClientState, fence: u64) -> Result<u64> {
        let (began, mut ballot) = (shared.clock.now(), self.read(shared));
        if ballot.decide().await != Verdict::Yes {
            return Err(ballot.failed(shared, "record an attempt of", began));
        }
        let forgotten = merge(&ballot).forgotten.1;
        let counts = views(&ballot).filter(|(_, view)| view.attempts_fence > forgotten);
        let before = counts.map(|(_, view)| view.attempts.saturating_sub((view.attempts_fence == fence).into()));
        Ok(before.max().unwrap_or(0))
    }

    /// Forgets the result and the attempts.
    pub(super) async fn forget(&self, shared: &ClientState, keep: Duration) -> Result<()> {
        const WHAT: &str = "forget the result of";
        if shared.links.len() == 1 {
            ballot::delete(shared, &self.attempts, WHAT).await?;
            return ballot::delete(shared, &self.result, WHAT).await;
        }
        let (began, mut found) = (shared.clock.now(), self.read(shared));
        while found.next().await {}
        if found.tally.verdict() != Verdict::Yes {
            return Err(found.failed(shared, WHAT, began));
        }
        let all = merge(&found);
        let result = all.forgotten.0.max(fence_of(&all));
        let left = views(&found).map(|(_, view)| view.result_left.max(view.attempts_left)).fold(keep, Duration::max);
        let tombstone = JobState {
            forgotten: (result, all.forgotten.1.max(all.attempts_fence).max(result)),
            tombstone_left: all.tombstone_left.max(left + TOMBSTONE_MARGIN),
            ..JobState::default()
        };
        let mut ballot = Ballot::open(shared, |backend| self.sync(backend, &tombstone), |synced| *synced);
        if ballot.decide().await != Verdict::Yes {
            return Err(ballot.failed(shared, WHAT, began));
        }
        ballot.go_on(shared);
        Ok(())
    }

    fn read(&self, shared: &ClientState) -> StateBallot {
        Ballot::open(shared, |backend| using(backend.reconciliation(), |it| it.read_job(self)), Option::is_some)
    }

    /// Waits for the remaining answers, and updates the servers that differ from the others. A failure is left to the next reader.
    async fn repair(self, shared: Arc<ClientState>, mut ballot: StateBallot, began: Moment) {
        while ballot.next().await {}
        let mut all = merge(&ballot);
        // The answers took time to come, and the copy takes about as long to arrive.
        let age = shared.clock.now().since(began) * 2 + COPY_MARGIN;
        all.result_left = all.result_left.saturating_sub(age);
        all.tombstone_left = all.tombstone_left.saturating_sub(age);
        let outdated = views(&ballot).filter(|(_, view)| {
            let lacks_result = fence_of(view) < fence_of(&all) && all.result_left >= COPY_MARGIN;
            let lacks_tombstone = view.forgotten != all.forgotten && all.tombstone_left >= COPY_MARGIN;
            lacks_result || lacks_tombstone || (1..=all.forgotten.1).contains(&view.attempts_fence)
        });
        let calls: Vec<_> = outdated.map(|(i, _)| self.sync(&*shared.links[i], &all)).collect();
        join_all(calls).await;
    }

    fn sync(&self, backend: &dyn Backend, state: &JobState) -> Response<bool> {
        using(backend.reconciliation(), |it| it.sync_job(self, state))
    }
}

/// The fence of the run whose result a server has; 0 if it has none.
fn fence_of(state: &JobState) -> u64 {
    split(&state.result).map_or(0, |(fence, _)| fence)
}

/// The servers that have answered, each with its number.
fn views(ballot: &StateBallot) -> impl Iterator<Item = (usize, &JobState)> {
    ballot.answers.iter().enumerate().filter_map(|(i, answer)| Some((i, answer.as_ref()?.as_ref().ok()?.as_ref()?)))
}

/// What all servers should have: the latest tombstone, and the latest result that it does not cover.
fn merge(ballot: &StateBallot) -> JobState {
    let mut all = JobState::default();
    for (_, view) in views(ballot) {
        all.forgotten = (all.forgotten.0.max(view.forgotten.0), all.forgotten.1.max(view.forgotten.1));
        all.tombstone_left = all.tombstone_left.max(view.tombstone_left);
        all.attempts_fence = all.attempts_fence.max(view.attempts_fence);
    }
    let kept = views(ballot).map(|(_, view)| view).filter(|view| fence_of(view) > all.forgotten.0);
    match kept.max_by_key(|view| (fence_of(view), view.result_left)) {
        Some(latest) => JobState { result: latest.result.clone(), result_left: latest.result_left, ..all },
        None => all,
    }
}
