//! The replicas and tools that follow a primary of a case.

use super::server::Server;
use super::time::{from_now, micros};
use crate::followers::{Followers, SECOND_HOST, SecondFollower};
use crate::names::Route;
use crate::world::with;
use std::time::Duration;

/// Lets the name lead to the replica for two connections in three.
pub fn spread_name_over_replicas() {
    with(|world| world.names.route = Route::InTurn);
}

impl Server {
    fn followers(self, change: impl FnOnce(&mut Followers)) {
        with(|world| change(&mut world.nodes[self.0].followers));
    }

    fn add_follower(self, port: u16, delay: Duration) {
        let acknowledged = with(|world| world.nodes[self.0].engine.keyspace.writes);
        self.followers(|it| it.second = Some(SecondFollower { port, delay: micros(delay), acknowledged }));
    }

    /// Adds a migration tool, which acknowledges each write immediately.
    pub fn add_tool(self) {
        self.add_follower(0, Duration::ZERO);
    }

    /// Adds a replica that cannot be promoted and acknowledges each write after `delay`, or changes that delay.
    pub fn add_reader(self, delay: Duration) {
        self.add_follower(6379, delay);
        self.followers(|it| it.unpromotable.push(SECOND_HOST.to_owned()));
    }

    /// Sets whether a failover may promote this primary's replica, which is the default.
    pub fn allow_promotion(self, is_allowed: bool) {
        self.followers(|it| it.unpromotable = Vec::from_iter((!is_allowed).then(|| format!("n{}", self.0 ^ 1))));
    }

    /// Gives this primary's replica a new copy. Its snapshot begins `after` this time, and the later writes arrive when it has `lasted`.
    pub fn resync_replica(self, after: Duration, lasts: Duration) {
        self.stall_copies(after + lasts);
        let times = (from_now(after), from_now(after + lasts));
        self.followers(|it| it.resync = Some(times));
    }

    /// Makes this primary notice an acknowledgement only at its next command, or after up to 100 ms.
    pub fn use_io_threads(self) {
        self.followers(|it| it.has_io_threads = true);
    }

    /// Takes this sentinel out of the deployment, before any client starts.
    pub fn remove_sentinel(self) {
        with(|world| world.sentinels.removed = Some(self.0));
    }
}
