//! The token bucket admits as much as the limit allows and no more, on one server and on a quorum.

use crate::primitives::rate_limit::support::{
    CLOCKS, MINUTE, async_client_of, limiter, per_hour, rate, run_on_one_thread, state,
};
use crate::support::HOUR;
use quorlock::{ErrorKind, Outcome, Rate, RateLimit, Wait};
use quorlock_tests::{Server, eventually, ms, run};
use std::time::{Duration, Instant};

/// Rewrites the state at `key` as if the server's clock had been set back by an hour since it was written.
fn set_back(server: &Server, key: &str) {
    // Times are in microseconds, and are the only numbers that start with 16 digits.
    let shift = |digits: &str| match digits.get(..16).and_then(|time| time.parse::<u64>().ok()) {
        Some(time) => format!("{}{}", time + 3_600_000_000, &digits[16..]),
        None => digits.to_owned(),
    };
    // A bucket has two digits of a fraction between its two times.
    let field = |field: &str| match field.split_once('.') {
        Some((time, rest)) => format!("{}.{}{}", shift(time), &rest[..2], shift(&rest[2..])),
        None => shift(field),
    };
    let state = server.get(key).unwrap();
    let shifted = state.split(' ').map(field).collect::<Vec<_>>().join(" ");
    assert_ne!(shifted, state);
    server.cmd(&["SET", key, &shifted, "PX", "10000000"]);
}

#[test]
fn a_burst_is_admitted_immediately_and_no_more() {
    for n in [1, 2, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run_on_one_thread(async {
            let limiter = async_client_of(&servers).rate_limit("api", Rate { burst: Some(5), ..per_hour(60) }).unwrap();
            let peeked = limiter.peek().await.unwrap();
            assert_eq!((peeked.allowed, peeked.remaining, peeked.full_after), (true, 5, ms(0)));
            for left in [3, 1] {
                let taken = limiter.take(2).await.unwrap();
                assert_eq!((taken.allowed, taken.remaining, taken.retry_after), (true, left, ms(0)));
            }
            let refused = limiter.take(2).await.unwrap();
            assert_eq!((refused.allowed, refused.remaining), (false, 1), "all or none");
            let minute = |d: Duration| d > Duration::from_secs(50) && d <= Duration::from_secs(60);
            assert!(minute(refused.retry_after), "{refused:?}");
            assert!(minute(refused.full_after - Duration::from_secs(180)), "{refused:?}");
            assert!(limiter.take(1).await.unwrap().allowed, "a refused call takes nothing");
            let peeked = limiter.peek().await.unwrap();
            assert!(!peeked.allowed && peeked.remaining == 0 && minute(peeked.retry_after), "{peeked:?}");

            // Another client shares the limit. Another name has its own.
            let other = async_client_of(&servers);
            assert!(
                !other
                    .rate_limit("api", Rate { burst: Some(5), ..per_hour(60) })
                    .unwrap()
                    .take(1)
                    .await
                    .unwrap()
                    .allowed
            );
            assert!(other.rate_limit("other", per_hour(1)).unwrap().take(1).await.unwrap().allowed);
            // Its request to the last server may still be in flight.
            other.close(ms(0)).await.unwrap();

            limiter.reset().await.unwrap();
            assert_eq!(limiter.peek().await.unwrap().remaining, 5);
            eventually("a full bucket has no key", || servers.iter().all(|server| !server.exists("lock:{api}:rate")));
        });
    }
}

/// The length of the queue measures the rate, so load does not affect it.
#[test]
fn a_saturated_limit_grants_its_full_rate() {
    let server = Server::start();
    quorlock_tests::run(async {
        let rate = Rate { burst: Some(7), ..per_hour(300) };
        let (limiter, began) =
            (async_client_of(std::slice::from_ref(&server)).rate_limit("api", rate).unwrap(), Instant::now());
        assert!(limiter.take(7).await.unwrap().allowed);
        for _ in 0..299 {
            let waiting = limiter.clone();
            tokio::spawn(async move { waiting.acquire(1, Wait::Forever).await });
        }
        let hour = Duration::from_secs(3600);
        let wait = loop {
            let wait = limiter.peek().await.unwrap().retry_after;
            assert!(began.elapsed() < ms(60_000), "{wait:?}");
            if wait + began.elapsed() + CLOCKS >= hour {
                break wait;
            }
        };
        assert!(wait <= hour + ms(1), "the 300th token comes after an hour: {wait:?}");
    });
}

#[test]
fn tokens_are_available_after_retry_after() {
    let server = Server::start();
    run_on_one_thread(async {
        let limiter = async_client_of(std::slice::from_ref(&server))
            .rate_limit("api", Rate { limit: 10, per: ms(4000), burst: Some(2), ..Rate::default() })
            .unwrap();
        assert!(limiter.take(2).await.unwrap().allowed);
        for n in [1, 2, 1] {
            // After a pause of this process, the bucket has tokens again.
            let (began, refused) = loop {
                let (began, decision) = (Instant::now(), limiter.take(n).await.unwrap());
                if !decision.allowed {
                    break (began, decision);
                }
            };
            assert!(refused.retry_after <= ms(400 * n), "{refused:?}");
            assert!(limiter.acquire(n, ms(5000)).await.unwrap().allowed);
            // The sleep may be late, not early.
            assert!(began.elapsed() + ms(5) >= refused.retry_after, "{:?} {refused:?}", began.elapsed());
        }
    });
}

#[test]
fn each_decision_is_one_command_and_the_key_expires() {
    let server = Server::start();
    run_on_one_thread(async {
        let client = async_client_of(std::slice::from_ref(&server));
        let limiter = client.rate_limit("api", Rate { limit: 10, per: ms(60_000), ..Rate::default() }).unwrap();
        assert!(limiter.take(1).await.unwrap().allowed);
        let mut monitor = server.monitor();
        for _ in 0..20 {
            let _ = limiter.take(1).await.unwrap();
        }
        assert_eq!(monitor.calls(), 20);
        assert!(monitor.count() < 30, "a PING is sent only after an idle period");
        let left = server.pttl("lock:{api}:rate");
        assert!(left > 50_000 && left <= 60_000, "{left}: the key lives until the bucket is full");
        // After the limit changes, nobody waits for longer than the new limit requires.
        let lowered = client.rate_limit("api", Rate { limit: 10, per: ms(100), ..Rate::default() }).unwrap();
        assert!(lowered.take(1).await.unwrap().retry_after <= ms(10));
    });
}

#[test]
fn the_cost_of_a_token_is_rounded_up() {
    let server = Server::start();
    run_on_one_thread(async {
        let limiter = async_client_of(std::slice::from_ref(&server)).rate_limit("api", per_hour(7)).unwrap();
        let full = || server.cmd(&["GET", "lock:{api}:rate"]).as_str().unwrap().parse::<f64>().unwrap();
        assert!(limiter.take(1).await.unwrap().allowed);
        let before = full();
        assert!(limiter.take(1).await.unwrap().allowed);
        let (took, exactly) = (full() - before, 3.6e9 / 7.0);
        assert!(took >= exactly && took < exactly + 1.0, "{took} us");
    });
}

#[test]
fn a_majority_decides() {
    let servers: [Server; 3] = Server::several();
    let client = async_client_of(&servers);
    run_on_one_thread(async {
        let limiter = client.rate_limit("api", per_hour(3)).unwrap();
        assert!(limiter.take(1).await.unwrap().allowed);
        client.ping(ms(5000)).await.unwrap();
        servers[0].kill();
        assert!(limiter.take(1).await.unwrap().allowed);
        assert_eq!(limiter.take(1).await.unwrap().remaining, 0);
        assert!(!limiter.take(1).await.unwrap().allowed);
        servers[1].kill();
        let error = limiter.take(1).await.unwrap_err();
        assert_eq!((error.kind(), error.outcome()), (ErrorKind::Unavailable, Some(Outcome::Unknown)), "{error}");
        assert_eq!(error.servers().len(), 3);
        assert_eq!(limiter.acquire(1, ms(100)).await.unwrap_err().kind(), ErrorKind::Unavailable);
    });
}

#[test]
fn a_server_clock_that_was_set_back_does_not_lengthen_the_wait() {
    let server = Server::start();
    run_on_one_thread(async {
        let client = async_client_of(std::slice::from_ref(&server));
        let limiter = client.rate_limit("api", Rate { limit: 10, per: ms(1000), ..Rate::default() }).unwrap();
        assert!(limiter.take(10).await.unwrap().allowed);
        set_back(&server, "lock:{api}:rate");
        let refused = limiter.take(10).await.unwrap();
        assert!(!refused.allowed && refused.retry_after <= ms(1000), "{refused:?}");
        tokio::time::sleep(refused.retry_after + CLOCKS).await;
        assert!(limiter.take(10).await.unwrap().allowed, "retry_after was accurate");
        // This is the format of an earlier version.
        let ahead = server.cmd(&["TIME"])[0].as_str().unwrap().parse::<u64>().unwrap() + 3600;
        server.cmd(&["SET", "lock:{api}:rate", &format!("{ahead}000000.25")]);
        let refused = limiter.take(1).await.unwrap();
        assert!(!refused.allowed && refused.retry_after <= ms(100), "{refused:?}");
        tokio::time::sleep(refused.retry_after + CLOCKS).await;
        assert!(limiter.take(1).await.unwrap().allowed, "retry_after was accurate");

        let strict = limiter.strict().unwrap();
        assert!(strict.take(10).await.unwrap().allowed);
        set_back(&server, "lock:{api}:rate:queue");
        let refused = strict.take(10).await.unwrap();
        // A strict limit rounds up to a 64th of its period.
        assert!(!refused.allowed && refused.retry_after <= ms(1000 + 16), "{refused:?}");
        tokio::time::sleep(refused.retry_after + CLOCKS).await;
        assert!(strict.take(10).await.unwrap().allowed, "retry_after was accurate");
    });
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
            // A state from the future, as after the clock was set back.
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
fn invalid_rates_and_wrong_key_types_are_rejected() {
    let server = Server::start();
    run_on_one_thread(async {
        let client = async_client_of(std::slice::from_ref(&server));
        let named = |name: &str, rate| client.rate_limit(name, rate).unwrap_err();
        let rate = per_hour(5);
        let year = Duration::from_secs(365 * 24 * 3600);
        for (error, text) in [
            (named("", rate), "name"),
            (named("{a}b:rate", rate), ":rate"),
            (named("a", Rate { limit: 1 << 33, ..rate }), "limit = 8589934592"),
            (named("a", Rate { burst: Some(0), ..rate }), "burst = 0"),
            (named("a", Rate { per: ms(0), ..rate }), "per = "),
            (named("a", Rate { per: year * 2, ..rate }), "per = "),
            (named("a", Rate { per: year, limit: 1, burst: Some(2), ..rate }), "burst = 2"),
            (named("a", Rate { batch: Some(0), ..rate }), "batch = 0"),
            (named("a", Rate { batch: Some(6), ..rate }), "batch = 6"),
            (named("a", Rate { batch: Some(5), burst: Some(4), ..rate }), "batch = 5"),
        ] {
            assert!(error.kind() == ErrorKind::Invalid && error.to_string().contains(text), "{error}");
        }
        let limiter: RateLimit = client.rate_limit("a", rate).unwrap();
        assert_eq!(limiter.take(6).await.unwrap_err().kind(), ErrorKind::Invalid);
        assert_eq!(limiter.acquire(6, ms(0)).await.unwrap_err().kind(), ErrorKind::Invalid);
        assert_eq!(limiter.acquire(1, year * 2).await.unwrap_err().kind(), ErrorKind::Invalid);
        server.cmd(&["RPUSH", "lock:{a}:rate", "x"]);
        let error = limiter.take(1).await.unwrap_err();
        assert!(
            error.kind() == ErrorKind::Refused && error.to_string().contains("holds a list, not a rate"),
            "{error}"
        );
        server.cmd(&["DEL", "lock:{a}:rate"]);
        server.cmd(&["SET", "lock:{a}:rate", "x"]);
        assert_eq!(limiter.peek().await.unwrap_err().kind(), ErrorKind::Refused);
        // The largest, exactly.
        let most = 1 << 32;
        let large =
            client.rate_limit("large", Rate { limit: most, per: ms(1_000_000_000), ..Rate::default() }).unwrap();
        assert_eq!(large.take(most).await.unwrap().remaining, 0);
        assert!(large.take(most / 2).await.unwrap().retry_after > ms(450_000_000));
    });
}

mod slow {
    use super::*;
    use futures_util::future::join_all;
    use std::sync::{Arc, Mutex};

    /// The time in which a bucket is known to have been refilling. A loaded machine leaves it full at other times, and that refill is lost.
    struct Refilling {
        total: Duration,
        counted_until: Instant,
    }

    impl Refilling {
        /// After a refusal, the bucket cannot be full until it has gained all tokens but one.
        fn count_refusal(&mut self, rate: Rate, sent: Instant) {
            let until = sent + rate.per.mul_f64((rate.burst.unwrap() - 1) as f64 / rate.limit as f64);
            self.total += until.saturating_duration_since(self.counted_until.max(Instant::now()));
            self.counted_until = self.counted_until.max(until);
        }
    }

    #[test]
    fn never_more_is_admitted_than_the_limit_allows() {
        let rate = |limit, per, burst, batch| Rate { limit, per: ms(per), burst: Some(burst), batch };
        for rate in [rate(300, 1000, 7, None), rate(3, 7, 1, None), rate(2000, 1000, 50, Some(10))] {
            let server = Server::start();
            let now = || {
                let time = server.cmd(&["TIME"]);
                let part = |i: usize| time[i].as_str().unwrap().parse::<f64>().unwrap();
                part(0) + part(1) / 1e6
            };
            let began = now();
            let runtime = tokio::runtime::Runtime::new().unwrap();
            let refilling = Arc::new(Mutex::new(Refilling { total: Duration::ZERO, counted_until: Instant::now() }));
            let admitted: u64 = runtime.block_on(async {
                let hammering = (0..8).map(|task| {
                    let limiter = async_client_of(std::slice::from_ref(&server)).rate_limit("api", rate).unwrap();
                    let refilling = refilling.clone();
                    tokio::spawn(async move {
                        let (until, mut admitted) = (Instant::now() + ms(1500), 0);
                        while Instant::now() < until {
                            // Half of the tasks wait, and the others poll.
                            admitted += match task % 2 {
                                0 => {
                                    let (sent, decision) = (Instant::now(), limiter.take(1).await.unwrap());
                                    if !decision.allowed {
                                        refilling.lock().unwrap().count_refusal(rate, sent);
                                    }
                                    u64::from(decision.allowed)
                                }
                                _ => {
                                    // Their reservations keep the limit in use while a loaded machine pauses this process.
                                    let waits = join_all((0..16).map(|_| limiter.acquire(1, Wait::Forever))).await;
                                    waits.into_iter().map(|decision| u64::from(decision.unwrap().allowed)).sum()
                                }
                            };
                        }
                        admitted
                    })
                });
                let mut sum = 0;
                for task in hammering.collect::<Vec<_>>() {
                    sum += task.await.unwrap();
                }
                sum
            });
            let allowed = rate.burst.unwrap() as f64 + (now() - began) * rate.limit as f64 / rate.per.as_secs_f64();
            let refilled = refilling.lock().unwrap().total.div_duration_f64(rate.per) * rate.limit as f64;
            // Each client may be left with a batch.
            let least = (refilled as u64).saturating_sub(8 * rate.batch.unwrap_or(0)).max(1);
            println!("{admitted} admitted, {least} to {allowed:.1} expected");
            assert!(least <= admitted && admitted as f64 <= allowed, "{admitted} is not in {least}..{allowed}");
        }
    }
}
