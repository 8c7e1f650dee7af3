//! Servers that evict keys: policies that evict keys in use are refused, and holders keep their locks among the most recently used.

use crate::support::*;
use quorlock::ErrorKind::Refused;
use quorlock::{LockOptions, LostReason, RunOnceOptions};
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
fn an_unknown_policy_is_refused() {
    for policy in ["volatile-lrm", "optimistic-volatile"] {
        case(Single, async || {
            set_policy(policy, 0);
            let error = client().await.lock("a").acquire().await.expect_err("the policy is accepted");
            assert_eq!(error.kind(), Refused);
        });
    }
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

#[test]
fn the_checks_of_many_locks_are_spread() {
    case(Single, async || {
        set_policy("volatile-lru", 0);
        let client = client().await;
        let mut leases = Vec::new();
        for number in 0..200 {
            leases.push(client.lock(number.to_string()).ttl(secs(600)).renew(false).acquire().await.unwrap());
        }
        set_policy("volatile-lru", 1);
        let checks = server(0).watch("check", secs(2)).await;
        assert_eq!(checks.len(), 200);
        assert!(checks.iter().zip(&checks[100..]).all(|(earlier, later)| later - earlier >= 90), "a burst: {checks:?}");
    });
}

#[test]
fn keys_are_created_again_only_while_the_server_saves_and_evicts() {
    case(Single, async || {
        set_policy("volatile-lru", 0);
        let client = client().await;
        let lease = client.lock("a").ttl(secs(600)).renew(false).acquire().await.unwrap();
        let recreations = |start| scripts_after(server(0), start).iter().filter(|name| *name == "recreate").count();
        let start = now();
        keep_evicting(3).await;
        advance(secs(2)).await;
        server(0).report_saving(true);
        advance(secs(3)).await;
        assert_eq!(recreations(start), 0);
        let expiry = ms(now()) + server(0).ttl("lock:{a}");
        set_policy("volatile-lru", 99);
        advance(secs(3)).await;
        assert_eq!(recreations(start), 2, "the lock and the record are not created again");
        assert_eq!(ms(now()) + server(0).ttl("lock:{a}"), expiry);
        release(&lease).await;
    });
}

/// Makes the servers keep unused keys for about 100 s.
fn fill_cache(policy: &'static str) {
    set_policy(policy, 100_000);
    servers().for_each(|server| server.report_memory(99));
}

#[test]
fn a_full_cache_refuses_a_job_that_it_would_forget() {
    cases(ONE_AND_THREE, async || {
        fill_cache("volatile-lru");
        let client = client().await;
        advance(secs(3)).await;
        let job = |name, keep| client.run_once(name, secs(keep), RunOnceOptions::default()).unwrap();
        let error = job("a", 3600).begin().await.expect_err("the job has started");
        assert!(
            error.kind() == Refused && error.to_string().contains("about 100 s, but this one must be kept for 3600 s"),
            "{error}"
        );
        assert_eq!(lock_keys(), [""; 0]);
        job("b", 90).begin().await.unwrap();

        let every = |name, period| client.scheduled(name).every(secs(period)).build().unwrap();
        assert_fails(Refused, every("c", 3600).begin().await);
        every("d", 60).begin().await.unwrap();

        let unguarded = client_with(|it| it.restart_guard(false)).await;
        unguarded.run_once("a", secs(3600), RunOnceOptions::default()).unwrap().begin().await.unwrap();
    });
}

#[test]
fn a_full_cache_creates_no_counter_that_it_would_forget() {
    case(Single, async || {
        set_policy("allkeys-lru", 0);
        let client = client().await;
        let sell = async |key, ttl| client.atomic().decrement_from(key, 1, 0, 5, ttl).await;
        assert_eq!(sell("old", None).await.unwrap(), Some(4));
        fill_cache("allkeys-lru");
        advance(secs(1)).await;
        assert_eq!(takes(2..=6, sell("old", None)).await.unwrap(), Some(3));
        assert_eq!(sell("new", None).await.expect_err("the counter was created").kind(), Refused);
        assert!(!server(0).has("new"));
        assert_eq!(takes(2..=2, sell("brief", Some(secs(90)))).await.unwrap(), Some(4));

        fill_cache("volatile-lru");
        advance(secs(1)).await;
        assert_eq!(sell("new", None).await.unwrap(), Some(4));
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
