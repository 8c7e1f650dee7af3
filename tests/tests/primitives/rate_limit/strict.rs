//! Rate limits whose clients differ, cancel their waits, or return tokens.

use futures_util::future::join_all;
use quorlock::{Client, Rate, RateLimit, Wait};
use quorlock_tests::{Server, eventually, ms, patient, run};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const HOUR: Duration = Duration::from_secs(3600);
const MINUTE: Duration = Duration::from_secs(60);

/// The limit `api` on a client of its own.
fn limiter(servers: &[Server], rate: Rate, strict: bool) -> RateLimit {
    let urls: Vec<_> = servers.iter().map(Server::url).collect();
    let limiter = Client::with_options(urls, patient(ms(2000))).unwrap().rate_limit("api", rate).unwrap();
    if strict { limiter.strict().unwrap() } else { limiter }
}

fn rate(limit: u64, per: Duration) -> Rate {
    Rate { limit, per, ..Rate::default() }
}

fn state(server: &Server, strict: bool) -> Option<String> {
    server.get(if strict { "lock:{api}:rate:queue" } else { "lock:{api}:rate" })
}

/// Waits until `change` has had an effect on every server.
fn observe<T>(servers: &[Server], strict: bool, change: impl FnOnce() -> T) -> T {
    let before: Vec<_> = servers.iter().map(|server| state(server, strict)).collect();
    let result = change();
    eventually("the state changes", || servers.iter().zip(&before).all(|(server, old)| state(server, strict) != *old));
    result
}

/// Starts a wait for `n` tokens, and returns when its client knows of the reservation.
async fn reserve(servers: &[Server], limiter: &RateLimit, n: u64, strict: bool) -> JoinHandle<()> {
    let waiting = limiter.clone();
    let wait = async move { assert!(waiting.acquire(n, Wait::Forever).await.unwrap().allowed) };
    let task = observe(servers, strict, || tokio::spawn(wait));
    // Replies come in order.
    let _ = limiter.peek().await.unwrap();
    task
}

async fn retry_after(limiter: &RateLimit) -> Duration {
    limiter.peek().await.unwrap().retry_after
}

#[test]
fn a_different_limit_keeps_the_reservations_of_others() {
    for strict in [false, true] {
        let servers = Server::several::<1>();
        run(async {
            let both = [10, 11].map(|limit| limiter(&servers, rate(limit, HOUR), strict));
            assert!(both[0].take(10).await.unwrap().allowed);
            for i in 0..10 {
                reserve(&servers, &both[i % 2], 10, strict).await;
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
fn limits_with_different_periods_count_the_tokens_of_each_other() {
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

#[test]
fn peek_never_writes() {
    for strict in [false, true] {
        let servers = Server::several::<1>();
        run(async {
            let daily = limiter(&servers, rate(100, HOUR * 24), strict);
            assert!(daily.take(100).await.unwrap().allowed);
            let other = limiter(&servers, rate(10, MINUTE), strict);
            let _ = other.peek().await.unwrap();
            let mut monitor = servers[0].monitor();
            let before = state(&servers[0], strict);
            assert!(!other.peek().await.unwrap().allowed);
            assert_eq!((monitor.calls(), state(&servers[0], strict)), (1, before));
            // As after the clock was set back: written in the future.
            let (key, future) = match strict {
                true => ("lock:{api}:rate:queue", "4000000000000000 1 4000000000000000 4000000060000000 10"),
                false => ("lock:{api}:rate", "4000000060000000.00400000000000000000000001"),
            };
            servers[0].cmd(&["SET", key, future]);
            assert!(!other.peek().await.unwrap().allowed);
            assert_eq!(state(&servers[0], strict).unwrap(), future);
        });
    }
}

#[test]
fn remaining_never_exceeds_the_burst() {
    let servers = Server::several::<1>();
    run(async {
        let bytes = limiter(&servers, rate(100_000_000, ms(1000)), false);
        assert_eq!(bytes.peek().await.unwrap().remaining, 100_000_000);
        assert!(bytes.take(100_000_000).await.unwrap().allowed);
        bytes.reset().await.unwrap();

        let batched = limiter(&servers, Rate { batch: Some(5), ..rate(10, HOUR) }, false);
        assert!(batched.take(1).await.unwrap().allowed);
        // The servers are full again, and the client still has four.
        bytes.reset().await.unwrap();
        assert_eq!(batched.peek().await.unwrap().remaining, 10);
    });
}

#[test]
fn give_back_moves_no_waiter_of_a_strict_limit() {
    let servers = Server::several::<1>();
    run(async {
        let (per, began) = (ms(1000), Instant::now());
        let vendor = limiter(&servers, rate(10, per), true);
        assert!(vendor.take(10).await.unwrap().allowed);
        let wait = reserve(&servers, &vendor, 10, true).await;
        vendor.give_back(5).await.unwrap();
        wait.await.unwrap();
        assert!(began.elapsed() + ms(5) >= per, "{:?}", began.elapsed());
    });
}

#[test]
fn a_late_give_back_frees_no_token_that_others_have_used() {
    let servers = Server::several::<1>();
    run(async {
        let [late, other] = [ms(50), HOUR].map(|per| limiter(&servers, rate(10, per), true));
        assert!(late.take(10).await.unwrap().allowed);
        eventually("they have come back", || state(&servers[0], true).is_none());
        assert!(other.take(10).await.unwrap().allowed);
        late.give_back(10).await.unwrap();
        assert_eq!(other.peek().await.unwrap().remaining, 0);
    });
}

#[test]
fn a_late_give_back_frees_no_token_of_a_later_take_by_the_same_client() {
    let server = Server::start();
    run(async {
        let client = Client::with_options(server.url(), patient(ms(2000))).unwrap();
        let handle = || client.rate_limit("api", rate(5, ms(300))).unwrap().strict().unwrap();
        let shared = handle();
        assert!(shared.take(5).await.unwrap().allowed);
        eventually("they have come back", || state(&server, true).is_none());
        let began = Instant::now();
        assert!(shared.take(5).await.unwrap().allowed);
        for late in [handle(), shared.clone(), shared] {
            late.give_back(2).await.unwrap();
            assert!(!handle().peek().await.unwrap().allowed || began.elapsed() >= ms(300));
        }
    });
}

#[test]
fn a_strict_limit_takes_back_only_what_the_caller_took() {
    for count in [1, 2] {
        let servers: Vec<_> = (0..count).map(|_| Server::start()).collect();
        run(async {
            let [first, second, idle] = [(); 3].map(|()| limiter(&servers, rate(10, HOUR), true));
            assert!(first.take(7).await.unwrap().allowed && second.take(3).await.unwrap().allowed);
            for (limiter, remaining) in [(&idle, 0), (&second, 3), (&second, 3), (&first, 8)] {
                limiter.give_back(5).await.unwrap();
                assert_eq!(idle.peek().await.unwrap().remaining, remaining);
            }
        });
    }
}

/// As under overload: the oldest wait is cancelled whenever a new one comes, so it is never the last in line.
#[test]
fn cancelled_waits_do_not_lengthen_the_line() {
    for (count, strict) in [(1, false), (1, true), (3, false), (3, true)] {
        let servers: Vec<_> = (0..count).map(|_| Server::start()).collect();
        run(async {
            let both = [0, 1].map(|_| limiter(&servers, rate(1, MINUTE), strict));
            assert!(both[0].take(1).await.unwrap().allowed);
            eventually("all servers have counted it", || servers.iter().all(|server| state(server, strict).is_some()));
            let mut waits = std::collections::VecDeque::new();
            for i in 0..20 {
                waits.push_back(reserve(&servers, &both[i % 2], 1, strict).await);
                if waits.len() > 3 {
                    cancel(&servers, waits.pop_front().unwrap(), strict);
                }
            }
            let wait = retry_after(&both[0]).await;
            assert!(wait < MINUTE * 7, "{count} servers, strict={strict}: three wait, and the next has {wait:?}");
            waits.into_iter().for_each(|wait| cancel(&servers, wait, strict));
            let wait = retry_after(&both[0]).await;
            assert!(wait > ms(20_000) && wait < MINUTE * 2, "{count} servers, strict={strict}: {wait:?}");
        });
    }
}

/// Returns when a majority knows. A server that answered last may never have told the client its place.
fn cancel(servers: &[Server], wait: JoinHandle<()>, strict: bool) {
    let before: Vec<_> = servers.iter().map(|server| state(server, strict)).collect();
    wait.abort();
    let changed = || servers.iter().zip(&before).filter(|(server, old)| state(server, strict) != **old).count();
    eventually("it is cancelled", || 2 * changed() > servers.len());
}

#[test]
fn refilled_gaps_never_exceed_the_limit() {
    for strict in [false, true] {
        let servers = Server::several::<1>();
        run(async {
            let (limit, per) = (4, ms(100));
            let both = [0, 1].map(|_| limiter(&servers, rate(limit, per), strict));
            let began = Instant::now();
            let callers = (0..24_u64).map(|caller| {
                let limiter = &both[caller as usize % 2];
                async move {
                    let mut taken = 0;
                    while began.elapsed() < ms(600) {
                        let n = 1 + caller % 3;
                        let granted =
                            tokio::time::timeout(ms(20 + 5 * caller), limiter.acquire(n, Wait::Forever)).await;
                        taken += granted.map_or(0, |decision| n * u64::from(decision.unwrap().allowed));
                    }
                    taken
                }
            });
            let taken: u64 = join_all(callers).await.into_iter().sum();
            let periods = began.elapsed().as_secs_f64() / per.as_secs_f64();
            let most = limit as f64 * (1.0 + if strict { periods.floor() } else { periods });
            assert!(taken as f64 <= most, "strict={strict}: {taken} of {most}");
        });
    }
}

#[test]
fn a_strict_reservation_is_returned_if_the_servers_disagree_on_its_time() {
    let servers = Server::several::<2>();
    run(async {
        assert!(limiter(&servers[..1], rate(1, HOUR), true).take(1).await.unwrap().allowed);
        let (both, mut monitor) = (limiter(&servers, rate(1, HOUR), true), servers[1].monitor());
        // One server would count the token now, and it is used in an hour.
        let waiting = tokio::spawn(async move { both.acquire(1, Wait::Forever).await });
        eventually("it is returned", || monitor.seen().iter().any(|seen| seen.args[0] == "DEL"));
        assert!(state(&servers[1], true).is_none() && !waiting.is_finished());
    });
}
