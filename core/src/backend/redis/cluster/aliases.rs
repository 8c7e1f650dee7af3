//! Nodes that are reached through an address in the URL instead of the address that they announce.
//!
//! Behind a port-forward or NAT, a node announces an address in its own network. From here that address leads nowhere, or to another
//! cluster. So a node that a host of the URL leads to, recognized by its ID, keeps being reached there. Once its announced address is
//! proven to lead to the same cluster, that one is used, because a host in the URL may be a load balancer.

use super::table::Shard;
use crate::backend::redis::connection::dial::Route;
use crate::backend::redis::info;
use crate::backend::redis::reply::{answer, text};
use crate::net::adaptive_timeout::FIRST_CONTACT;
use crate::net::url::{Address, Location};
use crate::runtime::sync::Locked;
use futures_util::future::{join, join_all};
use redis::Value;
use redis::aio::MultiplexedConnection;
use std::sync::{Mutex, MutexGuard};
use tokio::time::timeout;

/// A node as the cluster announces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Announced {
    pub place: Location,
    /// Empty if the cluster does not report IDs.
    pub id: String,
}

/// See the module.
#[derive(Default)]
pub(crate) struct Aliases(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// Hosts of the URL that the cluster does not announce, and the ID of the node behind each.
    hosts: Vec<(Location, String)>,
    /// The nodes in the last table.
    announced: Vec<Announced>,
    /// Those of them whose announced address is proven.
    proven: Vec<Announced>,
}

impl Known {
    fn alias(&self, node: &Announced) -> Option<&Location> {
        let host = self.hosts.iter().find(|(_, id)| *id == node.id);
        host.map(|(host, _)| host).filter(|_| !self.proven.contains(node))
    }

    fn is_announced(&self, place: &Location) -> bool {
        self.announced.iter().any(|node| node.place == *place)
    }

    /// Returns whether this is news.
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
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.locked()
    }

    /// Records the node behind a host of the URL.
    pub(crate) fn set_id(&self, host: &Location, id: String) {
        self.known().set_id(host, id);
    }

    /// Records a new table, and replaces the announced addresses in it with those to connect to.
    pub(crate) fn apply(&self, shards: &mut [Shard]) {
        let known = &mut *self.known();
        known.announced = shards.iter().flat_map(Shard::nodes).filter(|node| !node.id.is_empty()).cloned().collect();
        known.proven.retain(|node| known.announced.contains(node));
        for node in shards.iter_mut().flat_map(Shard::nodes_mut) {
            if let Some(alias) = known.alias(node) {
                node.place = alias.clone();
            }
        }
    }

    /// Returns where to follow a redirect to `announced` that came from the node at `from`.
    pub(crate) fn redirect(&self, announced: Location, from: &Location) -> Location {
        let mut known = self.known();
        let node = known.announced.iter().find(|node| node.place == announced);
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
    pub(crate) async fn examine(&self, url: &Route, identify_hosts: bool) -> bool {
        let (hosts, unproven) = {
            let known = self.known();
            let mut hosts = url.address.place.hosts();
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
            visit(url, host, async |connection| {
                text(&answer(connection, redis::cmd("CLUSTER").arg("MYID")).await.ok()?)
            })
        });
        let tables = unproven.iter().map(|node| visit(url, &node.place, slots));
        let (ids, tables) = join(join_all(ids), join_all(tables)).await;

        let (mut known, mut changed) = (self.known(), false);
        for (host, id) in hosts.into_iter().zip(ids) {
            changed |= id.is_some_and(|id| known.set_id(host, id));
        }
        for (node, table) in unproven.into_iter().zip(tables) {
            let shards = table.and_then(|table| Shard::read(&table, &node.place)).unwrap_or_default();
            if shards.iter().flat_map(Shard::nodes).any(|listed| listed.id == node.id) {
                known.proven.push(node);
                changed = true;
            }
        }
        changed
    }
}

/// Returns the ID of the node that sent this table, for a user who may not run CLUSTER MYID: if it is a primary and there is only one.
pub(crate) fn sole_primary(shards: &[Shard], replication_info: Value) -> Option<String> {
    let id = &shards.first()?.primary.id;
    let is_sole = shards.iter().all(|shard| shard.primary.id == *id);
    (is_sole && !id.is_empty() && info::is_primary(replication_info)).then(|| id.clone())
}

async fn slots(connection: MultiplexedConnection) -> Option<Value> {
    answer(connection, redis::cmd("CLUSTER").arg("SLOTS")).await.ok()
}

/// Asks one question on a temporary connection to `place`.
async fn visit<T, F>(url: &Route, place: &Location, ask: impl FnOnce(MultiplexedConnection) -> F) -> Option<T>
where
    F: Future<Output = Option<T>>,
{
    let route = url.to(Address { place: place.clone(), ..url.address.clone() });
    let asked = async {
        let (connection, driver) = route.dial_apart().await.ok()?;
        let _driver = url.process.tasks.start(driver);
        ask(connection).await
    };
    timeout(FIRST_CONTACT, asked).await.ok().flatten()
}
