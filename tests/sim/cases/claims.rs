//! After a handoff, the waiter must claim the lock within the claim window. On one server, its lease may start before that.

use crate::support::*;
use quorlock::Lease;
use quorlock::LostReason::Expired;
use quorlock_sim::case::*;

/// Like [`holder`], but the servers also have the script of a claim.
async fn holder_by_claim() -> (Process, Lease) {
    let (client, held) = holder().await;
    let next = client.spawn(client.lock("a").renew(false).acquire());
    advance(ms(20)).await;
    (client, hand_off(&held, next).await)
}

#[test]
fn a_lease_whose_claim_is_lost_expires_before_the_next_one_starts() {
    case(Single, async || {
        let (cut_off, other, (_holder, held)) = (client().await, client().await, holder().await);
        let (first, second) = (queue_up(&cut_off).await, queue_up(&other).await);
        let start = Stopwatch::start();
        drop(held);
        let lease = first.await.unwrap();
        cut_off.partition(FOREVER);
        assert_eq!(start.ends_at(980..=995, lease.lost()).await, Expired);
        finish(start.ends_at(1_000..=1_020, second).await.unwrap()).await;
    });
}

#[test]
fn a_short_claim_window_makes_the_waiter_claim_first() {
    case(Single, async || {
        let (holder, waiter) = (client_with(|it| it.claim_window(ms(200))).await, client().await);
        let held = holder.lock("a").acquire().await.unwrap();
        assert_within(29_690..=29_698, hand_off(&held, queue_up(&waiter).await).await.remaining());
    });
}

#[test]
fn a_slow_link_makes_the_waiter_claim_first() {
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
fn a_client_with_hundreds_of_waiters_claims_first() {
    case(Single, async || {
        let (crowded, (_holder, held)) = (client().await, holder().await);
        let first = queue_up(&crowded).await;
        (0..300).for_each(|_| drop(crowded.spawn(crowded.lock("a").acquire())));
        advance(ms(50)).await;
        assert_eq!(queue_length(), 301);
        assert_within(29_690..=29_698, hand_off(&held, first).await.remaining());
    });
}

#[test]
fn a_lease_that_expires_before_its_claim_is_answered_frees_the_lock() {
    case(Single, async || {
        let (waiter, (_holder, held)) = (client().await, holder().await);
        let lease = hand_off(&held, queue_up(&waiter).await).await;
        waiter.lose_replies();
        until(|| server(0).ttl("lock:{a}") > secs(2)).await;
        waiter.disconnect();
        waiter.partition(secs(2));
        assert_eq!(takes(975..=990, lease.lost()).await, Expired);
        // A connection attempt from the time of the partition takes a second to fail.
        takes(1_000..=2_200, until(|| !server(0).has("lock:{a}"))).await;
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
