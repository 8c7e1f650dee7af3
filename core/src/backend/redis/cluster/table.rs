//! The slot table, which maps each hash slot to a node, and the parser for CLUSTER SLOTS.

use crate::backend::interface::Connection;
use crate::backend::redis::{reply::text, server::Server};
use crate::net::url::Location;
use redis::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// For how long a [`Provisional`] table can be replaced without a grace period.
const PROVISIONAL_FOR: Duration = Duration::from_secs(1);

/// The link to one cluster node, or to the seed.
pub(super) struct Node {
    pub location: Location,
    pub server: Server,
}

impl Node {
    /// Whether the node is in use and does not answer.
    pub(super) fn is_down(&self) -> bool {
        !self.server.is_reachable()
    }
}

/// A node as the cluster announces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Announced {
    pub location: Location,
    /// Empty if the cluster does not report IDs.
    pub id: String,
}

#[derive(Default)]
pub(super) struct Table {
    /// The server that the URL leads to. It gets the calls whose slot has no known owner.
    pub seed: Option<Arc<Node>>,
    /// Maps the first slot of each range to its last slot and its owner.
    ranges: BTreeMap<u16, (u16, Arc<Node>)>,
    /// The MOVED redirects since the table was read.
    pub moved: BTreeMap<u16, Arc<Node>>,
    /// The targets of ASK redirects, by address.
    pub importing: BTreeMap<String, Arc<Node>>,
    primaries: Vec<Announced>,
    /// Each replica, and its primary.
    replicas: Vec<(Location, Location)>,
    /// Increases whenever a slot moves to another node.
    pub epoch: Option<u64>,
    /// The URL has just moved here from another cluster, so every node is a successor.
    replaces_cluster: bool,
    pub provisional: Option<Provisional>,
}

/// Marks a client's first table if that came from a node that [may be cut off](may_be_cut_off), until the other nodes have been asked.
/// A failover that they report is older than this client, so it starts no grace period.
pub(super) struct Provisional {
    pub since: Instant,
    pub source: Location,
}

/// Returns a field of the reply to CLUSTER INFO.
pub(super) fn field(reply: &Value, name: &str) -> Option<String> {
    let text = text(reply)?;
    text.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim().to_owned()))
}

/// Whether the node that sent this reply to CLUSTER INFO may have missed a failover.
///
/// A node that is cut off reports that the cluster is down, and can only suspect the others (PFAIL). If all failures are confirmed (FAIL),
/// the node is with the majority, and no other has a better table.
pub(super) fn may_be_cut_off(info: &Value) -> bool {
    let is = |name, value| field(info, name).is_some_and(|it| it == value);
    is("cluster_state", "fail") && (is("cluster_slots_fail", "0") || !is("cluster_slots_pfail", "0"))
}

/// One entry of CLUSTER SLOTS: a range of slots and its nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Shard {
    slots: (u16, u16),
    pub primary: Announced,
    replicas: Vec<Announced>,
}

impl Shard {
    pub(super) fn nodes(&self) -> impl Iterator<Item = &Announced> {
        [&self.primary].into_iter().chain(&self.replicas)
    }

    pub(super) fn nodes_mut(&mut self) -> impl Iterator<Item = &mut Announced> {
        [&mut self.primary].into_iter().chain(&mut self.replicas)
    }

    /// Parses the reply to CLUSTER SLOTS from the node at `source`. Returns `None` if it lists no slot.
    pub(super) fn parse(reply: &Value, source: &Location) -> Option<Vec<Shard>> {
        let Value::Array(ranges) = reply else { return None };
        let shards: Vec<_> = ranges.iter().filter_map(|range| Shard::parse_range(range, source)).collect();
        (!shards.is_empty()).then_some(shards)
    }

    /// Parses {first, last, {host, port, …} of the primary, the same for each replica}.
    fn parse_range(range: &Value, source: &Location) -> Option<Shard> {
        let Value::Array(parts) = range else { return None };
        let [Value::Int(first), Value::Int(last), nodes @ ..] = &parts[..] else { return None };
        let mut nodes = nodes.iter().map(|node| announced(node, source));
        let slots = (u16::try_from(*first).ok()?, u16::try_from(*last).ok()?);
        Some(Shard { slots, primary: nodes.next()??, replicas: nodes.flatten().collect() })
    }
}

fn announced(node: &Value, source: &Location) -> Option<Announced> {
    let Value::Array(parts) = node else { return None };
    let [host, Value::Int(port), ..] = &parts[..] else { return None };
    let host = match host {
        Value::BulkString(host) => str::from_utf8(host).ok()?,
        Value::SimpleString(host) => host,
        _ => "",
    };
    let id = parts.get(2).and_then(text).unwrap_or_default();
    // "?" means that the node is configured to announce a host name, but does not know it.
    (host != "?").then_some(Announced { location: source.announced_node(host, u16::try_from(*port).ok()?), id })
}

impl Table {
    pub(super) fn replacing_a_cluster(seed: Arc<Node>) -> Table {
        Table { seed: Some(seed), replaces_cluster: true, ..Table::default() }
    }

    /// Whether the slots have been read, and not only learned from redirects.
    pub(super) fn was_read(&self) -> bool {
        !self.ranges.is_empty()
    }

    /// Whether the client has not had any table yet, not even of another cluster.
    pub(super) fn is_initial(&self) -> bool {
        self.is_empty() && !self.replaces_cluster
    }

    /// Whether a node that takes over slots of this table has replaced a primary that the client may have relied on.
    fn has_successors(&self) -> bool {
        self.provisional.as_ref().is_none_or(|it| it.since.elapsed() > PROVISIONAL_FOR)
    }

    /// Whether no slot has a known owner. The server may then not be a cluster at all.
    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty() && self.moved.is_empty()
    }

    pub(super) fn owner(&self, slot: u16) -> Option<&Arc<Node>> {
        let range = || self.ranges.range(..=slot).next_back().filter(|(_, (last, _))| slot <= *last);
        self.moved.get(&slot).or_else(|| range().map(|(_, (_, node))| node))
    }

    /// Returns the node that gets the calls for this slot.
    pub(super) fn owner_or_seed(&self, slot: u16) -> Option<&Arc<Node>> {
        self.owner(slot).or(self.seed.as_ref())
    }

    /// Returns the nodes in use, without duplicates.
    pub(super) fn nodes(&self) -> Vec<Arc<Node>> {
        let known =
            self.ranges.values().map(|(_, node)| node).chain(self.moved.values()).chain(self.importing.values());
        let mut nodes: Vec<Arc<Node>> = Vec::new();
        for node in known.chain(self.seed.as_ref().filter(|_| self.is_empty())) {
            if !nodes.iter().any(|other| Arc::ptr_eq(other, node)) {
                nodes.push(node.clone());
            }
        }
        nodes
    }

    /// Returns the node at `location`, which now owns `slot`. If it must be created, the error is whether it succeeds the previous owner:
    /// that owner is down, or the node was its replica.
    pub(super) fn find(&self, location: &Location, slot: u16) -> Result<Arc<Node>, bool> {
        let is_match = |node: &&Arc<Node>| node.location == *location;
        let ranges = self.ranges.values().map(|(_, node)| node);
        if let Some(node) = ranges.chain(self.moved.values()).chain(self.importing.values()).find(is_match) {
            return Ok(node.clone());
        }
        let is_successor = |owner: &Arc<Node>| {
            let was_replica =
                self.replicas.iter().any(|(replica, primary)| replica == location && *primary == owner.location);
            // Nodes do not list every replica.
            was_replica || (owner.location != *location && owner.is_down())
        };
        if self.replaces_cluster || (self.has_successors() && self.owner(slot).is_some_and(is_successor)) {
            return Err(true);
        }
        self.seed.iter().find(is_match).cloned().ok_or(false)
    }

    /// Builds the table for `shards`, reusing the existing nodes.
    pub(super) fn updated(
        &self,
        shards: Vec<Shard>,
        new_node: impl Fn(Location, bool) -> Arc<Node>,
        seed: impl Fn() -> Arc<Node>,
    ) -> Table {
        let mut next =
            Table { primaries: shards.iter().map(|shard| shard.primary.clone()).collect(), ..Table::default() };
        // A replica is not always listed. If a slot's previous owner is no longer a primary, its new owner is a successor.
        let is_deposed = |owner: &Arc<Node>| {
            let previous = self.primaries.iter().find(|primary| primary.location == owner.location);
            self.has_successors()
                && previous.is_some_and(|previous| next.primaries.iter().all(|primary| primary.id != previous.id))
        };
        for Shard { slots: (first, last), primary: Announced { location: primary, .. }, replicas } in shards {
            let known = next.ranges.values().map(|(_, node)| node).find(|node| node.location == primary).cloned();
            next.replicas.extend(replicas.into_iter().map(|replica| (replica.location, primary.clone())));
            let node = known.map_or_else(|| self.find(&primary, first), Ok);
            let node = node.map_err(|is_successor| is_successor || self.owner(first).is_some_and(is_deposed));
            next.ranges.insert(first, (last, node.unwrap_or_else(|is_successor| new_node(primary, is_successor))));
        }
        // A seed that owns no slot is replaced with an unconnected one, because the other nodes make its connection unnecessary.
        let in_use = |seed: &&Arc<Node>| next.ranges.values().any(|(_, node)| Arc::ptr_eq(node, seed));
        next.seed = Some(self.seed.as_ref().filter(in_use).cloned().unwrap_or_else(seed));
        next
    }

    /// Whether every slot has the same owner as in `before`.
    pub(super) fn agrees_with(&self, before: &Table) -> bool {
        let same = |slot: &u16, node: &Arc<Node>| self.owner(*slot).is_some_and(|owner| Arc::ptr_eq(owner, node));
        self.ranges.iter().map(|(first, (last, _))| (first, last)).eq(before.ranges.iter().map(|(f, (l, _))| (f, l)))
            && before.ranges.iter().all(|(first, (_, node))| same(first, node))
            && before.moved.iter().all(|(slot, node)| same(slot, node))
    }

    /// Removes the nodes that match. Returns whether there were any.
    pub(super) fn remove_nodes(&mut self, matches: impl Fn(&Node) -> bool) -> bool {
        let before = self.ranges.len() + self.moved.len();
        self.ranges.retain(|_, (_, node)| !matches(node));
        self.moved.retain(|_, node| !matches(node));
        before > self.ranges.len() + self.moved.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(host: &str, port: u16) -> Location {
        Location::Tcp { host: host.to_owned(), port, tls: true }
    }

    #[test]
    fn a_node_that_is_down_may_be_cut_off_unless_the_majority_has_confirmed_all_failures() {
        let check = |state: &str, suspected: u16, confirmed: u16| {
            let info = format!(
                "cluster_state:{state}\r\ncluster_slots_pfail:{suspected}\r\ncluster_slots_fail:{confirmed}\r\n"
            );
            may_be_cut_off(&Value::BulkString(info.into()))
        };
        assert!(check("fail", 10923, 0) && check("fail", 5461, 5462));
        assert!(check("fail", 0, 0), "a primary that has just restarted or rejoined");
        assert!(!check("fail", 0, 5461) && !check("ok", 5461, 0) && !may_be_cut_off(&Value::Nil));
    }

    #[test]
    fn parses_cluster_slots() {
        let reply = "*3\r\n*4\r\n:0\r\n:5460\r\n*3\r\n$8\r\n10.0.0.1\r\n:7000\r\n$2\r\nid\r\n*3\r\n$0\r\n\r\n:7001\r\n$2\r\nid\r\n\
                    *3\r\n:5461\r\n:5461\r\n*4\r\n$-1\r\n:7002\r\n$2\r\nid\r\n*0\r\n\
                    *3\r\n:5462\r\n:9000\r\n*3\r\n$1\r\n?\r\n:7003\r\n$2\r\nid\r\n";
        let reply = redis::parse_redis_value(reply.as_bytes()).unwrap();
        let shard = |slots, primary, replicas| Shard { slots, primary, replicas };
        let node = |host, port| Announced { location: at(host, port), id: "id".to_owned() };
        let expected = vec![
            shard((0, 5460), node("10.0.0.1", 7000), vec![node("me", 7001)]),
            shard((5461, 5461), node("me", 7002), vec![]),
        ];
        assert_eq!(Shard::parse(&reply, &at("me", 1)), Some(expected));
        assert_eq!(Shard::parse(&Value::Array(vec![]), &at("me", 1)), None);
    }
}
