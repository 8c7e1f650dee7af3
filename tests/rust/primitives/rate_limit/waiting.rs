//! Waiting for tokens: reservations, their order, and cancellation.

use crate::primitives::rate_limit::support::{
    CLOCKS, MINUTE, async_client_of, limiter, observe, per_hour, rate, reserve, retry_after, run_on_one_thread, state,
};
use crate::support::client;
use futures_util::future::join_all;
use quorlock::{Client, ErrorKind, Rate, RateLimit, Wait};
use quorlock_tests::{Server, eventually, in_subprocess, ms, run};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// Runs the futures concurrently, and polls them in order.
fn futures<F: Future<Output = ()>>(
    mut all: Vec<std::pin::Pin<Box<F>>>,
) -> std::pin::Pin<Box<impl Future<Output = ()>>> {
    Box::pin(std::future::poll_fn(move |cx| {
        all.retain_mut(|future| future.as_mut().poll(cx).is_pending());
        if all.is_empty() { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
    }))
}

/// Cancels the wait, and returns when a majority knows. The slowest server may never have reported the reservation to
/// the client.
fn cancel(servers: &[Server], wait: JoinHandle<()>, strict: bool) {
    let before: Vec<_> = servers.iter().map(|server| state(server, strict)).collect();
    wait.abort();
    let changed = || servers.iter().zip(&before).filter(|(server, old)| state(server, strict) != **old).count();
    eventually("it is cancelled", || 2 * changed() > servers.len());
}

#[test]
fn waiters_of_a_client_are_served_in_order_and_can_be_cancelled() {
    let server = Server::start();
    let client = async_client_of(std::slice::from_ref(&server));
    let rate = Rate { limit: 4, per: ms(1000), burst: Some(1), ..Rate::default() };
    run_on_one_thread(async {
        let limiter = client.rate_limit("api", rate).unwrap();
        assert!(limiter.take(1).await.unwrap().allowed);
        let order = std::sync::Mutex::new(vec![]);
        let waits = (0..5).map(|i| {
            let (limiter, order) = (limiter.clone(), &order);
            async move {
                assert!(limiter.acquire(1, Wait::Forever).await.unwrap().allowed);
                order.lock().unwrap().push(i);
            }
        });
        let waits: Vec<_> = waits.map(Box::pin).collect();
        let mut all = futures(waits);
        all.as_mut().await;
        assert_eq!(*order.lock().unwrap(), [0, 1, 2, 3, 4]);

        // A wait that cannot succeed in time fails immediately, and takes no token.
        let slow = client.rate_limit("slow", per_hour(1)).unwrap();
        assert!(slow.take(1).await.unwrap().allowed);
        let began = Instant::now();
        let busy = slow.acquire(1, ms(60_000)).await.unwrap_err();
        assert_eq!((busy.kind(), busy.name(), busy.attempts()), (ErrorKind::Busy, Some("slow"), 1), "{busy}");
        assert!(began.elapsed() < ms(20_000));
        assert_eq!(slow.acquire(1, ms(0)).await.unwrap_err().kind(), ErrorKind::Busy);
        // The same holds behind a waiter with a long sleep.
        let sleeping = slow.acquire(1, Wait::Forever);
        let behind = async {
            let busy = slow.acquire(1, ms(50)).await.unwrap_err();
            assert_eq!(busy.kind(), ErrorKind::Busy, "{busy}");
            client.interrupt();
        };
        let (slept, ()) = tokio::join!(sleeping, behind);
        assert_eq!(slept.unwrap_err().kind(), ErrorKind::Cancelled);
        let (slept, ()) = tokio::join!(slow.acquire(1, Wait::Forever), async { client.close(ms(0)).await.unwrap() });
        assert_eq!(slept.unwrap_err().kind(), ErrorKind::Closed);
        assert_eq!(slow.take(1).await.unwrap_err().kind(), ErrorKind::Closed);
    });
}

#[test]
fn waiters_move_up_when_an_earlier_one_is_cancelled() {
    let server = Server::start();
    quorlock_tests::run(async {
        let rate = Rate { limit: 2, per: Duration::from_secs(3600), ..Rate::default() };
        let limiter = async_client_of(std::slice::from_ref(&server)).rate_limit("api", rate).unwrap();
        assert!(limiter.take(1).await.unwrap().allowed);
        let mut waits = vec![];
        for (n, line) in [(2, 90), (1, 120), (2, 180)] {
            let waiting = limiter.clone();
            waits.push(tokio::spawn(async move { waiting.acquire(n, Wait::Forever).await }));
            eventually("it waits", || server.pttl("lock:{api}:rate") > (line - 1) * 60_000);
        }
        // This reply comes after those to the waiters.
        assert!(!limiter.peek().await.unwrap().allowed);
        waits.remove(0).abort();
        assert!(waits.remove(0).await.unwrap().unwrap().allowed, "one is there");
        waits.remove(0).abort();
        eventually("the cancelled reservations are returned", || server.pttl("lock:{api}:rate") <= 60 * 60_000);
    });
}

#[test]
fn a_reservation_cancelled_in_the_middle_of_the_queue_is_not_granted_twice() {
    let server = Server::start();
    quorlock_tests::run(async {
        let rate = Rate { limit: 1, per: ms(1000), ..Rate::default() };
        let [a, b] =
            std::array::from_fn(|_| async_client_of(std::slice::from_ref(&server)).rate_limit("api", rate).unwrap());
        assert!(a.take(1).await.unwrap().allowed);
        let wait = |limiter: &RateLimit, line: i64| {
            let waiting = limiter.clone();
            let wait = tokio::spawn(async move {
                assert!(waiting.acquire(1, Wait::Forever).await.unwrap().allowed);
                Instant::now()
            });
            eventually("it waits", || server.pttl("lock:{api}:rate") > line * 1000 - 900);
            wait
        };
        let (gone, other) = (wait(&a, 2), wait(&b, 3));
        gone.abort();
        let _ = gone.await;
        let next = wait(&a, 3);
        let (other, next) = (other.await.unwrap(), next.await.unwrap());
        // The waiter may wake late, but not early.
        assert!(next + ms(5) > other + ms(700), "{:?}", next - other);
    });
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
fn close_returns_a_reservation_whose_reply_is_still_on_its_way() {
    let server = Server::start();
    let proxy = server.proxy();
    let client = Client::new([proxy.url()]).unwrap();
    let observer = limiter(std::slice::from_ref(&server), per_hour(10), false);
    run(async {
        let closing = client.rate_limit("api", per_hour(10)).unwrap();
        assert!(closing.take(10).await.unwrap().allowed);
        // Slower than the round trip that the client has measured, but within its request timeout.
        proxy.delay(ms(150));
        let wait = async move { closing.acquire(10, Wait::Forever).await };
        let wait = observe(std::slice::from_ref(&server), false, || tokio::spawn(wait));
        client.close(ms(0)).await.unwrap();
        assert_eq!(wait.await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
        assert!(retry_after(&observer).await <= 6 * MINUTE, "the next token is still behind the reservation");
    });
}

mod slow {
    use super::*;

    /// This simulates overload: the oldest wait is cancelled whenever a new one starts, so it is never the last in the
    /// queue.
    #[test]
    fn cancelled_waits_do_not_lengthen_the_queue() {
        for (count, strict) in [(1, false), (1, true), (3, false)] {
            let servers: Vec<_> = (0..count).map(|_| Server::start()).collect();
            run(async {
                let both = [0, 1].map(|_| limiter(&servers, rate(1, MINUTE), strict));
                assert!(both[0].take(1).await.unwrap().allowed);
                eventually("all servers have counted it", || {
                    servers.iter().all(|server| state(server, strict).is_some())
                });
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

    #[test]
    fn a_waiter_for_a_fast_limit_uses_a_precise_timer_and_never_wakes_early() {
        /// Whether this process has a kernel timer that is set to the last 2 ms of a sleep. tokio uses no such timer.
        fn has_precise_timer() -> bool {
            std::fs::read_dir("/proc/self/fdinfo").unwrap().any(|file| {
                let info = std::fs::read_to_string(file.unwrap().path()).unwrap_or_default();
                let nanoseconds =
                    info.lines().find_map(|line| line.strip_prefix("it_interval: (0, ")?.strip_suffix(')'));
                nanoseconds.is_some_and(|digits| (1..=2_000_000).contains(&digits.parse::<u64>().unwrap()))
            })
        }
        in_subprocess(|url| {
            // A call must take less time than a token, also on a loaded machine, or it never sleeps.
            let rate = Rate { limit: 200, per: ms(1000), burst: Some(1), batch: None };
            let limit = client(url).rate_limit("api", rate).unwrap();
            assert!(limit.peek().unwrap().allowed && !has_precise_timer());
            let (began, mut admitted) = (Instant::now(), 0);
            std::thread::scope(|threads| {
                let observer = threads.spawn(|| eventually("the waiter sleeps on a precise timer", has_precise_timer));
                while admitted < 100 || !observer.is_finished() {
                    assert!(limit.acquire(1, ms(10_000)).unwrap().allowed);
                    admitted += 1;
                }
            });
            assert!(began.elapsed() + CLOCKS >= ms(5 * (admitted - 1)), "{admitted} in {:?}", began.elapsed());
        });
    }
}
