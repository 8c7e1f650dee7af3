//! An idle client follows an address that moves to another primary.

use crate::support::client_with_long_timeout;
use quorlock::atomic::TransactionOptions;
use quorlock::blocking::Client;
use quorlock::log::Level;
use quorlock::{ClientOptions, Error};
use quorlock_tests::{Cluster, Monitor, Proxy, Sentinels, Server, as_lock_user, events, eventually, ms, queue_length};
use std::time::{Duration, Instant};

/// The time in which the manual says that a move is followed.
const LIMIT: Duration = ms(30_000);
const GRACE_PERIOD: Duration = ms(2000);
const MOVED: &str = "the address now leads to another primary: moving to it";

/// No renewal happens during a test.
fn client(url: &str) -> Client {
    let client = Client::with_options(url, ClientOptions { ttl: Some(ms(600_000)), ..Default::default() }).unwrap();
    client.lock("warm").wait(ms(10_000)).acquire().unwrap().release().unwrap();
    client
}

fn within_limit(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < LIMIT, "not within {LIMIT:?}: {what}");
        std::thread::sleep(ms(50));
    }
}

fn warnings(name: &Proxy) -> Vec<String> {
    warnings_about(&name.address().to_string())
}

fn warnings_about(server: &str) -> Vec<String> {
    let logged = events("server", server).into_iter();
    logged.filter(|event| event.level == Level::Warn).map(|event| event.message).collect()
}

/// Returns an address that leads to `server` for now.
fn name_of(server: &Server) -> Proxy {
    let name = server.proxy();
    warnings(&name);
    name
}

/// Returns a primary that has taken over from `old`, which keeps running.
fn successor(old: &Server) -> Server {
    let new = old.replica();
    new.cmd(&["REPLICAOF", "NO", "ONE"]);
    new
}

/// Returns a client of the sentinels behind `names`, and the server's name in its log.
fn sentinel_client(names: &[Proxy]) -> (Client, String) {
    let hosts: Vec<_> = names.iter().map(|name| name.address().to_string()).collect();
    (client(&format!("redis+sentinel://{}/mymaster", hosts.join(","))), format!("mymaster ({})", hosts.join(", ")))
}

fn moves(server: &str) -> usize {
    warnings_about(server).iter().filter(|warning| *warning == MOVED).count()
}

fn has_seen(monitor: &mut Monitor, words: &[&str]) -> bool {
    monitor.commands().iter().any(|seen| seen.args == words)
}

/// Waits until a client has found that this server accepts writes, and then for the grace period.
fn await_grace_period(monitor: &mut Monitor) {
    within_limit("the client has moved", || has_seen(monitor, &["DEL", "lock:boot:probe"]));
    std::thread::sleep(GRACE_PERIOD + ms(1000));
}

#[test]
fn two_servers_of_a_quorum_can_swap_their_addresses() {
    let servers = Server::several::<3>();
    let names = servers.each_ref().map(Server::proxy);
    let client = client_with_long_timeout(names.iter().map(Proxy::url).collect::<Vec<_>>());
    let lease = client.lock("a").wait(ms(30_000)).acquire().unwrap();
    eventually("all servers have the lock", || servers.iter().all(|server| server.exists("lock:{a}")));
    names[0].route_to(&servers[1]);
    names[1].route_to(&servers[0]);
    names[..2].iter().for_each(Proxy::cut);
    assert!(client.lock("b").wait(ms(30_000)).acquire().unwrap().release().unwrap());
    assert!(lease.release().unwrap());
}

mod slow {
    use super::*;

    #[test]
    fn a_former_primary_that_has_restarted_is_followed_only_after_a_minute() {
        let current = Server::start();
        let former = current.replica();
        // With the snapshot, it loads the current primary's replication ID, and looks as if it had been promoted.
        former.cmd(&["SAVE"]);
        former.kill();
        former.start_with_data();
        let name = name_of(&current);
        let holder = client(&name.url());
        let _lease = holder.lock("a").acquire().unwrap();
        let began = Instant::now();
        name.route_to(&former);
        within_limit("the client has checked", || !warnings(&name).is_empty());
        assert!(warnings(&name)[0].starts_with("the address leads to a server that has just started"));
        while !former.exists("lock:{a}") {
            assert!(began.elapsed() < ms(60_000) + LIMIT, "the client has not moved");
            std::thread::sleep(ms(50));
        }
        assert!(began.elapsed() >= ms(60_000), "{:?}", began.elapsed());
    }

    #[test]
    fn a_holder_moves_and_restores_its_lock_while_the_old_primary_keeps_running() {
        let old = Server::start();
        let new = old.replica();
        [&old, &new].iter().for_each(|server| server.add_lock_user(&[]));
        let name = name_of(&old);
        let holder = client(&as_lock_user(&name.url()));
        new.cmd(&["REPLICAOF", "NO", "ONE"]);
        name.route_to(&new);
        let [kept, taken] = ["kept", "taken"].map(|name| holder.lock(name).acquire().unwrap());
        let _rival = client(&new.url()).lock("taken").acquire().unwrap();

        within_limit("the lock is restored", || new.exists("lock:{kept}"));
        assert_eq!(new.get("lock:{kept}"), old.get("lock:{kept}"));
        eventually("the overtaken holder is notified", || !taken.held());
        assert!(kept.held());
        assert_eq!(warnings(&name), ["a replica is not responding: continuing without it", MOVED]);
        eventually("nothing is connected to the old primary", || old.clients().is_empty());
    }

    #[test]
    fn holders_and_waiters_move_to_another_cluster_while_the_old_one_keeps_running() {
        let [old, new] = [(); 2].map(|()| Cluster::start(2, 0, &[]));
        let name = name_of(&old.0[0]);
        let (holder, waiter) = (client(&name.url()), client(&name.url()));
        // One for each shard.
        let names = ["a", "b"];
        assert_ne!(new.owner("a").address(), new.owner("b").address());
        let [first, second] = names.map(|name| holder.lock(name).acquire().unwrap());
        // The waiter may move before the holder, so it waits for a lock that is taken in both clusters.
        let _blocker = client(&old.url()).lock("c").acquire().unwrap();
        let blocker = client(&new.url()).lock("c").acquire().unwrap();
        std::thread::scope(|threads| {
            let waited = threads.spawn(|| waiter.lock("c").wait(ms(60_000)).acquire().unwrap());
            eventually("it waits", || queue_length(old.owner("c"), "c") == 1);
            name.route_to(&new.0[0]);
            within_limit("the locks are restored, and the waiter has moved", || {
                names.iter().all(|name| new.owner(name).exists(&format!("lock:{{{name}}}")))
                    && queue_length(new.owner("c"), "c") == 1
            });
            assert!(blocker.release().unwrap());
            assert!(waited.join().unwrap().fence() > blocker.fence());
        });
        assert!(first.release().unwrap() && second.release().unwrap());
        assert_eq!(warnings(&name), [MOVED, MOVED]);
    }

    #[test]
    fn holders_move_to_other_sentinels_while_the_old_ones_keep_running() {
        let [old, new] = Server::several::<2>();
        let [old_set, new_set] = [&old, &new].map(|primary| Sentinels::watch(primary, 3, &[]));
        // One client has all sentinels in its URL. The other has one, and learns the rest.
        let all: Vec<_> = old_set.0.iter().map(name_of).collect();
        let one = [name_of(&old_set.0[0])];
        let [(first, first_server), (second, second_server)] = [&all[..], &one[..]].map(sentinel_client);
        let leases = [first.lock("a").acquire().unwrap(), second.lock("b").acquire().unwrap()];
        for names in [&all[..], &one[..]] {
            names.iter().zip(&new_set.0).for_each(|(name, sentinel)| name.route_to(sentinel));
        }

        within_limit("the locks are restored", || new.exists("lock:{a}") && new.exists("lock:{b}"));
        for key in ["lock:{a}", "lock:{b}"] {
            assert_eq!(new.get(key), old.get(key));
        }
        assert_eq!([moves(&first_server), moves(&second_server)], [1, 1]);
        assert!(leases.iter().all(|lease| lease.release().unwrap()));
        assert!(!new.exists("lock:{a}") && !new.exists("lock:{b}"));
    }

    #[test]
    fn a_client_moves_to_other_sentinels_while_the_old_ones_report_a_stopped_primary() {
        let [old, new] = Server::several::<2>();
        let [old_set, new_set] = [&old, &new].map(|primary| Sentinels::watch(primary, 3, &[]));
        let name = [name_of(&old_set.0[0])];
        let (_idle, server) = sentinel_client(&name);
        let is_polled = |sentinel: &Server| sentinel.cmd(&["CLIENT", "LIST"]).to_string().contains("cmd=sentinel");
        eventually("it has learned the others", || old_set.0[1..].iter().all(is_polled));
        old.kill();
        name[0].route_to(&new_set.0[0]);
        within_limit("the client has moved", || !new.keys("lock:client:[0-9a-f]*").is_empty());
        assert_eq!(moves(&server), 1);
    }

    #[test]
    fn a_stray_sentinel_does_not_make_a_client_move() {
        let [primary, former, other, last] = Server::several::<4>();
        let sentinels = Sentinels::watch(&primary, 3, &[]);
        let name = [name_of(&sentinels.0[0])];
        let (holder, server) = sentinel_client(&name);
        let lease = holder.lock("a").acquire().unwrap();
        // Each of these reports a writable primary of its own. One has a known ID, and the other a new one.
        let (stale, replaced) = (&sentinels.0[2], Sentinels::watch(&other, 1, &[]));
        stale.cmd(&["SENTINEL", "REMOVE", "mymaster"]);
        stale.cmd(&["SENTINEL", "MONITOR", "mymaster", "127.0.0.1", &former.address().port().to_string(), "2"]);
        // The third check reaches `last`, which rejects it. If the first two had counted, they would have logged several primaries.
        let errors = || last.cmd(&["INFO", "errorstats"]);
        let before = errors();
        name[0].balance(&[stale, &replaced.0[0], &last]);
        within_limit("the client has checked three times", || errors() != before);
        assert!(!warnings_about(&server).iter().any(|warning| warning.starts_with("the address")));
        lease.confirm().unwrap();
        assert!(former.keys("lock:*").is_empty() && other.keys("lock:*").is_empty());
    }

    #[test]
    fn a_connection_that_was_in_a_transaction_during_the_move_is_not_used_again() {
        let old = Server::start();
        let (new, name) = (successor(&old), name_of(&old));
        let atomic = client(&name.url()).atomic();
        let write = |key: &str, before: &dyn Fn()| {
            atomic.transaction([key], TransactionOptions::default(), |tx| {
                tx.get(key)?;
                before();
                tx.queue(&[b"SET", key.as_bytes(), b"1"])?;
                Ok::<_, Error>(())
            })
        };
        let _ = write("during", &|| {
            name.route_to(&new);
            within_limit("the client has moved", || !new.keys("lock:client:[0-9a-f]*").is_empty());
        });
        write("after", &|| ()).unwrap();
        assert!(new.exists("after") && !old.exists("after"));
    }

    #[test]
    fn a_balancer_does_not_make_a_client_move() {
        let first = Server::start();
        let second = successor(&first);
        let replica = first.replica();
        let name = name_of(&first);
        let holder = client(&name.url());
        let lease = holder.lock("a").acquire().unwrap();
        name.balance(&[&replica, &second, &second, &second, &first]);
        within_limit("the client has checked", || !warnings(&name).is_empty());
        assert!(matches!(&warnings(&name)[..], [only] if only.starts_with("the address leads to several primaries")));
        lease.confirm().unwrap();
        assert!(second.keys("lock:*").is_empty());
    }

    #[test]
    fn a_rejected_check_is_logged_and_leaves_the_connection_alone() {
        let server = Server::start();
        server.add_lock_user(&[]);
        let name = name_of(&server);
        let holder = client(&as_lock_user(&name.url()));
        server.cmd(&["ACL", "SETUSER", "locks", "resetpass", ">rotated"]);
        within_limit("the client has checked", || !warnings(&name).is_empty());
        assert!(warnings(&name)[0].starts_with("cannot check whether the address has moved"));
        assert!(holder.lock("a").try_acquire().unwrap().is_some());
    }

    #[test]
    fn the_first_call_of_an_idle_client_succeeds_after_its_primary_has_become_a_replica() {
        let [old, new] = Server::several::<2>();
        let (name, mut monitor) = (name_of(&old), new.monitor());
        let idle = client(&name.url());
        old.cmd(&["REPLICAOF", "127.0.0.1", &new.address().port().to_string()]);
        name.route_to(&new);
        await_grace_period(&mut monitor);
        assert!(idle.lock("a").try_acquire().unwrap().is_some());
    }

    #[test]
    fn the_first_call_of_an_idle_client_succeeds_after_a_failover_in_a_cluster() {
        let cluster = Cluster::start(1, 1, &[]);
        let (idle, mut monitor) = (client(&cluster.url()), cluster.replica("{x}").monitor());
        idle.ping(ms(10_000)).unwrap();
        // The refreshes that follow the first one are over.
        let mut old = cluster.owner("{x}").monitor();
        eventually("it reads the table while idle", || has_seen(&mut old, &["CLUSTER", "SLOTS"]));
        cluster.failover("{x}");
        await_grace_period(&mut monitor);
        assert!(idle.lock("{x}").try_acquire().unwrap().is_some());
    }

    #[test]
    fn a_client_leaves_a_cluster_for_a_plain_server() {
        let (old, new) = (Cluster::start(1, 0, &[]), Server::start());
        let name = name_of(&old.0[0]);
        let holder = client(&name.url());
        let _lease = holder.lock("a").acquire().unwrap();
        name.route_to(&new);
        within_limit("the lock is restored", || new.exists("lock:{a}"));
    }

    #[test]
    fn a_user_that_may_not_read_the_slots_moves_to_another_cluster() {
        let [old, new] = [(); 2].map(|()| Cluster::start(1, 0, &[]));
        [&old, &new].iter().for_each(|cluster| cluster.0[0].add_lock_user(&[]));
        let name = name_of(&old.0[0]);
        let holder = client(&as_lock_user(&name.url()));
        let _lease = holder.lock("a").acquire().unwrap();
        name.route_to(&new.0[0]);
        within_limit("the lock is restored", || new.0[0].exists("lock:{a}"));
    }

    #[test]
    fn a_client_moves_in_time_to_a_primary_among_replicas() {
        let old = Server::start();
        let new = successor(&old);
        let replica = new.replica();
        let name = name_of(&old);
        let _idle = client(&name.url());
        name.balance(&[&replica, &replica, &replica, &new]);
        within_limit("the client has moved", || warnings(&name).iter().any(|warning| warning == MOVED));
    }
}
