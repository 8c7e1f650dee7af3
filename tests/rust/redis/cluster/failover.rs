//! A replica replaces a primary of the cluster.

use crate::redis::cluster::support::redirects;
use crate::support::client;
use quorlock::blocking::{Client, Lease};
use quorlock::{ClientOptions, ErrorKind};
use quorlock_tests::{Cluster, eventually, ms, options_for_ttl};
use std::time::Instant;

/// Acquires `count` locks on the shard of `{x}`.
fn acquire_many(client: &Client, count: usize) -> Vec<Lease> {
    (0..count).map(|i| client.lock(format!("{i}{{x}}")).ttl(ms(10_000)).acquire().unwrap()).collect()
}

#[test]
fn a_planned_failover_loses_no_lock() {
    let cluster = Cluster::start(2, 1, &[]);
    let (holder, waiter) = (client(cluster.url()), client(cluster.url()));
    let leases = acquire_many(&holder, 20);
    std::thread::scope(|scope| {
        let waits: Vec<_> = leases
            .iter()
            .map(|lease| scope.spawn(|| waiter.lock(lease.name()).wait(ms(30_000)).acquire().unwrap().fence()))
            .collect();
        eventually("all wait", || leases.iter().all(|lease| holder.inspect(lease.name()).unwrap().waiters == 1));
        cluster.failover("{x}");
        for lease in &leases {
            lease.confirm().unwrap();
        }
        let began = Instant::now();
        let fences: Vec<_> = leases.iter().map(|lease| (lease.fence(), lease.release().unwrap()).0).collect();
        for (wait, fence) in waits.into_iter().zip(fences) {
            assert!(wait.join().unwrap() > fence);
        }
        assert!(began.elapsed() < ms(10_000), "{:?}", began.elapsed());
    });
}

#[test]
fn the_restart_guard_delays_new_locks_on_a_promoted_replica() {
    let cluster = Cluster::start(3, 1, &[]);
    let guarded = || {
        let options = ClientOptions { restart_guard: Some(true), max_ttl: Some(ms(4000)), ..options_for_ttl(ms(2000)) };
        Client::with_options(cluster.url(), options).unwrap()
    };
    let take = |client: &Client, name: &str| client.lock(name).ttl(ms(3000)).wait(ms(30_000)).acquire().unwrap();
    let holder = guarded();
    let lease = take(&holder, "{x}");
    cluster.failover("{x}");
    let promoted = Instant::now();
    // The guard applies to an existing client and to a new one.
    for client in [&holder, &guarded()] {
        let error = client.lock("free{x}").ttl(ms(3000)).wait(ms(0)).acquire().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(error.to_string().contains("(restart_guard)"), "{error}");
    }
    assert!(take(&guarded(), "free{x}").held());
    // The server reports times in whole seconds.
    assert!(promoted.elapsed() > ms(4000), "{:?}", promoted.elapsed());
    assert!(lease.confirm().is_ok() && lease.release().unwrap());
}

#[test]
fn a_user_that_may_not_read_the_slot_table_learns_it_from_redirects() {
    let cluster = Cluster::start(3, 1, &[]);
    for node in &cluster.0 {
        node.cmd(&["ACL", "SETUSER", "me", "on", ">pw", "~*", "&*", "+@all", "-cluster", "-info"]);
    }
    let client = client(cluster.url().replace("redis://", "redis://me:pw@"));
    let take = |name: &str| client.lock(name).wait(ms(20_000)).acquire().unwrap().release().unwrap();
    assert!(["a", "b", "c", "d", "e", "f"].into_iter().all(take));
    let before = redirects(&cluster);
    assert!(["a", "b", "c", "d", "e", "f"].into_iter().all(take));
    assert_eq!(redirects(&cluster), before, "they are known");
    // The client's URL names the first node.
    let elsewhere = (0..).map(|i| format!("n{i}")).find(|name| cluster.owner(name).url() != cluster.url()).unwrap();
    take(&elsewhere);
    cluster.kill_owner(&elsewhere);
    assert!(take(&elsewhere));
}

mod timing {
    use super::*;

    /// The holder must restore its lock within the grace period of 2 s.
    #[test]
    fn a_lock_lost_in_a_failover_is_restored() {
        let cluster = Cluster::start(3, 1, &[]);
        let (holder, rival) = (client(cluster.url()), client(cluster.url()));
        // Both clients learn the slot table, and connect to that shard.
        for client in [&holder, &rival] {
            client.lock("warm{x}").acquire().unwrap().release().unwrap();
            client.ping(ms(5000)).unwrap();
        }
        cluster.cut_replica("{x}");
        let lease = holder.lock("{x}").ttl(ms(20_000)).acquire().unwrap();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| rival.lock("{x}").wait(ms(60_000)).acquire().unwrap().fence());
            eventually("it waits", || holder.inspect("{x}").unwrap().waiters == 1);
            cluster.kill_owner("{x}");
            eventually("the lock is restored", || cluster.owner("{x}").exists("lock:{x}"));
            lease.confirm().unwrap();
            assert!(!waiting.is_finished());
            let fence = lease.fence();
            assert!(lease.release().unwrap());
            assert!(waiting.join().unwrap() > fence);
        });
    }
}
