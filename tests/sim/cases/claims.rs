//! After a handoff, the waiter must claim the lock within the claim window. Its lease starts only then.

use crate::support::*;
use quorlock::{ErrorKind::Unavailable, Lock, Wait, memory_parts::Reply};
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

/// The waiter misses a handoff, and the lock goes to another holder. The waiter reads the old notification only after it has asked again.
/// Returns the fences of that holder and of the waiter.
///
/// The holder releases `release_at` ms after the waiter's link was cut for 3 s. The waiter is then paused again before the next handoff
/// reaches it, so that it finds the notification and the reply to its claim at the same time.
async fn fences_after_a_missed_handoff(lock: impl Fn(&Process, bool) -> Lock, release_at: Millis) -> (u64, u64) {
    let (holder, waiter) = (client().await, client_with(|it| it.server_timeout(secs(10))).await);
    let first = lock(&holder, true).acquire().await.unwrap();
    let waiting = waiter.spawn(lock(&waiter, false).acquire());
    advance(ms(100)).await;
    let second = holder.spawn(lock(&holder, true).acquire());
    advance(ms(100)).await;
    set_distance(&waiter, ms(10));
    let start = Stopwatch::start();
    waiter.partition(secs(3));
    release(&first).await;
    let second = second.await.unwrap();
    start.advance_to(release_at).await;
    release(&second).await;
    advance(ms(7)).await;
    waiter.pause(ms(100));
    (second.fence(), takes(0..=250, waiting).await.unwrap().fence())
}

/// The lock is free when the waiter asks again, or is handed to it around its claim.
fn release_times() -> impl Iterator<Item = Millis> {
    std::iter::once(2_800).chain((2_992..3_048).step_by(4))
}

#[test]
fn a_reader_that_missed_a_handoff_gets_the_fence_of_the_last_writer() {
    let lock = |client: &Process, writes: bool| {
        let lock = client.rw_lock("a").unwrap();
        if writes { lock.write() } else { lock.read() }
    };
    for release_at in release_times() {
        cases(ONE_AND_THREE, async || {
            let (writer, reader) = fences_after_a_missed_handoff(lock, release_at).await;
            assert!(reader >= writer, "outdated fence: {reader} after {writer}, released at {release_at}");
        });
    }
}

#[test]
fn a_permit_that_missed_a_handoff_gets_a_fence_above_the_last_holders() {
    let permit = |client: &Process, _| client.semaphore("a", 1).unwrap().permit();
    for release_at in release_times() {
        case(Single, async || {
            let (earlier, later) = fences_after_a_missed_handoff(permit, release_at).await;
            assert!(later > earlier, "outdated fence: {later} after {earlier}, released at {release_at}");
        });
    }
}
