//! A Redis Cluster whose slots move and whose primaries fail over.

use crate::resp::Reply;
use crate::server::{BUS, Server};
use crate::{eventually, ms};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Instant;

/// The number of hash slots.
const SLOTS: usize = 16384;

const NODE_TIMEOUT_MS: &str = "500";

/// The primaries in slot order, followed by the replicas. All nodes stop when this is dropped.
pub struct Cluster(pub Vec<Server>);

/// One line of `CLUSTER NODES`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    id: String,
    /// The id of its primary, if it is a replica.
    replica_of: Option<String>,
    epoch: u64,
    /// Each is `SLOT`, `FIRST-LAST`, or `[SLOT->-ID]` for a slot that is migrating to that node.
    slots: Vec<String>,
}

impl Cluster {
    /// Starts a cluster with these extra server arguments. With replicas, a primary fails over after 0.5 s of silence.
    pub fn start(primaries: usize, replicas_each: usize, args: &[&str]) -> Cluster {
        let mut all = vec!["--cluster-enabled", "yes", "--cluster-node-timeout", NODE_TIMEOUT_MS];
        all.extend(["--cluster-replica-validity-factor", "0"]);
        all.extend(["--repl-ping-replica-period", "1", "--repl-diskless-sync-delay", "0"]);
        all.extend(args);
        let cluster = Cluster((0..primaries * (1 + replicas_each)).map(|_| Server::node(&all)).collect());
        cluster.assemble(primaries);
        cluster
    }

    /// Starts all nodes, which must be stopped, as an empty cluster with this number of primaries.
    pub fn assemble(&self, primaries: usize) {
        let id = |i: usize| format!("{:0>40}", self.0[i].address().port());
        let phantom = |i: usize| format!("{:a>40}", self.0[i].address().port());
        // A new primary rejects writes for two seconds, but a promoted replica does not. So each primary starts as the
        // replica of a nonexistent node, and takes over its slots.
        for (i, server) in self.0.iter().enumerate() {
            let mut nodes = "vars currentEpoch 0 lastVoteEpoch 0\n".to_owned();
            for (j, other) in self.0.iter().enumerate() {
                let myself = if i == j { "myself," } else { "" };
                let primary = if j < primaries { phantom(j) } else { id(j % primaries) };
                let (address, bus) = (other.address(), other.address().port() + BUS);
                let shard = id(j % primaries);
                nodes +=
                    &format!("{} {address}@{bus},,shard-id={shard} {myself}slave {primary} 0 0 0 connected\n", id(j));
            }
            for j in 0..primaries {
                let (first, next) = (SLOTS * j / primaries, SLOTS * (j + 1) / primaries);
                let (phantom, shard, last) = (phantom(j), id(j), next - 1);
                nodes += &format!("{phantom} :0@0,,shard-id={shard} master,noaddr - 0 0 0 connected {first}-{last}\n");
            }
            server.start_among(&nodes);
            if i < primaries {
                // Valkey 9 marks the nonexistent node as failed, so there it still takes two seconds.
                eventually("the node has checked its slots", || {
                    is_ok(server) || cluster_nodes(server).contains("fail,noaddr")
                });
                server.cmd(&["CLUSTER", "FAILOVER", "TAKEOVER"]);
            }
        }
        self.wait_for_agreement();
        for server in &self.0 {
            for i in 0..primaries {
                server.cmd(&["CLUSTER", "FORGET", &phantom(i)]);
            }
        }
        if self.0.len() == primaries {
            self.lengthen_node_timeout();
        }
        for replica in &self.0[primaries..] {
            eventually("the replica has synced", || replica.has_synced());
        }
    }

    /// Without replicas, a node that is marked as failed only stops all locks, and load alone can cause that.
    ///
    /// A mark lasts for two node timeouts. So if a node was marked just before the change, it must first recover under the short timeout.
    fn lengthen_node_timeout(&self) {
        eventually("no node is marked as failed", || {
            self.cmd(&["CONFIG", "SET", "cluster-node-timeout", "15000"]);
            let is_healthy = self.0.iter().all(|server| !cluster_nodes(server).contains("fail") && is_ok(server));
            if !is_healthy {
                self.cmd(&["CONFIG", "SET", "cluster-node-timeout", NODE_TIMEOUT_MS]);
                self.wait_for_agreement();
            }
            is_healthy
        });
    }

    /// The URL of one node.
    pub fn url(&self) -> String {
        self.0[0].url()
    }

    /// The URLs of all nodes.
    pub fn urls(&self) -> Vec<String> {
        self.0.iter().map(Server::url).collect()
    }

    /// Waits until all running nodes have the same slot table and report a healthy cluster.
    pub fn wait_for_agreement(&self) {
        eventually("the nodes agree", || {
            let running: Vec<_> = self.running().collect();
            running.iter().all(|server| is_ok(server))
                && running.iter().map(|server| nodes(server)).collect::<BTreeSet<_>>().len() == 1
        });
    }

    /// Returns the node that owns the slot of this key or lock name.
    pub fn owner(&self, name: &str) -> &Server {
        let slot = self.slot(name);
        let mut owner = None;
        eventually("a node owns the slot", || {
            // A restarted node may not know yet that it was replaced.
            let claims = self.running().map(|server| (myself(server), server)).filter(|(node, _)| node.has(slot));
            owner = claims.max_by_key(|(node, _)| node.epoch).map(|(_, server)| server);
            owner.is_some()
        });
        owner.expect("it was found")
    }

    /// Returns a replica of [`Cluster::owner`].
    pub fn replica(&self, name: &str) -> &Server {
        let primary = Some(myself(self.owner(name)).id);
        self.running().find(|server| myself(server).replica_of == primary).expect("it has a replica")
    }

    /// Runs a command on the owner of its first key. Panics on an error reply, or if there is no reply.
    pub fn cmd<A: AsRef<[u8]>>(&self, args: &[A]) -> Value {
        self.try_cmd(args).expect("a reply").expect("no error")
    }

    /// Runs a command on the owner of its first key. The outer error means that no reply came. A command without a key
    /// goes to all nodes: their numbers are added, and their lists are concatenated.
    pub fn try_cmd<A: AsRef<[u8]>>(&self, args: &[A]) -> std::io::Result<Reply> {
        let mut server = self.running().next().expect("one runs");
        let get_keys = [b"COMMAND", b"GETKEYS" as &[u8]].into_iter().chain(args.iter().map(A::as_ref));
        let keys = server.try_cmd(&get_keys.collect::<Vec<_>>())?;
        if keys.map_or(true, |keys| keys[0].is_null()) {
            let replies = self.running().map(|server| server.try_cmd(args)).collect::<std::io::Result<Vec<_>>>()?;
            let values = replies.into_iter().collect::<Result<Vec<_>, _>>();
            return Ok(values.map(|values| values.into_iter().reduce(merge).expect("one runs")));
        }
        loop {
            let reply = server.try_cmd(args)?;
            let words: Vec<_> = reply.as_ref().err().into_iter().flat_map(|error| error.split(' ')).collect();
            match words[..] {
                ["MOVED", _, address] => server = self.at(address),
                ["ASK", _, address] => {
                    let mut connection = self.at(address).connect(Some(crate::server::TIMEOUT))?;
                    let _ = connection.call(&["ASKING"])?;
                    return connection.call(args);
                }
                _ => return Ok(reply),
            }
        }
    }

    /// Moves the slot of this name to another primary, with its keys.
    pub fn move_slot(&self, name: &str) {
        self.open_slot(name);
        self.close_slot(name);
    }

    /// Begins to move the slot of this name to another primary. Its keys stay where they are.
    pub fn open_slot(&self, name: &str) {
        let (slot, from) = (self.slot(name), self.owner(name));
        let from_id = myself(from).id;
        let to = self.running().find(|server| {
            let node = myself(server);
            node.replica_of.is_none() && node.id != from_id
        });
        let to = to.expect("there is another primary");
        to.cmd(&["CLUSTER", "SETSLOT", &slot.to_string(), "IMPORTING", &from_id]);
        from.cmd(&["CLUSTER", "SETSLOT", &slot.to_string(), "MIGRATING", &myself(to).id]);
    }

    /// Migrates up to `count` keys of a slot that is being moved. They move in one command, as with `redis-cli`.
    pub fn move_keys(&self, name: &str, count: usize) {
        let (slot, from) = (self.slot(name).to_string(), self.owner(name));
        let to = self.target(name).address();
        let keys = from.cmd(&["CLUSTER", "GETKEYSINSLOT", &slot, &count.to_string()]);
        let keys: Vec<_> = keys.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        if !keys.is_empty() {
            let (ip, port) = (to.ip().to_string(), to.port().to_string());
            from.cmd(&[&["MIGRATE", &ip, &port, "", "0", "5000", "KEYS"], &keys[..]].concat());
        }
    }

    /// Moves the rest of the keys, and ends the slot's move.
    pub fn close_slot(&self, name: &str) {
        self.move_keys(name, usize::MAX >> 1);
        let to = self.target(name);
        let id = myself(to).id;
        // The target must own the slot before other nodes announce that.
        let others = self.running().filter(|server| server.address() != to.address());
        for server in std::iter::once(to).chain(others).filter(|server| myself(server).replica_of.is_none()) {
            server.cmd(&["CLUSTER", "SETSLOT", &self.slot(name).to_string(), "NODE", &id]);
        }
        self.wait_for_agreement();
    }

    /// Promotes a replica of this name's primary with a planned failover, which loses no data.
    pub fn failover(&self, name: &str) {
        let replica = self.replica(name);
        // A vote is lost if the voter has not reconnected to a restarted replica yet, and the next election is four node timeouts later.
        let ids: Vec<_> = self.running().map(|server| myself(server).id).collect();
        for server in self.running() {
            ids.iter().for_each(|id| eventually("the nodes are linked", || is_linked(server, id)));
        }
        // A replica that has not caught up abandons the failover after a few seconds.
        let mut asked: Option<Instant> = None;
        eventually("the replica is promoted", || {
            if asked.is_none_or(|asked| asked.elapsed() > ms(2000)) {
                let _ = replica.try_cmd(&["CLUSTER", "FAILOVER"]);
                asked = Some(Instant::now());
            }
            myself(replica).has(self.slot(name))
        });
        self.wait_for_agreement();
    }

    /// Kills this name's primary, and waits until its replica is promoted.
    pub fn kill_owner(&self, name: &str) {
        let replica = self.replica(name);
        self.owner(name).kill();
        self.replaced(name, replica);
    }

    /// Stops replication from this name's primary. The replica can still be promoted.
    pub fn cut_replica(&self, name: &str) {
        let replica = self.replica(name);
        replica.cmd(&["CONFIG", "SET", "masterauth", "wrong"]);
        self.owner(name).cmd(&["CLIENT", "KILL", "TYPE", "replica"]);
    }

    fn replaced(&self, name: &str, by: &Server) {
        eventually("the replica is promoted", || myself(by).has(self.slot(name)));
        self.wait_for_agreement();
    }

    fn running(&self) -> impl Iterator<Item = &Server> {
        self.0.iter().filter(|server| server.is_running())
    }

    fn at(&self, address: &str) -> &Server {
        self.0.iter().find(|server| server.address().to_string() == address).expect("a node of this cluster")
    }

    fn slot(&self, name: &str) -> u64 {
        let server = self.running().next().expect("one runs");
        server.cmd(&["CLUSTER", "KEYSLOT", name]).as_u64().expect("a slot")
    }

    /// Returns the node to which this name's slot is being moved.
    fn target(&self, name: &str) -> &Server {
        let moves = format!("[{}->-", self.slot(name));
        let node = myself(self.owner(name));
        let id = node.slots.iter().find_map(|part| part.strip_prefix(&moves)?.strip_suffix(']'));
        let id = id.expect("the slot is being moved");
        self.running().find(|server| myself(server).id == id).expect("the other primary runs")
    }
}

impl Node {
    /// Reads `ID ADDRESS FLAGS PRIMARY PING PONG EPOCH LINK SLOTS…`.
    fn parse(line: &str) -> Node {
        let words: Vec<_> = line.split(' ').collect();
        Node {
            id: words[0].to_owned(),
            replica_of: Some(words[3].to_owned()).filter(|id| id != "-"),
            epoch: words[6].parse().expect("an epoch"),
            slots: words[8..].iter().map(|&part| part.to_owned()).collect(),
        }
    }

    fn has(&self, slot: u64) -> bool {
        self.slots.iter().any(|part| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            matches!((first.parse::<u64>(), last.parse::<u64>()), (Ok(first), Ok(last)) if (first..=last).contains(&slot))
        })
    }
}

/// Merges the replies of two nodes.
fn merge(one: Value, other: Value) -> Value {
    match (one, other) {
        (Value::Array(one), Value::Array(other)) => one.into_iter().chain(other).collect(),
        (one, other) => match (one.as_i64(), other.as_i64()) {
            (Some(number), Some(more)) => (number + more).into(),
            _ => one,
        },
    }
}

/// Returns all nodes as this server sees them. Migrations are left out, because only the two nodes involved know them.
fn nodes(server: &Server) -> BTreeSet<Node> {
    let settled = |mut node: Node| {
        node.slots.retain(|part| !part.starts_with('['));
        node
    };
    cluster_nodes(server).lines().map(Node::parse).map(settled).collect()
}

/// Returns the server's own entry.
fn myself(server: &Server) -> Node {
    Node::parse(cluster_nodes(server).lines().find(|line| line.contains("myself")).expect("itself"))
}

/// Whether the node with this id has answered the server's last ping on an open link.
fn is_linked(server: &Server, id: &str) -> bool {
    cluster_nodes(server).lines().any(|line| {
        let words: Vec<_> = line.split(' ').collect();
        words[0] == id && (words[2].contains("myself") || (words[4], words[7]) == ("0", "connected"))
    })
}

fn cluster_nodes(server: &Server) -> String {
    server.cmd(&["CLUSTER", "NODES"]).as_str().expect("a string").to_owned()
}

fn is_ok(server: &Server) -> bool {
    server.cmd(&["CLUSTER", "INFO"]).as_str().is_some_and(|info| info.contains("cluster_state:ok"))
}
