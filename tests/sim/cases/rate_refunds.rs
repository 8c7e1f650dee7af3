//! A strict limit refunds the caller's own tokens: callers that reserve too many still get its rate, and no window overflows.

use quorlock::{Rate, RateLimit, Wait};
use quorlock_sim::case::*;
use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::rc::Rc;

const LIMIT: u64 = 30_000;
const PERIOD: Millis = 4_000;
const PERIODS: u64 = 10;
/// The tokens that each call reserves, and those that it does not refund.
const RESERVED: u64 = 2_000;
const USED: u64 = 500;

fn strict(client: &Process, name: &str, limit: u64, per: Millis) -> RateLimit {
    client.rate_limit(name, Rate { limit, per: ms(per), ..Rate::default() }).unwrap().strict().unwrap()
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Caller {
    Takes,
    /// It also takes one token of a second strict limit, which is never the tighter one.
    TakesCombined,
    Waits,
}
use Caller::*;

/// The number of denied calls, and when the others got their tokens.
#[derive(Default)]
struct Usage {
    denied: usize,
    grants: Vec<Millis>,
}

/// Lets three clients ask for `percent` of the rate. Each call has its own handle, and refunds after a random one of the `delays`.
/// Asserts that no window overflows, and returns the percentage of the rate that was used and the number of denials.
async fn offer(caller: Caller, percent: u64, delays: RangeInclusive<Millis>) -> (u64, usize) {
    let (clients, usage) = ([client().await, client().await, client().await], Rc::<RefCell<Usage>>::default());
    let (mut rng, end) = (fastrand::Rng::with_seed(1), now() + PERIODS * PERIOD);
    let mean_pause = PERIOD * USED * 100 / (LIMIT * percent);
    while now() < end {
        let (client, usage, delay) = (&clients[rng.usize(..3)], usage.clone(), rng.u64(delays.clone()));
        let tokens = strict(client, "tokens", LIMIT, PERIOD);
        let combined = strict(client, "calls", 1_000, PERIOD).plus(&tokens, RESERVED).unwrap();
        drop(client.spawn(async move {
            let allowed = match caller {
                Takes => tokens.take(RESERVED).await.unwrap().allowed,
                TakesCombined => combined.take(1).await.unwrap().allowed,
                Waits => tokens.acquire(RESERVED, Wait::For(ms(PERIOD))).await.is_ok(),
            };
            if !allowed {
                usage.borrow_mut().denied += 1;
                return;
            }
            usage.borrow_mut().grants.push(now());
            advance(ms(delay)).await;
            tokens.give_back(RESERVED - USED).await.unwrap();
        }));
        advance(ms(rng.u64(mean_pause / 2..=3 * mean_pause / 2))).await;
    }
    let Usage { denied, grants } = usage.take();
    let most = (LIMIT / USED) as usize;
    assert!(grants.windows(most + 1).all(|it| it[most] - it[0] >= PERIOD), "overflow: {grants:?}");
    let used = 100 * USED * grants.len() as u64 / (LIMIT * PERIODS);
    println!("{caller:?}, refunds after {delays:?} ms: {used}% of the rate, {denied} denials");
    (used, denied)
}

/// The rest is the room that a call needs for its whole reservation, and the log's rounding.
async fn assert_uses_its_rate(caller: Caller) {
    let (used, _) = offer(caller, 200, 100..=100).await;
    assert!(used >= 90, "too low: {used}% of the rate");
}

#[test]
fn callers_that_reserve_and_refund_use_an_overloaded_limit() {
    case(Single, async || assert_uses_its_rate(Takes).await);
}

#[test]
fn no_call_is_denied_at_half_of_the_rate() {
    case(Single, async || assert_eq!(offer(Takes, 50, 100..=100).await.1, 0));
}

/// Takes tokens of a limit of 10 in 10 s with a new handle, when `start` shows `at`.
async fn take_at(client: &Process, start: Stopwatch, at: Millis, tokens: u64) -> RateLimit {
    start.advance_to(at).await;
    let limit = strict(client, "a", 10, 10_000);
    assert!(limit.take(tokens).await.unwrap().allowed);
    limit
}

/// Tokens may return 1/64 of the period late, which is 157 ms.
async fn assert_remaining(limit: &RateLimit, start: Stopwatch, expected: &[(Millis, u64)]) {
    for &(at, remaining) in expected {
        start.advance_to(at).await;
        assert_eq!(limit.peek().await.unwrap().remaining, remaining, "remaining at {at} ms");
    }
}

#[test]
fn a_refund_leaves_earlier_and_later_tokens_their_times() {
    case(Single, async || {
        let (client, start) = (client().await, Stopwatch::start());
        take_at(&client, start, 0, 3).await;
        let own = take_at(&client, start, 4_000, 3).await;
        take_at(&client, start, 6_000, 4).await;
        own.give_back(3).await.unwrap();
        assert_remaining(&own, start, &[(9_990, 3), (10_170, 6), (15_990, 6), (16_170, 10)]).await;
    });
}

/// The log moves with the clock, but the time that the server reported for the take does not.
#[test]
fn a_refund_frees_no_later_token_after_the_servers_clock_is_set_back() {
    case(Single, async || {
        let (client, start) = (client().await, Stopwatch::start());
        let own = take_at(&client, start, 0, 5).await;
        server(0).step_clock_back(secs(3));
        take_at(&client, start, 100, 1).await;
        take_at(&client, start, 4_000, 4).await;
        own.give_back(5).await.unwrap();
        assert_remaining(&own, start, &[(5_000, 5), (13_990, 6), (14_170, 10)]).await;
    });
}

mod slow {
    use super::*;

    #[test]
    fn refunds_keep_the_rate_of_a_combined_limit() {
        case(Single, async || assert_uses_its_rate(TakesCombined).await);
    }

    /// Many refunds overtake earlier ones, and some come after their tokens have left the window.
    #[test]
    fn no_window_overflows_with_late_refunds() {
        for caller in [Takes, TakesCombined, Waits] {
            case(Single, async || {
                let (used, denied) = offer(caller, 70, 0..=PERIOD + 400).await;
                assert!(used >= 20 && denied > 0, "the limit was not exhausted");
            });
        }
    }
}
