//! When a rate limit's tokens are due, and when a wait for them ends.

use quorlock::ErrorKind::{Busy, Closed, Unavailable};
use quorlock::{Rate, RateLimit, Wait};
use quorlock_sim::case::*;

fn five_in_ten_seconds(client: &Process) -> RateLimit {
    client.rate_limit("a", Rate { limit: 5, per: secs(10), ..Rate::default() }).unwrap()
}

#[test]
fn a_bucket_refills_evenly() {
    cases([Single, Quorum(3)], async || {
        let limit = five_in_ten_seconds(&client().await);
        let start = Stopwatch::start();
        assert!(limit.take(5).await.unwrap().allowed);
        assert_within(1_995..=2_000, limit.take(1).await.unwrap().retry_after);
        for due in [2_000, 4_000, 6_000] {
            assert!(start.ends_at(due..=due + 10, limit.acquire(1, Wait::Forever)).await.unwrap().allowed);
        }
    });
}

/// Tokens may return 1/64 of the period late.
#[test]
fn a_strict_limit_refills_after_its_period() {
    cases([Single, Quorum(3)], async || {
        let limit = five_in_ten_seconds(&client().await).strict().unwrap();
        assert!(limit.take(5).await.unwrap().allowed);
        assert!(takes(10_000..=10_160, limit.acquire(1, Wait::Forever)).await.unwrap().allowed);
    });
}

#[test]
fn tokens_that_are_not_due_within_the_wait_are_busy_immediately() {
    case(Single, async || {
        let limit = five_in_ten_seconds(&client().await);
        let start = Stopwatch::start();
        assert!(limit.take(5).await.unwrap().allowed);
        assert_fails(Busy, takes(0..=2, limit.acquire(1, ms(1_990))).await);
        assert!(start.ends_at(2_000..=2_010, limit.acquire(1, ms(2_010))).await.unwrap().allowed);
    });
}

#[test]
fn an_outage_ends_a_wait_when_it_expires_or_after_one_ttl() {
    for (wait, bounds) in [(secs(5).into(), 5_000..=5_002), (Wait::Forever, 30_000..=30_200)] {
        cases([Single, Quorum(3)], async || {
            let limit = five_in_ten_seconds(&client().await);
            servers().for_each(|server| server.stop(FOREVER));
            assert_fails(Unavailable, takes(bounds.clone(), limit.acquire(1, wait)).await);
        });
    }
}

#[test]
fn a_wait_for_tokens_fails_when_the_drain_ends() {
    case(Single, async || {
        let client = client().await;
        let limit = five_in_ten_seconds(&client);
        assert!(limit.take(5).await.unwrap().allowed);
        let waiting = client.spawn(async move { limit.acquire(5, Wait::Forever).await });
        advance(secs(1)).await;
        let (result, closed) = tokio::join!(takes(3_000..=3_000, waiting), client.close(secs(3)));
        assert_fails(Closed, result);
        closed.unwrap();
    });
}
