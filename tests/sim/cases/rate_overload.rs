//! A rate limit on a quorum under overload, beside the same calls on one server.

use crate::support::*;
use quorlock::{Rate, RateLimit, Wait};
use quorlock_sim::case::*;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Mutex;
use std::time::Duration;

/// The tokens of each period.
const LIMIT: u64 = 5;
const PERIOD: Millis = 1_000;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Bucket,
    BurstOfOne,
    /// The same rate, stated for 60 periods, with a burst of two.
    LongPeriod,
    Batched,
    TwoBuckets,
    WaitingBucket,
}
use Kind::*;

#[derive(Debug, Clone, Copy, PartialEq)]
enum State {
    Healthy,
    TwoDown,
    TwoFrozen,
    Restarted,
    RestartedAndTwoFrozen,
    /// Each client is close to other servers, and 20 ms from the rest.
    Sites,
}
use State::*;

fn limit_of(client: &Process, kind: Kind, per: Duration) -> RateLimit {
    let (burst, batch) = ((kind == BurstOfOne).then_some(1), (kind == Batched).then_some(3));
    let rate = Rate { limit: LIMIT, per, burst, batch };
    let rate = if kind == LongPeriod { Rate { limit: 60 * LIMIT, per: 60 * per, burst: Some(2), batch } } else { rate };
    let first = client.rate_limit("a", rate).unwrap();
    let second = client.rate_limit("b", Rate { limit: 3 * LIMIT, per, ..Rate::default() }).unwrap();
    if kind == TwoBuckets { first.plus(&second, 2).unwrap() } else { first }
}

/// Starts three clients that together call `per_second` times a second, at random. Returns when each token was granted.
async fn offer(kind: Kind, per: Duration, per_second: u64, sites: bool) -> Rc<RefCell<Vec<Millis>>> {
    let grants = Rc::<RefCell<Vec<Millis>>>::default();
    let mut callers = Vec::new();
    for number in 0..3 {
        let client = client().await;
        for (index, server) in servers().enumerate() {
            client.delay(server, if sites && index % 3 != number { ms(9) } else { ms(0) });
        }
        callers.push((limit_of(&client, kind, per), client));
    }
    let (times, mut rng) = (grants.clone(), fastrand::Rng::with_seed(1));
    drop(client().await.spawn(async move {
        loop {
            advance(ms(rng.u64(0..=2_000 / per_second))).await;
            let (limit, client) = &callers[rng.usize(..3)];
            let (limit, times) = (limit.clone(), times.clone());
            drop(client.spawn(async move {
                let waits = kind == WaitingBucket;
                let decision = if waits { limit.acquire(1, ms(300)).await } else { limit.take(1).await };
                times.borrow_mut().extend(decision.is_ok_and(|it| it.allowed).then(now));
            }));
        }
    }));
    grants
}

/// Restarts the servers without their data, so that their tokens are due at different times.
async fn restart_one_by_one() {
    for server in servers() {
        server.restart_empty();
        advance(ms(330)).await;
    }
}

/// Returns the tokens that pass in `periods`, from one period after the servers are in this state.
fn granted(servers: Servers, kind: Kind, state: State, load: u64, periods: u64) -> usize {
    let count = Mutex::new(0);
    case(servers, async || {
        let grants = offer(kind, ms(PERIOD), load * LIMIT, state == Sites).await;
        advance(ms(PERIOD * 3 / 2)).await;
        if matches!(state, Restarted | RestartedAndTwoFrozen) {
            restart_one_by_one().await;
        }
        match state {
            TwoDown => [0, 3].into_iter().for_each(|n| server(n).stop(FOREVER)),
            TwoFrozen | RestartedAndTwoFrozen => [0, 3].into_iter().for_each(|n| server(n).freeze(FOREVER)),
            Healthy | Restarted | Sites => {}
        }
        advance(ms(PERIOD)).await;
        grants.borrow_mut().clear();
        advance(ms(periods * PERIOD)).await;
        *count.lock().unwrap() = grants.borrow().len();
    });
    count.into_inner().unwrap()
}

fn assert_holds_its_rate(kinds: &[Kind], states: &[State], load: u64, periods: u64) {
    let mut misses = Vec::new();
    for &kind in kinds {
        let on_one_server = granted(Single, kind, Healthy, load, periods);
        assert!(on_one_server as u64 * 100 >= 80 * LIMIT * periods, "{kind:?} on one server: {on_one_server}");
        for &state in states {
            let share = 100 * granted(Quorum(5), kind, state, load, periods) / on_one_server;
            let cell = format!("{kind:?} at {load} times, {state:?}: {share}% of {on_one_server}");
            println!("{cell}");
            misses.extend((share < 90).then(|| format!("too low: {cell}")));
            misses.extend((share > 105).then(|| format!("too high: {cell}")));
        }
    }
    assert!(misses.is_empty(), "{misses:#?}");
}

#[test]
fn an_overloaded_limit_holds_its_rate_after_a_rolling_restart() {
    assert_holds_its_rate(&[Bucket], &[Restarted], 20, 6);
}

#[test]
fn below_the_limit_a_call_sends_one_request_to_each_server() {
    for kind in [Bucket, TwoBuckets, WaitingBucket] {
        case(Quorum(5), async || {
            let limit = limit_of(&client().await, kind, ms(PERIOD));
            assert!(limit.take(1).await.unwrap().allowed);
            advance(ms(300)).await;
            let start = now() - 1;
            for _ in 0..10 {
                let decision =
                    if kind == WaitingBucket { limit.acquire(1, ms(300)).await } else { limit.take(1).await };
                assert!(decision.unwrap().allowed);
                advance(ms(300)).await;
            }
            assert!(servers().all(|server| scripts_after(server, start).len() == 10));
        });
    }
}

/// Uses up the limit on the first two of five servers, where the next call is outvoted.
async fn spend_on_a_minority(limit: &RateLimit) {
    assert!(limit.take(LIMIT).await.unwrap().allowed);
    advance(ms(10)).await;
    for server in servers().skip(2) {
        server.keys().iter().filter(|key| key.contains(":rate")).for_each(|key| server.delete(key));
    }
}

#[test]
fn a_correction_neither_delays_its_call_nor_is_sent_again() {
    case(Quorum(5), async || {
        let client = client().await;
        let limit = limit_of(&client, Bucket, secs(3_600));
        spend_on_a_minority(&limit).await;
        // This loads the script of a correction.
        assert!(limit.take(1).await.unwrap().allowed);
        advance(ms(10)).await;
        let start = now();
        assert!(takes(2..=2, limit.take(1)).await.unwrap().allowed);
        advance(ms(1)).await;
        client.lose_replies();
        advance(secs(60)).await;
        let requests: Vec<_> = servers().map(|server| scripts_after(server, start).len()).collect();
        assert_eq!(requests, [2, 2, 1, 1, 1]);
    });
}

#[test]
fn a_cancelled_reservation_is_returned_to_a_server_that_was_charged() {
    case(Quorum(5), async || {
        let client = client().await;
        let limit = limit_of(&client, Bucket, secs(100));
        spend_on_a_minority(&limit).await;
        assert!(limit.take(LIMIT).await.unwrap().allowed);
        advance(ms(20)).await;
        let (start, debt) = (Stopwatch::start(), server(0).ttl("lock:{a}:rate"));
        assert_within(199_900..=200_000, debt);
        let waiting = client.spawn(async move { limit.acquire(1, Wait::For(secs(30))).await });
        advance(secs(1)).await;
        assert_within(218_900..=219_000, server(0).ttl("lock:{a}:rate"));
        waiting.cancel();
        start.advance_to(2_000).await;
        assert_within(197_900..=198_000, server(0).ttl("lock:{a}:rate"));
    });
}

#[test]
fn charges_put_a_bucket_at_most_one_period_beyond_its_limit() {
    case(Quorum(5), async || {
        let limit = limit_of(&client().await, Bucket, secs(100));
        for _ in 0..10 {
            spend_on_a_minority(&limit).await;
        }
        // The burst, one period, and the charge that crossed it.
        assert_within(299_000..=300_000, server(0).ttl("lock:{a}:rate"));
    });
}

#[test]
fn a_spent_limit_stays_spent_through_a_rolling_restart() {
    for kind in [Bucket, TwoBuckets] {
        case(Quorum(5), async || {
            let grants = offer(kind, secs(3_600), 20, false).await;
            advance(secs(2)).await;
            restart_one_by_one().await;
            advance(secs(5)).await;
            assert_eq!(grants.borrow().len() as u64, LIMIT, "{kind:?}");
        });
    }
}

mod slow {
    use super::*;

    const STATES: [State; 6] = [Healthy, TwoDown, TwoFrozen, Restarted, RestartedAndTwoFrozen, Sites];

    #[test]
    fn an_overloaded_bucket_holds_its_rate() {
        assert_holds_its_rate(&[Bucket], &STATES, 4, 40);
        assert_holds_its_rate(&[Bucket], &STATES, 50, 12);
    }

    #[test]
    fn other_overloaded_limits_hold_their_rates() {
        let kinds = [BurstOfOne, LongPeriod, Batched, TwoBuckets, WaitingBucket];
        assert_holds_its_rate(&kinds, &[Healthy, Restarted], 20, 12);
    }
}
