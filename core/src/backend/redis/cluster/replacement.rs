//! Follows a URL that moves to another cluster while the old one keeps running.
//!
//! The client reaches the nodes at the addresses that they announce, so it would never look at the URL again. Two clusters have no node ID
//! in common. See [`address_check`](crate::backend::redis::address_check) for when the client moves.

use super::state::Inner;
use super::table::{Node, Shard, Table};
use crate::backend::redis::connection::primary::{Destination, ServerId};
use crate::backend::redis::connection::{Connector, HANDSHAKE_TIMEOUT};
use crate::backend::redis::{errors::send_command, link::Link};
use crate::error::backend::BackendError;
use crate::net::tcp::first_success;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use tokio::time::timeout;

impl Inner {
    /// Returns when the URL has moved to another cluster.
    pub(super) async fn until_url_moved(&self) {
        let hosts = self.url.address.location.hosts().into_iter().map(|host| self.url.with_location(host.clone()));
        let hosts: Vec<_> = hosts.collect();
        self.address_check.until_moved(&self.address, || self.destination(&hosts)).await;
    }

    /// Finds out which cluster a new client would use.
    async fn destination(&self, hosts: &[Connector]) -> Result<Destination, BackendError> {
        if self.aliases.node_ids().is_empty() {
            return Ok(Destination::Current);
        }
        let ids = first_success(hosts.iter().map(node_ids)).await?;
        let is_current = self.aliases.node_ids().iter().any(|known| ids.contains(known));
        let id = BuildHasherDefault::<DefaultHasher>::new().hash_one(ids.iter().min());
        Ok(if is_current { Destination::Current } else { Destination::Other(ServerId::Cluster(id)) })
    }

    /// Closes the connections to all nodes, and starts again from the URL. Returns the nodes that were in use.
    pub(super) fn leave_cluster(&self) -> Vec<Arc<Node>> {
        let seed = self.new_node(self.url.address.location.clone(), true);
        let before = std::mem::replace(&mut *self.table_mut(), Table::replacing_a_cluster(seed));
        self.aliases.clear();
        let mut nodes = before.nodes();
        nodes.extend(before.seed);
        for node in &nodes {
            // Calls in flight fail, because a grant from the old cluster would be unknown to the new one.
            node.server.reconnect();
            node.server.close();
        }
        nodes
    }
}

/// Returns the IDs of the nodes in the cluster that `host` leads to.
async fn node_ids(host: &Connector) -> Result<Vec<String>, BackendError> {
    let connected = host.connect_for_check(None).await?;
    let _driver = host.process.executor.spawn(connected.driver);
    let slots =
        timeout(HANDSHAKE_TIMEOUT, send_command(connected.connection, redis::cmd("CLUSTER").arg("SLOTS"))).await;
    let slots = slots.map_err(|_| BackendError::timed_out(HANDSHAKE_TIMEOUT))??;
    let shards = Shard::parse(&slots, &host.address.location);
    let shards = shards.ok_or_else(|| BackendError::not_sent("the node has no slot map"))?;
    Ok(shards.iter().flat_map(Shard::nodes).map(|node| node.id.clone()).collect())
}
