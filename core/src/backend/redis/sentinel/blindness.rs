//! Protects a client that cannot reach most of its sentinels, and so would not learn of a failover.
//!
//! The sentinels may just be down, so the client keeps its primary. But a failover promotes a replica, which leaves the primary. So a grant
//! or a renewal counts only if the primary still has as many replicas afterwards as it had while the sentinels answered.

use super::discovery::Sentinels;
use crate::backend::redis::{
    connection::{Connector, HANDSHAKE_TIMEOUT},
    info,
};
use crate::backend::timeout::within;
use crate::error::backend::BackendError;
use crate::net::risks::{Check, NO_COST, Risk};
use crate::runtime::sync::Locked;
use redis::aio::MultiplexedConnection;
use std::time::Duration;
use tokio::time::sleep;

/// How often the replicas are counted.
const INTERVAL: Duration = Duration::from_secs(5);
const UNREACHABLE: Risk = Risk::new(
    Check::Sentinels,
    "cannot reach the sentinels: a failover may go unnoticed, so locks are refused if the primary loses a replica",
    "start the sentinels, or correct the URL",
    NO_COST,
);

impl Sentinels {
    /// Counts the primary's replicas while the sentinels answer, and warns while they do not. Runs for as long as the connection is in use.
    pub(crate) async fn count_replicas(&self, connection: &MultiplexedConnection, url: &Connector, name: &str) {
        let (server, mut was_blind, mut may_count) = (url.address.location.to_string(), false, true);
        loop {
            let is_blind = self.roster.locked().is_blind();
            // A client that has been blind from its start has no count to keep.
            if may_count && (!is_blind || self.roster.locked().confirmed_at.is_none()) {
                match within(HANDSHAKE_TIMEOUT, info::count_replicas(connection)).await {
                    Ok(count) => {
                        let mut roster = self.roster.locked();
                        // A partition can lower the count before it makes the client blind, so one low count is not enough.
                        let previous = std::mem::replace(&mut roster.last_count, count);
                        roster.replicas = count.max(if is_blind { roster.replicas } else { previous });
                    }
                    Err(error) if error.permanent => (may_count, self.roster.locked().replicas) = (false, 0),
                    Err(_) => {}
                }
            }
            if !is_blind {
                url.risks.remove(&server, UNREACHABLE);
            } else if was_blind {
                // Once is not enough, because this process may have been paused.
                let cause = self.roster.locked().describe_answers(name);
                url.risks.warn(&server, UNREACHABLE, &cause);
            }
            was_blind = is_blind;
            sleep(INTERVAL).await;
        }
    }

    /// Returns how many replicas must still follow the primary after a grant, if that has to be checked.
    pub(crate) fn replicas_to_check(&self) -> Option<usize> {
        let roster = self.roster.locked();
        (roster.replicas > 0 && roster.is_blind()).then_some(roster.replicas)
    }
}

/// Fails if the primary, which has just granted a lock, may have been replaced.
pub(crate) async fn check_replicas(
    connection: &MultiplexedConnection,
    expected: usize,
    limit: Duration,
) -> Result<(), BackendError> {
    let reason = match within(limit, info::count_replicas(connection)).await {
        Ok(count) if count >= expected => return Ok(()),
        Ok(_) => "the primary has lost a replica, as in a failover".to_owned(),
        Err(error) => format!("the primary does not list its replicas: {}", error.cause),
    };
    Err(BackendError::outcome_unknown(format!("granted, but the sentinels are unreachable and {reason}")))
}
