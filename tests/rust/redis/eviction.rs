//! Real servers with a memory limit and an eviction policy. `tests/sim/cases/eviction.rs` has the times.

use super::support::assert_refused_immediately;
use crate::support::{HANG_LIMIT, client};
use quorlock::blocking::Client;
use quorlock::bridge::{PlainLock, block_on};
use quorlock::{ClientOptions, ErrorKind, Rate};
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
            eventually("the first grant is undone", || !server.exists("lock:{a}"));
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
fn only_leases_are_refused_and_only_with_the_restart_guard() {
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
    drop(block_on(drop_in.acquire(None, Some(ms(30_000)))).unwrap());
    drop(block_on(drop_in.lease(ms(30_000))).unwrap());

    let unguarded = with(ClientOptions { restart_guard: Some(false), ..Default::default() });
    assert!(unguarded.lock("a").acquire().unwrap().release().unwrap());
}
