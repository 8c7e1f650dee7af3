//! `FLUSHDB` on a server whose clients stay connected.

use crate::support::*;
use quorlock::bridge::keep_collected;
use quorlock::{LostReason, RunOnceOptions};
use quorlock_sim::case::*;
use std::sync::Arc;
use std::time::Duration;

#[test]
fn a_holder_restores_its_lock_before_a_rival_can_take_it() {
    cases([Single, Sentinels, Cluster], async || {
        let ((_holder, lease), rival) = (holder().await, client().await);
        assert!(rival.lock("a").try_acquire().await.unwrap().is_none());
        advance(secs(3)).await;
        servers().for_each(Server::flush);
        advance(ms(2)).await;
        assert!(rival.lock("a").try_acquire().await.unwrap().is_none(), "two holders");
        lease.confirm().await.unwrap();
    });
}

#[test]
fn shared_locks_are_restored_too() {
    case(Single, async || {
        let (holder, rival) = (client().await, client().await);
        let permit = holder.semaphore("a", 1).unwrap().permit().acquire().await.unwrap();
        advance(secs(3)).await;
        server(0).flush();
        advance(ms(2)).await;
        assert!(rival.semaphore("a", 1).unwrap().permit().try_acquire().await.unwrap().is_none(), "two holders");
        permit.confirm().await.unwrap();
    });
}

#[test]
fn a_grant_that_crosses_the_flush_waits_until_the_holder_is_notified() {
    case(Single, async || {
        let ((_holder, lease), rival) = (holder().await, client().await);
        advance(secs(3)).await;
        server(0).flush();
        let _second = takes(100..=125, rival.lock("a").try_acquire()).await.unwrap().unwrap();
        assert!(!lease.held(), "two holders");
    });
}

#[test]
fn a_flush_costs_100_ms_also_on_a_server_that_has_evicted_keys() {
    for evicted in [None, Some(9)] {
        case(Single, async || {
            evicted.into_iter().for_each(|count| server(0).report_eviction("volatile-lru", count));
            let client = client().await;
            advance(secs(3)).await;
            server(0).flush();
            advance(ms(2)).await;
            release(&takes(100..=125, client.lock("a").acquire()).await.unwrap()).await;
        });
    }
}

#[test]
fn a_lease_that_the_program_has_dropped_is_not_restored() {
    case(Single, async || {
        let (client, lease) = holder().await;
        keep_collected(Arc::new(lease));
        advance(secs(3)).await;
        server(0).flush();
        advance(ms(2)).await;
        assert!(client.lock("a").try_acquire().await.unwrap().is_some(), "it was restored");
    });
}

#[test]
fn a_flush_of_another_database_delays_and_restores_nothing() {
    case(Single, async || {
        let (client, lease) = holder().await;
        advance(secs(3)).await;
        server(0).flush_other_database();
        advance(ms(10)).await;
        assert!(logged("the database was flushed").is_empty(), "it counts as a flush");
        release(&takes(2..=2, client.lock("b").acquire()).await.unwrap()).await;
        server(0).delete("lock:{a}");
        assert!(lease.confirm().await.is_err(), "it was restored");
    });
}

#[test]
fn without_the_permission_a_flush_goes_unnoticed() {
    case(Single, async || {
        server(0).deny("CLIENT TRACKING");
        let (client, lease) = holder().await;
        advance(secs(3)).await;
        server(0).flush();
        let job = client.run_once("b", secs(1), RunOnceOptions::default()).unwrap();
        takes(0..=20, job.begin()).await.unwrap();
        assert_eq!(takes(6_000..=7_000, lease.lost()).await, LostReason::Taken);
    });
}

#[test]
fn a_quorum_repairs_one_flushed_server_and_reports_a_flushed_majority() {
    case(Quorum(3), async || {
        let (_holder, lease) = holder().await;
        advance(secs(3)).await;
        server(0).flush();
        takes(0..=20, until(|| server(0).has("lock:{a}"))).await;
        advance(secs(1)).await;
        servers().for_each(Server::flush);
        assert_eq!(takes(0..=20, lease.lost()).await, LostReason::Taken);
    });
}

/// The times after a flush at which clients have requests under way: while they restore locks, and when the grace period ends.
fn while_clients_react() -> impl Iterator<Item = Duration> {
    (0..=12_000).chain(100_000..=108_000).step_by(500).map(Duration::from_micros)
}

#[test]
fn a_holder_restores_its_lock_again_after_a_second_flush() {
    for gap in while_clients_react() {
        case(Single, async || {
            let ((_holder, lease), rival) = (holder().await, client().await);
            advance(secs(3)).await;
            server(0).flush();
            advance(gap).await;
            server(0).flush();
            advance(ms(2)).await;
            assert!(rival.lock("a").try_acquire().await.unwrap().is_none(), "two holders after {gap:?}");
            lease.confirm().await.unwrap();
        });
    }
}

#[test]
fn a_grant_that_a_second_flush_has_deleted_does_not_reach_its_caller() {
    for gap in (1_500..=12_000).step_by(500).map(Duration::from_micros) {
        case(Single, async || {
            let ((_holder, lease), rival) = (holder().await, client().await);
            advance(secs(3)).await;
            server(0).flush();
            let attempt = rival.spawn(rival.lock("a").try_acquire());
            advance(gap).await;
            server(0).flush();
            let second = attempt.await.unwrap();
            assert_ne!(second.is_some(), lease.held(), "two holders, or none, after {gap:?}");
            assert!(server(0).has("lock:{a}"), "the holder has no key after {gap:?}");
        });
    }
}

#[test]
fn a_flush_is_noticed_right_after_the_first_grant_of_a_connection() {
    for gap in (0..=4_000).step_by(500).map(Duration::from_micros) {
        case(Single, async || {
            // An older server gets its first record without a grace period.
            advance(secs(10)).await;
            let client = unconnected_client(|options| options);
            let lease = client.lock("a").acquire().await.unwrap();
            advance(gap).await;
            server(0).flush();
            takes(0..=20, until(|| server(0).has("lock:{a}"))).await;
            lease.confirm().await.unwrap();
        });
    }
}
