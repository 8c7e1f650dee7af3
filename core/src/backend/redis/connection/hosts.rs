//! A URL with several hosts, which are sentinels or the nodes of a cluster, and the server that it currently leads to.

use crate::backend::redis::connection::dial::{Connection, Dialled, ENTRY, Route};
use crate::backend::redis::connection::proxy;
use crate::backend::redis::reply::answer;
use crate::error::backend::BackendError;
use crate::net::tcp::first_of;
use crate::net::url::{Address, Location};
use crate::runtime::sync::Locked;
use redis::Value;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::watch;
use tokio::time::sleep;

const NO_CLUSTER: &str =
    "several hosts in one URL mean a Redis Cluster, but this server is not in cluster mode; a quorum is a list of URLs";

/// What a link remembers between dials.
#[derive(Default)]
pub(crate) struct Hosts {
    routes: OnceLock<Vec<Arc<Route>>>,
    /// The route to the server of the last dial.
    current: watch::Sender<Option<Arc<Route>>>,
}

impl Hosts {
    pub(crate) fn current(&self) -> Option<Arc<Route>> {
        self.current.borrow().clone()
    }

    pub(crate) fn set_current(&self, route: Arc<Route>) {
        self.current.send_replace(Some(route));
    }
}

impl Route {
    /// Returns the routes to the URL's hosts. They are made once, so that what is known of their names outlives a dial.
    pub(crate) fn host_routes(&self, hosts: &[Address]) -> &[Arc<Route>] {
        self.hosts.routes.get_or_init(|| hosts.iter().map(|host| Arc::new(self.to(host.clone()))).collect())
    }

    /// Returns the address of the server that was last dialled.
    pub(crate) fn reached(&self) -> Location {
        self.hosts.current().map_or_else(|| self.address.place.clone(), |route| route.address.place.clone())
    }

    /// Connects to the first of these nodes that answers and is part of a cluster.
    pub(crate) async fn dial_node(&self, nodes: &[Address]) -> Result<Dialled, BackendError> {
        let failures = &Mutex::new(Vec::new());
        let attempts = self.host_routes(nodes).iter().map(|route| async move {
            let made = route.dial_member().await.inspect_err(|failure| {
                let cause = format!("{}: {}", route.address.place, failure.cause);
                failures.locked().push((cause, failure.permanent));
            })?;
            Ok((made, route.clone()))
        });
        let (made, route) = first_of(attempts).await.map_err(|_| {
            let failures = failures.locked();
            let causes: Vec<_> = failures.iter().map(|(cause, _)| cause.as_str()).collect();
            // A host that is only down may be usable in a moment, whatever the others say.
            BackendError {
                permanent: failures.iter().all(|(_, permanent)| *permanent),
                ..BackendError::not_sent(causes.join("; "))
            }
        })?;
        self.hosts.set_current(route);
        Ok(made)
    }

    /// Connects to a node that knows who serves the slots. One that was reset, or has not joined yet, does not.
    async fn dial_member(&self) -> Result<Dialled, BackendError> {
        let mut made = self.dial_server().await?;
        let kind = made.kind().await?;
        if !kind.cluster && !kind.run.is_empty() {
            return Err(BackendError::refused(NO_CLUSTER));
        }
        let mut slots = redis::cmd("CLUSTER");
        let slots = tokio::select! {
            slots = answer(made.connection.clone(), slots.arg("SLOTS")) => slots,
            () = &mut made.driver => return Err(BackendError::not_sent("the server closed the connection")),
            () = sleep(ENTRY) => return Err(BackendError::not_sent("the node does not answer CLUSTER SLOTS")),
        };
        match slots {
            Ok(Value::Array(ranges)) if ranges.is_empty() => {
                Err(BackendError::not_sent("the node has no slot map: it was reset, or has not joined the cluster yet"))
            }
            Err(failure) if proxy::denies_cluster(&failure, kind.cluster) => Err(BackendError::refused(NO_CLUSTER)),
            _ => Ok(made),
        }
    }

    /// Opens an exclusive connection to the server of the shared one. It ends when the shared one goes to another server.
    pub(crate) async fn dial_current_apart(&self) -> Result<Connection, BackendError> {
        let mut current = self.hosts.current.subscribe();
        let route = current.borrow_and_update().clone();
        let route = route.ok_or_else(|| BackendError::not_sent("the server's address is not known yet"))?;
        let (connection, driver) = route.dial_server_apart().await?;
        let driver = Box::pin(async move {
            tokio::select! {
                () = driver => {}
                Ok(()) = current.changed() => {}
            }
        });
        Ok((connection, driver))
    }
}
