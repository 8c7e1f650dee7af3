//! Follows a URL that moves to another cluster while the old one keeps running.
//!
//! The client reaches the nodes at the addresses that they announce, so it would never look at the URL again. Two clusters have no node ID
//! in common. See [`address_check`](crate::backend::supervisor::address_check) for when the client moves.

use super::state::ClusterState;
use super::table::{Node, Shard, Table};
use crate::backend::redis::connection::primary::{ServerDestination, ServerId};
use crate::backend::redis::connection::{Connector, HANDSHAKE_TIMEOUT};
use crate::backend::timeout::within;
use crate::backend::{interface::Connection, redis::errors::send_command};
use crate::error::backend::BackendError;
use crate::net::tcp::first_success;
use futures_util::future::join_all;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

impl ClusterState {
    /// Returns when the URL has moved to another cluster.
    pub(super) async fn until_url_moved(&self) {
        let hosts = self.url.address.location.hosts().into_iter().map(|host| self.url.with_location(host.clone()));
        let hosts: Vec<_> = hosts.collect();
        self.address_check.until_moved(&self.traffic.address, || self.destination(&hosts)).await;
    }

    /// Finds out which cluster a new client would use.
    async fn destination(&self, hosts: &[Connector]) -> Result<ServerDestination, BackendError> {
        if !self.table().was_read() {
            return self.destination_by_run_id(hosts).await;
        }
        // The client has left the URL's own node by now, so without node IDs every check would look like a move.
        if self.aliases.node_ids().is_empty() {
            return Ok(ServerDestination::Current);
        }
        let ids = first_success(hosts.iter().map(node_ids)).await?;
        let is_current = self.aliases.node_ids().iter().any(|known| ids.contains(known));
        let id = BuildHasherDefault::<DefaultHasher>::new().hash_one(ids.iter().min());
        Ok(if is_current { ServerDestination::Current } else { ServerDestination::Other(ServerId::Cluster(id)) })
    }

    /// The same for a user that may not read the slot table. A node that the client has not used yet looks like another cluster, but a
    /// needless move costs only a grace period.
    async fn destination_by_run_id(&self, hosts: &[Connector]) -> Result<ServerDestination, BackendError> {
        let mut nodes = self.nodes();
        nodes.extend(self.table().seed.clone());
        let known: Vec<_> =
            nodes.iter().filter(|node| node.server.is_cluster()).filter_map(|node| node.server.run_id()).collect();
        // A server that is not in a cluster checks its own address.
        let Some(&first) = known.first() else { return Ok(ServerDestination::Current) };
        let found = join_all(hosts.iter().map(|host| host.destination(Some(first), None))).await;
        let is_unknown =
            |it: &ServerDestination| matches!(it, ServerDestination::Other(ServerId::Run(run)) if !known.contains(run));
        if !found.iter().flatten().all(is_unknown) {
            return Ok(ServerDestination::Current);
        }
        found.into_iter().reduce(Result::or).unwrap_or(Ok(ServerDestination::Current))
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

/// Returns the IDs of the nodes in the cluster that `host` leads to, or none if it leads to a server that is not in a cluster.
async fn node_ids(host: &Connector) -> Result<Vec<String>, BackendError> {
    let connected = host.connect_for_check(None).await?;
    let _driver = host.process.executor.spawn(connected.driver);
    let slots = within(HANDSHAKE_TIMEOUT, send_command(connected.connection, redis::cmd("CLUSTER").arg("SLOTS"))).await;
    let slots = match slots {
        Err(error) if error.cause.contains("cluster support disabled") => return Ok(Vec::new()),
        slots => slots?,
    };
    let shards = Shard::parse(&slots, &host.address.location);
    let shards = shards.ok_or_else(|| BackendError::not_sent("the node has no slot map"))?;
    Ok(shards.iter().flat_map(Shard::nodes).map(|node| node.id.clone()).collect())
}
