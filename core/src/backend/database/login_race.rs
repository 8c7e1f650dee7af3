//! Finds a node that accepts a login. The next node is tried when one fails or is slow, and the first login to succeed wins.

use super::login_backoff::AFTER_FAILURE;
use super::nodes::Candidate;
use super::{Database, DatabaseSession, DbResult, Driver, Node, ignore_server_error};
use crate::error::backend::{BackendError, Reason};
use crate::net::risks::Check;
use crate::net::tcp::{self, ATTEMPT_DELAY};
use crate::runtime::rng::{Rng, SystemRng};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a SQL server that has answered may take to log in, before the next host is tried. That host may be writable too.
const ANSWERING_TURN: Duration = Duration::from_millis(1500);

/// The node of the previous connection.
#[derive(Clone, Copy)]
pub(super) struct Previous {
    pub node: Node,
    /// Whether to try it last instead of first.
    pub is_suspect: bool,
}

/// No node has accepted a login.
pub(super) struct AllFailed {
    pub error: BackendError,
    /// When the first backoff ends.
    pub retry_at: Instant,
}

pub(super) async fn log_in<S: DatabaseSession>(
    database: &Arc<Database>,
    previous: Option<Previous>,
) -> Result<(Node, S, Driver), AllFailed> {
    let hosts = 0..database.url.nodes.len();
    let mut lookups: FuturesUnordered<_> = hosts.map(|host| database.nodes.resolve(&database.url, host)).collect();
    // A host whose lookup is slow joins the race later.
    let resolved = lookups.by_ref().take_until(sleep(ATTEMPT_DELAY)).concat().await;
    let mut untried = VecDeque::from(order(resolved, previous, S::HAS_EQUAL_NODES));
    let attempt = |(node, lookup): Candidate, is_retry: bool| async move {
        let backoff = database.backoff(node);
        if is_retry {
            tokio::join!(sleep(AFTER_FAILURE.first), backoff.ended());
        }
        let login = async {
            lookup.clone()?;
            let (session, driver) = S::connect(database, node).await?;
            if let Err(error) = check_one_cluster(database, &session, node).await {
                session.close().await;
                return Err(error);
            }
            Ok((session, driver))
        };
        (backoff.attempt(login).await, (node, lookup), is_retry)
    };
    let (mut in_flight, mut failures, mut unfailed) = (FuturesUnordered::new(), BTreeMap::new(), untried.len());
    while unfailed > 0 || !lookups.is_empty() {
        let started = untried.front().map(|(node, _)| database.backoff(*node));
        let turn = async {
            sleep(ATTEMPT_DELAY).await;
            if started.is_some_and(|backoff| backoff.is_answering()) {
                sleep(ANSWERING_TURN - ATTEMPT_DELAY).await;
            }
        };
        in_flight.extend(untried.pop_front().map(|candidate| attempt(candidate, false)));
        tokio::select! {
            Some((result, candidate, is_retry)) = in_flight.next() => match result {
                Ok((session, driver)) => return Ok((candidate.0, session, driver)),
                Err(error) => {
                    unfailed -= usize::from(!is_retry);
                    failures.insert(candidate.0, error);
                    // A frozen node takes long to fail, and this one may recover meanwhile.
                    in_flight.push(attempt(candidate, true));
                }
            },
            Some(resolved) = lookups.next() => {
                unfailed += resolved.len();
                untried.extend(resolved);
            }
            () = turn, if !untried.is_empty() => {}
            () = password_replaced(database) => {}
        }
    }
    let failures: Vec<_> = failures.into_iter().collect();
    let retry_at = failures.iter().map(|(node, _)| database.backoff(*node).retry_at()).min();
    Err(AllFailed { error: combine(database, &failures, previous), retry_at: retry_at.unwrap_or_else(Instant::now) })
}

/// Refuses a server that is its cluster's only member, if another host of the URL serves requests too. Each would grant the same lock.
///
/// Being alone is not enough: after a disaster, a URL lists members that are gone. Cluster IDs do not help either, because two etcd
/// servers with the default settings have the same.
async fn check_one_cluster<S: DatabaseSession>(database: &Arc<Database>, session: &S, node: Node) -> DbResult<()> {
    if database.url.nodes.len() == 1 || database.has_several_members.load(Ordering::Relaxed) {
        return Ok(());
    }
    if !ignore_server_error(session.is_alone().await)? {
        // While a later login asks again, the next one could take over its ZooKeeper session.
        database.has_several_members.store(true, Ordering::Relaxed);
        return Ok(());
    }
    let examine = |host| async move {
        let nodes = database.nodes.resolve(&database.url, host).await.into_iter();
        S::examine_nodes(database, nodes.filter(|(_, lookup)| lookup.is_ok()).map(|(node, _)| node).collect()).await
    };
    let others: FuturesUnordered<_> =
        (0..database.url.nodes.len()).filter(|host| *host != node.host).map(examine).collect();
    let findings = others.take_until(sleep(2 * ATTEMPT_DELAY)).concat().await;
    if findings.iter().any(|it| it.check == Check::Reachable && it.is_known && it.risk.is_none()) {
        return Err(BackendError::refused(
            "this server has no other member, but another host of the URL answers too: list a single server once, or join the \
             servers into one cluster",
        ));
    }
    Ok(())
}

/// Waits until a rejected password has been replaced, and then ends all backoffs. Cancel safe.
pub(super) async fn password_replaced(database: &Database) {
    let Some(cache) = &database.endpoint.credentials else { return std::future::pending().await };
    cache.replaced().await;
    database.nodes.end_backoffs_after(Duration::ZERO);
}

/// Sorts the candidates into the order in which to try them. Equal nodes are shuffled, so that clients spread over them.
fn order(mut candidates: Vec<Candidate>, previous: Option<Previous>, are_equal: bool) -> Vec<Candidate> {
    candidates
        .sort_by_cached_key(|(node, _)| if are_equal { SystemRng.fraction().to_bits() } else { node.host as u64 });
    if let Some(Previous { node, is_suspect }) = previous
        && let Some(position) = candidates.iter().position(|candidate| candidate.0 == node)
    {
        candidates.rotate_left(position + usize::from(is_suspect));
    }
    candidates
}

/// Returns the error to report. `failures` has at least one entry.
///
/// Only a refusal by the previous node is permanent, because a standby may refuse the login while the primary restarts.
fn combine(database: &Database, failures: &[(Node, BackendError)], previous: Option<Previous>) -> BackendError {
    // A name such as `localhost` also has addresses on which the server does not listen.
    let has_answered = |host| failures.iter().any(|(node, error)| node.host == host && !tcp::is_refused(error));
    let is_relevant = |(node, error): &&(Node, BackendError)| {
        !tcp::is_refused(error) || !has_answered(node.host) || previous.is_some_and(|it| it.node == *node)
    };
    let failures: Vec<_> = failures.iter().filter(is_relevant).collect();
    let of_previous = failures.iter().find(|(node, _)| previous.is_some_and(|it| it.node == *node));
    let (_, decisive) = of_previous.or(failures.iter().find(|(_, error)| error.permanent)).unwrap_or(&failures[0]);
    if failures.iter().all(|(_, error)| error.cause == decisive.cause) {
        return decisive.clone();
    }
    let causes = failures.iter().map(|(node, error)| {
        let has_siblings = failures.iter().any(|(other, _)| other.host == node.host && other != node);
        match node.address.filter(|_| has_siblings) {
            Some(address) => format!("{address}: {}", error.cause),
            None => format!("{}: {}", database.host(*node).location, error.cause),
        }
    });
    let reason = Reason::of_hosts(failures.iter().map(|(_, error)| error.reason));
    BackendError { cause: causes.collect::<Vec<_>>().join("; "), reason, ..decisive.clone() }
}
