//! A failover that the client has to notice by itself, behind a stable address or in a cluster.

use crate::support::HANG_LIMIT;
use quorlock::ClientOptions;
use quorlock::blocking::Client;
use quorlock_tests::{Cluster, Server, eventually, ms, options_for_ttl, queue_length};
use std::sync::Mutex;
use std::time::Instant;

/// Long enough that no renewal and no waiter's own check happens during a test.
const TTL: std::time::Duration = ms(600_000);

fn long_ttl_client(url: &str) -> Client {
    Client::with_options(url, ClientOptions { ttl: Some(TTL), ..options_for_ttl(TTL) }).unwrap()
}

/// The replica lacks the lock, and the holder has made one call only.
fn assert_idle_holder_restores_its_lock(fail: impl FnOnce(&Server)) {
    let cluster = Cluster::start(2, 1, &[]);
    let (primary, replica) = (cluster.owner("{x}"), cluster.replica("{x}"));
    cluster.cut_replica("{x}");
    let mut other = cluster.0[..2].iter().find(|node| node.address() != primary.address()).unwrap().monitor();
    let holder = long_ttl_client(&primary.url());
    let lease = holder.lock("{x}").wait(ms(10_000)).acquire().unwrap();
    eventually("it has read the table, and asks the other primary too", || {
        other.commands().iter().any(|seen| seen.args[0] == "CLUSTER")
    });
    assert!(replica.keys("lock:{x}").is_empty());
    fail(primary);
    replica.cmd(&["CLUSTER", "FAILOVER", "TAKEOVER"]);
    eventually("the lock is restored", || !replica.keys("lock:{x}").is_empty());
    assert!(lease.held());
}

/// Six clients wait behind one address. `fail` ends the old primary's role, and the holder releases the lock right
/// away.
fn assert_waiters_keep_their_order(fail: impl FnOnce(&Server, &Server)) {
    let [old, new] = Server::several::<2>();
    let name = old.proxy();
    let holder = long_ttl_client(&name.url());
    let lease = holder.lock("a").acquire().unwrap();
    let (waiters, served) = ([(); 6].map(|()| long_ttl_client(&name.url())), Mutex::new(Vec::new()));
    std::thread::scope(|threads| {
        for (place, waiter) in waiters.iter().enumerate() {
            let served = &served;
            threads.spawn(move || {
                let lease = waiter.lock("a").wait(ms(30_000)).acquire().unwrap();
                served.lock().unwrap().push(place);
                lease.release().unwrap();
            });
            eventually("it waits", || queue_length(&old, "a") == place as i64 + 1);
        }
        name.route_to(&new);
        fail(&old, &new);
        // It may fail as READONLY, and is then completed in the background.
        let _ = lease.release();
    });
    assert_eq!(served.into_inner().unwrap(), [0, 1, 2, 3, 4, 5]);
}

#[test]
fn a_failover_behind_a_stable_address_is_followed() {
    let [old, new] = Server::several::<2>();
    let address = old.proxy();
    let client = Client::with_options(address.url(), options_for_ttl(ms(2000))).unwrap();
    client.lock("a").acquire().unwrap().release().unwrap();
    // Open connections stay on the old primary, which becomes a replica.
    address.route_to(&new);
    let port = new.address().port().to_string();
    old.cmd(&["REPLICAOF", "127.0.0.1", &port]);
    let begin = Instant::now();
    let lease = client.lock("a").wait(ms(20_000)).acquire().unwrap();
    // Previous holders have a grace period of 2 s.
    assert!(begin.elapsed() < HANG_LIMIT, "{:?}", begin.elapsed());
    assert!(new.exists("lock:{a}"));
    assert!(lease.release().unwrap());
    let atomic = client.atomic();
    assert!(atomic.compare_and_set("k", None, Some(b"1"), None).unwrap());
}

mod slow {
    use super::*;

    #[test]
    fn an_idle_holder_notices_that_its_cluster_node_was_killed_and_replaced() {
        assert_idle_holder_restores_its_lock(Server::kill);
    }

    #[test]
    fn an_idle_holder_notices_that_its_cluster_node_was_frozen_and_replaced() {
        assert_idle_holder_restores_its_lock(Server::freeze);
    }

    #[test]
    fn an_idle_holder_notices_a_cluster_failover_although_its_connection_stays_open() {
        assert_idle_holder_restores_its_lock(|_| ());
    }

    #[test]
    fn waiters_keep_their_order_when_the_old_primary_becomes_a_replica() {
        assert_waiters_keep_their_order(|old, new| {
            _ = old.cmd(&["REPLICAOF", "127.0.0.1", &new.address().port().to_string()])
        });
    }

    #[test]
    fn waiters_keep_their_order_when_the_old_primary_dies() {
        assert_waiters_keep_their_order(|old, _| old.kill());
    }
}
