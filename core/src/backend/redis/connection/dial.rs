//! Dials whatever a URL names: one server, the primary that sentinels report, or any node of a cluster.

use super::connector::{Connected, Connection, Connector};
use super::hosts::Hosts;
use super::primary::ServerDestination;
use crate::backend::redis::sentinel::{self, Sentinels};
use crate::error::backend::BackendError;
use crate::net::tcp;
use crate::net::url::{Address, Location};
use std::time::Duration;

/// Finds the server behind a URL and connects to it. It remembers the URL's hosts and sentinels between dials.
pub(crate) struct Route {
    connector: Connector,
    hosts: Hosts,
    /// They stay empty unless the URL has sentinels.
    pub sentinels: Sentinels,
}

impl std::ops::Deref for Route {
    type Target = Connector;

    fn deref(&self) -> &Connector {
        &self.connector
    }
}

impl Route {
    pub(crate) fn new(connector: Connector) -> Route {
        Route { connector, hosts: Hosts::default(), sentinels: Sentinels::default() }
    }

    /// Returns a route to another address, with the same TLS configuration and message handler.
    pub(crate) fn for_address(&self, address: Address) -> Route {
        Route::new(self.connector.with_address(address))
    }

    /// Returns the address of the server that was last dialled, which is one host of the URL if that has several.
    pub(crate) fn current_location(&self) -> Location {
        self.hosts.current().as_deref().unwrap_or(&self.connector).address.location.clone()
    }

    /// Opens the connection that all calls share.
    pub(crate) async fn dial(&self) -> Result<Connected, BackendError> {
        let Route { connector, hosts, .. } = self;
        let of_deployment = |error: BackendError| BackendError { reason: error.reason.for_deployment(), ..error };
        match &self.address.location {
            // Boxed, so that these cases do not enlarge the future for a plain server.
            Location::Sentinel { name, sentinels } => {
                Box::pin(self.sentinels.dial_primary(connector, hosts, name, sentinels)).await.map_err(of_deployment)
            }
            Location::Cluster(nodes) => Box::pin(hosts.dial_cluster_node(connector, nodes)).await,
            _ => connector.connect_to_primary().await,
        }
    }

    /// Finds out where the URL's sentinels would send a new client.
    pub(crate) async fn sentinel_destination(&self) -> Result<ServerDestination, BackendError> {
        let Location::Sentinel { name, sentinels } = &self.address.location else {
            return Ok(ServerDestination::Current);
        };
        self.sentinels.destination(&self.connector, name, self.hosts.connectors(&self.connector, sentinels)).await
    }

    /// See [`sentinel::examine`]. Returns `None` if the URL has no sentinels.
    pub(crate) async fn examine_sentinels(&self) -> Option<sentinel::Examined> {
        let Location::Sentinel { name, sentinels } = &self.address.location else { return None };
        Some(sentinel::examine(name, self.hosts.connectors(&self.connector, sentinels)).await)
    }

    pub(crate) async fn dial_dedicated_within(&self, limit: Duration) -> Result<Connection, BackendError> {
        tokio::time::timeout(limit, Box::pin(self.dial_dedicated())).await.map_err(|_| tcp::timed_out(limit))?
    }

    /// Opens a connection for one caller's exclusive use, to the same server as the shared one.
    pub(crate) async fn dial_dedicated(&self) -> Result<Connection, BackendError> {
        match &self.address.location {
            Location::Sentinel { .. } | Location::Cluster(_) => Box::pin(self.hosts.connect_dedicated()).await,
            _ => self.connector.connect_dedicated().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::backend::Reason;
    use crate::net::{dns::HostResolver, endpoint::Endpoint};
    use redis::ProtocolVersion;
    use std::io;
    use std::net::SocketAddr;
    use std::sync::{Arc, OnceLock};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::time::{Instant, sleep};

    /// Starts a server that replies OK to every command after `delay`.
    async fn ok_server(delay: Duration) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let mut bytes = vec![0; 1 << 12];
                    while let Ok(length @ 1..) = client.read(&mut bytes).await {
                        let commands = bytes[..length].iter().filter(|&&byte| byte == b'*').count();
                        sleep(delay).await;
                        client.write_all("+OK\r\n".repeat(commands).as_bytes()).await?;
                    }
                    io::Result::Ok(())
                });
            }
        });
        address
    }

    fn route(resolver: HostResolver) -> Route {
        let endpoint = Endpoint {
            address: Address::parse("redis://server").unwrap(),
            process: crate::runtime::process().unwrap(),
            credentials: None,
            risks: Arc::default(),
            #[cfg(feature = "_tls")]
            tls: None,
        };
        Route::new(Connector { resolver, ..Connector::new(endpoint, Arc::new(|_, _| ())) })
    }

    /// Dials, and retries for as long as a slow machine makes the DNS lookup time out.
    async fn dial(route: &Route) -> Result<Connected, BackendError> {
        loop {
            match route.dial().await {
                Err(error) if error.reason == Reason::SlowLookup => {}
                connected => return connected,
            }
        }
    }

    #[tokio::test]
    async fn an_address_that_closes_connections_is_skipped() {
        static ADDRESSES: OnceLock<Vec<SocketAddr>> = OnceLock::new();
        let closing = TcpListener::bind("127.0.0.2:0").await.unwrap();
        let good = ok_server(Duration::ZERO).await;
        ADDRESSES.set(vec![closing.local_addr().unwrap(), good]).unwrap();
        tokio::spawn(async move { while closing.accept().await.is_ok() {} });
        let route = route(HostResolver::new(|_, _| Ok(ADDRESSES.get().unwrap().clone())));
        assert!(dial(&route).await.is_ok());
        // A dedicated connection goes to the same server, although the name resolves to the other one first.
        assert_eq!(route.resolver.last_good(), Some(good));
        assert!(route.dial_dedicated().await.is_ok());
    }

    #[tokio::test]
    async fn the_round_trip_excludes_the_dns_lookup() {
        static ADDRESS: OnceLock<SocketAddr> = OnceLock::new();
        let (delay, lookup) = (Duration::from_millis(200), Duration::from_millis(500));
        ADDRESS.set(ok_server(delay).await).unwrap();
        let started = Instant::now();
        let route = route(HostResolver::new(|_, _| {
            std::thread::sleep(Duration::from_millis(500));
            Ok(vec![*ADDRESS.get().unwrap()])
        }));
        let connected = dial(&route).await.ok().unwrap();
        assert!(
            connected.round_trip >= delay && connected.round_trip <= started.elapsed() - lookup,
            "{:?}",
            connected.round_trip
        );
        assert_eq!(connected.protocol, ProtocolVersion::RESP3);
    }
}
