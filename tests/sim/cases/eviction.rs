//! Servers that evict keys: policies that evict keys in use are refused, and holders keep their locks among the most recently used.

use crate::support::*;
use quorlock::ErrorKind::Refused;
use quorlock::{LockOptions, LostReason};
use quorlock_sim::case::*;

fn set_policy(policy: &'static str, evicted_keys: u64) {
    servers().for_each(|server| server.report_eviction(policy, evicted_keys));
}

/// Evicts keys twice a second for this many seconds.
async fn keep_evicting(seconds: u64) {
    for count in 1..=2 * seconds {
        set_policy("volatile-lru", count);
        advance(ms(500)).await;
    }
}

#[test]
fn a_policy_that_evicts_keys_in_use_is_refused_until_it_is_corrected() {
    cases(TOPOLOGIES, async || {
        set_policy("allkeys-lfu", 0);
        let client = unconnected_client(|it| it);
        for _ in 0..2 {
            assert_fails(Refused, takes(0..=40, client.spawn(client.lock("a").acquire())).await);
            advance(ms(20)).await;
            assert_eq!(lock_keys(), [""; 0]);
        }
        let both = client.lock_all(["{a}1", "{a}2"], LockOptions::default()).unwrap();
        assert_fails(Refused, client.spawn(both.acquire()).await);
        set_policy("allkeys-lru", 0);
        release(&client.spawn(client.lock("a").acquire()).await.unwrap()).await;
    });
}

#[test]
fn a_first_acquire_waits_for_info_and_is_refused() {
    cases(TOPOLOGIES, async || {
        // The server has the script, so an acquire that did not wait would run.
        release(&client().await.lock("a").acquire().await.unwrap()).await;
        set_policy("allkeys-lfu", 0);
        let client = unconnected_client(|it| it);
        assert_fails(Refused, client.spawn(client.lock("a").acquire()).await);
        advance(ms(20)).await;
        assert_eq!(lock_keys(), [""; 0]);
    });
}

#[test]
fn a_quorum_does_without_one_refused_server() {
    case(Quorum(3), async || {
        server(0).report_eviction("volatile-ttl", 0);
        let client = unconnected_client(|it| it);
        release(&client.spawn(client.lock("a").acquire()).await.unwrap()).await;
    });
}

#[test]
fn a_holder_checks_its_lock_every_second_only_while_the_server_evicts() {
    case(Single, async || {
        set_policy("volatile-lru", 0);
        let client = client().await;
        let lease = client.lock("a").ttl(secs(600)).acquire().await.unwrap();
        let start = now();
        advance(secs(10)).await;
        assert_eq!(scripts_after(server(0), start), [""; 0]);
        keep_evicting(10).await;
        let checks = scripts_after(server(0), start).len();
        assert!((9..=10).contains(&checks), "{checks} checks");

        release(&lease).await;
        let requests = server(0).commands().len();
        keep_evicting(10).await;
        assert_eq!(server(0).commands().len(), requests, "a client without leases sends nothing");
    });
}

#[test]
fn a_holder_uses_its_lock_while_the_cache_fills_up() {
    case(Single, async || {
        set_policy("allkeys-lru", 0);
        let client = client().await;
        let _lease = client.lock("a").ttl(secs(600)).acquire().await.unwrap();
        let start = now();
        for (percent, checks) in [(9, 0), (45, 1), (49, 1), (95, 2)] {
            server(0).report_memory(percent);
            advance(secs(3)).await;
            assert_eq!(scripts_after(server(0), start).len(), checks, "checks at {percent}%");
        }
    });
}

#[test]
fn a_holder_learns_of_an_evicted_lock_within_a_second() {
    cases(ONE_AND_THREE, async || {
        set_policy("volatile-lru", 0);
        let client = client().await;
        let lease = client.lock("a").ttl(secs(600)).acquire().await.unwrap();
        advance(secs(10)).await;
        servers().for_each(|server| server.delete("lock:{a}"));
        set_policy("volatile-lru", 1);
        assert_eq!(takes(0..=1_010, lease.lost()).await, LostReason::Taken);
    });
}

mod slow {
    use super::*;

    #[test]
    fn a_holder_of_many_locks_sends_at_most_1000_checks_a_second() {
        case(Single, async || {
            set_policy("volatile-lru", 0);
            let client = client().await;
            let acquire = |number: u32| client.lock(number.to_string()).ttl(secs(600)).acquire();
            let mut leases = Vec::new();
            for number in 0..2_000 {
                leases.push(acquire(number).await.unwrap());
            }
            let start = now();
            keep_evicting(6).await;
            let checks = scripts_after(server(0), start).len();
            assert!((4_000..=6_000).contains(&checks), "{checks} checks");
        });
    }
}
