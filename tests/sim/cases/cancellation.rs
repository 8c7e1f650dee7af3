//! A call that is dropped or times out leaves nothing behind, and delays nobody.

use crate::support::*;
use futures_util::future::join_all;
use quorlock::ErrorKind::Busy;
use quorlock_sim::case::*;
use tokio::time::timeout;

#[test]
fn an_acquire_dropped_at_any_moment_is_undone_within_a_round_trip() {
    cases(ONE_AND_THREE, async || {
        let (client, held) = holder().await;
        finish(held).await;
        set_latency(ms(10));
        for dropped_after in 0..25 {
            drop(timeout(ms(dropped_after), client.lock("a").acquire()).await);
            advance(ms(21)).await;
            assert_eq!(lock_keys(), [""; 0], "dropped after {dropped_after} ms");
        }
    });
}

#[test]
fn a_wait_that_is_dropped_or_times_out_sends_nothing_more() {
    case(Single, async || {
        let (waiter, (_holder, held)) = (client().await, holder().await);
        assert!(timeout(ms(300), waiter.lock("a").acquire()).await.is_err());
        takes(1..=2, until(|| queue_length() == 0)).await;
        assert_fails(Busy, waiter.lock("a").wait(ms(300)).acquire().await);
        takes(1..=2, until(|| queue_length() == 0)).await;
        finish(held).await;
        assert_no_more_requests().await;
    });
}

/// The kind matters, because callers back off after `Unavailable` but retry after `Busy`.
#[test]
fn a_timeout_between_two_replies_reports_busy() {
    case(Single, async || {
        let (waiter, _holder) = (client().await, holder().await);
        set_distance(&waiter, ms(200));
        let error = assert_fails(Busy, takes(700..=700, waiter.lock("a").wait(ms(700)).acquire()).await);
        assert_eq!(error.elapsed(), ms(700));
        assert!(error.attempts() >= 1);
    });
}

/// With four ahead of it, a waiter that was not woken would check only after 5 s.
#[test]
fn the_next_waiter_takes_over_the_polling_when_those_ahead_leave() {
    for times_out in [false, true] {
        cases(ONE_AND_THREE, async || {
            let (leaving, staying, _holder) = (client().await, client().await, holder().await);
            let lock = leaving.lock("a").wait(if times_out { ms(500) } else { secs(60) });
            let (start, ahead) = (Stopwatch::start(), [(); 4].map(|()| leaving.spawn(lock.acquire())));
            advance(ms(20)).await;
            let next = queue_up(&staying).await;
            start.advance_to(500).await;
            if !times_out {
                ahead.into_iter().for_each(Task::cancel);
            }
            advance(ms(20)).await;
            servers().for_each(|server| server.delete("lock:{a}"));
            finish(start.ends_at(1_500..=1_510, next).await.unwrap()).await;
        });
    }
}

/// The grant is made at 0 ms and received at 20. The claim arrives at 40, and is answered at 60.
#[test]
fn a_wait_cancelled_during_its_handoff_passes_the_lock_on() {
    for cancelled_after in [10, 30, 50] {
        cases(ONE_AND_THREE, async || {
            let (leaving, (other, held)) = (client().await, holder().await);
            // With renewal, the lease would start before its claim.
            let first = leaving.spawn(leaving.lock("a").renew(false).acquire());
            advance(ms(20)).await;
            let second = queue_up(&other).await;
            set_distance(&leaving, ms(20));
            drop(held);
            advance(ms(cancelled_after)).await;
            assert!(!first.is_finished());
            first.cancel();
            finish(takes(21..=25, second).await.unwrap()).await;
        });
    }
}

#[test]
fn dropped_waits_do_not_delay_the_other_waiters() {
    cases(ONE_AND_THREE, async || {
        let (client, held) = holder().await;
        // Every other wait is dropped, at moments spread over the time that serving the rest takes.
        let turns = Vec::from_iter((0..40).map(|number| {
            let limit = if number % 2 == 0 { ms(100 + number * 37 % 80) } else { secs(60) };
            let acquire = client.lock("a").acquire();
            client.spawn(timeout(limit, async { release(&acquire.await.unwrap()).await }))
        }));
        advance(ms(100)).await;
        drop(held);
        let served = takes(20 * 2..=40 * 4, join_all(turns)).await.iter().flatten().count();
        assert!((21..40).contains(&served), "{served}");
        assert_eq!(lock_keys(), [""; 0]);
    });
}

#[test]
fn no_renewal_is_sent_after_the_release() {
    case(Single, async || {
        let client = client().await;
        // The releases come before, during and after the first renewal.
        for held_for in 280..305 {
            let lease = client.lock("a").ttl(ms(900)).acquire().await.unwrap();
            advance(ms(held_for)).await;
            release(&lease).await;
            assert_no_more_requests().await;
            assert_eq!((lease.lost_reason(), lock_keys()), (None, vec![]));
        }
        assert!(server(0).commands().iter().any(|(_, name)| name == "extend"));
    });
}
