//! Helpers for the tests of semaphores and read-write locks.

use crate::support::{WORKER, urls};
use quorlock::{Client, Lock, LockOptions};
use quorlock_tests::{PipedProcess, Server, eventually};
use std::time::Duration;

pub const PERMITS: Pair =
    Pair { holder: "permits:1", other: |client| client.semaphore("a", 1).unwrap().permit(), queue: "{a}:semaphore" };

pub const PAIRS: [Pair; 4] = [
    Pair { holder: "reader", other: |client| client.rw_lock("a").unwrap().write(), queue: "{a}:rw" },
    Pair { holder: "writer", other: |client| client.rw_lock("a").unwrap().read(), queue: "{a}:rw" },
    Pair { holder: "writer", other: |client| client.rw_lock("a").unwrap().write(), queue: "{a}:rw" },
    Pair { holder: "all", other: |client| client.lock_all(["b", "a"], LockOptions::default()).unwrap(), queue: "{a}" },
];

pub fn shared_queue_length(server: &Server, key: &str) -> i64 {
    server.cmd(&["ZCARD", &format!("lock:{{{key}:queue")]).as_i64().unwrap()
}

/// Two lock kinds that exclude each other: one that `quorlock-worker` holds, and one that the test acquires.
pub struct Pair {
    pub holder: &'static str,
    pub other: fn(&Client) -> Lock,
    /// The part of the queue's key between `lock:` and `:queue`.
    pub queue: &'static str,
}

impl Pair {
    /// Runs a test concurrently for each pair, on its own servers.
    pub fn each(test: impl Fn(&Pair, &[Server]) + Sync) {
        std::thread::scope(|scope| {
            let test = &test;
            scope.spawn(move || test(&PERMITS, &Server::several::<1>()));
            for pair in &PAIRS {
                scope.spawn(move || test(pair, &Server::several::<1>()));
                scope.spawn(move || test(pair, &Server::several::<3>()));
            }
        });
    }

    /// Starts a process that holds the lock.
    pub fn hold(&self, servers: &[Server], ttl: Duration) -> PipedProcess {
        let (ttl, kind) = (format!("ttl={}", ttl.as_millis()), format!("as={}", self.holder));
        let mut holder = PipedProcess::start(WORKER, &[&urls(servers).join(","), "hold", "a", &ttl, &kind]);
        assert!(holder.read_line().unwrap().starts_with("acquired "));
        holder
    }

    /// Extends the lease until every server has it. The acquire needed only a majority.
    pub fn everywhere(&self, holder: &mut PipedProcess, servers: &[Server]) {
        let key = format!("lock:{}", self.queue);
        eventually("every server has it", || {
            holder.send_line("extend 30000");
            assert!(!holder.read_line().unwrap().ends_with(" lost"));
            servers.iter().all(|server| server.exists(&key))
        });
    }

    /// Returns the length of the longest queue among the servers.
    pub fn queue_length(&self, servers: &[Server]) -> i64 {
        let count = |server: &Server| server.cmd(&["ZCARD", &format!("lock:{}:queue", self.queue)]).as_i64().unwrap();
        servers.iter().map(count).max().unwrap()
    }
}
