//! A released lock that returns from a replica or a snapshot is released again.

use quorlock::ClientOptions;
use quorlock::blocking::Client;
use quorlock_tests::{
    Cluster, Sentinels, Server, as_lock_user, eventually, leftover_keys, ms, queue_length, wait_until_held_on_all,
};

/// No lock expires during a test, and no renewal reveals a failover.
fn client(urls: &[String]) -> Client {
    let options = ClientOptions { ttl: Some(ms(60_000)), wait: Some(ms(20_000).into()), ..Default::default() };
    Client::with_options(urls, options).unwrap()
}

fn restart_from_snapshot(server: &Server) {
    server.kill();
    server.start_with_data();
}

#[test]
fn a_snapshot_brings_back_no_released_lock_of_any_kind() {
    let server = Server::start();
    let add_user = || server.add_lock_user(&["+zrangebyscore", "+hset", "+hget", "+hdel"]);
    add_user();
    let holder = client(&[as_lock_user(&server.url())]);
    let exact = ClientOptions { exact_keys: Some(true), ..Default::default() };
    let exact = Client::with_options(server.url(), exact).unwrap();
    let released = [
        holder.lock("labelled").label("label").acquire().unwrap(),
        holder.semaphore("permits", 2).unwrap().permit().acquire().unwrap(),
        holder.rw_lock("shared").unwrap().read().acquire().unwrap(),
        exact.lock("exact").acquire().unwrap(),
    ];
    let (dropped, kept) = (holder.lock("dropped").acquire().unwrap(), holder.lock("kept").acquire().unwrap());
    server.cmd(&["SAVE"]);
    released.iter().for_each(|lease| assert!(lease.release().unwrap()));
    drop(dropped);
    // A busy client releases many other locks before it notices the restart.
    (0..500).for_each(|_| assert!(holder.lock("busy").acquire().unwrap().release().unwrap()));
    restart_from_snapshot(&server);
    add_user();
    let keys = ["lock:{labelled}", "lock:{permits}:semaphore", "lock:{shared}:rw", "exact", "lock:{dropped}"];
    eventually("all are free", || keys.iter().all(|key| !server.exists(key)));
    kept.confirm().unwrap();
}

#[test]
fn a_snapshot_on_one_server_of_a_quorum_brings_back_no_released_lock() {
    let servers = Server::several::<3>();
    let holder = client(&servers.each_ref().map(Server::url));
    let lease = holder.lock("a").acquire().unwrap();
    wait_until_held_on_all(&servers, "a");
    servers[0].cmd(&["SAVE"]);
    // On a loaded machine this may time out, and is then completed in the background.
    let _ = lease.release();
    eventually("it is released", || leftover_keys(&servers[0]).is_empty());
    restart_from_snapshot(&servers[0]);
    eventually("it is released again", || leftover_keys(&servers[0]).is_empty());
}

#[test]
fn a_later_holder_restores_its_lock_before_a_repeated_release_wakes_a_waiter() {
    let server = Server::start();
    let slow = server.proxy();
    let (first, second, waiter) = (client(&[server.url()]), client(&[slow.url()]), client(&[server.url()]));
    let released = first.lock("a").acquire().unwrap();
    std::thread::scope(|threads| {
        let held = threads.spawn(|| second.lock("a").acquire().unwrap());
        eventually("the second client waits", || queue_length(&server, "a") == 1);
        let waited = threads.spawn(|| waiter.lock("a").acquire().unwrap());
        eventually("the third client waits", || queue_length(&server, "a") == 2);
        server.cmd(&["SAVE"]);
        assert!(released.release().unwrap());
        let held = held.join().unwrap();
        held.extend(None).unwrap();
        let owner = server.get("lock:{a}");
        // The holder is the last to notice the restart.
        slow.delay(ms(50));
        restart_from_snapshot(&server);
        let mut monitor = server.monitor();
        eventually("the lock is restored", || server.get("lock:{a}") == owner);
        // With default options, a release has five keys and the token.
        let is_release = |args: &[String]| args.len() == 9 && args[0].starts_with("EVAL") && args[2] == "5";
        eventually("the release is repeated", || monitor.commands().iter().any(|seen| is_release(&seen.args)));
        held.confirm().unwrap();
        assert!(!waited.is_finished());
        held.release().unwrap();
    });
}

#[test]
fn a_snapshot_from_before_an_adoption_leaves_no_lock() {
    let server = Server::start();
    let [exporter, adopter] = [(); 2].map(|()| client(&[server.url()]));
    let exports = ["released", "held"].map(|name| exporter.lock(name).acquire().unwrap().export().unwrap());
    server.cmd(&["SAVE"]);
    let [released, held] = exports.map(|export| adopter.adopt(&export).unwrap());
    assert!(released.release().unwrap());
    restart_from_snapshot(&server);
    eventually("the adopter is notified", || !held.held());
    assert!(held.release().is_err());
    eventually("both are free", || leftover_keys(&server).is_empty());
}

mod slow {
    use super::*;

    #[test]
    fn a_failover_by_sentinels_leaves_no_released_lock() {
        let old = Server::start();
        let new = old.replica();
        let sentinels = Sentinels::watch(&old, 3, &[]);
        let holder = client(&[sentinels.url()]);
        let lease = holder.lock("a").acquire().unwrap();
        eventually("the replica has the lock", || new.exists("lock:{a}"));
        // The replica misses the release, as it does between its promotion and the sentinels' announcement.
        new.cmd(&["CONFIG", "SET", "masterauth", "wrong"]);
        old.cmd(&["CLIENT", "KILL", "TYPE", "replica"]);
        assert!(lease.release().unwrap());
        assert!(new.exists("lock:{a}"));
        sentinels.failover();
        assert!(client(&[sentinels.url()]).lock("a").acquire().unwrap().held());
    }

    #[test]
    fn a_failover_in_a_cluster_leaves_no_released_lock() {
        let cluster = Cluster::start(2, 1, &[]);
        let (holder, new) = (client(&[cluster.url()]), cluster.replica("{x}"));
        let lease = holder.lock("{x}").acquire().unwrap();
        eventually("the replica has the lock", || !new.keys("lock:{x}").is_empty());
        cluster.cut_replica("{x}");
        assert!(lease.release().unwrap());
        assert!(!new.keys("lock:{x}").is_empty());
        new.cmd(&["CLUSTER", "FAILOVER", "TAKEOVER"]);
        eventually("it is the primary", || cluster.owner("{x}").address() == new.address());
        assert!(client(&[new.url()]).lock("{x}").acquire().unwrap().held());
    }
}
