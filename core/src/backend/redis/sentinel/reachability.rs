//! Warns a client that cannot reach most of its sentinels. They may just be down, so it keeps its primary for as long as that keeps its
//! [replicas](crate::backend::redis::replication).

use super::discovery::Sentinels;
use crate::backend::redis::connection::Connector;
use crate::net::risks::{Check, NO_COST, Risk};
use crate::runtime::sync::Locked;
use std::time::Duration;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(5);
const UNREACHABLE: Risk = Risk::new(
    Check::Sentinels,
    "cannot reach the sentinels: a failover may go unnoticed, so locks are refused if the primary loses a replica",
    "start the sentinels, or correct the URL",
    NO_COST,
);

impl Sentinels {
    /// Runs for as long as the connection is in use.
    pub(crate) async fn warn_while_unreachable(&self, url: &Connector, name: &str) {
        let (server, mut was_unreachable) = (url.address.location.to_string(), false);
        loop {
            let is_unreachable = self.roster.locked().is_unreachable();
            if !is_unreachable {
                url.risks.remove(&server, UNREACHABLE);
            } else if was_unreachable {
                // Once is not enough, because this process may have been paused.
                let cause = self.roster.locked().describe_answers(name);
                url.risks.warn(&server, UNREACHABLE, &cause);
            }
            was_unreachable = is_unreachable;
            sleep(INTERVAL).await;
        }
    }
}
