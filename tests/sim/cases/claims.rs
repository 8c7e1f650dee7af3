//! After a handoff, the waiter must claim the lock within the claim window. Its lease starts only then.

use crate::support::*;
use quorlock::{ErrorKind::Unavailable, Wait, memory_parts::Reply};
use quorlock_sim::case::*;

#[test]
fn a_waiter_whose_claim_is_lost_gets_no_lease() {
    case(Single, async || {
        let (cut_off, other, (_holder, held)) = (client().await, client().await, holder_by_claim().await);
        let (first, second) = (queue_up(&cut_off).await, queue_up(&other).await);
        cut_off.partition(FOREVER);
        drop(held);
        let lease = takes(1_000..=1_020, second).await.unwrap();
        assert!(!first.is_finished() && lease.held());
    });
}

#[test]
fn a_stall_just_after_a_handoff_costs_no_lease() {
    for stall_after in 1..=5 {
        case(Single, async || {
            let (waiter, (_holder, held)) = (client().await, holder_by_claim().await);
            let next = queue_up(&waiter).await;
            drop(held);
            advance(ms(stall_after)).await;
            server(0).freeze(ms(1_500));
            let lease = takes(0..=1_510, next).await.unwrap();
            advance(secs(5)).await;
            finish(lease).await;
        });
    }
}

#[test]
fn a_handoff_takes_one_and_a_half_round_trips() {
    case(Single, async || {
        let (waiter, (_holder, held)) = (unconnected_client(|it| it.server_timeout(secs(5))), holder_by_claim().await);
        set_distance(&waiter, ms(300));
        let next = queue_up(&waiter).await;
        advance(ms(400)).await;
        drop(held);
        assert!(takes(900..=905, next).await.unwrap().remaining() > secs(29));
    });
}

#[test]
fn a_handoff_within_one_client_takes_one_round_trip() {
    case(Single, async || {
        let (client, mut lease) = holder().await;
        let waiters = [queue_up(&client).await, queue_up(&client).await, queue_up(&client).await];
        set_distance(&client, ms(10));
        for waiter in waiters {
            let ((), next) = tokio::join!(release(&lease), takes(20..=20, waiter));
            let next = next.unwrap();
            assert!(next.fence() > lease.fence() && next.remaining() > ms(29_600));
            assert_within(29_980..=30_000, server(0).ttl("lock:{a}"));
            lease = next;
        }
    });
}

#[test]
fn a_local_waiter_that_wrongly_expects_its_turn_keeps_its_place() {
    case(Single, async || {
        let ((client, held), other) = (holder_by_claim().await, client().await);
        let (local, foreign) = (queue_up(&client).await, queue_up(&other).await);
        let Reply::List(last) = server(0).run("ZRANGE lock:{a}:queue -1 -1") else { panic!("ZRANGE returns an array") };
        let Reply::Text(token) = &last[0] else { panic!("a token is a string") };
        server(0).run(&format!("ZADD lock:{{a}}:queue 1 {}", String::from_utf8_lossy(token)));
        let lease = hand_off(&held, foreign).await;
        assert!(!local.is_finished());
        finish(hand_off(&lease, local).await).await;
    });
}

#[test]
fn a_release_is_not_missed_while_the_waiter_subscribes() {
    cases(ONE_AND_THREE, async || {
        let (holder, held) = holder_by_claim().await;
        finish(held).await;
        for release_after in (0..80).step_by(5) {
            let (waiter, held) = (client().await, holder.lock("a").acquire().await.unwrap());
            set_distance(&waiter, ms(10));
            let next = waiter.spawn(waiter.lock("a").acquire());
            advance(ms(release_after)).await;
            drop(held);
            // At most four round trips: to try, to subscribe, to join the queue, and to claim.
            finish(takes(10..=80, next).await.unwrap()).await;
        }
    });
}

#[test]
fn validity_counts_from_the_successful_attempt() {
    cases(ONE_AND_THREE, async || {
        let (waiter, (_holder, held)) = (client().await, holder().await);
        let next = waiter.spawn(waiter.lock("a").ttl(secs(10)).renew(false).acquire());
        advance(ms(1_500)).await;
        assert_within(9_894..=9_896, hand_off(&held, next).await.remaining());
        assert_within(9_998..=10_000, server(0).ttl("lock:{a}"));
    });
}

/// A cluster publishes on all nodes. The lock `b` is on the first one, and `a` on the other.
#[test]
fn a_handoff_that_two_cluster_nodes_announce_is_claimed_once() {
    case(Cluster, async || {
        let (holder, waiter) = (client().await, client_with(|it| it.confirm_replicas(0)).await);
        let held = (holder.lock("a").acquire().await.unwrap(), holder.lock("b").acquire().await.unwrap());
        let (next, _other) = (waiter.spawn(waiter.lock("a").acquire()), waiter.spawn(waiter.lock("b").acquire()));
        advance(ms(100)).await;
        waiter.delay(server(0), ms(20));
        drop(held.0);
        let _lease = takes(4..=8, next).await.unwrap();
        assert!(server(2).watch("claim", ms(100)).await.is_empty(), "two claims");
    });
}

#[test]
fn a_waiter_whose_ttl_is_too_short_for_the_round_trip_gets_that_error() {
    for (wait, ends) in [(Wait::Forever, 1_400..=1_800), (Wait::For(secs(5)), 5_000..=5_000)] {
        case(Single, async || {
            let (waiter, (_holder, held)) = (client().await, holder_by_claim().await);
            set_distance(&waiter, ms(60));
            let (start, call) = (Stopwatch::start(), waiter.spawn(waiter.lock("a").ttl(ms(200)).wait(wait).acquire()));
            advance(secs(1)).await;
            drop(held);
            let error = assert_fails(Unavailable, start.ends_at(ends.clone(), call).await);
            assert!(error.to_string().contains("raise ttl"), "{error}");
            takes(0..=61, until(|| lock_keys().is_empty())).await;
        });
    }
}

#[test]
fn one_late_claim_keeps_the_waiters_place() {
    case(Single, async || {
        let (paused, other, (_holder, held)) = (client().await, client().await, holder_by_claim().await);
        let first = paused.spawn(paused.lock("a").ttl(ms(200)).acquire());
        advance(ms(20)).await;
        let (second, _third) = (queue_up(&other).await, queue_up(&other).await);
        drop(held);
        advance(ms(3)).await;
        paused.pause(ms(500));
        // The rollback hands the lock to the second waiter.
        let lease = takes(500..=510, second).await.unwrap();
        release(&hand_off(&lease, first).await).await;
    });
}
