//! The timeouts of single requests and connections.

use crate::support::*;
use quorlock::ErrorKind::Unavailable;
use quorlock::{LostReason, Rate};
use quorlock_sim::case::*;
use std::time::Duration;

fn freeze_all() {
    servers().for_each(|server| server.freeze(FOREVER));
}

#[test]
fn a_request_to_one_url_times_out_after_a_second() {
    cases([Single, Sentinels, Cluster], async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        freeze_all();
        assert_fails(Unavailable, takes(1_000..=1_010, lease.extend(None)).await);
    });
}

#[test]
fn a_request_to_a_quorum_times_out_after_50_ms() {
    case(Quorum(5), async || {
        let client = client().await;
        servers().take(3).for_each(|server| server.freeze(FOREVER));
        assert_fails(Unavailable, takes(50..=60, client.lock("a").try_acquire()).await);
    });
}

/// Stalls the writes of a quorum for `stall`, during which an attempt times out. Returns when the servers have answered it.
async fn time_out_in_a_stall(client: &Process, stall: Duration) {
    servers().for_each(|server| server.pause_writes(stall));
    assert_fails(Unavailable, takes(50..=60, client.lock("a").try_acquire()).await);
    advance(stall).await;
}

#[test]
fn a_quorum_that_is_slow_to_write_grants_every_attempt_after_the_first() {
    case(Quorum(3), async || {
        let client = client().await;
        time_out_in_a_stall(&client, ms(300)).await;
        for _ in 0..10 {
            servers().for_each(|server| server.pause_writes(ms(300)));
            let lease = takes(300..=310, client.lock("a").try_acquire()).await.unwrap().unwrap();
            // Fast replies between the slow ones must not shorten the timeout.
            lease.release().await.unwrap();
            advance(secs(10)).await;
        }
    });
}

#[test]
fn a_rate_limit_on_a_quorum_that_is_slow_to_write_allows_every_call_after_the_first() {
    case(Quorum(3), async || {
        let client = client().await;
        let limit = client.rate_limit("mail", Rate { limit: 100, per: secs(60), ..Rate::default() }).unwrap();
        let take = async || {
            advance(secs(1)).await;
            servers().for_each(|server| server.pause_writes(ms(300)));
            limit.take(1).await
        };
        assert_fails(Unavailable, take().await);
        for _ in 0..5 {
            assert!(take().await.unwrap().allowed);
        }
    });
}

#[test]
fn a_late_reply_lengthens_the_timeout_of_a_quorum_for_30_s_and_up_to_a_second() {
    // A reply that takes over 2 s has ended a hang.
    for (stall, idle, timeout) in
        [(60, 0, 120), (300, 0, 600), (300, 29, 600), (300, 30, 50), (1_500, 0, 1_000), (2_100, 0, 50)]
    {
        case(Quorum(3), async || {
            let client = client().await;
            time_out_in_a_stall(&client, ms(stall)).await;
            advance(secs(idle)).await;
            freeze_all();
            assert_fails(Unavailable, takes(timeout..=timeout + 10, client.lock("a").try_acquire()).await);
        });
    }
}

#[test]
fn a_late_reply_does_not_lengthen_server_timeout() {
    case(Quorum(3), async || {
        let client = client_with(|it| it.server_timeout(ms(50))).await;
        time_out_in_a_stall(&client, ms(300)).await;
        time_out_in_a_stall(&client, ms(300)).await;
    });
}

#[test]
fn a_request_to_a_distant_server_times_out_after_four_round_trips() {
    for (servers, round_trip) in [(Quorum(3), 100), (Single, 300)] {
        case(servers, async || {
            set_latency(ms(round_trip / 2));
            let client = client().await;
            let lease = client.lock("a").acquire().await.unwrap();
            freeze_all();
            assert_fails(Unavailable, takes(4 * round_trip..=4 * round_trip + 10, lease.extend(None)).await);
        });
    }
}

#[test]
fn server_timeout_limits_every_request() {
    for timeout in [20, 3_000] {
        cases(TOPOLOGIES, async || {
            let client = client_with(|it| it.server_timeout(ms(timeout))).await;
            let lease = client.lock("a").acquire().await.unwrap();
            freeze_all();
            assert_fails(Unavailable, takes(timeout..=timeout + 10, lease.release()).await);
        });
    }
}

#[test]
fn the_first_connection_times_out_after_a_second() {
    cases([Single, Quorum(3)], async || {
        freeze_all();
        let client = unconnected_client(|it| it);
        assert_fails(Unavailable, takes(1_000..=1_010, client.spawn(client.lock("a").try_acquire())).await);
    });
}

#[test]
fn server_timeout_includes_connecting() {
    cases([Single, Quorum(3)], async || {
        freeze_all();
        let client = unconnected_client(|it| it.server_timeout(ms(200)));
        assert_fails(Unavailable, takes(200..=210, client.spawn(client.lock("a").try_acquire())).await);
    });
}

#[test]
fn an_attempt_ends_with_a_ttl_that_is_shorter_than_the_timeout() {
    case(Single, async || {
        let client = client().await;
        freeze_all();
        assert_fails(Unavailable, takes(300..=310, client.lock("a").ttl(ms(300)).try_acquire()).await);
    });
}

#[test]
fn a_client_with_one_url_waits_out_a_stall() {
    case(Single, async || {
        let client = client().await;
        server(0).freeze(ms(990));
        assert!(takes(990..=995, client.lock("a").try_acquire()).await.unwrap().is_some());
    });
}

#[test]
fn a_failed_minority_adds_no_latency() {
    for fault in [Server::freeze, Server::stop] {
        case(Quorum(5), async || {
            let client = client().await;
            client.lock("a").acquire().await.unwrap().release().await.unwrap();
            servers().take(2).for_each(|server| fault(server, FOREVER));
            let lease = takes(2..=2, client.lock("a").acquire()).await.unwrap();
            takes(2..=2, lease.release()).await.unwrap();
        });
    }
}

#[test]
fn ping_returns_at_its_timeout() {
    case(Quorum(3), async || {
        let client = client().await;
        server(1).freeze(FOREVER);
        let statuses = takes(1_000..=1_000, client.ping(secs(1))).await.unwrap();
        assert_eq!(statuses.iter().map(|it| it.answer.is_ok()).collect::<Vec<_>>(), [true, false, true]);
    });
}

#[test]
fn in_a_write_pause_calls_fail_immediately_after_two_timeouts() {
    case(Single, async || {
        let client = client().await;
        server(0).pause_writes(FOREVER);
        for bounds in [1_000..=1_010, 1_000..=1_010, 0..=0] {
            assert_fails(Unavailable, takes(bounds, client.lock("a").try_acquire()).await);
        }
    });
}

#[test]
fn in_a_write_pause_a_client_tries_another_connection_every_three_seconds() {
    case(Single, async || {
        let client = client().await;
        server(0).pause_writes(FOREVER);
        assert_fails(Unavailable, client.lock("a").wait(secs(14)).acquire().await);
        assert_every(3_000..=4_200, &server(0).connections()[1..]);
    });
}

#[test]
fn a_release_that_timed_out_takes_effect_when_the_write_pause_ends() {
    case(Single, async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        let start = Stopwatch::start();
        server(0).pause_writes(secs(5));
        assert_fails(Unavailable, takes(1_000..=1_010, lease.release()).await);
        start.ends_at(5_000..=5_005, until(|| !server(0).has("lock:{a}"))).await;
    });
}

#[test]
fn a_replica_has_800_ms_to_confirm() {
    case(DnsName, async || {
        let client = client_with(|it| it.confirm_replicas(1)).await;
        server(0).stall_copies(FOREVER);
        assert_fails(Unavailable, takes(800..=815, client.lock("a").try_acquire()).await);
    });
}

#[test]
fn a_replica_that_is_70_ms_behind_confirms_by_default_but_not_within_a_server_timeout_of_50_ms() {
    case(DnsName, async || {
        let patient = client_with(|it| it.confirm_replicas(1)).await;
        let impatient = client_with(|it| it.confirm_replicas(1).server_timeout(ms(50))).await;
        server(0).stall_copies(ms(70));
        assert!(takes(70..=75, patient.lock("a").try_acquire()).await.unwrap().is_some());
        server(0).stall_copies(ms(70));
        assert_fails(Unavailable, takes(40..=55, impatient.lock("b").try_acquire()).await);
    });
}

#[test]
fn a_large_value_gets_200_ms_more_per_megabyte() {
    case(Single, async || {
        let client = client_with(|it| it.server_timeout(ms(100))).await;
        freeze_all();
        let value = vec![0; 2_000_000];
        assert_fails(Unavailable, takes(500..=510, client.atomic().fenced_set("key", &value, 1, None)).await);
    });
}

#[test]
fn a_replica_adds_one_round_trip_and_has_80_percent_of_server_timeout() {
    case(DnsName, async || {
        let client = client_with(|it| it.confirm_replicas(1).server_timeout(ms(200))).await;
        release(&client.lock("a").acquire().await.unwrap()).await;
        let start = Stopwatch::start();
        let lease = takes(4..=6, client.lock("a").acquire()).await.unwrap();
        server(0).stall_copies(FOREVER);
        assert_fails(Unavailable, takes(160..=175, client.lock("b").try_acquire()).await);
        assert_eq!(start.ends_at(29_698..=29_698, lease.lost()).await, LostReason::Expired);
    });
}

#[test]
fn a_pause_of_the_client_extends_the_default_timeout() {
    cases(ONE_AND_THREE, async || {
        let (client, _lease) = holder().await;
        let attempt = client.spawn(client.lock("b").try_acquire());
        advance(ms(1)).await;
        client.pause(secs(3));
        assert!(takes(3_000..=3_010, attempt).await.unwrap().is_some());
    });
}
