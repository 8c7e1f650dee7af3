//! Examines every etcd member in the URL. A client knows only the member that it is connected to.

use super::grpc::Grpc;
use super::version;
use crate::backend::checks::{Finding, UNREACHABLE, ok, risk_if, step};
use crate::backend::database::{Database, Node};
use crate::error::backend::BackendError;
use crate::net::risks::Check;
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) async fn examine_members(database: &Arc<Database>, nodes: Vec<Node>) -> Vec<Finding> {
    let ask = async |node| {
        let (grpc, _driver) = Grpc::connect(database, node).await?;
        Ok(tokio::join!(grpc.status(), grpc.count_members()))
    };
    let answers = join_all(nodes.iter().map(|node| step(ask(*node))).collect::<Vec<_>>()).await;
    let (mut findings, mut ids, mut members) = (Vec::new(), BTreeSet::new(), None);
    for (node, answer) in nodes.into_iter().zip(answers) {
        let reachable = match &answer {
            // A refusal is an answer too: some versions report their status only to root.
            Ok((Ok(_) | Err(BackendError { permanent: true, .. }), _)) => ok("answers"),
            Ok((Err(error), _)) | Err(error) => risk_if(true, UNREACHABLE, &error.cause),
        };
        let status = answer.and_then(|(status, count)| {
            members = members.max(count.ok());
            status
        });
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
    findings
}
