//! Servers that restart without their locks, and replicas that replace them.

use quorlock::blocking::{Client, Lease};
use quorlock::{ClientOptions, ErrorKind, LockOptions, LostReason, Wait};
use quorlock_tests::{Server, events, eventually, ms, options_for_ttl, wait_until_held_on_all};
use std::time::{Duration, Instant};

const KEY: &str = "lock:{a}";

fn connected_client(server: &Server) -> Client {
    let client = Client::new(server.url()).unwrap();
    client.ping(ms(5000)).unwrap();
    client
}

fn hold(client: &Client, ttl: Duration) -> Lease {
    client.lock("a").ttl(ttl).acquire().unwrap()
}

/// Starts three servers, and waits until a client with a `max_ttl` of 1 s no longer guards them.
fn old_servers() -> ([Server; 3], impl Fn(&[&Server], Option<bool>) -> Client) {
    let servers = Server::several::<3>();
    eventually("they are old enough", || {
        servers.iter().all(|server| server.info_number("server", "uptime_in_seconds") >= 4)
    });
    let client = |servers: &[&Server], restart_guard| {
        let options = ClientOptions {
            max_ttl: Some(ms(1000)),
            restart_guard,
            wait: Some(Wait::For(Duration::ZERO)),
            ..options_for_ttl(ms(1000))
        };
        Client::with_options(servers.iter().map(|server| server.url()).collect::<Vec<_>>(), options).unwrap()
    };
    (servers, client)
}

#[test]
fn a_holder_restores_its_lock_after_an_empty_restart() {
    let server = Server::start();
    let (holder, rival) = (connected_client(&server), connected_client(&server));
    let lease = hold(&holder, ms(10_000));
    let owner = server.get(KEY);
    // Unlike a ping, an acquire waits until the client has identified the server.
    assert!(rival.lock("a").try_acquire().unwrap().is_none());
    server.kill();
    let began = Instant::now();
    server.start_empty();
    // The rival notices the restart, and gives holders a grace period.
    eventually("the lock is restored", || {
        assert!(!matches!(rival.lock("a").try_acquire(), Ok(Some(_))), "the rival came first");
        server.get(KEY) == owner
    });
    assert!(rival.lock("a").wait(ms(100)).acquire().is_err());
    assert!(lease.held() && lease.confirm().is_ok());
    assert_eq!(server.get("lock:{a}:fence"), Some(lease.fence().to_string()));
    let _other = rival.lock("other").wait(ms(0)).acquire().unwrap();
    assert!(began.elapsed() >= ms(2000), "a free lock was granted during the grace period");
    let waiting = std::thread::spawn(move || rival.lock("a").acquire().unwrap().fence());
    eventually("it waits", || quorlock_tests::queue_length(&server, "a") == 1);
    assert!(lease.release().unwrap());
    assert!(waiting.join().unwrap() > lease.fence());
}

#[test]
fn every_kind_of_lock_is_restored() {
    let server = Server::start();
    let client = connected_client(&server);
    let unrenewed = client.lock("once").ttl(ms(20_000)).renew(false).acquire().unwrap();
    let permits = [0; 8].map(|_| client.semaphore("pool", 8).unwrap().permit().acquire().unwrap());
    let reader = client.rw_lock("book").unwrap().read().acquire().unwrap();
    let both = client.lock_all(["x", "y"], LockOptions::default()).unwrap().acquire().unwrap();
    server.kill();
    server.start_empty();
    let keys: [&str; 5] = ["lock:{once}", "lock:{pool}:semaphore", "lock:{book}:rw", "lock:{x}", "lock:{y}"];
    eventually("all are restored", || keys.iter().all(|key| server.exists(key)));
    for lease in [unrenewed, reader, both].into_iter().chain(permits) {
        lease.confirm().unwrap();
        assert!(lease.release().unwrap());
    }
}

#[test]
fn a_lock_is_not_restored_after_a_later_holder_had_it() {
    let server = Server::start();
    let proxy = server.proxy();
    let holder = Client::with_options(proxy.url(), options_for_ttl(ms(10_000))).unwrap();
    let lease = hold(&holder, ms(20_000));
    proxy.refuse();
    server.kill();
    server.start_empty();
    // This client does not know of the restart.
    let later = hold(&connected_client(&server), ms(20_000)).fence();
    assert!(later > lease.fence());
    server.cmd(&["DEL", KEY]);
    proxy.pass();
    assert_eq!(lease.wait_lost(Some(ms(15_000))).unwrap(), Some(LostReason::Taken));
    assert!(!server.exists(KEY));
}

#[test]
fn a_lock_that_an_administrator_deletes_is_not_restored() {
    let server = Server::start();
    let holder = connected_client(&server);
    let lease = hold(&holder, ms(10_000));
    server.kill();
    server.start_empty();
    eventually("the lock is restored", || server.exists(KEY));
    lease.extend(None).unwrap();
    server.cmd(&["DEL", KEY]);
    assert_eq!(lease.confirm().unwrap_err().kind(), ErrorKind::Lost);
    assert!(!server.exists(KEY));
}

#[test]
fn a_wait_continues_across_a_restart() {
    let server = Server::start();
    let client = connected_client(&server);
    server.kill();
    let (failures, lock) = (client.stats().servers[0].failures, client.lock("a").ttl(ms(1000)).wait(ms(30_000)));
    let waiting = std::thread::spawn(move || lock.acquire().map(drop));
    eventually("an attempt has failed", || client.stats().servers[0].failures > failures);
    server.start_empty();
    waiting.join().unwrap().unwrap();
}

/// A holds the lock on servers 1 and 2. Server 2 restarts empty, and B can reach only 2 and 3.
#[test]
fn a_restarted_server_gives_no_second_majority() {
    let ([one, two, three], client) = old_servers();
    let unreachable = Server::start();
    unreachable.kill();
    for guard in [None, Some(false)] {
        let a = client(&[&one, &two, &unreachable], guard);
        let b = client(&[&unreachable, &two, &three], guard);
        b.ping(ms(5000)).unwrap();
        let lease = a.lock("a").renew(false).acquire().unwrap();
        two.kill();
        two.start_empty();
        let taken = b.lock("a").wait(ms(1300)).acquire();
        if guard.is_none() {
            let error = taken.expect_err("two clients hold the lock");
            assert_eq!(error.kind(), ErrorKind::Unavailable);
            assert!(error.servers()[1].cause.contains("its vote does not count yet"), "{error}");
            // The guard ends eventually.
            b.lock("a").wait(ms(20_000)).acquire().unwrap().release().unwrap();
        } else {
            assert!(taken.unwrap().fence() > lease.fence());
        }
    }
}

#[test]
fn a_restarted_server_does_not_count_for_an_extension() {
    let (servers, client) = old_servers();
    let [one, two, three] = &servers;
    for (guard, extended) in [(None, false), (Some(false), true)] {
        let lease = client(&[one, two, three], guard).lock("a").acquire().unwrap();
        two.kill();
        two.start_empty();
        eventually("it has the lock again", || lease.extend(None).is_ok() && two.exists(KEY));
        one.freeze();
        assert_eq!(lease.extend(None).is_ok(), extended);
        one.thaw();
        drop(lease);
        eventually("the lock is free", || servers.iter().all(|server| !server.exists(KEY)));
    }
}

/// Otherwise a waiter would take the restarted server, and the holder would lose its majority at the next restart.
#[test]
fn a_holder_keeps_its_lock_through_a_rolling_restart_while_others_wait() {
    let servers = Server::several::<3>();
    let urls = servers.each_ref().map(Server::url);
    let client = || Client::with_options(&urls[..], options_for_ttl(ms(10_000))).unwrap();
    let lease = hold(&client(), ms(10_000));
    wait_until_held_on_all(&servers, "a");
    let owner = servers[0].get(KEY);
    let waiters: Vec<_> = (0..3)
        .map(|_| {
            let client = client();
            std::thread::spawn(move || client.lock("a").acquire().unwrap().release().unwrap())
        })
        .collect();
    eventually("they wait", || quorlock_tests::queue_length(&servers[2], "a") == 3);
    for server in &servers {
        server.kill();
        server.start_empty();
        eventually("the holder has it again", || server.get(KEY) == owner);
    }
    lease.ensure_held().unwrap();
    assert!(lease.release().unwrap());
    assert!(waiters.into_iter().all(|waiter| waiter.join().unwrap()));
}

#[test]
fn several_urls_of_one_server_are_not_a_quorum() {
    let server = Server::start();
    let (other, third) = (server.proxy(), server.proxy());
    let client = Client::with_options([server.url(), other.url(), third.url()], options_for_ttl(ms(2000))).unwrap();
    let error = client.lock("a").wait(ms(5000)).acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused);
    assert!(error.to_string().contains("leads to the same server"), "{error}");
}

#[test]
fn a_strict_guard_waits_after_all_servers_have_restarted() {
    let ([one, two, three], client) = old_servers();
    let all = [&one, &two, &three];
    let (guarded, plain) = (client(&all, Some(true)), client(&all, None));
    guarded.lock("a").acquire().unwrap().release().unwrap();
    for server in all {
        server.kill();
        server.start_empty();
    }
    plain.ping(ms(5000)).unwrap();
    plain.lock("b").wait(ms(1000)).acquire().unwrap().release().unwrap();
    assert_eq!(guarded.lock("a").acquire().unwrap_err().kind(), ErrorKind::Unavailable);
    guarded.lock("a").wait(ms(20_000)).acquire().unwrap().release().unwrap();
}

#[test]
fn a_guarded_single_server_grants_no_new_lock() {
    let server = Server::start();
    let options =
        |max_ttl| ClientOptions { max_ttl: Some(max_ttl), restart_guard: Some(true), ..options_for_ttl(ms(4000)) };
    let client = Client::with_options(server.url(), options(ms(4000))).unwrap();
    let lease = client.lock("a").wait(ms(20_000)).acquire().unwrap();
    server.kill();
    server.start_empty();
    eventually("the lock is restored", || server.exists(KEY));
    let error = client.lock("b").wait(ms(0)).acquire().unwrap_err();
    assert!(error.to_string().contains("restart_guard"), "{error}");
    assert!(lease.held());
    // A new client learns the same from the server.
    let error = Client::with_options(server.url(), options(ms(60_000))).unwrap().lock("b").wait(ms(0)).acquire();
    assert!(error.unwrap_err().to_string().contains("restart_guard"));
    client.lock("b").wait(ms(20_000)).acquire().unwrap().release().unwrap();
}

/// The clients use an address that moves to the replica.
#[test]
fn a_holder_restores_its_lock_on_a_promoted_replica() {
    let [old, new] = Server::several::<2>();
    let (name, rivals) = (old.proxy(), old.proxy());
    let holder = Client::with_options(name.url(), options_for_ttl(ms(10_000))).unwrap();
    let rival = Client::with_options(rivals.url(), options_for_ttl(ms(10_000))).unwrap();
    rival.ping(ms(5000)).unwrap();
    let lease = hold(&holder, ms(10_000));
    let owner = old.get(KEY);
    old.kill();
    for proxy in [&name, &rivals] {
        proxy.route_to(&new);
        proxy.cut();
    }
    eventually("the lock is there", || {
        assert!(rival.lock("a").wait(ms(0)).acquire().is_err(), "a rival came first");
        new.get(KEY) == owner
    });
    assert!(lease.held() && lease.confirm().is_ok());
}

#[test]
fn an_eviction_policy_is_logged_and_an_evicted_lock_is_lost() {
    let server = Server::with_args(&["--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"]);
    let address = server.address().to_string();
    let noticed = || -> Vec<_> {
        events("server", &address).into_iter().filter(|event| event.message.contains("noeviction")).collect()
    };
    assert!(noticed().is_empty());
    let holder = connected_client(&server);
    eventually("the warning is logged", || !noticed().is_empty());
    let lease = hold(&holder, ms(600));
    // This simulates an eviction.
    server.cmd(&["DEL", KEY]);
    assert_eq!(lease.wait_lost(Some(ms(10_000))).unwrap(), Some(LostReason::Taken));
}

#[test]
fn an_invalid_promotion_time_keeps_the_server_guarded() {
    let primary = Server::start();
    let promoted = primary.replica();
    promoted.cmd(&["REPLICAOF", "NO", "ONE"]);
    let history = promoted.info("replication", "master_replid").unwrap();
    promoted.cmd(&["SET", &format!("lock:boot:{history}"), &u64::MAX.to_string()]);
    let options = ClientOptions { restart_guard: Some(true), ..Default::default() };
    let client = Client::with_options(promoted.url(), options).unwrap();
    eventually("it answers", || client.ping(ms(1000)).unwrap()[0].guarded.is_some());
}

mod every_version {
    use super::*;

    /// The primary dies before its replica has the lock, and a client that never knew the primary gets there first.
    #[test]
    fn a_promoted_replica_that_lacks_the_lock_grants_a_larger_fence() {
        let [primary, replica] = Server::several::<2>();
        let address = primary.address();
        replica.cmd(&["REPLICAOF", "127.0.0.1", &address.port().to_string()]);
        eventually("it replicates", || replica.has_synced());
        let before = hold(&connected_client(&primary), ms(600));
        assert!(before.release().unwrap());
        let fence = || replica.get("lock:{a}:fence");
        eventually("it knows the last fence", || fence() == Some(before.fence().to_string()));
        replica.cmd(&["REPLICAOF", "NO", "ONE"]);
        let lease = hold(&connected_client(&primary), ms(60_000));
        primary.kill();
        assert!(hold(&connected_client(&replica), ms(600)).fence() > lease.fence());
    }
}
