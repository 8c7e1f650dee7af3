//! Reads a lock's holder, remaining time and number of waiters.
//!
//! The owner token never leaves a server. The reply has the token's fingerprint, which is used to count a majority, and its client ID,
//! which is used to find the holder's registration.

use crate::backend::keys::Keys;
use crate::backend::registration::{self, Holder};
use crate::backend::reply::LockState;
use crate::error::Result;
use crate::lease::client_state::ClientState;
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::majority;
use crate::runtime::sync::Locked;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::OnceCell;

/// A snapshot of a lock on the servers, for monitoring and debugging.
///
/// It may be outdated by the time you read it. To check whether *you* hold a lock, use its lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockInfo {
    /// Whether the lock is held. On a quorum, one owner must have it on a majority of the servers.
    pub held: bool,
    /// The time until the lock expires on a majority of the servers, unless it is renewed. Zero if it is not held, and
    /// [`MAX_DURATION`](crate::MAX_DURATION) if another program created it without a TTL.
    pub remaining: Duration,
    /// The holder, or `None` if the lock is free.
    pub holder: Option<Holder>,
    /// The number of queued waiters from all processes, on the server with the longest queue. Crashed waiters count
    /// until they are skipped. Polling waiters do not count.
    pub waiters: u64,
    /// The holder's fencing token, or the largest one issued if the lock is free. `None` if the servers have no record
    /// of one.
    pub fence: Option<u64>,
}

/// Returns the lock's state, and the client ID in its holder's token.
pub(crate) async fn inspect(client: &ClientState, keys: &Keys) -> Result<(LockInfo, Option<String>)> {
    read_replies(client, Ballot::send(client, |backend| backend.inspect(keys), |_| true), &Registrations::default())
        .await
}

/// Like [`inspect`], for a request that the caller has made.
pub(super) async fn read_replies(
    client: &ClientState,
    ballot: Ballot<LockState>,
    registrations: &Registrations,
) -> Result<(LockInfo, Option<String>)> {
    let (mut info, client_id) = count_replies(client, ballot).await?;
    if let (Some(holder), Some(client_id)) = (&mut info.holder, &client_id) {
        *holder = registrations.describe(client, client_id.clone(), holder.label.take()).await;
    }
    Ok((info, client_id))
}

/// Returns the client ID in the token of the lock's holder, without reading its registration. It is empty for another library.
pub(crate) async fn holder_id(client: &ClientState, keys: &Keys) -> Result<Option<String>> {
    let (lock, client_id) =
        count_replies(client, Ballot::send(client, |backend| backend.inspect(keys), |_| true)).await?;
    Ok(lock.held.then(|| client_id.unwrap_or_default()))
}

async fn count_replies(client: &ClientState, mut ballot: Ballot<LockState>) -> Result<(LockInfo, Option<String>)> {
    let started = client.clock.now();
    let quorum = majority(client.backends.len());
    let mut states = Vec::new();
    while !is_decided(&states, quorum) && ballot.next().await {
        states = ballot.replies().cloned().collect();
    }
    if states.len() < quorum {
        return Err(ballot.error(client, "inspect", started));
    }
    Ok(merge(&states, quorum))
}

/// Turns pairs of a client ID and a label into holders. Each client's registration is read only once.
pub(crate) async fn describe_clients(client: &ClientState, labelled: Vec<(String, Option<String>)>) -> Vec<Holder> {
    Registrations::default().describe_all(client, labelled).await
}

/// Caches the clients' registrations for the duration of one call.
#[derive(Default)]
pub(super) struct Registrations(Mutex<BTreeMap<String, Arc<OnceCell<Holder>>>>);

impl Registrations {
    async fn describe(&self, client: &ClientState, client_id: String, label: Option<String>) -> Holder {
        let cell = self.0.locked().entry(client_id.clone()).or_default().clone();
        Holder { label, ..cell.get_or_init(|| read_holder(client, &client_id)).await.clone() }
    }

    pub(super) async fn describe_all(
        &self,
        client: &ClientState,
        labelled: Vec<(String, Option<String>)>,
    ) -> Vec<Holder> {
        join_all(labelled.into_iter().map(|(client_id, label)| self.describe(client, client_id, label))).await
    }
}

/// Reads a client's registration from the first server that has it.
async fn read_holder(client: &ClientState, client_id: &str) -> Holder {
    let key = registration::key(&client.settings, client_id);
    let mut ballot = Ballot::send(client, |backend| backend.read(&key), Option::is_some);
    while ballot.tally.yes == 0 && ballot.next().await {}
    registration::parse(&String::from_utf8_lossy(ballot.replies().flatten().next().map_or(&[], Vec::as_slice)))
}

fn fingerprint(state: &LockState) -> Option<&str> {
    state.owner.as_ref().map(|owner| owner.fingerprint.as_str())
}

/// Returns the fingerprint that `quorum` servers agree on, or `Some(None)` if they agree that the lock is free.
fn majority_owner(states: &[LockState], quorum: usize) -> Option<Option<&str>> {
    let count = |owner| states.iter().filter(|state| fingerprint(state) == owner).count();
    states.iter().map(fingerprint).find(|owner| count(*owner) >= quorum)
}

/// Returns the holder's fence that `quorum` servers agree on. A server that granted the lock late may have a larger one.
fn majority_fence(states: &[LockState], quorum: usize) -> Option<u64> {
    let owner = majority_owner(states, quorum)??;
    let fences = || states.iter().filter(|state| fingerprint(state) == Some(owner)).filter_map(|state| state.fence);
    fences().find(|fence| fences().filter(|other| other == fence).count() >= quorum)
}

/// Returns whether further replies cannot change the holder or its fence.
fn is_decided(states: &[LockState], quorum: usize) -> bool {
    match majority_owner(states, quorum) {
        None => false,
        Some(None) => true,
        Some(Some(_)) => majority_fence(states, quorum).is_some(),
    }
}

/// Combines the servers' replies into the lock's state and its holder's client ID.
fn merge(states: &[LockState], quorum: usize) -> (LockInfo, Option<String>) {
    let agreed = majority_owner(states, quorum).flatten();
    let mut owners: Vec<_> = states
        .iter()
        .filter_map(|state| state.owner.as_ref())
        .filter(|owner| Some(&*owner.fingerprint) == agreed)
        .collect();
    owners.sort_by_key(|owner| std::cmp::Reverse(owner.remaining));
    let info = LockInfo {
        held: agreed.is_some(),
        // The lock is held until fewer than a majority of the servers have it.
        remaining: owners.get(quorum - 1).map(|owner| owner.remaining).unwrap_or_default(),
        holder: agreed
            .map(|_| Holder { label: owners.iter().find_map(|owner| owner.label.clone()), ..Holder::default() }),
        waiters: states.iter().map(|state| state.waiters).max().unwrap_or_default(),
        fence: majority_fence(states, quorum).or(states.iter().filter_map(|state| state.fence).max()),
    };
    (info, owners.iter().find_map(|owner| owner.client.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::reply::Owner;

    /// Returns one server's state. The owner `-` means that the lock is free.
    fn state(owner: &str, remaining_ms: u64) -> LockState {
        let owner = (owner != "-").then(|| Owner {
            fingerprint: owner.to_owned(),
            client: Some(format!("client of {owner}")),
            remaining: Duration::from_millis(remaining_ms),
            label: (remaining_ms % 2 == 1).then(|| "odd".to_owned()),
        });
        LockState { owner, fence: Some(remaining_ms), waiters: remaining_ms / 10 }
    }

    #[test]
    fn a_majority_decides_the_holder_and_remaining_time() {
        let table = [
            (vec![state("a", 10)], 1, true, 10, None),
            (vec![state("-", 0)], 1, false, 0, None),
            (vec![state("a", 30), state("a", 11), state("a", 20)], 2, true, 20, Some("odd")),
            (vec![state("a", 30), state("a", 10)], 2, true, 10, None),
            (vec![state("a", 30), state("b", 10)], 2, false, 0, None),
            (vec![state("a", 31), state("b", 10), state("a", 20)], 2, true, 20, Some("odd")),
            (vec![state("a", 30), state("b", 10), state("-", 0)], 2, false, 0, None),
            (vec![state("-", 0), state("b", 10), state("-", 0)], 2, false, 0, None),
        ];
        for (states, quorum, held, remaining, label) in table {
            let (info, client_id) = merge(&states, quorum);
            assert_eq!((info.held, info.remaining.as_millis() as u64), (held, remaining), "{states:?}");
            assert_eq!(info.holder.is_some(), held, "{states:?}");
            assert_eq!(info.holder.and_then(|holder| holder.label).as_deref(), label, "{states:?}");
            assert_eq!(client_id.as_deref(), held.then_some("client of a"), "{states:?}");
        }
        let (info, _) = merge(&[state("a", 30), state("b", 59), state("a", 20)], 2);
        assert_eq!((info.fence, info.waiters), (Some(59), 5), "the largest that any server knows");
    }

    #[test]
    fn the_owner_is_undecided_until_a_majority_agrees() {
        assert_eq!(majority_owner(&[], 1), None);
        assert_eq!(majority_owner(&[state("a", 1), state("b", 1)], 2), None);
        assert_eq!(majority_owner(&[state("a", 1), state("b", 1), state("b", 2)], 2), Some(Some("b")));
        assert_eq!(majority_owner(&[state("-", 0), state("a", 1), state("-", 0)], 2), Some(None));
    }
}
