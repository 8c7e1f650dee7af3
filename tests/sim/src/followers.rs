//! What a primary lists beside its one replica, and what WAIT makes of it. Only scripted cases use these.

use crate::clock::{MS, Us, now, sleep};
use crate::world::{World, after, until, with};
use quorlock::memory_parts::Bytes;

/// The host of a primary's second follower.
pub const SECOND_HOST: &str = "n9";
/// How often an idle server wakes up by itself.
const TICK: Us = 100 * MS;

#[derive(Default)]
pub struct Followers {
    pub second: Option<SecondFollower>,
    /// While the replica gets a new copy: when its snapshot begins, and when it has all writes.
    pub resync: Option<(Us, Us)>,
    /// The hosts of the replicas that no failover promotes.
    pub unpromotable: Vec<String>,
    /// The primary notices an acknowledgement only when something else wakes it, as Redis 8.6 does with `io-threads`.
    pub has_io_threads: bool,
}

/// A follower that has no data, but acknowledges writes.
pub struct SecondFollower {
    /// A tool announces the port 0.
    pub port: u16,
    pub delay: Us,
    pub acknowledged: u64,
}

impl World {
    /// The lines of INFO about a primary's followers. `lag` is that of its replica, if it lists that.
    pub fn list_followers(&self, node: usize, lag: Option<Us>) -> String {
        let Followers { second, resync, has_io_threads, .. } = &self.nodes[node].followers;
        let resync = resync.filter(|(_, end)| now() < *end);
        let (state, offset) = match resync {
            Some(_) => ("wait_bgsave", 0),
            None => ("online", self.nodes[node].replicated.map_or(0, |writes| writes + 1)),
        };
        let mut lines = String::new();
        if let Some(lag) = lag {
            lines += &format!("slave0:ip=n{},port=6379,state={state},offset={offset},lag={lag}\n", node ^ 1);
        }
        if let Some(SecondFollower { port, acknowledged, .. }) = second {
            lines += &format!("slave1:ip={SECOND_HOST},port={port},state=online,offset={},lag=0\n", acknowledged + 1);
        }
        if resync.is_some_and(|(snapshot, _)| now() >= snapshot) {
            lines += "rdb_bgsave_in_progress:1\n";
        }
        lines + if *has_io_threads { "io_threads_active:1\n" } else { "" }
    }

    /// Lets the second follower acknowledge the primary's writes so far, after its delay.
    pub fn feed_second_follower(&self, node: usize) {
        let Some(second) = &self.nodes[node].followers.second else { return };
        let writes = self.nodes[node].engine.keyspace.writes;
        after(second.delay, move |world| {
            world.nodes[node].followers.second.iter_mut().for_each(|it| it.acknowledged = it.acknowledged.max(writes));
        });
    }

    /// How many followers have what this connection has written.
    pub fn count_acknowledgements(&self, id: usize) -> i64 {
        let connection = &self.connections[id];
        let second = self.nodes[connection.node].followers.second.as_ref();
        i64::from(self.is_replicated(id)) + i64::from(second.is_some_and(|it| it.acknowledged >= connection.wrote))
    }
}

/// Blocks a connection for as long as its WAIT does.
pub async fn block_in_wait(id: usize, node: usize, command: &[Bytes]) {
    let [count, timeout] = [1, 2].map(|at| String::from_utf8_lossy(&command[at]).parse::<i64>().expect("a number"));
    let limit = now() + timeout * MS;
    // Redis ends a WAIT when the server becomes a replica.
    while now() < limit
        && !with(|it| it.count_acknowledgements(id) >= count || it.nodes[node].engine.keyspace.read_only)
    {
        sleep(MS).await;
    }
    if with(|world| world.nodes[node].followers.has_io_threads) {
        let (answered, tick) = (with(|world| world.nodes[node].commands.len()), (now() / TICK + 1) * TICK);
        while now() < tick && with(|world| world.nodes[node].commands.len()) == answered {
            sleep(MS).await;
        }
    }
    if with(|world| world.plan.scripted) {
        until(|world| world.nodes[node].frozen_until).await;
    }
}
