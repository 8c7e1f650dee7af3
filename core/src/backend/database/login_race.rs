//! Finds a node that accepts a login. The next node is tried when one fails or is slow, and the first login to succeed wins.

use super::login_backoff::AFTER_FAILURE;
use super::nodes::Candidate;
use super::{Database, DatabaseSession, Driver, Node};
use crate::error::backend::BackendError;
use crate::net::tcp::{self, ATTEMPT_DELAY};
use crate::runtime::rng::{Rng, SystemRng};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::sync::Arc;
use tokio::time::{Instant, sleep, sleep_until};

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
    let candidates = database.nodes.resolve(&database.url).await;
    let order = order(&candidates, previous, S::HAS_EQUAL_NODES);
    let attempt = |index: usize, is_retry: bool| {
        let (node, lookup) = candidates[index].clone();
        async move {
            let backoff = database.backoff(node);
            if is_retry {
                sleep_until(backoff.retry_at().max(Instant::now() + AFTER_FAILURE.0)).await;
            }
            let login = async move {
                lookup?;
                S::connect(database, node).await
            };
            (index, backoff.attempt(login).await)
        }
    };
    let (mut untried, mut in_flight) = (order.into_iter(), FuturesUnordered::new());
    let mut errors = vec![None; candidates.len()];
    while errors.iter().any(Option::is_none) {
        in_flight.extend(untried.next().map(|index| attempt(index, false)));
        tokio::select! {
            Some((index, result)) = in_flight.next() => match result {
                Ok((session, driver)) => return Ok((candidates[index].0, session, driver)),
                Err(error) => {
                    // A frozen node takes long to fail, and this one may recover meanwhile. A refusal could lock the account.
                    in_flight.extend((!error.permanent).then(|| attempt(index, true)));
                    errors[index] = Some(error);
                }
            },
            () = sleep(ATTEMPT_DELAY), if untried.len() > 0 => {}
        }
    }
    let failures: Vec<_> = candidates.iter().map(|(node, _)| *node).zip(errors.into_iter().flatten()).collect();
    let retry_at = failures.iter().map(|(node, _)| database.backoff(*node).retry_at()).min();
    Err(AllFailed { error: combine(database, &failures, previous), retry_at: retry_at.unwrap_or_else(Instant::now) })
}

/// Returns the candidates' indices in the order in which to try them. Equal nodes are shuffled, so that clients spread over them.
fn order(candidates: &[Candidate], previous: Option<Previous>, are_equal: bool) -> Vec<usize> {
    let mut order: Vec<_> = (0..candidates.len()).collect();
    if are_equal {
        order.sort_by_cached_key(|_| SystemRng.fraction().to_bits());
    }
    if let Some(Previous { node, is_suspect }) = previous
        && let Some(position) = order.iter().position(|index| candidates[*index].0 == node)
    {
        order.rotate_left(position + usize::from(is_suspect));
    }
    order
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
    BackendError { cause: causes.collect::<Vec<_>>().join("; "), ..decisive.clone() }
}
