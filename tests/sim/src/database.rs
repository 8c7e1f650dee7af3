//! The server of `core/src/backend/simulated.rs`. It keeps its rows among a node's keys, so the faults of Redis apply to it too.

mod table;

use crate::clock::{MS, Us, now};
use crate::history::{Event, Lock, ScriptRun, name_of};
use crate::world::World;
use quorlock::memory_parts::{Bytes, Reply};
use table::Table;

/// How a plan's clients reach their database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Database {
    /// One SQL server.
    Sql,
    /// A primary and its standby, both in the URL.
    Hosts,
    /// The same behind a DNS name that follows failovers.
    Name,
    /// The same behind a proxy.
    Proxy,
    /// One member of etcd. It answers a probe while its writes are slow.
    Consensus,
}

/// The requests that may change a lock. In lower case, they are the names of the matching Redis scripts.
const LOCK_WRITES: [&str; 6] = ["ACQUIRE", "EXTEND", "RELEASE", "ADOPT", "NEXT_FENCE", "FORCE_RELEASE"];

pub fn is_write(name: &[u8]) -> bool {
    name == b"WRITE" || LOCK_WRITES.iter().any(|write| write.as_bytes() == name)
}

fn text(word: &[u8]) -> String {
    String::from_utf8_lossy(word).into_owned()
}

fn number(word: &[u8]) -> Us {
    text(word).parse().expect("a number")
}

fn words<T: ToString>(all: impl IntoIterator<Item = T>) -> Vec<Bytes> {
    all.into_iter().map(|word| word.to_string().into_bytes()).collect()
}

impl World {
    /// Runs a connection's request, and sends the reply.
    pub fn serve_database(&mut self, id: usize, request: &[Bytes]) {
        let (node, process, name) = (self.connections[id].node, self.connections[id].process, &*text(&request[0]));
        let (server, is_login) = (&self.nodes[node], name == "LOGIN");
        let needs_primary = is_login || name == "IDENTIFY" || name == "PROMOTION" || is_write(&request[0]);
        let (status, reply) = if is_login && now() < self.machines[process].rejected[node] {
            ("REFUSED", words(["password authentication failed"]))
        } else if now() < server.loading_until {
            ("FATAL", words(["the database system is starting up"]))
        } else if needs_primary && server.engine.keyspace.read_only {
            // A client notices a failover only when it writes.
            if !is_login && !std::mem::replace(&mut self.connections[id].got_readonly, true) {
                self.disrupt(0);
            }
            ("FATAL", words(["the server is read-only"]))
        } else if is_write(&request[0]) && now() < server.lacks_replicas_until {
            ("ERROR", words(["NOREPLICAS"]))
        } else {
            ("OK", self.run_request(id, name, &request[1..]))
        };
        if self.plan.scripted {
            self.nodes[node].commands.push((now(), name.to_lowercase()));
        }
        self.reply(
            id,
            Reply::List(
                [status.as_bytes()].into_iter().chain(reply.iter().map(Vec::as_slice)).map(Reply::text).collect(),
            ),
        );
        if status == "OK" && is_write(&request[0]) {
            self.replicate(node);
        }
    }

    fn run_request(&mut self, id: usize, name: &str, args: &[Bytes]) -> Vec<Bytes> {
        let (node, process) = (self.connections[id].node, self.connections[id].process);
        let space = self.nodes[node].keyspace();
        match name {
            "LOGIN" | "IDENTIFY" => words([self.run_id(node)]),
            "PING" => Vec::new(),
            // Returns the time since a client first found this node in the place of another.
            "PROMOTION" => {
                let stored = table::read(space, b"").map(|record| text(&record));
                let since = match stored.as_ref().and_then(|record| record.split_once(' ')) {
                    Some((primary, since)) if primary == node.to_string() => number(since.as_bytes()),
                    Some(_) => space.now_us,
                    None => 0,
                };
                table::write(space, b"", format!("{node} {since}").as_bytes(), Us::MAX / 2);
                words([(space.now_us - since).abs()])
            }
            "SUBSCRIBE" => {
                self.connections[id].listens_for = Some(text(&args[0]));
                self.record_event(Event::Subscribed { process, connection: id });
                Vec::new()
            }
            "INSPECT" => Table::load(space, &args[0]).describe(),
            "READ" => words([space.now_us]).into_iter().chain(table::read(space, &args[0])).collect(),
            "WRITE" => {
                let is_allowed = args[1].is_empty() || Table::load(space, &args[1]).holder(&text(&args[2])).is_some();
                if is_allowed {
                    table::write(space, &args[0], &args[4], space.now_us + number(&args[3]));
                }
                words([u8::from(is_allowed)])
            }
            "SCAN" => {
                space.remove_expired();
                space.keys.keys().filter(|key| key.starts_with(&args[0])).cloned().collect()
            }
            _ => words(self.change_lock(id, name, args)),
        }
    }

    /// The first arguments are the key, the token and the claim window.
    fn change_lock(&mut self, id: usize, name: &str, args: &[Bytes]) -> Vec<Us> {
        let (node, process, key, token) =
            (self.connections[id].node, self.connections[id].process, &args[0], text(&args[1]));
        let listeners = self.connections_where(|it| it.node == node && it.listens_for.is_some());
        let listeners: Vec<_> =
            listeners.into_iter().filter_map(|id| Some((id, self.connections[id].listens_for.clone()?))).collect();
        let (mut table, before) = (Table::load(self.nodes[node].keyspace(), key), self.database_lock(node, key));
        table.enter(number(&args[2]), listeners.iter().map(|(_, client)| client.clone()).collect());
        let number = |index: usize| number(&args[index]);
        let (script, reply) = match name {
            "ACQUIRE" => {
                ("acquire", table.acquire(&token, number(3), (number(4), number(5)), number(6), &text(&args[7])))
            }
            "EXTEND" => ("extend", vec![table.extend(&token, number(3), number(4)).into()]),
            "RELEASE" => ("release", vec![table.release(&token, number(3)).into()]),
            "ADOPT" => ("adopt", vec![table.adopt(&text(&args[5]), &token, number(3), number(4)).into()]),
            "NEXT_FENCE" => ("next_fence", vec![table.next_fence()]),
            _ => ("force_release", vec![table.evict(number(3))]),
        };
        let notifications = table.store(self.nodes[node].keyspace(), key);
        for (waiter, delay) in &notifications {
            for (listener, _) in listeners.iter().filter(|(_, client)| waiter.starts_with(client)) {
                self.reply(*listener, Reply::List(["WAKE", waiter, &(delay / MS).to_string()].map(Reply::text).into()));
            }
        }
        if !self.plan.scripted {
            let run = ScriptRun {
                node,
                process,
                connection: id,
                script,
                name: name_of(key),
                token: self.token(name_of(key), token.as_bytes()),
                reply: Reply::Int(reply[0]),
                before,
                after: self.database_lock(node, key),
                notified: notifications.iter().map(|(waiter, _)| self.token(name_of(key), waiter.as_bytes())).collect(),
                subscribed: listeners.iter().any(|(_, client)| token.starts_with(client)),
                deposed: !self.is_primary(node),
            };
            self.record_run(run);
        }
        reply
    }

    pub fn database_lock(&mut self, node: usize, key: &[u8]) -> Lock {
        let (table, clock) = (Table::load(self.nodes[node].keyspace(), key), self.nodes[node].clock);
        let mut lock = Lock { fence: table.fence as u64, ..Lock::default() };
        for row in table.rows.iter().filter(|row| row.ends > table.now) {
            let token = self.token(name_of(key), row.token.as_bytes());
            if row.fence == 0 {
                lock.queue.push(token)
            } else {
                lock.holders.push((token, clock.true_time_of(row.ends)))
            }
        }
        lock
    }
}
