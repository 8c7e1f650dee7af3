//! Examines every etcd member in the URL. A client knows only the member that it is connected to.

use super::grpc::Grpc;
use super::version;
use crate::backend::checks::{Finding, Verdict, ok, risk_if, step, unusable};
use crate::backend::database::{Database, Node};
use crate::error::backend::BackendError;
use crate::net::risks::{COST_OF_MOVING, Check, Risk};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;

const SEVERAL_CLUSTERS: Risk = Risk::new(
    Check::Members,
    "each cluster grants the same lock, which admits a second holder",
    "list only the members of one cluster in the URL",
    COST_OF_MOVING,
);

pub(super) async fn examine_members(database: &Arc<Database>, nodes: Vec<Node>) -> Vec<Finding> {
    let ask = async |node| {
        let (grpc, _driver) = Grpc::connect(database, node).await?;
        Ok(tokio::join!(grpc.status(), grpc.count_members()))
    };
    let answers = join_all(nodes.iter().map(|node| step(ask(*node))).collect::<Vec<_>>()).await;
    let (mut findings, mut ids, mut members) = (Vec::new(), BTreeSet::new(), None);
    let mut clusters = Vec::new();
    for (node, answer) in nodes.into_iter().zip(answers) {
        let reachable = match &answer {
            // A refusal is an answer too: some versions report their status only to root.
            Ok((Ok(_) | Err(BackendError { permanent: true, .. }), _)) => ok("answers"),
            Ok((Err(error), _)) | Err(error) => unusable(&error.cause),
        };
        let status = answer.and_then(|(status, count)| {
            members = members.max(count.ok());
            status
        });
        clusters.push(status.as_ref().ok().and_then(|status| status.header).map(|header| header.cluster_id));
        ids.extend(status.iter().flat_map(|status| status.header).map(|header| header.member_id));
        let status = status.map_err(|error| format!("cannot read the version: {}", error.cause));
        let version = status.and_then(|status| version::judge(&status.version));
        findings
            .extend(Finding::all(database.node_name(node), [(Check::Reachable, reachable), (Check::Version, version)]));
    }
    let unseen = match members {
        Some(members) if members <= ids.len() => None,
        Some(members) => {
            Some(format!("only {} of {members} members have reported theirs: list all in the URL", ids.len()))
        }
        None => Some("cannot list the members".to_owned()),
    };
    findings
        .extend(unseen.map(|reason| Finding::new(Check::Version, &database.endpoint.address.location, Err(reason))));
    if clusters.len() > 1 {
        findings.push(Finding::new(Check::Members, &database.endpoint.address.location, one_cluster(&clusters)));
    }
    findings
}

/// Compares the cluster ID of each host, if it has reported one.
fn one_cluster(ids: &[Option<u64>]) -> Verdict {
    match ids.iter().flatten().collect::<BTreeSet<_>>().len() {
        count @ 2.. => risk_if(true, SEVERAL_CLUSTERS, format!("the hosts belong to {count} different clusters")),
        _ if ids.contains(&None) => Err("not all hosts have reported their cluster ID".to_owned()),
        _ => ok("all hosts belong to one cluster"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::checks::tests::status;

    #[test]
    fn all_hosts_must_report_the_same_cluster() {
        for (ids, expected) in
            [([Some(1); 3], "ok"), ([Some(1), Some(2), None], "risk"), ([Some(1), Some(1), None], "unknown")]
        {
            assert_eq!(status(one_cluster(&ids)), expected, "{ids:?}");
        }
    }
}
