//! A model of Redis Cluster on four servers: slots, their migration between two primaries, and redirects.

use crate::clock::{MS, SECOND, Us, now};
use crate::plan::Servers;
use crate::servers::script_arguments;
use crate::world::{World, after, with};
use quorlock::memory_parts::{Bytes, Reply};
use quorlock::sim::slot;

/// Each primary owns half of the slots. Only the slot of the name `a`, in the second half, ever migrates.
#[derive(Default)]
pub struct Slots {
    moved: bool,
    pub moving: bool,
    pub epoch: u64,
    /// The nodes that are cut off from the others, each with its last table and epoch.
    cut_off: Vec<(usize, Reply, u64)>,
}

impl Servers {
    /// Cuts a node of the cluster off from the others, as it is after the node timeout. Clients still reach it.
    pub fn cut_off(self, node: usize) {
        assert!(matches!(self, Servers::Cluster));
        with(|world| {
            let last_state = (node, world.slot_table(), world.slots.epoch);
            world.slots.cut_off.push(last_state);
        });
    }
}

fn slot_of(key: &[u8]) -> u16 {
    slot(&String::from_utf8_lossy(key))
}

impl World {
    pub fn is_cluster(&self) -> bool {
        matches!(self.plan.servers, Servers::Cluster | Servers::Misconfigured)
    }

    /// Returns the primary that owns a slot, and the other primary.
    fn owner(&self, of: u16) -> (usize, usize) {
        let half = usize::from(of >= 8192 && !(self.slots.moved && of == slot("a")));
        (self.primaries[half], self.primaries[1 - half])
    }

    pub fn serves(&self, node: usize, name: &str) -> bool {
        !self.is_cluster() || (!self.slots.moving && self.owner(slot(name)).0 == node)
    }

    /// Returns the reply of a cluster node, if it differs from that of a standalone server.
    pub fn cluster_reply(&mut self, id: usize, command: &[Bytes]) -> Option<Reply> {
        let asking = std::mem::replace(&mut self.connections[id].asking, command[0] == b"ASKING");
        let cut_off = self.slots.cut_off.iter().find(|(node, ..)| *node == self.connections[id].node);
        let keys = match &command[0][..] {
            _ if !self.is_cluster() => return None,
            b"ASKING" => return Some(Reply::ok()),
            b"CLUSTER" if command[1] == b"SLOTS" => {
                return Some(cut_off.map_or_else(|| self.slot_table(), |(_, table, _)| table.clone()));
            }
            b"CLUSTER" if command[1] == b"NODES" => return Some(self.node_list(self.connections[id].node)),
            b"CLUSTER" => {
                return Some(Reply::text(match cut_off {
                    Some((.., epoch)) => format!(
                        "cluster_state:fail\ncluster_slots_pfail:8192\ncluster_slots_fail:0\ncluster_current_epoch:{epoch}\n"
                    ),
                    None => format!("cluster_current_epoch:{}\n", self.slots.epoch),
                }));
            }
            b"EVAL" | b"EVALSHA" => script_arguments(command).0,
            b"GET" | b"SET" | b"DEL" | b"EXPIRE" | b"EXISTS" => &command[1..2],
            _ => return None,
        };
        let (node, of) = (self.connections[id].node, slot_of(keys.first()?));
        let ((owner, next), moving) = (self.owner(of), self.slots.moving && of == slot("a"));
        let missing = keys.iter().filter(|key| self.nodes[node].keyspace().get(key).is_none()).count();
        let importing = moving && node == next && asking;
        Some(Reply::Error(if keys.iter().any(|key| slot_of(key) != of) {
            "CROSSSLOT Keys in request don't hash to the same slot".to_owned()
        } else if cut_off.is_some() {
            "CLUSTERDOWN The cluster is down".to_owned()
        } else if node != owner && !importing {
            format!("MOVED {of} n{owner}:6379")
        } else if !moving || missing == 0 || (importing && keys.len() == 1) {
            return None;
        } else if missing == keys.len() && !importing {
            format!("ASK {of} n{next}:6379")
        } else {
            "TRYAGAIN Multiple keys request during rehashing of slot".to_owned()
        }))
    }

    /// Lists the primaries, and the replicas that cannot be promoted, as `node` sees them. Nodes hear from each other once a second.
    fn node_list(&self, node: usize) -> Reply {
        let server = &self.nodes[node];
        let silence =
            server.cut_off_since.filter(|_| !server.has_frozen_replica).map_or(now() % SECOND, |at| now() - at);
        let heard_ms = (server.clock.read() - silence) / MS;
        // One configuration file usually serves all nodes, so the primaries have the flag too.
        let barred = &server.followers.unpromotable;
        let option = if barred.is_empty() { "" } else { ",nofailover" };
        let replica = |host| format!("id {host}:6379@16379 slave,nofailover id 0 {heard_ms} 0 connected\n");
        let line = |(half, primary): (usize, &usize)| {
            let flags = if *primary == node { "myself,master" } else { "master" };
            format!("id n{primary} {flags}{option} - 0 {heard_ms} 0 connected {}-{}\n", half * 8192, half * 8192 + 8191)
        };
        Reply::text(self.primaries.iter().enumerate().map(line).chain(barred.iter().map(replica)).collect::<String>())
    }

    fn slot_table(&self) -> Reply {
        let address = |node: usize| Reply::List(vec![Reply::text(format!("n{node}")), Reply::Int(6379)]);
        let range = |bounds: &[u16]| {
            let (owner, last) = (self.owner(bounds[0]).0, bounds[1] - 1);
            Reply::List(vec![Reply::Int(bounds[0].into()), Reply::Int(last.into()), address(owner), address(owner ^ 1)])
        };
        Reply::List([0, 8192, slot("a"), slot("a") + 1, 16384].windows(2).map(range).collect())
    }

    /// Migrates the slot of `a`. Its keys move together, after half of `takes`.
    pub fn move_slot(&mut self, takes: Us) {
        self.slots.moving = true;
        after(takes / 2, move |world| {
            world.move_keys();
            after(takes / 2, |world| {
                world.move_keys();
                let slots = &mut world.slots;
                (slots.moved, slots.moving, slots.epoch) = (!slots.moved, false, slots.epoch + 1);
            });
        });
    }

    fn move_keys(&mut self) {
        let (from, to) = self.owner(slot("a"));
        let keys = std::mem::take(&mut self.nodes[from].keyspace().keys);
        for (key, entry) in keys {
            let node = if slot_of(&key) == slot("a") { to } else { from };
            self.nodes[node].keyspace().keys.insert(key, entry);
        }
        for node in [from, to] {
            self.nodes[node].keyspace().writes += 1;
            self.replicate(node);
        }
    }
}
