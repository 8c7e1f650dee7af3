//! Clients that cannot reach their sentinels, or lack a permission with which they would notice a failover or a restart.

use crate::support::*;
use quorlock::ErrorKind::Unavailable;
use quorlock_sim::case::*;
use std::time::Duration;

const UNREACHABLE: &str = "cannot reach the sentinels";

fn cut_off_sentinels(client: &Process, time: Duration) {
    (2..5).for_each(|sentinel| client.partition_from(server(sentinel), time));
}

#[test]
fn a_client_without_sentinels_warns_once_and_keeps_working() {
    case(Sentinels, async || {
        let (client, lease) = holder().await;
        cut_off_sentinels(&client, FOREVER);
        takes(6_500..=11_500, until(|| warned(UNREACHABLE) == 1)).await;
        advance(secs(300)).await;
        lease.confirm().await.unwrap();
        release(&takes(4..=6, client.lock("b").acquire()).await.unwrap()).await;
        assert_eq!(warned(UNREACHABLE), 1);
        assert_eq!(quorlock::bridge::ping(&client, secs(1)).await.unwrap()[0].1.len(), 1);
    });
}

#[test]
fn a_client_without_sentinels_is_no_second_holder_after_a_failover() {
    for blind_for in [1_510, 60_000] {
        case(Sentinels, async || {
            let ((blind, lease), rival) = (holder().await, client().await);
            cut_off_sentinels(&blind, secs(200));
            advance(ms(blind_for)).await;
            server(0).stall_copies(FOREVER);
            server(0).fail_over_and_keep_running();
            let error = assert_fails(Unavailable, blind.lock("b").try_acquire().await);
            assert!(
                error.to_string().contains("replica n1:6379 is not responding, and the primary may be cut off"),
                "{error}"
            );
            let second = rival.lock("a").acquire().await.unwrap();
            assert!(!lease.held());
            release(&second).await;
            advance(secs(200)).await;
            let _again = blind.lock("b").try_acquire().await.unwrap().unwrap();
            assert!(server(1).has("lock:{b}"));
        });
    }
}

/// A refused connection, unlike a timeout, does not keep the remaining sentinel from deciding.
#[test]
fn one_sentinel_of_three_is_not_enough_to_rule_out_a_failover() {
    case(Sentinels, async || {
        let (early, _lease) = holder().await;
        server(3).stop(FOREVER);
        advance(secs(60)).await;
        assert_eq!(warned(UNREACHABLE), 0);
        server(4).stop(FOREVER);
        let late = client().await;
        advance(secs(60)).await;
        assert_eq!(warned(UNREACHABLE), 2);
        release(&late.lock("b").try_acquire().await.unwrap().unwrap()).await;
        server(1).stop(FOREVER);
        let new = client().await;
        for (client, name) in [(early, "c"), (late, "d"), (new, "e")] {
            assert_fails(Unavailable, client.lock(name).try_acquire().await);
        }
    });
}

#[test]
fn a_lost_replica_stops_no_client_that_has_its_sentinels() {
    case(Sentinels, async || {
        let (client, lease) = holder().await;
        server(1).stop(FOREVER);
        release(&takes(52..=60, client.lock("b").acquire()).await.unwrap()).await;
        cut_off_sentinels(&client, FOREVER);
        advance(secs(60)).await;
        lease.confirm().await.unwrap();
    });
}

#[test]
fn a_new_client_observes_the_grace_period_without_sentinel_master() {
    case(Sentinels, async || {
        (2..5).for_each(|sentinel| server(sentinel).deny("SENTINEL MASTER"));
        let (_holder, _) = holder().await;
        advance(secs(10)).await;
        server(0).fail_over();
        let (start, new) = (Stopwatch::start(), client().await);
        release(&start.ends_at(4_000..=4_100, new.lock("b").try_acquire()).await.unwrap().unwrap()).await;
        start.advance_to(6_000).await;
        assert!(client().await.lock("b").try_acquire().await.unwrap().is_some());
    });
}

#[test]
fn a_client_without_info_warns_once_for_each_url() {
    for (topology, urls) in [(Single, 1), (Quorum(3), 3), (Sentinels, 1), (Cluster, 1)] {
        case(topology, async || {
            servers().for_each(|server| server.deny("INFO"));
            let client = client().await;
            for name in ["a", "b", "c", "d"] {
                release(&client.lock(name).acquire().await.unwrap()).await;
                client.disconnect();
            }
            advance(secs(60)).await;
            assert_eq!(warned("allow INFO"), urls);
            let pinged = quorlock::bridge::ping(&client, secs(1)).await.unwrap();
            assert!(
                pinged.iter().all(|(_, warnings)| matches!(warnings[..], [only] if only.ends_with("allow INFO"))),
                "{pinged:?}"
            );
        });
    }
}

#[test]
fn a_holder_without_info_restores_its_lock_after_a_sentinel_failover() {
    case(Sentinels, async || {
        servers().for_each(|server| server.deny("INFO"));
        server(0).stall_copies(FOREVER);
        let (_holder, lease) = holder().await;
        server(0).fail_over_and_keep_running();
        takes(900..=1_020, until(|| server(1).has("lock:{a}"))).await;
        lease.confirm().await.unwrap();
    });
}
