//! Finds the primary behind one host, which may have several addresses, and may lead to another server than it did before.

use super::connect_error::ConnectError;
use super::connector::{Connected, Connector, Greeting, HANDSHAKE_TIMEOUT};
use super::race::Rank;
use crate::backend::redis::info::{self, Info, RunId};
use crate::error::backend::BackendError;
use crate::net::credentials::Login;
use crate::net::tcp::first_success;
use crate::net::url::Location;
use redis::aio::MultiplexedConnection;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::timeout;

/// A server with less uptime may be a former primary that has restarted, and that the sentinels have not demoted yet.
const RECENT_START: Duration = Duration::from_secs(120);

/// What distinguishes one destination from another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServerId {
    Run(RunId),
    /// For a server that does not allow `INFO`.
    Address(SocketAddr),
    /// A hash of the smallest node ID.
    Cluster(u64),
    /// A hash of the address that sentinels report.
    Reported(u64),
}

pub(crate) type ServerDestination = crate::backend::supervisor::address_check::Destination<ServerId>;

impl Connector {
    /// Like [`Connector::connect_shared`], but passes over the addresses of replicas. Connects to a replica if no primary is reachable.
    pub(super) async fn connect_to_primary(&self) -> Result<Connected, BackendError> {
        let rank = |mut connected: Connected| async move {
            if self.resolver.address_count() <= 1 {
                return Ok((connected, Rank::Usable));
            }
            let info = connected.fetch_role().await?;
            let rank = match &*info.role {
                // Any node of a cluster leads to the others.
                _ if info.is_cluster => Rank::Usable,
                "master" => Rank::Usable,
                "slave" => Rank::Replica,
                _ => Rank::Unproven,
            };
            Ok((connected, rank))
        };
        self.connect_ranked(rank).await
    }

    /// How many addresses the host's name had at the last dial.
    pub(crate) fn address_count(&self) -> usize {
        self.resolver.address_count()
    }

    /// Makes the next dial start with the host's other addresses, because the server in use is a replica or knows no primary.
    pub(crate) fn prefer_other_addresses(&self) {
        self.resolver.last_good().into_iter().for_each(|peer| self.resolver.record_replica(peer));
    }

    /// Finds out where the host leads now. `current` is the run ID of the server in use, if it reports one. With the connection
    /// `in_use`, this also recognizes a [new server](ServerDestination::New).
    ///
    /// A virtual IP or a proxy moves without a change in DNS, so this opens a connection and closes it again.
    pub(crate) async fn destination(
        &self,
        current: Option<RunId>,
        in_use: Option<&MultiplexedConnection>,
    ) -> Result<ServerDestination, BackendError> {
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
            return Ok(
                other.map_or(ServerDestination::Current, |peer| ServerDestination::Other(ServerId::Address(peer)))
            );
        };
        let attempts = peers.into_iter().map(|peer| async move { Ok((peer, self.primary_at(peer).await?)) });
        let (peer, found) = first_success(attempts).await?;
        let (is_current, id) = (|info: &Info| RunId::of(info) == current, ServerId::Run(RunId::of(&found)));
        Ok(if is_current(&found) {
            ServerDestination::Current
        } else if own_peer.is_some()
            && own_peer != peer
            && self.primary_at(own_peer).await.is_ok_and(|it| is_current(&it))
        {
            ServerDestination::Several
        } else if let Some(connection) = in_use.filter(|_| found.uptime < RECENT_START)
            // A replication ID changes when the first replica connects, so it is read now.
            && !timeout(HANDSHAKE_TIMEOUT, info::fetch_role(connection)).await.is_ok_and(|own| found.succeeds(&own))
        {
            ServerDestination::New(id)
        } else {
            ServerDestination::Other(id)
        })
    }

    /// Opens a connection for a check, with the shortest handshake. It has no effect on where other connections go.
    pub(crate) async fn connect_for_check(&self, peer: Option<SocketAddr>) -> Result<Connected, BackendError> {
        let connect = |login: Login| async move {
            let login = &login;
            let attempt = |peer| async move {
                let result = match self.connect(Greeting::Minimal, login, &peer).await {
                    Err(ConnectError::UnwantedPassword(_)) => {
                        self.connect(Greeting::Resp2WithoutPassword, login, &peer).await
                    }
                    result => result,
                };
                Ok((result.map_err(ConnectError::into_error)?, Rank::Usable))
            };
            self.race(peer, attempt).await.map(|(connected, _)| connected)
        };
        // A call of the credentials provider may cost money, so it is made only if its last result is rejected.
        let latest = self.credentials.as_ref().and_then(|cache| cache.latest());
        match connect(self.login(latest.as_ref())).await {
            Err(error) if error.permanent && latest.is_some() => self.log_in(connect).await,
            result => result,
        }
    }

    /// Identifies the server at `peer`. Fails with READONLY if that is a replica.
    async fn primary_at(&self, peer: Option<SocketAddr>) -> Result<Info, BackendError> {
        let mut connected = self.connect_for_check(peer).await?;
        let mut info = connected.fetch_role().await?;
        if info.run_id.is_empty() {
            return Err(BackendError::not_sent("the server does not answer INFO"));
        }
        if matches!(&*info.role, "slave" | "sentinel") {
            peer.into_iter().for_each(|peer| self.resolver.record_replica(peer));
            let error = BackendError::not_sent("the server is not a primary");
            return Err(BackendError { code: "READONLY".to_owned(), ..error });
        }
        if info.uptime < RECENT_START {
            connected.forget_loaded_id(&mut info).await?;
        }
        Ok(info)
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use crate::backend::redis::connection::test_servers::{TestServer, connector_for, once_resolved};
    use crate::runtime::sync::Locked;
    use std::sync::Mutex;

    #[tokio::test]
    async fn replicas_are_passed_over_unless_there_is_no_primary() {
        static ADDRESSES: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());
        let (replicas, primary) = ([TestServer::replica(&[]), TestServer::replica(&[])], TestServer::start(&[]));
        *ADDRESSES.locked() = vec![replicas[0].address, replicas[1].address, primary.address];
        let connector = connector_for("redis://server", |_, _| Ok(ADDRESSES.locked().clone()));
        let role = async || connector.connect_to_primary().await?.fetch_role().await.map(|info| info.role);
        assert_eq!(once_resolved(role).await, "master");
        assert_eq!(connector.resolver.last_good(), Some(primary.address));
        drop(primary);
        assert_eq!(once_resolved(role).await, "slave");
    }

    #[tokio::test]
    async fn a_name_has_moved_only_if_none_of_its_addresses_leads_to_the_current_server() {
        static ADDRESSES: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());
        let (old, new, replica) = (TestServer::start(&[]), TestServer::start(&[]), TestServer::replica(&[]));
        *ADDRESSES.locked() = vec![old.address];
        let connector = connector_for("redis://server", |_, _| Ok(ADDRESSES.locked().clone()));
        let current =
            RunId::of(&once_resolved(async || connector.connect_to_primary().await?.fetch_role().await).await);
        let other =
            ServerDestination::Other(ServerId::Run(RunId::of(&connector.primary_at(Some(new.address)).await.unwrap())));
        for (addresses, with_info, without_info) in [
            (vec![replica.address, old.address], ServerDestination::Current, ServerDestination::Current),
            (vec![new.address, old.address], ServerDestination::Several, ServerDestination::Current),
            (vec![new.address], other, ServerDestination::Other(ServerId::Address(new.address))),
            (
                vec![replica.address, new.address],
                other,
                ServerDestination::Other(ServerId::Address(new.address.min(replica.address))),
            ),
        ] {
            *ADDRESSES.locked() = addresses;
            let found = once_resolved(async || connector.destination(Some(current), None).await).await;
            // On a slow machine, the second address may answer first.
            assert!(
                found == with_info || (with_info, found) == (ServerDestination::Several, ServerDestination::Current)
            );
            assert_eq!(once_resolved(async || connector.destination(None, None).await).await, without_info);
        }
        assert_eq!(connector.resolver.last_good(), Some(old.address), "dedicated connections stay with the shared one");
    }
}
