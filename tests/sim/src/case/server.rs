//! The servers of a case: their faults, their keys, and what they have received.

use super::time::{Millis, from_now, micros, millis};
use crate::clock::{MS, duration, now};
use crate::faults::Kind;
use crate::history::Event;
use crate::names::Route;
use crate::servers::Node;
use crate::world::{after, with};
use quorlock::memory_parts::Reply;
use std::time::Duration;

/// One Redis server or sentinel.
#[derive(Debug, Clone, Copy)]
pub struct Server(pub(super) usize);

/// Returns a server by its number, from 0. A replica follows its primary. The sentinels are 2 to 4. A cluster's primaries are 0 and 2.
pub fn server(number: usize) -> Server {
    Server(number)
}

/// Returns all servers except sentinels.
pub fn servers() -> impl Iterator<Item = Server> {
    (0..with(|world| world.plan.nodes())).map(Server)
}

/// Sets how long every message takes from now on, which is half a round trip.
pub fn set_latency(one_way: Duration) {
    with(|world| world.plan.latency = micros(one_way));
}

/// Sets how long a database's client waits for a DNS lookup.
pub fn set_lookup_time(time: Duration) {
    with(|world| world.names.lookup_time = micros(time));
}

/// Makes the first two servers writable, and lets the name or the proxy lead to the one with fewer connections.
pub fn balance_name() {
    server(1).node(|node| node.engine.keyspace.read_only = false);
    with(|world| world.names.route = Route::LeastConnections);
}

impl Server {
    fn node<T>(self, work: impl FnOnce(&mut Node) -> T) -> T {
        with(|world| work(&mut world.nodes[self.0]))
    }

    /// Stops the server, as SIGSTOP does. It accepts connections, and runs their commands afterwards.
    pub fn freeze(self, time: Duration) {
        self.node(|node| node.frozen_until = from_now(time));
    }

    /// Postpones writes, as `CLIENT PAUSE WRITE` does.
    pub fn pause_writes(self, time: Duration) {
        self.node(|node| node.writes_paused_until = from_now(time));
    }

    /// Rejects scripts with NOREPLICAS.
    pub fn reject_writes(self, time: Duration) {
        self.node(|node| node.lacks_replicas_until = from_now(time));
    }

    /// Shuts the server down. It refuses connections for `time`, and then starts with its data.
    pub fn stop(self, time: Duration) {
        with(|world| world.restart(self.0, Kind::RestartWithData, micros(time)));
    }

    /// Restarts the server immediately, without its data.
    pub fn restart_empty(self) {
        with(|world| world.restart(self.0, Kind::RestartEmpty, 0));
    }

    /// Keeps the writes of the next `time` from the replica and from the snapshot.
    pub fn stall_copies(self, time: Duration) {
        self.node(|node| node.stall_copies(from_now(time)));
    }

    /// Stops this primary's replica, as SIGSTOP does.
    pub fn freeze_replica(self, time: Duration) {
        self.stall_copies(time);
        self.node(|node| (node.cut_off_since, node.has_frozen_replica) = (Some(now()), true));
        after(micros(time), move |world| world.nodes[self.0].cut_off_since = None);
    }

    /// Makes each write take this much longer to this primary's replica.
    pub fn delay_replica(self, by: Duration) {
        self.node(|node| node.replica_delay = micros(by));
    }

    /// Cuts this primary off from its replica and the other nodes of its cluster. It has not noticed that yet.
    pub fn cut_off(self) {
        self.stall_copies(super::FOREVER);
        self.node(|node| node.cut_off_since = Some(now()));
    }

    /// Promotes this primary's replica, as SENTINEL FAILOVER does before the other sentinels learn of it.
    pub fn begin_planned_failover(self) {
        with(|world| {
            (world.nodes[self.0 ^ 1].engine.keyspace.read_only, world.sentinels.failover_of) = (false, Some(self.0));
        });
    }

    /// Restarts the server immediately from its snapshot, which it takes every second.
    pub fn restart_from_snapshot(self) {
        with(|world| world.restart(self.0, Kind::RestartWithoutLastSecond, 0));
    }

    /// Promotes this primary's replica, and makes the primary a replica.
    pub fn fail_over(self) {
        with(|world| world.fail_over(self.0, 0, 2));
    }

    /// Promotes this primary's replica, and points the DNS name or the sentinels to it. The old primary keeps accepting writes.
    pub fn fail_over_and_keep_running(self) {
        with(|world| world.fail_over(self.0, micros(super::FOREVER), 0));
    }

    /// Cuts this primary and `sentinel` off from the other servers permanently. Clients still reach all of them.
    pub fn cut_off_with(self, sentinel: Server) {
        with(|world| world.cut_off_primary(sentinel.0, micros(super::FOREVER)));
    }

    /// Makes this server writable, and lets the name or the proxy lead to it.
    pub fn take_name(self) {
        self.node(|node| node.engine.keyspace.read_only = false);
        with(|world| world.names.route = Route::To(self.0));
    }

    /// Steps the server's wall clock forward.
    pub fn step_clock(self, by: Duration) {
        with(|world| world.step_clock(self.0, micros(by)));
    }

    /// Steps the server's wall clock back.
    pub fn step_clock_back(self, by: Duration) {
        with(|world| world.step_clock(self.0, -micros(by)));
    }

    /// Rejects a command, such as `SUBSCRIBE` or `SENTINEL MASTER`, with NOPERM.
    pub fn deny(self, command: &str) {
        self.node(|node| node.denied.push(command.split(' ').map(Vec::from).collect()));
    }

    /// Makes INFO report a memory limit with this `maxmemory-policy`, this many evicted keys, and 1000 others.
    pub fn report_eviction(self, policy: &'static str, evicted_keys: u64) {
        self.node(|node| node.eviction = Some((policy, evicted_keys)));
    }

    /// Reports that this much of the memory limit is in use.
    pub fn report_memory(self, percent: u8) {
        self.node(|node| node.used_percent = percent);
    }

    /// Makes INFO report that a child process is saving a snapshot.
    pub fn report_saving(self, is_saving: bool) {
        self.node(|node| node.is_saving = is_saving);
    }

    /// Deletes all keys, as `FLUSHDB` does.
    pub fn flush(self) {
        let keys = self.keys();
        self.node(|node| keys.iter().for_each(|key| drop(node.keyspace().remove(key.as_bytes()))));
        self.flush_other_database();
    }

    /// Sends the message of a flush, but keeps the keys.
    pub fn flush_other_database(self) {
        for connection in self.node(|node| node.tracking.clone()) {
            with(|world| world.reply(connection, Reply::Push(vec![Reply::text("invalidate"), Reply::Nil])));
        }
    }

    /// Runs a command immediately, as another program would. Its words are separated by spaces, and its name is in upper case.
    pub fn run(self, command: &str) -> Reply {
        let words: Vec<_> = command.split(' ').map(Vec::from).collect();
        let reply = with(|world| {
            // This sets the engine's clock.
            world.nodes[self.0].keyspace();
            let reply = world.nodes[self.0].engine.run(&mut world.lua, u64::MAX, &words);
            world.replicate(self.0);
            reply
        });
        assert!(!matches!(reply, Reply::Error(_)), "{command}: {reply:?}");
        reply
    }

    /// Sends a message to the subscribers of a channel.
    pub fn publish(self, channel: &str, message: &str) {
        self.node(|node| node.engine.keyspace.published.push((channel.into(), message.into())));
        with(|world| world.send_messages(self.0));
    }

    /// Deletes a key that exists. The key of the lock `a` is `lock:{a}`.
    #[track_caller]
    pub fn delete(self, key: &str) {
        assert_eq!(self.run(&format!("DEL {key}")), Reply::Int(1), "{key} does not exist");
    }

    /// Returns whether the key exists.
    pub fn has(self, key: &str) -> bool {
        self.node(|node| node.keyspace().get(key.as_bytes()).is_some())
    }

    /// Returns the names of all keys.
    pub fn keys(self) -> Vec<String> {
        self.node(|node| {
            node.keyspace().remove_expired();
            node.keyspace().keys.keys().map(|key| String::from_utf8_lossy(key).into_owned()).collect()
        })
    }

    /// Returns the remaining TTL of a key that has one.
    #[track_caller]
    pub fn ttl(self, key: &str) -> Duration {
        let left = self.node(|node| Some(node.keyspace().get(key.as_bytes())?.expires_at_ms? * MS - node.clock.read()));
        let Some(left) = left else { panic!("{key} has no TTL; the keys are {:?}", self.keys()) };
        duration(left)
    }

    /// Returns the time and the name of each command that the server has answered. A script has the name of its file, such as `acquire`,
    /// `extend` or `release`. Each call in a list of acquires or releases counts as a command.
    pub fn commands(self) -> Vec<(Millis, String)> {
        self.node(|node| node.commands.iter().map(|(at, name)| (millis(*at), name.clone())).collect())
    }

    /// Returns how many requests have carried those commands.
    pub fn requests(self) -> usize {
        self.node(|node| node.requests)
    }

    /// Lets `time` pass, and returns when the server answered this [command](Server::commands) meanwhile.
    pub async fn watch(self, command: &str, time: Duration) -> Vec<Millis> {
        let earlier = self.commands().len();
        super::advance(time).await;
        self.commands().into_iter().skip(earlier).filter(|(_, name)| name == command).map(|(at, _)| at).collect()
    }

    /// Returns when the server accepted each connection.
    pub fn connections(self) -> Vec<Millis> {
        let is_accept = |event: &Event| matches!(event, Event::Connected { node, .. } if *node == self.0);
        with(|world| world.history.iter().filter(|(_, event)| is_accept(event)).map(|(at, _)| millis(*at)).collect())
    }
}
