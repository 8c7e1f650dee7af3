//! Holders restore their locks on servers that have lost them, whatever other clients and snapshots have left there.

use crate::support::locks::connected_client;
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, LostReason};
use quorlock_tests::{Cluster, Server, eventually, ms, options_for_ttl, queue_length, wait_until_held_on_all};

const KEY: &str = "lock:{a}";

fn restart_empty(server: &Server) {
    server.kill();
    server.start_empty();
}

#[test]
fn a_rolling_restart_loses_no_lock_although_a_rival_reaches_each_server_first() {
    for renew in [true, false] {
        let servers = Server::several::<3>();
        let proxies = servers.each_ref().map(Server::proxy);
        let holder = connected_client(&proxies.each_ref().map(|proxy| proxy.url()));
        let lease = holder.lock("a").ttl(ms(60_000)).renew(renew).acquire().unwrap();
        wait_until_held_on_all(&servers, "a");
        let owner = servers[0].get(KEY);
        for (server, proxy) in servers.iter().zip(&proxies) {
            proxy.refuse();
            restart_empty(server);
            // A rival's failed attempt leaves this behind.
            server.cmd(&["SET", "lock:{a}:fence", &(lease.fence() + 1000).to_string(), "EX", "3600"]);
            proxy.pass();
            eventually("it is restored", || server.get(KEY) == owner);
            // The first extension after the restore accepts the larger fence.
            eventually("it counts", || lease.extend(None).is_ok());
        }
        lease.extend(None).unwrap();
        let fence = lease.fence();
        assert!(lease.release().unwrap());
        assert!(holder.lock("a").wait(ms(10_000)).acquire().unwrap().fence() > fence + 1000);
    }
}

#[test]
fn a_server_that_missed_the_grant_gets_the_lock_long_before_the_first_renewal() {
    let servers = Server::several::<3>();
    let late = servers[2].proxy();
    late.refuse();
    let client = connected_client(&[servers[0].url(), servers[1].url(), late.url()]);
    let _leases = [("a", true), ("b", false)]
        .map(|(name, renew)| client.lock(name).ttl(ms(60_000)).renew(renew).acquire().unwrap());
    late.pass();
    ["a", "b"].iter().for_each(|name| wait_until_held_on_all(&servers, name));
}

#[test]
fn a_holder_takes_a_server_back_from_a_waiter() {
    let servers = Server::several::<3>();
    let late = servers[2].proxy();
    late.refuse();
    let lease = connected_client(&[servers[0].url(), servers[1].url(), late.url()]).lock("a").acquire().unwrap();
    let rival = connected_client(&servers.each_ref().map(Server::url));
    let next = std::thread::spawn(move || rival.lock("a").acquire().unwrap().fence());
    eventually("the waiter has the third server", || queue_length(&servers[0], "a") == 1 && servers[2].exists(KEY));
    late.pass();
    eventually("the holder has it", || lease.extend(None).is_ok() && servers[2].get(KEY) == servers[0].get(KEY));
    eventually("it keeps it", || lease.extend(None).is_ok() && servers[2].pttl(KEY) > 10_000);
    servers[0].kill();
    lease.extend(None).unwrap();
    assert!(lease.release().unwrap());
    assert!(next.join().unwrap() > lease.fence());
}

#[test]
fn a_release_does_not_hand_the_lock_back_to_its_own_queue_entry() {
    let server = Server::start();
    let client = connected_client(&[server.url()]);
    let lease = client.lock("a").acquire().unwrap();
    let token = server.get("lock:{a}").unwrap();
    let waiter = std::thread::spawn(move || client.lock("a").acquire().unwrap());
    eventually("it waits", || quorlock_tests::queue_length(&server, "a") == 1);
    // A restore leaves this entry on a server of a quorum that had not granted the lock.
    server.cmd(&["ZADD", "lock:{a}:queue", "1", &token]);
    let mut monitor = server.monitor();
    lease.release().unwrap();
    waiter.join().unwrap().release().unwrap();
    assert!(!format!("{:?}", monitor.commands()).contains(&format!("granted {token}")));
}

#[test]
fn an_extension_that_a_snapshot_lacks_is_restored() {
    let server = Server::start();
    let client = connected_client(&[server.url()]);
    let lease = client.lock("a").ttl(ms(30_000)).renew(false).acquire().unwrap();
    server.cmd(&["SAVE"]);
    lease.extend(Some(ms(600_000))).unwrap();
    server.kill();
    server.start_with_data();
    eventually("the key lasts as long as the lease", || server.pttl("lock:{a}") > 500_000);
    assert!(lease.release().unwrap());
}

#[test]
fn the_current_holder_replaces_one_from_an_older_snapshot() {
    let server = Server::start();
    let client = connected_client(&[server.url()]);
    let (book, pool) = (client.rw_lock("book").unwrap(), client.semaphore("pool", 1).unwrap());
    let diary = client.rw_lock("diary").unwrap();
    let before =
        [client.lock("a").label("old"), book.read(), diary.write(), pool.permit()].map(|lock| lock.acquire().unwrap());
    server.cmd(&["SAVE"]);
    before.iter().for_each(|lease| assert!(lease.release().unwrap()));
    let now = [client.lock("a"), book.write(), diary.read(), pool.permit()].map(|lock| lock.acquire().unwrap());
    server.kill();
    server.start_with_data();
    for lease in &now {
        eventually("the server answers", || !lease.confirm().is_err_and(|it| it.kind() == ErrorKind::Unavailable));
        assert!(lease.held(), "{}", lease.name());
    }
    assert!(!server.exists("lock:{a}:label"));
}

#[test]
fn a_lock_of_another_library_is_never_replaced() {
    let server = Server::start();
    let proxy = server.proxy();
    let client =
        Client::with_options(proxy.url(), ClientOptions { exact_keys: Some(true), ..options_for_ttl(ms(30_000)) })
            .unwrap();
    client.lock("a").acquire().unwrap().release().unwrap();
    server.cmd(&["SAVE"]);
    let lease = client.lock("a").acquire().unwrap();
    proxy.refuse();
    server.kill();
    server.start_with_data();
    server.cmd(&["SET", "a", "theirs", "EX", "60"]);
    proxy.pass();
    assert_eq!(lease.wait_lost(Some(ms(15_000))).unwrap(), Some(LostReason::Taken));
    assert_eq!(server.get("a").as_deref(), Some("theirs"));
}

#[test]
fn permits_are_restored_in_any_order_and_beside_a_new_holder() {
    let server = Server::start();
    let proxies = [0; 3].map(|_| server.proxy());
    let permit = |url| connected_client(&[url]).semaphore("pool", 4).unwrap().permit().acquire().unwrap();
    let permits = proxies.each_ref().map(|proxy| permit(proxy.url()));
    proxies.iter().for_each(|proxy| proxy.refuse());
    restart_empty(&server);
    let held = || server.cmd(&["ZCARD", "lock:{pool}:semaphore"]).as_i64().unwrap();
    for (proxy, count) in [(&proxies[2], 1), (&proxies[1], 2)] {
        proxy.pass();
        eventually("it is restored", || held() == count);
    }
    let _new = permit(server.url());
    proxies[0].pass();
    eventually("the oldest is restored", || held() == 4);
    permits.iter().for_each(|permit| permit.confirm().unwrap());
}

#[test]
fn a_permit_that_was_broken_is_not_restored() {
    let server = Server::start();
    let proxy = server.proxy();
    let permit =
        connected_client(&[proxy.url()]).semaphore("pool", 4).unwrap().permit().ttl(ms(60_000)).acquire().unwrap();
    connected_client(&[server.url()]).break_lock("pool").unwrap();
    server.cmd(&["SAVE"]);
    server.kill();
    server.start_with_data();
    assert_eq!(permit.wait_lost(Some(ms(15_000))).unwrap(), Some(LostReason::Taken));
}

/// A primary of a cluster rejects commands for 2 s after its start, which is as long as the grace period.
#[test]
fn the_grace_period_begins_when_the_server_accepts_writes() {
    let cluster = Cluster::start(1, 0, &[]);
    let (holder, rival) = (connected_client(&[cluster.url()]), connected_client(&[cluster.url()]));
    let lease = holder.lock("a").ttl(ms(60_000)).renew(false).acquire().unwrap();
    let owner = cluster.owner("a").get(KEY);
    let node = cluster.owner("a");
    restart_empty(node);
    eventually("it is restored", || {
        assert!(!matches!(rival.lock("a").try_acquire(), Ok(Some(_))), "the rival came first");
        node.try_cmd(&["KEYS", KEY]).is_ok() && !node.keys(KEY).is_empty()
    });
    assert!(node.get(KEY) == owner && lease.held());
}
