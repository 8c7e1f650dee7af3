//! A URL with several hosts, which are sentinels or the nodes of a cluster, and the server that it currently leads to.

use super::connect_error::{closed_by_server, unknown_address};
use super::connector::{Connected, Connection, Connector, HANDSHAKE_TIMEOUT};
use super::proxy;
use crate::backend::redis::errors::send_command;
use crate::error::backend::{BackendError, Reason};
use crate::net::tcp::first_success;
use crate::net::url::Address;
use crate::runtime::sync::Locked;
use redis::Value;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::watch;
use tokio::time::sleep;

const NO_CLUSTER: &str =
    "several hosts in one URL mean a Redis Cluster, but this server is not in cluster mode; a quorum is a list of URLs";

#[derive(Default)]
pub(crate) struct Hosts {
    connectors: OnceLock<Vec<Arc<Connector>>>,
    /// The server of the last dial.
    current: watch::Sender<Option<Arc<Connector>>>,
}

impl Hosts {
    pub(crate) fn current(&self) -> Option<Arc<Connector>> {
        self.current.borrow().clone()
    }

    pub(crate) fn set_current(&self, connector: Arc<Connector>) {
        self.current.send_replace(Some(connector));
    }

    /// Returns the connectors for the URL's hosts. They are created once, so that their DNS state outlives a dial.
    pub(crate) fn connectors(&self, url: &Connector, hosts: &[Address]) -> &[Arc<Connector>] {
        self.connectors.get_or_init(|| hosts.iter().map(|host| Arc::new(url.with_address(host.clone()))).collect())
    }

    /// Connects to the first of these nodes that answers and is part of a cluster.
    pub(super) async fn dial_cluster_node(
        &self,
        url: &Connector,
        nodes: &[Address],
    ) -> Result<Connected, BackendError> {
        let errors = &Mutex::new(Vec::new());
        let attempts = self.connectors(url, nodes).iter().map(|connector| async move {
            let connected = connect_member(connector).await.inspect_err(|error| {
                let cause = format!("{}: {}", connector.address.location, error.cause);
                errors.locked().push(BackendError { cause, ..error.clone() });
            })?;
            Ok((connected, connector.clone()))
        });
        let (connected, connector) = first_success(attempts).await.map_err(|_| {
            let errors = errors.locked();
            let causes: Vec<_> = errors.iter().map(|error| error.cause.as_str()).collect();
            // A host that is only down may be usable soon, even if all others fail permanently.
            let permanent = errors.iter().all(|error| error.permanent);
            let reason = Reason::of_hosts(errors.iter().map(|error| error.reason));
            BackendError { permanent, reason, ..BackendError::not_sent(causes.join("; ")) }
        })?;
        self.set_current(connector);
        Ok(connected)
    }

    /// Opens a dedicated connection to the server of the shared one. It closes when the shared one moves to another server.
    pub(super) async fn connect_dedicated(&self) -> Result<Connection, BackendError> {
        let mut current = self.current.subscribe();
        let connector = current.borrow_and_update().clone();
        let connector = connector.ok_or_else(unknown_address)?;
        let (connection, driver) = connector.connect_dedicated().await?;
        let driver = Box::pin(async move {
            tokio::select! {
                () = driver => {}
                Ok(()) = current.changed() => {}
            }
        });
        Ok((connection, driver))
    }
}

/// Connects to a node that has a slot map. A node that was reset, or has not joined yet, has none.
async fn connect_member(connector: &Connector) -> Result<Connected, BackendError> {
    let mut connected = connector.connect_shared().await?;
    let info = connected.fetch_role().await?;
    if !info.is_cluster && !info.run_id.is_empty() {
        return Err(BackendError::refused(NO_CLUSTER));
    }
    let mut slots = redis::cmd("CLUSTER");
    let slots = tokio::select! {
        slots = send_command(connected.connection.clone(), slots.arg("SLOTS")) => slots,
        () = &mut connected.driver => return Err(closed_by_server()),
        () = sleep(HANDSHAKE_TIMEOUT) => return Err(BackendError::not_sent("the node does not answer CLUSTER SLOTS")),
    };
    match slots {
        Ok(Value::Array(ranges)) if ranges.is_empty() => {
            Err(BackendError::not_sent("the node has no slot map: it was reset, or has not joined the cluster yet"))
        }
        Err(error) if proxy::denies_cluster(&error, info.is_cluster) => Err(BackendError::refused(NO_CLUSTER)),
        _ => Ok(connected),
    }
}
