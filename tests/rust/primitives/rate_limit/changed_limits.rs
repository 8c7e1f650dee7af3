//! Clients that use different rates for one name, as during a deployment.

use crate::primitives::rate_limit::support::{CLOCKS, async_client_of, limiter, rate, reserve, retry_after};
use crate::support::HOUR;
use quorlock::{Rate, Wait};
use quorlock_tests::{Server, eventually, ms, run};
use std::time::Instant;

#[test]
fn a_new_limit_waits_at_most_one_of_its_periods_beyond_the_reservations() {
    let server = Server::start();
    quorlock_tests::run(async {
        let client = async_client_of(std::slice::from_ref(&server));
        for strict in [false, true] {
            let limit = |name: &str, limit, per| {
                let limiter = client.rate_limit(name, Rate { limit, per: ms(per), ..Rate::default() }).unwrap();
                if strict { limiter.strict().unwrap() } else { limiter }
            };
            assert!(limit("used", 100, 86_400_000).take(100).await.unwrap().allowed);
            let new = limit("used", 10, 500);
            let wait = new.take(10).await.unwrap().retry_after;
            assert!(wait <= ms(500), "{wait:?}");
            if !wait.is_zero() {
                tokio::time::sleep(wait + CLOCKS).await;
                assert!(new.take(10).await.unwrap().allowed, "retry_after was accurate");
            }

            let daily = limit("api", 100, 86_400_000);
            assert!(daily.take(100).await.unwrap().allowed);
            let waiting = tokio::spawn(async move { daily.acquire(100, Wait::Forever).await });
            let key = if strict { "lock:{api}:rate:queue" } else { "lock:{api}:rate" };
            eventually("it waits, for the second day", || server.pttl(key) > 2 * 86_400_000 - 10_000);
            let wait = limit("api", 10, 500).take(1).await.unwrap().retry_after;
            assert!(wait > ms(86_000_000) && wait < ms(88_000_000), "the reservation stands: {wait:?}");
            waiting.abort();
        }
    });
}

#[test]
fn a_different_limit_keeps_the_reservations_of_others() {
    for strict in [false, true] {
        let servers = Server::several::<1>();
        run(async {
            let both = [10, 11].map(|limit| limiter(&servers, rate(limit, HOUR), strict));
            assert!(both[0].take(10).await.unwrap().allowed);
            // Each waiter has its own client, because only a client's first few waiters reserve.
            for i in 0..10 {
                reserve(&servers, &limiter(&servers, rate(10 + i % 2, HOUR), strict), 10, strict).await;
            }
            // 110 tokens are promised, and the next one comes after them.
            for limiter in &both {
                let wait = retry_after(limiter).await;
                assert!(wait > HOUR * 9 && wait < HOUR * 12, "strict={strict}: {wait:?}");
            }
        });
    }
}

#[test]
fn limits_with_different_periods_count_each_others_tokens() {
    for strict in [false, true] {
        for (slow, fast) in [(rate(10, HOUR), rate(10, ms(100))), (rate(60, ms(6000)), rate(5, ms(50)))] {
            let servers = Server::several::<1>();
            run(async {
                let both = [slow, fast].map(|rate| limiter(&servers, rate, strict));
                let (began, mut taken) = (Instant::now(), 0);
                for i in 0..400 {
                    // The slower limit takes whatever it sees, and the faster one a single token.
                    let n = if i % 2 == 0 { both[0].peek().await.unwrap().remaining } else { 1 };
                    taken += n * u64::from(both[i % 2].take(n).await.unwrap().allowed);
                }
                let most = slow.limit + fast.limit * (began.elapsed().as_millis() / fast.per.as_millis() + 1) as u64;
                assert!(taken <= most, "strict={strict}, {slow:?}: {taken} of {most}");
            });
        }
    }
}
