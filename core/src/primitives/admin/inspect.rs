//! Looking at a lock: who holds it, for how long, and how many wait.
//!
//! The owner token never leaves a server: it answers with the token's fingerprint, by which a majority is counted, and
//! with the part that names the client, by which the holder's registration is found.

use crate::backend::keys::Keys;
use crate::backend::registration::{self, Holder};
use crate::backend::reply::LockState;
use crate::error::Result;
use crate::lease::client_state::ClientState;
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::majority;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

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

/// As [`inspect`], and also returns the client part of the holder's token.
pub(crate) async fn inspect(shared: &ClientState, keys: &Keys) -> Result<(LockInfo, Option<String>)> {
    let began = shared.clock.now();
    let need = majority(shared.links.len());
    let mut ballot = Ballot::open(shared, |backend| backend.inspect(keys), |_| true);
    let mut views = Vec::new();
    while !clear(&views, need) && ballot.next().await {
        views = ballot.replies().cloned().collect();
    }
    if views.len() < need {
        return Err(ballot.failed(shared, "inspect", began));
    }
    let (mut info, client) = together(&views, need);
    if let (Some(holder), Some(client)) = (&mut info.holder, &client) {
        *holder = Holder { label: holder.label.take(), ..who(shared, client).await };
    }
    Ok((info, client))
}

/// These clients, each with a label. Each one's registration is asked for once.
pub(crate) async fn describe(shared: &ClientState, labelled: Vec<(String, Option<String>)>) -> Vec<Holder> {
    let clients: BTreeSet<_> = labelled.iter().map(|(client, _)| client).collect();
    let described = join_all(clients.iter().map(|client| who(shared, client))).await;
    let known: BTreeMap<_, _> = clients.into_iter().zip(described).collect();
    labelled.iter().map(|(client, label)| Holder { label: label.clone(), ..known[client].clone() }).collect()
}

/// A client's registration, from the first server that has it.
async fn who(shared: &ClientState, client: &str) -> Holder {
    let key = registration::key(&shared.settings, client);
    let mut ballot = Ballot::open(shared, |backend| backend.read_registration(&key), Option::is_some);
    while ballot.tally.yes == 0 && ballot.next().await {}
    registration::read(ballot.replies().flatten().next().map_or("", String::as_str))
}

fn fingerprint(view: &LockState) -> Option<&str> {
    view.owner.as_ref().map(|owner| owner.fingerprint.as_str())
}

/// The owner that so many servers name, or that so many say there is none.
fn agreed(views: &[LockState], need: usize) -> Option<Option<&str>> {
    let count = |owner| views.iter().filter(|view| fingerprint(view) == owner).count();
    views.iter().map(fingerprint).find(|owner| count(*owner) >= need)
}

/// The fence of who holds it, which so many servers have: one that gave it late may have a larger one.
fn held_with(views: &[LockState], need: usize) -> Option<u64> {
    let owner = agreed(views, need)??;
    let fences = || views.iter().filter(|view| fingerprint(view) == Some(owner)).filter_map(|view| view.fence);
    fences().find(|fence| fences().filter(|other| other == fence).count() >= need)
}

/// Whether more answers would change nothing.
fn clear(views: &[LockState], need: usize) -> bool {
    match agreed(views, need) {
        None => false,
        Some(None) => true,
        Some(Some(_)) => held_with(views, need).is_some(),
    }
}

/// What the servers say together, and which client holds the lock.
fn together(views: &[LockState], need: usize) -> (LockInfo, Option<String>) {
    let agreed = agreed(views, need).flatten();
    let mut owners: Vec<_> = views
        .iter()
        .filter_map(|view| view.owner.as_ref())
        .filter(|owner| Some(&*owner.fingerprint) == agreed)
        .collect();
    owners.sort_by_key(|owner| std::cmp::Reverse(owner.remaining));
    let info = LockInfo {
        held: agreed.is_some(),
        // Of a majority of them, the one that keeps it for the shortest time.
        remaining: owners.get(need - 1).map(|owner| owner.remaining).unwrap_or_default(),
        holder: agreed
            .map(|_| Holder { label: owners.iter().find_map(|owner| owner.label.clone()), ..Holder::default() }),
        waiters: views.iter().map(|view| view.waiters).max().unwrap_or_default(),
        fence: held_with(views, need).or(views.iter().filter_map(|view| view.fence).max()),
    };
    (info, owners.iter().find_map(|owner| owner.client.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::reply::Owner;

    /// A server where this owner has so many ms left; `-` is nobody.
    fn view(owner: &str, left: u64) -> LockState {
        let owner = (owner != "-").then(|| Owner {
            fingerprint: owner.to_owned(),
            client: Some(format!("client of {owner}")),
            remaining: Duration::from_millis(left),
            label: (left % 2 == 1).then(|| "odd".to_owned()),
        });
        LockState { owner, fence: Some(left), waiters: left / 10 }
    }

    #[test]
    fn a_majority_says_who_holds_it_and_for_how_long() {
        let table = [
            (vec![view("a", 10)], 1, true, 10, None),
            (vec![view("-", 0)], 1, false, 0, None),
            (vec![view("a", 30), view("a", 11), view("a", 20)], 2, true, 20, Some("odd")),
            (vec![view("a", 30), view("a", 10)], 2, true, 10, None),
            (vec![view("a", 30), view("b", 10)], 2, false, 0, None),
            (vec![view("a", 31), view("b", 10), view("a", 20)], 2, true, 20, Some("odd")),
            (vec![view("a", 30), view("b", 10), view("-", 0)], 2, false, 0, None),
            (vec![view("-", 0), view("b", 10), view("-", 0)], 2, false, 0, None),
        ];
        for (views, need, held, remaining, label) in table {
            let (info, client) = together(&views, need);
            assert_eq!((info.held, info.remaining.as_millis() as u64), (held, remaining), "{views:?}");
            assert_eq!(info.holder.is_some(), held, "{views:?}");
            assert_eq!(info.holder.and_then(|holder| holder.label).as_deref(), label, "{views:?}");
            assert_eq!(client.as_deref(), held.then_some("client of a"), "{views:?}");
        }
        let (info, _) = together(&[view("a", 30), view("b", 59), view("a", 20)], 2);
        assert_eq!((info.fence, info.waiters), (Some(59), 5), "the largest that any server knows");
    }

    #[test]
    fn more_answers_are_awaited_until_a_majority_agrees() {
        assert_eq!(agreed(&[], 1), None);
        assert_eq!(agreed(&[view("a", 1), view("b", 1)], 2), None);
        assert_eq!(agreed(&[view("a", 1), view("b", 1), view("b", 2)], 2), Some(Some("b")));
        assert_eq!(agreed(&[view("-", 0), view("a", 1), view("-", 0)], 2), Some(None));
    }
}
