//! Nodes that are reached through an address in the URL instead of the address that they announce.
//!
//! Behind a port-forward or NAT, a node announces an address in its own network. From here that address leads nowhere, or to another
//! cluster. So a node that a host of the URL leads to, recognized by its ID, keeps being reached there. Once its announced address is
//! proven to lead to the same cluster, that one is used, because a host in the URL may be a load balancer.

use super::table::{Announced, Shard};
use crate::backend::redis::{connection::Connector, errors::send_command, info, reply::text};
use crate::net::adaptive_timeout::FIRST_CONNECT_TIMEOUT;
use crate::net::url::Location;
use crate::runtime::sync::Locked;
use futures_util::future::{join, join_all};
use redis::Value;
use redis::aio::MultiplexedConnection;
use std::sync::Mutex;
use tokio::time::timeout;

#[derive(Default)]
pub(super) struct Aliases(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// Hosts of the URL that the cluster does not announce, and the ID of the node behind each.
    hosts: Vec<(Location, String)>,
    /// The nodes in the last table.
    announced: Vec<Announced>,
    /// The announced nodes whose address is proven to lead to this cluster.
    proven: Vec<Announced>,
    /// The last table as it was announced, if it was applied with an alias.
    aliased_table: Option<Vec<Shard>>,
    /// Whether an address has been proven since that table was applied.
    has_new_proof: bool,
}

impl Known {
    fn alias(&self, node: &Announced) -> Option<&Location> {
        let host = self.hosts.iter().find(|(_, id)| *id == node.id);
        host.map(|(host, _)| host).filter(|_| !self.proven.contains(node))
    }

    fn is_announced(&self, location: &Location) -> bool {
        self.announced.iter().any(|node| node.location == *location)
    }

    /// Returns whether the ID is new.
    fn set_id(&mut self, host: &Location, id: String) -> bool {
        let entry = (host.clone(), id);
        if self.hosts.contains(&entry) {
            return false;
        }
        self.hosts.retain(|(other, _)| other != host);
        self.hosts.push(entry);
        true
    }
}

impl Aliases {
    /// Records the node behind a host of the URL.
    pub(super) fn set_id(&self, host: &Location, id: String) {
        self.0.locked().set_id(host, id);
    }

    /// Records a new table, and replaces the announced addresses in it with those to connect to.
    pub(super) fn apply(&self, shards: &mut [Shard]) {
        let known = &mut *self.0.locked();
        known.announced = shards.iter().flat_map(Shard::nodes).filter(|node| !node.id.is_empty()).cloned().collect();
        known.proven.retain(|node| known.announced.contains(node));
        known.aliased_table = known.announced.iter().any(|node| known.alias(node).is_some()).then(|| shards.to_vec());
        known.has_new_proof = false;
        for node in shards.iter_mut().flat_map(Shard::nodes_mut) {
            if let Some(alias) = known.alias(node) {
                node.location = alias.clone();
            }
        }
    }

    /// Returns the IDs of the nodes in the last table.
    pub(super) fn node_ids(&self) -> Vec<String> {
        self.0.locked().announced.iter().map(|node| node.id.clone()).collect()
    }

    /// Forgets everything, because the URL leads to another cluster.
    pub(super) fn clear(&self) {
        *self.0.locked() = Known::default();
    }

    /// Whether a node is reached through the URL instead of its announced address.
    pub(super) fn in_use(&self) -> bool {
        self.0.locked().aliased_table.is_some()
    }

    /// Returns the last table, if applying it again would replace an alias with a proven address.
    pub(super) fn table_with_new_proof(&self) -> Option<Vec<Shard>> {
        let known = self.0.locked();
        known.aliased_table.clone().filter(|_| known.has_new_proof)
    }

    /// Returns where to follow a redirect to `announced` that came from the node at `from`.
    pub(super) fn redirect(&self, announced: Location, from: &Location) -> Location {
        let mut known = self.0.locked();
        let node = known.announced.iter().find(|node| node.location == announced);
        match node.and_then(|node| known.alias(node)).cloned() {
            Some(alias) if alias != *from => alias,
            // A node does not redirect to itself, so the host leads to another node by now.
            Some(_) => {
                known.hosts.retain(|(host, _)| host != from);
                announced
            }
            None => announced,
        }
    }

    /// Tries the announced addresses that are not proven yet and, if `identify_hosts`, asks the URL's hosts for their IDs.
    /// Returns whether the table has to be read again.
    pub(super) async fn examine(&self, url: &Connector, identify_hosts: bool) -> bool {
        let (hosts, unproven) = {
            let known = self.0.locked();
            let mut hosts = url.address.location.hosts();
            hosts.retain(|host| identify_hosts && !known.announced.is_empty() && !known.is_announced(host));
            let mut unproven: Vec<Announced> = Vec::new();
            for node in known.announced.iter().filter(|node| known.alias(node).is_some()) {
                if !unproven.contains(node) {
                    unproven.push(node.clone());
                }
            }
            (hosts, unproven)
        };
        let ids = hosts.iter().map(|host| {
            query_at(url, host, async |connection| {
                text(&send_command(connection, redis::cmd("CLUSTER").arg("MYID")).await.ok()?)
            })
        });
        let tables = unproven.iter().map(|node| query_at(url, &node.location, slots));
        let (ids, tables) = join(join_all(ids), join_all(tables)).await;

        let (mut known, mut changed) = (self.0.locked(), false);
        for (host, id) in hosts.into_iter().zip(ids) {
            changed |= id.is_some_and(|id| known.set_id(host, id));
        }
        for (node, table) in unproven.into_iter().zip(tables) {
            let shards = table.and_then(|table| Shard::parse(&table, &node.location)).unwrap_or_default();
            if shards.iter().flat_map(Shard::nodes).any(|listed| listed.id == node.id) {
                known.proven.push(node);
                (known.has_new_proof, changed) = (true, true);
            }
        }
        changed
    }
}

/// Returns the ID of the node that sent this table, for a user who may not run CLUSTER MYID: if it is a primary and there is only one.
pub(super) fn sole_primary(shards: &[Shard], replication_info: Value) -> Option<String> {
    let id = &shards.first()?.primary.id;
    let is_sole = shards.iter().all(|shard| shard.primary.id == *id);
    (is_sole && !id.is_empty() && info::is_primary(replication_info)).then(|| id.clone())
}

async fn slots(connection: MultiplexedConnection) -> Option<Value> {
    send_command(connection, redis::cmd("CLUSTER").arg("SLOTS")).await.ok()
}

/// Runs one query on a temporary connection to `location`.
async fn query_at<T, F>(
    url: &Connector,
    location: &Location,
    send: impl FnOnce(MultiplexedConnection) -> F,
) -> Option<T>
where
    F: Future<Output = Option<T>>,
{
    let connector = url.with_location(location.clone());
    let attempt = async {
        let (connection, driver) = connector.connect_dedicated().await.ok()?;
        let _driver = url.process.executor.spawn(driver);
        send(connection).await
    };
    timeout(FIRST_CONNECT_TIMEOUT, attempt).await.ok().flatten()
}
