//! Chooses among the addresses of one host name. A frozen server accepts connections, so only a usable server wins the race.
//!
//! The next address is tried when the others have made no progress for [`ATTEMPT_DELAY`], as in RFC 8305, unless one has its
//! [turn](super::peer).

use super::connector::Connector;
use super::peer::{Peer, Stage, is_blocked};
use crate::error::backend::BackendError;
use crate::net::tcp::ATTEMPT_DELAY;
use crate::net::url::Location;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use std::net::SocketAddr;
use tokio::sync::watch;
use tokio::time::sleep;

/// What an attempt has found behind its address.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rank {
    /// It wins immediately.
    Usable,
    /// It may be a replica, so it does not overtake an earlier address that has accepted the connection.
    Unproven,
    /// It is used only if no other address accepts a connection.
    Replica,
}

/// The result of the winning attempt, and its address.
type Winner<T> = Result<(T, Option<SocketAddr>), BackendError>;

impl Connector {
    /// Runs `attempt` for `address` if that is set, and otherwise for the host's addresses until one wins.
    pub(super) async fn race<T, F>(&self, address: Option<SocketAddr>, attempt: impl Fn(Peer) -> F) -> Winner<T>
    where
        F: Future<Output = Result<(T, Rank), BackendError>>,
    {
        match &self.address.location {
            // The simulation dials by name.
            Location::Tcp { host, port, .. } if address.is_none() && !cfg!(quorlock_sim) => {
                self.race_among(self.resolver.addresses(host, *port).await?, attempt).await
            }
            _ => Ok((Box::pin(attempt(Peer { address, race: None })).await?.0, address)),
        }
    }

    async fn race_among<T, F>(&self, addresses: Vec<SocketAddr>, attempt: impl Fn(Peer) -> F) -> Winner<T>
    where
        F: Future<Output = Result<(T, Rank), BackendError>>,
    {
        let (stages, mut changes) = watch::channel(Vec::new());
        let (mut running, mut starts_next) = (FuturesUnordered::new(), true);
        // The outcome of the race, once the attempts before this position have started, and the connected ones have ended.
        let mut pending: Option<(usize, Winner<T>)> = None;
        // The outcome if no address leads to anything but a replica.
        let mut last_resort = Err(BackendError::not_sent("no address"));
        loop {
            let next = stages.borrow().len();
            let may_start = next < addresses.len() && !is_blocked(&stages.borrow(), next);
            if may_start && (std::mem::take(&mut starts_next) || running.is_empty()) {
                stages.send_modify(|stages| stages.push(Stage::Connecting));
                let peer = Peer { address: Some(addresses[next]), race: Some((next, stages.clone())) };
                running.push(attempt(peer).map(move |result| (next, result)));
                continue;
            }
            let (position, result) = tokio::select! {
                biased;
                ended = running.next() => match ended {
                    Some(ended) => ended,
                    None => return last_resort,
                },
                // Progress restarts the delay.
                _ = changes.changed() => continue,
                () = sleep(ATTEMPT_DELAY), if may_start => {
                    starts_next = true;
                    continue;
                }
            };
            let (address, has_connected) = (addresses[position], stages.borrow()[position] > Stage::Connecting);
            let mut stage = Stage::Ended;
            match result {
                Ok((found, Rank::Usable)) => return Ok((found, Some(address))),
                Ok((found, Rank::Replica)) => {
                    self.resolver.record_replica(address);
                    (last_resort, starts_next) = (last_resort.or(Ok((found, Some(address)))), true);
                }
                Err(error) if !has_connected => (last_resort, starts_next) = (last_resort.or(Err(error)), true),
                result => {
                    let is_final = result.as_ref().err().is_none_or(|error| error.permanent);
                    let waits_for = if is_final { position } else { addresses.len() };
                    if is_final {
                        stage = Stage::Final;
                    } else {
                        starts_next = true;
                    }
                    if result.is_err() {
                        self.resolver.record_outcome(address, false);
                    }
                    if pending.as_ref().is_none_or(|(other, _)| waits_for < *other) {
                        pending = Some((waits_for, result.map(|(found, _)| (found, Some(address)))));
                    }
                }
            }
            stages.send_modify(|stages| stages[position] = stage);
            let is_connected = |stage: &Stage| (Stage::Connected..Stage::Ended).contains(stage);
            let is_settled = |(waits_for, _): &mut (usize, _)| {
                stages.borrow().get(..*waits_for).is_some_and(|earlier| !earlier.iter().any(is_connected))
            };
            if let Some((_, outcome)) = pending.take_if(is_settled) {
                return outcome;
            }
        }
    }
}

#[cfg(all(test, unix))]
mod tests;
