//! Finds the primary behind one host, which may have several addresses, and may lead to another server than it did before.

use super::connect_error::ConnectError;
use super::connector::{Connected, Connector, Greeting};
use crate::backend::redis::info::RunId;
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::net::tcp::first_success;
use crate::net::url::Location;
use std::net::{IpAddr, SocketAddr};

/// What distinguishes one server from another: its run ID, or its address if it does not allow `INFO`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServerId {
    Run(RunId),
    Address(SocketAddr),
}

/// Where a new connection to the host would lead, compared with the server that is in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Destination {
    Current,
    Other(ServerId),
    /// One address leads to the current server, and another to a different primary.
    Several,
}

impl Connector {
    /// Like [`Connector::connect_shared`], but passes over the addresses of replicas. Connects to a replica if no primary is reachable.
    pub(super) async fn connect_to_primary(&self) -> Result<Connected, BackendError> {
        let mut replicas = Vec::new();
        loop {
            let mut connected = self.connect_shared().await?;
            let count = self.resolver.address_count();
            let has_alternative = |peer: &_| count > 1 && replicas.len() < count && !replicas.contains(peer);
            let Some(peer) = self.resolver.last_good().filter(has_alternative) else { return Ok(connected) };
            let info = connected.fetch_role().await?;
            // Any node of a cluster leads to the others.
            if info.role != "slave" || info.is_cluster {
                return Ok(connected);
            }
            self.resolver.record_replica(peer);
            replicas.push(peer);
        }
    }

    /// Records that the server in use is a replica, so that the next dial starts with the host's other addresses.
    pub(crate) fn note_replica(&self) {
        self.resolver.last_good().into_iter().for_each(|peer| self.resolver.record_replica(peer));
    }

    /// Finds out where the host leads now. `current` is the run ID of the server in use, if it reports one.
    ///
    /// A virtual IP or a proxy moves without a change in DNS, so this opens a connection and closes it again.
    pub(crate) async fn destination(&self, current: Option<RunId>) -> Result<Destination, BackendError> {
        // `None` stands for an address that needs no lookup.
        let peers: Vec<_> = match &self.address.location {
            Location::Tcp { host, port, .. } if host.parse::<IpAddr>().is_err() && !cfg!(quorlock_sim) => {
                self.resolver.addresses(host, *port).await?.into_iter().map(Some).collect()
            }
            _ => vec![None],
        };
        let own_peer = self.resolver.last_good().filter(|own| peers.contains(&Some(*own)));
        let Some(current) = current else {
            let other = peers.into_iter().flatten().min().filter(|_| own_peer.is_none());
            return Ok(other.map_or(Destination::Current, |peer| Destination::Other(ServerId::Address(peer))));
        };
        let attempts = peers.into_iter().map(|peer| async move { Ok((peer, self.primary_at(peer).await?)) });
        let (peer, run) = first_success(attempts).await?;
        Ok(if run == current {
            Destination::Current
        } else if own_peer.is_some() && own_peer != peer && self.primary_at(own_peer).await == Ok(current) {
            Destination::Several
        } else {
            Destination::Other(ServerId::Run(run))
        })
    }

    /// Returns the run ID of the server at `peer`. Fails with READONLY if that is a replica.
    async fn primary_at(&self, peer: Option<SocketAddr>) -> Result<RunId, BackendError> {
        let connect = |login: Login| async move {
            let mut peer = peer;
            match self.connect(Greeting::Minimal, &login, &mut peer).await {
                Err(ConnectError::UnwantedPassword(_)) => {
                    self.connect(Greeting::Resp2WithoutPassword, &login, &mut peer).await
                }
                result => result,
            }
            .map_err(ConnectError::into_error)
        };
        // A call of the credentials provider may cost money, so it is made only if its last result is rejected.
        let latest = self.credentials.as_ref().and_then(|cache| cache.latest());
        let mut connected = match connect(self.login(latest.as_ref())).await {
            Err(error) if error.permanent && latest.is_some() => self.log_in(connect).await?,
            result => result?,
        };
        let info = connected.fetch_role().await?;
        if info.run_id.is_empty() {
            return Err(BackendError::not_sent("the server does not answer INFO"));
        }
        if matches!(&*info.role, "slave" | "sentinel") {
            peer.into_iter().for_each(|peer| self.resolver.record_replica(peer));
            let error = BackendError::not_sent("the server is not a primary");
            return Err(BackendError { code: "READONLY".to_owned(), ..error });
        }
        Ok(RunId::of(&info))
    }
}
