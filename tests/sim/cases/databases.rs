//! The layer that all databases share: logins, reconnects, the order of requests, and releases in the background.

use crate::support::*;
use quorlock::ErrorKind::{Refused, Unavailable};
use quorlock_sim::case::Database::*;
use quorlock_sim::case::*;

fn times_of(command: &str) -> Vec<Millis> {
    server(0).commands().into_iter().filter(|(_, name)| name == command).map(|(at, _)| at).collect()
}

/// Starts an acquire, and waits until it has joined the queue.
async fn waiter(client: &Process) -> Task<quorlock::Result<quorlock::Lease>> {
    let task = client.spawn(client.lock("a").acquire());
    advance(ms(50)).await;
    task
}

#[test]
fn refused_logins_back_off_from_two_seconds_to_five_minutes() {
    database_cases([Sql], async || {
        let client = unconnected_client(|it| it);
        client.lock_out(server(0), FOREVER);
        for _ in 0..900 {
            assert_fails(Refused, client.spawn(client.lock("a").try_acquire()).await);
            advance(secs(1)).await;
        }
        let seconds: Vec<_> = times_of("login").windows(2).map(|pair| (pair[1] - pair[0]) / 1000).collect();
        assert_eq!((seconds, warnings().len()), (vec![2, 6, 18, 54, 162, 300, 300], 1));
    });
}

#[test]
fn a_lease_survives_a_refusal_that_is_shorter_than_its_ttl() {
    database_cases([Sql], async || {
        let (client, lease) = holder().await;
        client.lock_out(server(0), secs(20));
        client.disconnect();
        advance(secs(60)).await;
        assert!(lease.held() && count("login") <= 7, "{} logins", count("login"));
    });
}

#[test]
fn a_client_connects_again_only_when_it_needs_to() {
    database_cases([Sql], async || {
        let client = client().await;
        client.disconnect();
        advance(secs(600)).await;
        assert_eq!(count("login"), 1);
        let _lease = takes(7..=7, client.lock("a").acquire()).await.unwrap();
    });
}

#[test]
fn a_holder_learns_of_its_loss_as_soon_as_it_has_reconnected() {
    database_cases([Sql, Consensus], async || {
        let (_client, lease) = holder().await;
        advance(secs(2)).await;
        server(0).restart_empty();
        takes(5..=10, lease.lost()).await;
    });
}

#[test]
fn a_waiter_gets_its_handoff_after_a_reconnect() {
    database_cases([Sql], async || {
        let ((_holder, held), client) = (holder().await, client().await);
        let next = waiter(&client).await;
        advance(secs(2)).await;
        client.disconnect();
        advance(ms(50)).await;
        drop(hand_off(&held, next).await);
    });
}

#[test]
fn a_connection_that_stops_answering_is_replaced_after_two_seconds() {
    database_cases([Sql], async || {
        let (client, lease) = holder().await;
        advance(secs(2)).await;
        client.lose_replies();
        assert_fails(Unavailable, takes(1_000..=1_005, lease.extend(None)).await);
        takes(1_000..=1_015, lease.extend(None)).await.unwrap();
    });
}

/// Pauses a client during an acquire that it starts after `fault`.
async fn paused_acquire(fault: impl Fn(&Process)) -> quorlock::Result<bool> {
    let (client, _lease) = holder().await;
    advance(secs(2)).await;
    fault(&client);
    let call = client.spawn(client.lock("b").try_acquire());
    advance(ms(100)).await;
    client.pause(secs(3));
    call.await.map(|lease| lease.is_some())
}

#[test]
fn a_paused_call_replaces_a_connection_that_does_not_answer() {
    database_cases([Sql], async || assert!(paused_acquire(|client| client.lose_replies()).await.unwrap()));
}

#[test]
fn a_paused_call_reports_that_a_frozen_server_did_not_answer() {
    database_cases([Sql], async || {
        let error = paused_acquire(|_| server(0).freeze(secs(10))).await.unwrap_err().to_string();
        assert!(error.contains("not connected within 1000 ms; before that, no answer within 1000 ms"), "{error}");
    });
}

#[test]
fn a_lease_moves_to_the_other_host_after_a_failover() {
    database_cases([Hosts, Name, Proxy], async || {
        let (_client, lease) = holder().await;
        advance(secs(2)).await;
        server(0).fail_over();
        takes(7..=12, lease.extend(None)).await.unwrap();
        advance(secs(60)).await;
        assert!(lease.held() && server(1).has("lock:{a}"));
    });
}

/// Promotes a replica that lacks the lock. Returns its holder, and another client.
async fn lossy_promotion() -> ((Process, quorlock::Lease), Process) {
    let rival = client().await;
    release(&rival.lock("earlier").acquire().await.unwrap()).await;
    advance(secs(1)).await;
    server(0).stall_copies(FOREVER);
    let held = holder().await;
    advance(ms(50)).await;
    server(0).fail_over();
    assert!(!server(1).has("lock:{a}"));
    (held, rival)
}

#[test]
fn after_a_promotion_the_holder_is_notified_before_a_rival_gets_the_lock() {
    database_cases([Hosts, Name, Proxy], async || {
        let ((_holder, held), rival) = lossy_promotion().await;
        let next = rival.spawn(rival.lock("a").try_acquire());
        advance(ms(2_500)).await;
        assert!(!held.held());
        let lease = takes(1_500..=1_600, next).await.unwrap().unwrap();
        assert!(lease.remaining() > secs(29));
        release(&takes(0..=10, rival.lock("b").acquire()).await.unwrap()).await;
    });
}

#[test]
fn a_wait_that_is_shorter_than_the_grace_period_names_the_promotion_and_takes_nothing() {
    database_cases([Hosts], async || {
        let (_held, rival) = lossy_promotion().await;
        let short = rival.spawn(rival.lock("b").wait(secs(1)).acquire());
        advance(ms(500)).await;
        let other = client().await;
        let single = other.spawn(other.lock("b").try_acquire());
        let error = short.await.unwrap_err();
        assert!(error.kind() == Unavailable && error.to_string().contains("promotion"), "{error}");
        assert!(single.await.unwrap().is_some());
    });
}

#[test]
fn a_short_ttl_halves_the_grace_period_and_starts_after_it() {
    database_cases([Hosts], async || {
        let (_held, rival) = lossy_promotion().await;
        let lease = takes(500..=550, rival.lock("b").ttl(secs(1)).try_acquire()).await.unwrap().unwrap();
        advance(secs(5)).await;
        assert!(lease.held());
    });
}

#[test]
fn an_extension_that_a_promotion_has_lost_is_repeated() {
    database_cases([Hosts], async || {
        let client = client().await;
        let lease = client.lock("a").renew(false).acquire().await.unwrap();
        advance(secs(5)).await;
        server(0).stall_copies(FOREVER);
        lease.extend(Some(secs(600))).await.unwrap();
        server(0).fail_over();
        advance(secs(60)).await;
        assert!(lease.held() && server(1).has("lock:{a}"));
        let rival = unconnected_client(|it| it);
        assert!(rival.spawn(rival.lock("a").try_acquire()).await.unwrap().is_none());
    });
}

#[test]
fn a_slow_member_that_answers_keeps_the_lease_alive() {
    database_cases([Consensus], async || {
        let (_client, lease) = holder().await;
        for _ in 0..40 {
            server(0).pause_writes(ms(2_999));
            advance(secs(3)).await;
        }
        assert!(lease.held() && count("login") <= 3, "{} logins", count("login"));
    });
}

#[test]
fn a_cancelled_acquire_is_undone_after_it_has_taken_effect() {
    database_cases([Sql], async || {
        let client = client().await;
        let acquire = client.spawn(client.lock("a").acquire());
        advance(ms(1)).await;
        acquire.cancel();
        advance(ms(10)).await;
        assert!(times_of("acquire") < times_of("release") && !server(0).has("lock:{a}"));
    });
}

#[test]
fn a_release_that_fails_is_delivered_when_the_server_is_back() {
    database_cases([Sql], async || {
        let (_client, lease) = holder().await;
        server(0).stop(secs(5));
        let start = Stopwatch::start();
        assert_fails(Unavailable, lease.release().await);
        start.ends_at(5_000..=5_510, until(|| !server(0).has("lock:{a}"))).await;
    });
}

#[test]
fn a_release_that_is_resent_reports_that_the_lock_was_held() {
    database_cases([Sql], async || {
        let (client, lease) = holder().await;
        advance(secs(2)).await;
        client.lose_replies();
        let disconnect = async {
            until(|| !server(0).has("lock:{a}")).await;
            client.disconnect();
        };
        assert!(tokio::join!(lease.release(), disconnect).0.unwrap());
    });
}

#[test]
fn a_release_that_a_crash_undoes_is_repeated_on_the_next_connection() {
    database_cases([Sql], async || {
        let (client, lease) = holder().await;
        advance(secs(2)).await;
        server(0).stall_copies(secs(1));
        release(&lease).await;
        server(0).restart_from_snapshot();
        advance(secs(1)).await;
        assert!(server(0).has("lock:{a}"));
        client.inspect("other").await.unwrap();
        takes(0..=2, until(|| !server(0).has("lock:{a}"))).await;
    });
}

/// The client completes 160 reads a second.
#[test]
fn a_burst_of_reads_delays_no_renewal_or_release() {
    database_cases([Sql], async || {
        let (client, lease) = holder().await;
        set_distance(&client, ms(50));
        for number in 0..500 {
            let reader = quorlock::Client::clone(&client);
            drop(client.spawn(async move { reader.inspect(&format!("other {number}")).await }));
        }
        advance(ms(1)).await;
        takes(100..=100, lease.extend(None)).await.unwrap();
        takes(100..=100, release(&lease)).await;
    });
}
