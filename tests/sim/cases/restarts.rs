//! The grace period and the restart guard. The guard lasts for `max_ttl`, 1% for drift and 1.3 s for the rounding of uptimes: 61.9 s.

use crate::support::*;
use quorlock::{ErrorKind::Unavailable, LostReason};
use quorlock_sim::case::*;

/// Asserts that the lock `a` is unavailable until `time` after `start`, and free 20 ms later.
async fn assert_unavailable_until(start: Stopwatch, time: Millis, client: &Process) {
    start.advance_to(time - 5).await;
    assert_fails(Unavailable, client.lock("a").try_acquire().await);
    let granted = async {
        while !matches!(client.lock("a").try_acquire().await, Ok(Some(_))) {
            // A case that is already too late needs no exact time.
            advance(ms(if start.elapsed() > time + 20 { 500 } else { 1 })).await;
        }
    };
    start.ends_at(time..=time + 20, granted).await;
}

#[test]
fn a_holder_restores_its_lock_as_soon_as_it_has_reconnected() {
    cases([Single, Quorum(3)], async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        advance(secs(2)).await;
        server(0).restart_empty();
        takes(4..=20, until(|| server(0).has("lock:{a}"))).await;
        lease.confirm().await.unwrap();
    });
}

#[test]
fn the_grace_period_is_two_seconds_or_half_the_ttl() {
    for (ttl, grace) in [(30, 2_000), (1, 500)] {
        case(Single, async || {
            let client = client_with(|it| it.ttl(secs(ttl))).await;
            let _other = client.lock("b").acquire().await.unwrap();
            advance(secs(2)).await;
            server(0).restart_empty();
            let lease = takes(grace..=grace + 20, client.lock("a").try_acquire()).await.unwrap().unwrap();
            assert!(lease.remaining() > secs(ttl) * 9 / 10, "the wait has shortened the lease");
        });
    }
}

#[test]
fn a_quorum_waits_for_grace_periods_only_if_it_needs_those_servers() {
    case(Quorum(3), async || {
        let client = client_with(|it| it.restart_guard(false)).await;
        advance(secs(2)).await;
        server(0).restart_empty();
        advance(ms(50)).await;
        release(&takes(2..=6, client.lock("a").try_acquire()).await.unwrap().unwrap()).await;
        advance(secs(3)).await;
        servers().for_each(Server::restart_empty);
        let _lease = takes(2_000..=2_150, client.lock("a").try_acquire()).await.unwrap().unwrap();
    });
}

#[test]
fn a_wait_that_ends_within_the_grace_period_names_it() {
    case(Single, async || {
        let (client, _lease) = holder().await;
        advance(secs(2)).await;
        server(0).restart_empty();
        let error = takes(500..=505, client.lock("b").wait(ms(500)).acquire()).await.unwrap_err();
        assert!(error.kind() == Unavailable && error.to_string().contains("grace period"), "{error}");
        assert!(error.to_string().contains("previous holders restore their locks first"), "{error}");
    });
}

#[test]
fn acquires_that_wait_for_a_grace_period_delay_no_other_call() {
    case(Single, async || {
        let (client, lease) = holder().await;
        advance(secs(2)).await;
        server(0).restart_empty();
        advance(ms(50)).await;
        let _waiting: Vec<_> = (0..600).map(|n| client.spawn(client.lock(n.to_string()).try_acquire())).collect();
        advance(ms(50)).await;
        takes(2..=10, client.inspect("a")).await.unwrap();
        takes(2..=10, release(&lease)).await;
    });
}

#[test]
fn a_restarted_server_does_not_vote_until_the_guard_ends() {
    case(Quorum(3), async || {
        let client = client().await;
        let _other = client.lock("b").acquire().await.unwrap();
        advance(secs(2)).await;
        server(0).restart_empty();
        server(1).stop(FOREVER);
        assert_unavailable_until(Stopwatch::start(), 61_900, &client).await;
    });
}

#[test]
fn the_strict_guard_stops_a_single_server_for_max_ttl() {
    for (max_ttl, guard) in [(60, 61_900), (10, 11_400)] {
        case(Single, async || {
            server(0).restart_empty();
            let start = Stopwatch::start();
            let client = client_with(|it| it.restart_guard(true).max_ttl(secs(max_ttl))).await;
            assert_unavailable_until(start, guard, &client).await;
        });
    }
}

#[test]
fn without_the_guard_a_restarted_server_votes_immediately() {
    case(Quorum(3), async || {
        server(0).restart_empty();
        server(1).stop(FOREVER);
        let client = client_with(|it| it.restart_guard(false)).await;
        let _granted = takes(2..=4, client.lock("a").acquire()).await.unwrap();
    });
}

#[test]
fn a_guarded_server_does_not_renew_a_lease() {
    case(Quorum(3), async || {
        let client = client().await;
        let start = Stopwatch::start();
        let lease = client.lock("a").acquire().await.unwrap();
        server(0).restart_empty();
        server(1).stop(FOREVER);
        assert_eq!(start.ends_at(29_698..=29_698, lease.lost()).await, LostReason::Expired);
    });
}

#[test]
fn ping_reports_the_rest_of_the_guard() {
    case(Quorum(3), async || {
        server(0).restart_empty();
        let start = Stopwatch::start();
        let client = client().await;
        start.advance_to(20_000).await;
        let statuses = client.ping(secs(1)).await.unwrap();
        assert_within(41_890..=41_910, statuses[0].guarded.unwrap());
    });
}

/// A new client subtracts a second from the uptime that a server reports.
#[test]
fn in_a_new_quorum_the_first_acquire_waits_a_second_for_a_frozen_server() {
    case(Quorum(3), async || {
        servers().for_each(Server::restart_empty);
        server(0).freeze(FOREVER);
        let start = Stopwatch::start();
        for (age, bounds) in [(0, 1_000..=1_020), (61_000, 1_000..=1_020), (63_000, 4..=20)] {
            start.advance_to(age).await;
            let client = unconnected_client(|it| it);
            let _granted = takes(bounds, client.spawn(client.lock("a").acquire())).await.unwrap();
        }
    });
}

#[test]
fn servers_that_start_five_seconds_apart_wait_for_the_guard() {
    for (apart, bounds) in [(1_900, 1_000..=1_020), (5_000, 61_900..=62_200)] {
        case(Quorum(3), async || {
            server(0).freeze(FOREVER);
            server(1).restart_empty();
            advance(ms(apart)).await;
            server(2).restart_empty();
            let client = unconnected_client(|it| it.wait(secs(200)));
            let _granted = takes(bounds.clone(), client.spawn(client.lock("a").acquire())).await.unwrap();
        });
    }
}

#[test]
fn a_rolling_restart_that_waits_for_the_guard_delays_no_acquire() {
    case(Quorum(3), async || {
        let (holder, rival) = (client().await, client().await);
        let lease = holder.lock("a").acquire().await.unwrap();
        for server in servers() {
            server.restart_empty();
            for _ in 0..62 {
                release(&takes(2..=4, rival.lock("b").acquire()).await.unwrap()).await;
                advance(secs(1)).await;
            }
        }
        assert!(rival.lock("a").try_acquire().await.unwrap().is_none());
        release(&lease).await;
    });
}

#[test]
fn the_run_ids_of_a_quorum_are_read_every_15_and_a_half_seconds() {
    case(Quorum(3), async || {
        let _client = client().await;
        advance(secs(1)).await;
        let start = now();
        advance(secs(100)).await;
        let reads = server(0).commands().into_iter().filter(|(at, name)| *at > start && name == "GET");
        assert_every(15_470..=15_480, &reads.map(|(at, _)| at).collect::<Vec<_>>());
    });
}
