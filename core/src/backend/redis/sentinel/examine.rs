//! Asks every sentinel for the primary once, and judges their answers. A client stops asking as soon as a majority agrees.

use super::session::{Report, SentinelSession};
use crate::backend::checks::{Verdict, ok, risk_if, step};
use crate::backend::redis::connection::Connector;
use crate::error::{backend::BackendError, mask::masked};
use crate::net::risks::{Check, NO_COST, Risk};
use crate::net::url::Location;
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const NOT_UNANIMOUS: Risk = Risk::new(
    Check::Sentinels,
    "clients may miss a failover, or use different primaries",
    "repair that sentinel",
    NO_COST,
)
.or(&[(
    "retire it, so that neither the URL nor another sentinel lists it: see \"Adding or removing Sentinels\" in Redis's manual",
    "fewer sentinels may fail, and one that is reset cannot run a failover for about 10 s; never reset while the primary is down",
)]);

type Answer = (Location, Result<Report, BackendError>);

pub(crate) struct Examined {
    pub verdict: Verdict,
    /// The most replicas that a sentinel knows.
    pub replicas: Option<u32>,
    /// The longest `down-after-milliseconds`, because a failover may need any sentinel to agree.
    pub down_after: Option<Duration>,
}

pub(crate) async fn examine(name: &str, in_url: &[Arc<Connector>]) -> Examined {
    let answers = ask_all(name, in_url).await;
    Examined {
        verdict: judge(name, &answers),
        replicas: reports(&answers).filter_map(|report| report.replicas).max(),
        down_after: reports(&answers).filter_map(|report| report.down_after).max(),
    }
}

/// Asks the sentinels `in_url`, and then those that they announce.
async fn ask_all(name: &str, in_url: &[Arc<Connector>]) -> Vec<Answer> {
    let ask = |connector: Arc<Connector>| async move {
        (connector.address.location.clone(), step(SentinelSession::new(connector, name).query()).await)
    };
    let mut answers: Vec<Answer> = join_all(in_url.iter().cloned().map(ask).collect::<Vec<_>>()).await;
    let mut seen: BTreeSet<_> = reports(&answers).filter_map(|report| report.id.clone()).collect();
    let others: Vec<_> = (reports(&answers).flat_map(|report| report.peers.iter().flatten()))
        .filter(|peer| answers.iter().all(|(location, _)| *location != peer.location) && seen.insert(peer.id.clone()))
        .map(|peer| ask(Arc::new(in_url[0].with_location(peer.location.clone()))))
        .collect();
    answers.extend(join_all(others).await);
    answers
}

fn reports(answers: &[Answer]) -> impl Iterator<Item = &Report> {
    answers.iter().filter_map(|(_, answer)| answer.as_ref().ok())
}

fn judge(name: &str, answers: &[Answer]) -> Verdict {
    let (mut primaries, mut opinions, mut failures) = (BTreeSet::new(), Vec::new(), Vec::new());
    for (sentinel, answer) in answers {
        match answer.as_ref().map(|report| &report.primary) {
            Ok(Some(primary)) => {
                primaries.insert(primary.location.to_string());
                opinions.push(format!("{sentinel} reports {}", primary.location));
            }
            Ok(None) => failures.push(format!("{sentinel} does not know {:?}", masked(name))),
            Err(error) => failures.push(format!("{sentinel}: {}", error.cause)),
        }
    }
    if primaries.len() > 1 {
        failures.extend(opinions);
    }
    if !failures.is_empty() {
        return risk_if(true, NOT_UNANIMOUS, failures.join("; "));
    }
    let count = reports(answers).filter_map(|report| report.id.as_ref()).collect::<BTreeSet<_>>().len();
    if reports(answers).any(|report| report.peer_count.is_none_or(|peers| peers >= count)) {
        return Err("cannot list all sentinels: allow SENTINEL MASTER, SENTINEL MYID and SENTINEL SENTINELS".to_owned());
    }
    ok(format!("{count} of {count} report {}", String::from_iter(primaries)))
}

#[cfg(test)]
mod tests {
    use super::super::tally::Primary;
    use super::*;
    use crate::backend::checks::tests::status;

    #[test]
    fn all_sentinels_must_answer_and_agree() {
        let at = |port| Location::Tcp { host: "h".to_owned(), port, tls: false };
        let says = |id: u16, port: Option<u16>, peer_count| {
            let (primary, name) = (port.map(|port| Primary { location: at(port), epoch: None }), Some(id.to_string()));
            (
                at(id),
                Ok(Report {
                    primary,
                    named_for: None,
                    replicas: None,
                    down_after: None,
                    contact: Default::default(),
                    id: name,
                    peer_count,
                    peers: None,
                    unpromotable: BTreeSet::new(),
                }),
            )
        };
        let agrees = |id| says(id, Some(9), Some(1));
        for (answers, expected) in [
            ([agrees(1), agrees(2)], "ok"),
            ([agrees(1), says(2, Some(8), Some(1))], "risk"),
            ([agrees(1), says(2, None, None)], "risk"),
            ([agrees(1), (at(2), Err(BackendError::not_sent("refused")))], "risk"),
            ([agrees(1), agrees(1)], "unknown"),
            ([agrees(1), says(2, Some(9), None)], "unknown"),
        ] {
            let verdict = judge("main", &answers);
            assert_eq!(status(verdict.clone()), expected, "{verdict:?}");
        }
    }
}
