//! Reads, repairs and forgets the result of a job.
//!
//! On a quorum a result counts if any server has it: it may have been written to a bare majority, of which one server has restarted since.
//! So `forget` cannot just delete it. It leaves a tombstone with the result's fence, which overrules a server that missed the deletion.
//! Whoever reads copies the latest result and the tombstone to the servers that lack them.

use super::Given;
use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::{Call, READ_JOB, SYNC_JOB};
use crate::error::Result;
use crate::lease::client_state::ClientState;
use crate::options::MAX_DURATION;
use crate::quorum::ballot::{self, Ballot};
use crate::quorum::votes::{Verdict, majority};
use crate::runtime::clock::Moment;
use futures_util::future::join_all;
use redis::Value;
use std::sync::Arc;
use std::time::Duration;

/// A tombstone outlives what it covers by this much, because an unreachable server may have received its copy later.
const TOMBSTONE_MARGIN: Duration = Duration::from_secs(60);
/// A copy expires this much earlier than its original. Otherwise copies of copies could keep a result alive.
const COPY_MARGIN: Duration = Duration::from_millis(20);

/// The keys of a job.
#[derive(Debug, Clone)]
pub(super) struct JobKeys {
    pub result: String,
    pub attempts: String,
    tombstone: String,
}

/// How many servers have to deny that there is a result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Search {
    /// Enough to go on and take the lock.
    Majority,
    /// All that answer in time: needed before the job runs.
    All,
}

/// What one server has. Fences are 0 for what it lacks.
#[derive(Default, Clone, Copy)]
struct View<'a> {
    fence: u64,
    result: &'a [u8],
    result_left: Duration,
    attempts: u64,
    attempts_fence: u64,
    attempts_left: Duration,
    /// The fences up to which results and attempt counts are forgotten.
    forgotten: (u64, u64),
    tombstone_left: Duration,
}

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
        let decided = |ballot: &Ballot| {
            let fence = merge(ballot).fence;
            (fence > 0 || search == Search::Majority)
                && views(ballot).filter(|(_, view)| view.fence == fence).count() >= need
        };
        while !decided(&ballot) && ballot.next().await {}
        if ballot.tally.yes < need {
            return Err(ballot.failed(shared, "read the result of", began));
        }
        let given = parse(merge(&ballot).result).map(|(_, given)| given);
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
        let mut get = Call::command("GET", &[&self.result], vec![]);
        get.once = false;
        let mut ballot = Ballot::open(shared, get, |_| true);
        if ballot.decide().await != Verdict::Yes {
            return Err(ballot.failed(shared, "read the result of", began));
        }
        let kept = ballot.answers.iter().flatten().flatten().find_map(|reply| parse(bytes(&reply.value)));
        Ok(kept.map(|(_, given)| given))
    }

    /// After `kept` has written a result to a majority, copies it in the background to the servers that did not have the lock.
    pub(super) fn spread(&self, shared: &Arc<ClientState>, mut kept: Ballot) {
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
        let result = all.forgotten.0.max(all.fence);
        let left = views(&found).map(|(_, view)| view.result_left.max(view.attempts_left)).fold(keep, Duration::max);
        let tombstone = View {
            forgotten: (result, all.forgotten.1.max(all.attempts_fence).max(result)),
            tombstone_left: all.tombstone_left.max(left + TOMBSTONE_MARGIN),
            ..View::default()
        };
        let mut ballot = Ballot::open(shared, self.sync_call(&tombstone), |reply| reply.code() == 1);
        if ballot.decide().await != Verdict::Yes {
            return Err(ballot.failed(shared, WHAT, began));
        }
        ballot.go_on(shared);
        Ok(())
    }

    fn all(&self) -> [&str; 3] {
        [&self.result, &self.attempts, &self.tombstone]
    }

    fn read(&self, shared: &ClientState) -> Ballot {
        Ballot::open(shared, Call::new(&READ_JOB, self.all(), []), |reply| View::of(reply).is_some())
    }

    /// Waits for the remaining answers, and updates the servers that differ from the others. A failure is left to the next reader.
    async fn repair(self, shared: Arc<ClientState>, mut ballot: Ballot, began: Moment) {
        while ballot.next().await {}
        let mut all = merge(&ballot);
        // The answers took time to come, and the copy takes about as long to arrive.
        let age = shared.clock.now().since(began) * 2 + COPY_MARGIN;
        all.result_left = all.result_left.saturating_sub(age);
        all.tombstone_left = all.tombstone_left.saturating_sub(age);
        let outdated = views(&ballot).filter(|(_, view)| {
            let lacks_result = view.fence < all.fence && all.result_left >= COPY_MARGIN;
            let lacks_tombstone = view.forgotten != all.forgotten && all.tombstone_left >= COPY_MARGIN;
            lacks_result || lacks_tombstone || (1..=all.forgotten.1).contains(&view.attempts_fence)
        });
        let calls: Vec<_> = outdated.map(|(i, _)| shared.links[i].run(Arc::new(self.sync_call(&all)))).collect();
        join_all(calls).await;
    }

    fn sync_call(&self, view: &View) -> Call {
        let ms = |left: Duration| left.as_millis().max(1).to_string();
        let args = [view.forgotten.0.to_string(), view.forgotten.1.to_string(), ms(view.tombstone_left)];
        let call = Call::new(&SYNC_JOB, self.all(), args);
        if view.result_left.is_zero() { call } else { call.with((view.result, ms(view.result_left))) }
    }
}

impl<'a> View<'a> {
    /// Reads a reply of `read_job.lua`.
    fn of(reply: &'a Reply) -> Option<View<'a>> {
        let Value::Array(items) = &reply.value else { return None };
        let left = |place| Some(Duration::from_millis(reply.number(place)?.try_into().unwrap_or(0)).min(MAX_DURATION));
        let pair = |place| {
            let text = reply.text(place)?;
            let (first, second) = text.split_once(' ')?;
            Some((first.parse().ok()?, second.parse().ok()?))
        };
        let result = bytes(items.first()?);
        Some(View {
            fence: split(result).map_or(0, |(fence, _)| fence),
            result,
            result_left: left(1)?,
            attempts: pair(2).map_or(0, |(count, _)| count),
            attempts_fence: pair(2).map_or(0, |(_, fence)| fence),
            attempts_left: left(3)?,
            forgotten: pair(4).unwrap_or_default(),
            tombstone_left: left(5)?,
        })
    }
}

/// The servers that have answered, each with its number.
fn views(ballot: &Ballot) -> impl Iterator<Item = (usize, View<'_>)> {
    ballot.answers.iter().enumerate().filter_map(|(i, answer)| Some((i, View::of(answer.as_ref()?.as_ref().ok()?)?)))
}

/// What all servers should have: the latest tombstone, and the latest result that it does not cover.
fn merge(ballot: &Ballot) -> View<'_> {
    let mut all = View::default();
    for (_, view) in views(ballot) {
        all.forgotten = (all.forgotten.0.max(view.forgotten.0), all.forgotten.1.max(view.forgotten.1));
        all.tombstone_left = all.tombstone_left.max(view.tombstone_left);
        all.attempts_fence = all.attempts_fence.max(view.attempts_fence);
    }
    let kept = views(ballot).map(|(_, view)| view).filter(|view| view.fence > all.forgotten.0);
    match kept.max_by_key(|view| (view.fence, view.result_left)) {
        Some(View { fence, result, result_left, .. }) => View { fence, result, result_left, ..all },
        None => all,
    }
}

fn bytes(value: &Value) -> &[u8] {
    if let Value::BulkString(bytes) = value { bytes } else { &[] }
}

/// Splits a stored result into its fence and the rest, which is not empty.
fn split(stored: &[u8]) -> Option<(u64, &[u8])> {
    let (fence, rest) = stored.split_at(stored.iter().position(|byte| !byte.is_ascii_digit())?);
    Some((str::from_utf8(fence).ok()?.parse().ok()?, rest))
}

/// The fence of the run and its result.
fn parse(stored: &[u8]) -> Option<(u64, Given)> {
    let (fence, rest) = split(stored)?;
    let given = match rest.split_first()? {
        (b'+', bytes) => Given::Bytes(bytes.to_vec()),
        (b'j', text) => String::from_utf8(text.to_vec()).map_or(Given::Nothing, Given::Json),
        // Also a kind that a later version has added.
        _ => Given::Nothing,
    };
    Some((fence, given))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_read_as_it_was_kept() {
        assert_eq!(parse(b"17-"), Some((17, Given::Nothing)));
        assert_eq!(parse(b"17+"), Some((17, Given::Bytes(vec![]))));
        assert_eq!(parse(b"17+1+\xff"), Some((17, Given::Bytes(b"1+\xff".to_vec()))));
        assert_eq!(parse(b"17j{}"), Some((17, Given::Json("{}".to_owned()))));
        assert_eq!(parse(b"17?new"), Some((17, Given::Nothing)), "of a later version");
        assert_eq!(parse(b"x"), None);
        assert_eq!(parse(b"17"), None);
    }
}
