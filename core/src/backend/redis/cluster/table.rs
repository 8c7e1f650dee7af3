//! Which node of a cluster has which slot.

use super::Node;
use super::aliases::Announced;
use crate::backend::redis::reply::text;
use crate::net::url::Location;
use redis::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// See the module.
#[derive(Default)]
pub(crate) struct Table {
    /// Whichever the URL leads to: it is asked as long as nothing is known.
    pub seed: Option<Arc<Node>>,
    /// By its first slot, each range up to its last.
    ranges: BTreeMap<u16, (u16, Arc<Node>)>,
    /// What nodes have said of single slots since it was read.
    pub moved: BTreeMap<u16, Arc<Node>>,
    /// Those that slots are being moved to, by their places.
    pub guests: BTreeMap<String, Arc<Node>>,
    primaries: Vec<Announced>,
    /// Each replica, and its primary.
    replicas: Vec<(Location, Location)>,
    /// Rises whenever a slot goes to another node.
    pub epoch: Option<u64>,
}

/// A field of what CLUSTER INFO has given.
pub(crate) fn field(said: &Value, name: &str) -> Option<String> {
    let text = text(said)?;
    text.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim().to_owned()))
}

/// Slots of one primary, as a node tells them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Shard {
    slots: (u16, u16),
    pub primary: Announced,
    replicas: Vec<Announced>,
}

impl Shard {
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Announced> {
        [&self.primary].into_iter().chain(&self.replicas)
    }

    pub(crate) fn nodes_mut(&mut self) -> impl Iterator<Item = &mut Announced> {
        [&mut self.primary].into_iter().chain(&mut self.replicas)
    }

    /// Reads what CLUSTER SLOTS has given, asked `by` a node at this place; `None` if that names no slot.
    pub(crate) fn read(said: &Value, by: &Location) -> Option<Vec<Shard>> {
        let Value::Array(ranges) = said else { return None };
        let shards: Vec<_> = ranges.iter().filter_map(|range| Shard::read_one(range, by)).collect();
        (!shards.is_empty()).then_some(shards)
    }

    /// {first, last, {host, port, …} of the primary, the same of each replica}.
    fn read_one(range: &Value, by: &Location) -> Option<Shard> {
        let Value::Array(parts) = range else { return None };
        let [Value::Int(first), Value::Int(last), nodes @ ..] = &parts[..] else { return None };
        let mut nodes = nodes.iter().map(|node| announced(node, by));
        let slots = (u16::try_from(*first).ok()?, u16::try_from(*last).ok()?);
        Some(Shard { slots, primary: nodes.next()??, replicas: nodes.flatten().collect() })
    }
}

fn announced(node: &Value, by: &Location) -> Option<Announced> {
    let Value::Array(parts) = node else { return None };
    let [host, Value::Int(port), ..] = &parts[..] else { return None };
    let host = match host {
        Value::BulkString(host) => str::from_utf8(host).ok()?,
        Value::SimpleString(host) => host,
        _ => "",
    };
    let id = parts.get(2).and_then(text).unwrap_or_default();
    // A name that it was told to give, and does not know.
    (host != "?").then_some(Announced { place: by.named(host, u16::try_from(*port).ok()?), id })
}

impl Table {
    /// Whether it is a cluster, as far as we know.
    pub(crate) fn is_unknown(&self) -> bool {
        self.ranges.is_empty() && self.moved.is_empty()
    }

    pub(crate) fn owner(&self, slot: u16) -> Option<&Arc<Node>> {
        let range = || self.ranges.range(..=slot).next_back().filter(|(_, (last, _))| slot <= *last);
        self.moved.get(&slot).or_else(|| range().map(|(_, (_, node))| node))
    }

    /// Who may have been asked for a key of this slot.
    pub(crate) fn asked(&self, slot: u16) -> Option<&Arc<Node>> {
        self.owner(slot).or(self.seed.as_ref())
    }

    /// All that are in use, each once.
    pub(crate) fn nodes(&self) -> Vec<Arc<Node>> {
        let known = self.ranges.values().map(|(_, node)| node).chain(self.moved.values()).chain(self.guests.values());
        let mut nodes: Vec<Arc<Node>> = Vec::new();
        for node in known.chain(self.seed.as_ref().filter(|_| self.is_unknown())) {
            if !nodes.iter().any(|other| Arc::ptr_eq(other, node)) {
                nodes.push(node.clone());
            }
        }
        nodes
    }

    /// The node at this place, which has the slot now; or whether it succeeds one that is gone, or whose replica it was.
    pub(crate) fn find(&self, place: &Location, slot: u16) -> Result<Arc<Node>, bool> {
        let is = |node: &&Arc<Node>| node.place == *place;
        let ranges = self.ranges.values().map(|(_, node)| node);
        if let Some(node) = ranges.chain(self.moved.values()).chain(self.guests.values()).find(is) {
            return Ok(node.clone());
        }
        let succeeds = |owner: &Arc<Node>| {
            let replica = self.replicas.iter().any(|(one, of)| one == place && *of == owner.place);
            // Nodes do not name each replica.
            replica || (owner.place != *place && owner.server.is_lost())
        };
        if self.owner(slot).is_some_and(succeeds) {
            return Err(true);
        }
        self.seed.iter().find(is).cloned().ok_or(false)
    }

    /// What the nodes have told now, with the links that there are.
    pub(crate) fn next(
        &self,
        shards: Vec<Shard>,
        make: impl Fn(Location, bool) -> Arc<Node>,
        seed: impl Fn() -> Arc<Node>,
    ) -> Table {
        let mut next =
            Table { primaries: shards.iter().map(|shard| shard.primary.clone()).collect(), ..Table::default() };
        // A replica is not always listed. If the slot's owner is no primary any more, whoever has the slot now has succeeded it.
        let is_deposed = |owner: &Arc<Node>| {
            let was = self.primaries.iter().find(|primary| primary.place == owner.place);
            was.is_some_and(|was| next.primaries.iter().all(|primary| primary.id != was.id))
        };
        for Shard { slots: (first, last), primary: Announced { place: primary, .. }, replicas } in shards {
            let known = next.ranges.values().map(|(_, node)| node).find(|node| node.place == primary).cloned();
            next.replicas.extend(replicas.into_iter().map(|replica| (replica.place, primary.clone())));
            let node = known.map_or_else(|| self.find(&primary, first), Ok);
            let node = node.map_err(|succeeds| succeeds || self.owner(first).is_some_and(is_deposed));
            next.ranges.insert(first, (last, node.unwrap_or_else(|succeeds| make(primary, succeeds))));
        }
        // Nobody needs a connection to it as long as the others are there.
        let in_use = |seed: &&Arc<Node>| next.ranges.values().any(|(_, node)| Arc::ptr_eq(node, seed));
        next.seed = Some(self.seed.as_ref().filter(in_use).cloned().unwrap_or_else(seed));
        next
    }

    /// Whether every slot has the owner here that it had there.
    pub(crate) fn agrees_with(&self, before: &Table) -> bool {
        let same = |slot: &u16, node: &Arc<Node>| self.owner(*slot).is_some_and(|owner| Arc::ptr_eq(owner, node));
        self.ranges.iter().map(|(first, (last, _))| (first, last)).eq(before.ranges.iter().map(|(f, (l, _))| (f, l)))
            && before.ranges.iter().all(|(first, (_, node))| same(first, node))
            && before.moved.iter().all(|(slot, node)| same(slot, node))
    }

    /// Forgets these nodes; whether there was one.
    pub(crate) fn forget(&mut self, are: impl Fn(&Node) -> bool) -> bool {
        let before = self.ranges.len() + self.moved.len();
        self.ranges.retain(|_, (_, node)| !are(node));
        self.moved.retain(|_, node| !are(node));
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
    fn what_a_node_says_of_the_slots() {
        let said = "*3\r\n*4\r\n:0\r\n:5460\r\n*3\r\n$8\r\n10.0.0.1\r\n:7000\r\n$2\r\nid\r\n*3\r\n$0\r\n\r\n:7001\r\n$2\r\nid\r\n\
                    *3\r\n:5461\r\n:5461\r\n*4\r\n$-1\r\n:7002\r\n$2\r\nid\r\n*0\r\n\
                    *3\r\n:5462\r\n:9000\r\n*3\r\n$1\r\n?\r\n:7003\r\n$2\r\nid\r\n";
        let said = redis::parse_redis_value(said.as_bytes()).unwrap();
        let shard = |slots, primary, replicas| Shard { slots, primary, replicas };
        let node = |host, port| Announced { place: at(host, port), id: "id".to_owned() };
        let expected = vec![
            shard((0, 5460), node("10.0.0.1", 7000), vec![node("me", 7001)]),
            shard((5461, 5461), node("me", 7002), vec![]),
        ];
        assert_eq!(Shard::read(&said, &at("me", 1)), Some(expected));
        assert_eq!(Shard::read(&Value::Array(vec![]), &at("me", 1)), None);
    }
}
