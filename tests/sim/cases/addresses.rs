//! When a client follows its address to another server, and when it must not.

use crate::support::*;
use quorlock_sim::case::Database::{Name, Proxy};
use quorlock_sim::case::*;

const MOVED: &str = "moving to it";

/// Starts a holder on the second server, which has taken over from the first.
async fn holder_after_failover() -> (Process, quorlock::Lease) {
    server(0).fail_over();
    holder().await
}

#[test]
fn a_former_primary_that_restarts_empty_gets_no_client_before_it_is_demoted() {
    for age in [0, 7, 14] {
        case(DnsName, async || {
            let (_holder, lease) = holder_after_failover().await;
            advance(secs(age)).await;
            server(0).restart_empty();
            server(0).take_name();
            advance(secs(59)).await;
            server(1).take_name();
            advance(secs(300)).await;
            assert_eq!((warned("has just started"), warned(MOVED), server(0).keys().len()), (1, 0, 0));
            assert_eq!(warned("several primaries"), 0);
            lease.confirm().await.unwrap();
        });
    }
}

#[test]
fn a_new_server_is_followed_when_it_has_been_found_for_a_minute() {
    case(DnsName, async || {
        let (_holder, lease) = holder_after_failover().await;
        server(0).restart_empty();
        server(0).take_name();
        takes(14_900..=20_010, until(|| warned("has just started") == 1)).await;
        takes(60_000..=60_100, until(|| server(0).has("lock:{a}"))).await;
        lease.confirm().await.unwrap();
    });
}

#[test]
fn a_new_replica_that_is_promoted_is_followed_within_30_seconds() {
    case(DnsName, async || {
        let (_holder, _lease) = holder().await;
        server(1).restart_empty();
        advance(secs(1)).await;
        server(0).fail_over_and_keep_running();
        takes(14_000..=20_500, until(|| warned(MOVED) == 1)).await;
    });
}

#[test]
fn a_switch_and_its_rollback_are_both_followed_within_30_seconds() {
    let script = async || {
        let (client, _lease) = holder().await;
        for target in [1, 0] {
            server(target).take_name();
            let moves = warned(MOVED);
            takes(0..=20_500, until(|| warned(MOVED) > moves)).await;
            let _other = client.lock(format!("on {target}")).acquire().await.unwrap();
            assert!(server(target).has(&format!("lock:{{on {target}}}")));
        }
    };
    case(DnsName, script);
    database_cases([Name], script);
}

#[test]
fn an_idle_client_forgets_earlier_moves() {
    database_cases([Name], async || {
        let client = client().await;
        for target in [1, 0, 1, 0] {
            advance(secs(700)).await;
            server(target).take_name();
            let _lease = client.lock(format!("on {target}")).try_acquire().await.unwrap().unwrap();
            assert!(server(target).has(&format!("lock:{{on {target}}}")));
        }
        assert_eq!((warned(MOVED), warned("several primaries")), (4, 0));
    });
}

/// The client's own connection makes the other server the least loaded one, so every check finds it.
#[test]
fn a_balancer_over_several_writers_does_not_keep_a_client_moving() {
    let script = async |most_moves| {
        let (_client, _lease) = holder().await;
        balance_name();
        advance(secs(3_600)).await;
        assert_eq!((warned(MOVED), warned("several primaries")), (most_moves, 1));
    };
    case(DnsName, async || script(5).await);
    database_cases([Proxy], async || {
        script(2).await;
        // The first login, 12 checks, and two confirmations and a login for each move.
        assert!(count("login") <= 1 + 12 + 2 * 3, "{}", count("login"));
    });
}

#[test]
fn a_moved_name_of_a_database_costs_one_extra_login() {
    database_cases([Name], async || {
        let (_holder, lease) = holder().await;
        advance(secs(1)).await;
        server(0).fail_over_and_keep_running();
        takes(13_900..=19_020, until(|| warned(MOVED) == 1)).await;
        lease.confirm().await.unwrap();
        assert_eq!(server(1).connections().len(), 2);
    });
}

#[test]
fn a_moved_proxy_of_a_database_is_followed_within_six_minutes() {
    database_cases([Proxy], async || {
        server(0).stall_copies(FOREVER);
        let (_holder, lease) = holder().await;
        server(0).fail_over_and_keep_running();
        takes(300_000..=330_200, lease.lost()).await;
    });
}

#[test]
fn an_idle_client_takes_its_next_lock_where_the_name_leads_now() {
    database_cases([Name], async || {
        let client = client().await;
        advance(secs(600)).await;
        server(0).fail_over_and_keep_running();
        set_lookup_time(ms(100));
        let _lease = takes(200..=220, client.lock("a").try_acquire()).await.unwrap().unwrap();
        assert!(server(1).has("lock:{a}") && !server(0).has("lock:{a}"));
    });
}

#[test]
fn a_slow_lookup_delays_one_acquire_briefly_and_fails_none() {
    for (wait, delay) in [(0, 500), (10_000, 500), (1_000, 250), (40, 10)] {
        database_cases([Name, Database::Consensus], async || {
            let client = client().await;
            advance(secs(600)).await;
            set_lookup_time(secs(20));
            let _first = takes(delay + 4..=delay + 5, client.lock("a").wait(ms(wait)).acquire()).await.unwrap();
            advance(ms(500)).await;
            let _second = takes(4..=4, client.lock("b").wait(ms(wait)).acquire()).await.unwrap();
        });
    }
}

#[test]
fn an_idle_client_needs_no_second_connection_for_a_free_lock() {
    database_cases([Proxy], async || {
        let client = client().await;
        advance(secs(600)).await;
        // New connections reach a server that never answers, as behind a pooler that is full.
        server(1).freeze(FOREVER);
        server(1).take_name();
        for name in ["a", "b"] {
            release(&takes(4..=4, client.lock(name).wait(secs(2)).acquire()).await.unwrap()).await;
        }
    });
}
