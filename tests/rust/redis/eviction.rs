//! Real servers with a memory limit and an eviction policy. `tests/sim/cases/eviction.rs` has the times.

use super::support::assert_refused_immediately;
use crate::support::{HANG_LIMIT, client};
use quorlock::blocking::Client;
use quorlock::bridge::{PlainLock, block_on};
use quorlock::{ClientOptions, ErrorKind, LockOptions, Rate};
use quorlock_tests::{Server, eventually, ms};

fn limited(policy: &str) -> Server {
    Server::with_args(&["--maxmemory", "100mb", "--maxmemory-policy", policy])
}

mod every_version {
    use super::*;

    #[test]
    fn each_policy_that_evicts_keys_in_use_is_refused() {
        let server = limited("noeviction");
        for policy in ["allkeys-lfu", "volatile-lfu", "allkeys-random", "volatile-random", "volatile-ttl"] {
            server.cmd(&["CONFIG", "SET", "maxmemory-policy", policy]);
            assert_refused_immediately(server.url(), &format!("maxmemory-policy {policy} evicts held locks"));
            assert!(!server.exists("lock:{a}"));
        }
        let running = client(server.url());
        assert_eq!(running.lock("a").try_acquire().unwrap_err().kind(), ErrorKind::Refused);
        let settings = [("maxmemory", "0"), ("maxmemory-policy", "allkeys-lru"), ("maxmemory", "100mb")];
        for (setting, value) in settings.into_iter().chain([("maxmemory-policy", "volatile-lru")]) {
            server.cmd(&["CONFIG", "SET", setting, value]);
            for client in [&running, &client(server.url())] {
                assert!(client.lock("a").wait(HANG_LIMIT).acquire().unwrap().release().unwrap());
            }
        }
    }

    fn idle_seconds(server: &Server, key: &str) -> i64 {
        server.cmd(&["OBJECT", "IDLETIME", key]).as_i64().unwrap()
    }

    #[test]
    fn held_locks_stay_recently_used_while_the_server_saves() {
        let server = limited("allkeys-lru");
        let holder = client(server.url());
        let options =
            LockOptions { ttl: Some(ms(600_000)), renew: Some(false), label: Some("me".into()), ..Default::default() };
        let lease = holder.lock_with("a", options).unwrap().acquire().unwrap();
        let permit = holder.semaphore("a", 3).unwrap().permit().ttl(ms(600_000)).renew(false).acquire().unwrap();
        let keys = ["lock:{a}", "lock:{a}:fence", "lock:{a}:label", "lock:{a}:semaphore", "lock:client:grace"];
        server.cmd(&["CONFIG", "SET", "rdb-key-save-delay", "60000000"]);
        server.cmd(&["BGSAVE"]);
        let content = || keys.map(|key| server.cmd(&["DUMP", key]));
        let (before, ttls) = (content(), keys.map(|key| server.pttl(key)));
        eventually("no read marks the keys as used", || keys.iter().all(|key| idle_seconds(&server, key) >= 3));

        server.cmd(&["SET", "page", &"x".repeat(30 << 20)]);
        eventually("they are new", || keys.iter().all(|key| idle_seconds(&server, key) < 3));
        assert_eq!(content(), before);
        for (key, ttl) in keys.iter().zip(ttls) {
            assert!((ttl - 120_000..ttl).contains(&server.pttl(key)), "{key}");
        }
        assert!(lease.release().unwrap() && permit.release().unwrap());
        // This also ends the child process.
        drop(server.try_cmd(&["SHUTDOWN", "NOSAVE"]));
    }

    #[test]
    fn a_full_cache_refuses_a_job_and_a_counter_that_it_would_forget() {
        let server = Server::with_args(&["--maxmemory", "6mb", "--maxmemory-policy", "allkeys-lru"]);
        for page in 0..300 {
            server.cmd(&["SET", &format!("page {page}"), &"x".repeat(50_000)]);
        }
        let client = client(server.url());
        let job = client.run_once("invoice", ms(86_400_000), Default::default()).unwrap();
        let job_error = job.run(|_| -> quorlock::Result<_> { panic!("the job has started") }).unwrap_err();
        let counter_error = client.atomic().decrement_from("seats", 1, 0, 5, None).unwrap_err();
        for error in [job_error, counter_error] {
            assert!(error.kind() == ErrorKind::Refused && error.to_string().contains("full cache"), "{error}");
        }
        server.cmd(&["CONFIG", "SET", "maxmemory", "100mb"]);
        eventually("more memory is a remedy", || client.atomic().decrement_from("seats", 1, 0, 5, None).is_ok());
        assert_eq!(server.get("seats").as_deref(), Some("4"));
    }

    /// Fills the server with keys that cannot be evicted, so that all others are, and empties it again.
    fn backlog(server: &Server) {
        server.cmd(&["CONFIG", "SET", "maxmemory", "1"]);
        eventually("everything is evicted", || server.keys("*").is_empty());
        server.cmd(&["CONFIG", "SET", "maxmemory", "100mb"]);
    }

    #[test]
    fn a_full_cache_gives_no_lock_a_second_holder() {
        let server = limited("volatile-lru");
        let (holder, running) = (client(server.url()), client(server.url()));
        assert!(running.lock("warm").acquire().unwrap().release().unwrap());
        // Only the holder's own check can find the loss before its first renewal.
        let leases = ["a", "b", "c"].map(|name| holder.lock(name).ttl(ms(3_600_000)).acquire().unwrap());
        backlog(&server);
        for (rival, lease) in [running, client(server.url())].iter().zip(&leases) {
            let second = rival.lock(lease.name()).try_acquire().unwrap();
            assert!(second.is_none() || !lease.held(), "two holders");
        }
        eventually("the holder has restored its lock, or knows that it is lost", || {
            server.exists("lock:{c}") || !leases[2].held()
        });
    }
}

#[test]
fn only_locks_are_refused_and_only_with_the_restart_guard() {
    let server = limited("allkeys-lfu");
    let guarded = client(server.url());
    assert_eq!(guarded.semaphore("a", 2).unwrap().permit().acquire().unwrap_err().kind(), ErrorKind::Refused);
    assert!(guarded.atomic().compare_and_set("value", None, Some(b"1"), None).unwrap());
    let rate = Rate { limit: 1, per: ms(60_000), ..Rate::default() };
    assert!(guarded.rate_limit("a", rate).unwrap().take(1).unwrap().allowed);
    assert!(!guarded.inspect("a").unwrap().held);

    let with = |options| Client::with_options(server.url(), options).unwrap();
    let exact = with(ClientOptions { exact_keys: Some(true), ..Default::default() });
    let drop_in = PlainLock::new(exact.as_ref(), vec!["job"], None, ms(100)).unwrap();
    assert!(block_on(drop_in.acquire(None, Some(ms(30_000)))).is_err_and(|error| error.kind() == ErrorKind::Refused));
    assert!(block_on(drop_in.lease(ms(30_000))).is_err_and(|error| error.kind() == ErrorKind::Refused));

    let unguarded = with(ClientOptions { restart_guard: Some(false), ..Default::default() });
    assert!(unguarded.lock("a").acquire().unwrap().release().unwrap());
}
