//! Rate limits against real servers: never more than allowed, hardly less, in order, on one server and on a quorum.

use quorlock::{Client, ErrorKind, Outcome, Rate, RateLimit, Wait};
use quorlock_tests::{Server, eventually, ms, patient};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

fn client(servers: &[Server]) -> Client {
    let urls: Vec<_> = servers.iter().map(Server::url).collect();
    Client::with_options(urls, patient(ms(2000))).unwrap()
}

fn per_hour(limit: u64) -> Rate {
    Rate { limit, per: Duration::from_secs(3600), ..Rate::default() }
}

/// By so much a server's clock may run slower than ours while a test sleeps.
const CLOCKS: Duration = ms(5);

fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

#[test]
fn a_burst_is_taken_at_once_and_no_more() {
    for n in [1, 2, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let limiter = client(&servers).rate_limit("api", Rate { burst: Some(5), ..per_hour(60) }).unwrap();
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
            assert!(limiter.take(1).await.unwrap().allowed, "what was refused has taken nothing");
            let peeked = limiter.peek().await.unwrap();
            assert!(!peeked.allowed && peeked.remaining == 0 && minute(peeked.retry_after), "{peeked:?}");

            // Another client and name.
            let other = client(&servers);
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
            // What it has sent to the last server may still be under way.
            other.close(ms(0)).await.unwrap();

            limiter.reset().await.unwrap();
            assert_eq!(limiter.peek().await.unwrap().remaining, 5);
            eventually("nothing is kept of a full one", || {
                servers.iter().all(|server| !server.exists("lock:{api}:rate"))
            });
        });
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
        let admitted: u64 = runtime.block_on(async {
            let hammering = (0..8).map(|task| {
                let limiter = client(std::slice::from_ref(&server)).rate_limit("api", rate).unwrap();
                tokio::spawn(async move {
                    let (until, mut admitted) = (Instant::now() + ms(1500), 0);
                    while Instant::now() < until {
                        // Some wait for it, some ask again and again.
                        admitted += match task % 2 {
                            0 => u64::from(limiter.take(1).await.unwrap().allowed),
                            _ => u64::from(limiter.acquire(1, Wait::Forever).await.unwrap().allowed),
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
        let share = admitted as f64 / allowed;
        println!("{admitted} admitted, {allowed:.1} allowed: {:.1} %", 100.0 * share);
        // A busy machine leaves tokens unused: the next test has the exact rate.
        assert!(admitted as f64 <= allowed && share > 0.5, "{admitted} of {allowed}");
    }
}

/// A line of reservations measures the rate by the server's clock alone, so a busy machine loses nothing.
#[test]
fn a_saturated_limit_grants_its_full_rate() {
    let server = Server::start();
    quorlock_tests::run(async {
        let rate = Rate { burst: Some(7), ..per_hour(300) };
        let (limiter, began) = (client(std::slice::from_ref(&server)).rate_limit("api", rate).unwrap(), Instant::now());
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
fn tokens_come_back_when_the_server_said_so() {
    let server = Server::start();
    run(async {
        let limiter = client(std::slice::from_ref(&server))
            .rate_limit("api", Rate { limit: 10, per: ms(4000), burst: Some(2), ..Rate::default() })
            .unwrap();
        assert!(limiter.take(2).await.unwrap().allowed);
        for n in [1, 2, 1] {
            let began = Instant::now();
            let refused = limiter.take(n).await.unwrap();
            assert!(!refused.allowed && refused.retry_after <= ms(400 * n), "{refused:?}");
            assert!(limiter.acquire(n, ms(5000)).await.unwrap().allowed);
            // The sleep may be late, not early.
            assert!(began.elapsed() + ms(5) >= refused.retry_after, "{:?} {refused:?}", began.elapsed());
        }
    });
}

#[test]
fn waiters_of_a_client_are_served_in_order_and_their_waits_end() {
    let server = Server::start();
    let client = client(std::slice::from_ref(&server));
    let rate = Rate { limit: 4, per: ms(1000), burst: Some(1), ..Rate::default() };
    run(async {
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

        // One that cannot be in time is told at once, and has taken nothing.
        let slow = client.rate_limit("slow", per_hour(1)).unwrap();
        assert!(slow.take(1).await.unwrap().allowed);
        let began = Instant::now();
        let busy = slow.acquire(1, ms(60_000)).await.unwrap_err();
        assert_eq!((busy.kind(), busy.name(), busy.attempts()), (ErrorKind::Busy, Some("slow"), 1), "{busy}");
        assert!(began.elapsed() < ms(20_000));
        assert_eq!(slow.acquire(1, ms(0)).await.unwrap_err().kind(), ErrorKind::Busy);
        // Behind one that sleeps for long, too.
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

/// All of them at once, begun in order.
fn futures<F: Future<Output = ()>>(
    mut all: Vec<std::pin::Pin<Box<F>>>,
) -> std::pin::Pin<Box<impl Future<Output = ()>>> {
    Box::pin(std::future::poll_fn(move |cx| {
        all.retain_mut(|future| future.as_mut().poll(cx).is_pending());
        if all.is_empty() { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
    }))
}

#[test]
fn one_command_a_decision_and_keys_that_run_out() {
    let server = Server::start();
    run(async {
        let client = client(std::slice::from_ref(&server));
        let limiter = client.rate_limit("api", Rate { limit: 10, per: ms(60_000), ..Rate::default() }).unwrap();
        assert!(limiter.take(1).await.unwrap().allowed);
        let mut monitor = server.monitor();
        for _ in 0..20 {
            let _ = limiter.take(1).await.unwrap();
        }
        assert_eq!(monitor.calls(), 20);
        assert!(monitor.count() < 30, "a PING only after a rest");
        let left = server.pttl("lock:{api}:rate");
        assert!(left > 50_000 && left <= 60_000, "{left}: until it is full");
        // A limit that was lowered holds nobody for longer than itself.
        let lowered = client.rate_limit("api", Rate { limit: 10, per: ms(100), ..Rate::default() }).unwrap();
        assert!(lowered.take(1).await.unwrap().retry_after <= ms(10));
    });
}

#[test]
fn what_is_taken_is_rounded_up() {
    let server = Server::start();
    run(async {
        let limiter = client(std::slice::from_ref(&server)).rate_limit("api", per_hour(7)).unwrap();
        let full = || server.cmd(&["GET", "lock:{api}:rate"]).as_str().unwrap().parse::<f64>().unwrap();
        assert!(limiter.take(1).await.unwrap().allowed);
        let before = full();
        assert!(limiter.take(1).await.unwrap().allowed);
        let (took, exactly) = (full() - before, 3.6e9 / 7.0);
        assert!(took >= exactly && took < exactly + 1.0, "{took} us");
    });
}

fn batches(limit: u64, batch: u64) -> Rate {
    Rate { batch: Some(batch), ..per_hour(limit) }
}

#[test]
fn a_batch_is_one_command_and_decides_the_next_calls() {
    let server = Server::start();
    run(async {
        let client = client(std::slice::from_ref(&server));
        let limiter = client.rate_limit("api", batches(10, 4)).unwrap();
        assert_eq!(limiter.take_local(1), None);
        assert_eq!(limiter.take(1).await.unwrap().remaining, 9);
        let mut monitor = server.monitor();
        // Of the same client, whoever names the limit.
        let same = client.rate_limit("api", batches(10, 4)).unwrap();
        for left in [8, 7] {
            let taken = same.take(1).await.unwrap();
            assert_eq!((taken.allowed, taken.remaining, taken.retry_after), (true, left, ms(0)));
            assert!(taken.full_after > Duration::from_secs(4 * 360 - 60), "{taken:?}: four are used");
        }
        assert_eq!(monitor.count(), 0);
        assert_eq!(limiter.take_local(2), None, "one is left");
        assert_eq!(limiter.take(2).await.unwrap().remaining, 5, "that and another one");
        assert_eq!(limiter.acquire(3, Wait::Forever).await.unwrap().remaining, 2);
        assert_eq!(monitor.calls(), 1);

        // Two are there, and less than a batch is taken then.
        assert_eq!(limiter.take(1).await.unwrap().remaining, 1);
        let refused = limiter.take(2).await.unwrap();
        assert_eq!((refused.allowed, refused.remaining), (false, 1));
        let one = Duration::from_secs(360);
        assert!(refused.retry_after > one - ms(60_000) && refused.retry_after <= one, "{refused:?}: one is missing");
        let peeked = limiter.peek().await.unwrap();
        assert_eq!((peeked.allowed, peeked.remaining, peeked.retry_after), (true, 1, ms(0)));
        assert!(limiter.take(1).await.unwrap().allowed);
        assert!(!limiter.take(1).await.unwrap().allowed);
        assert_eq!(monitor.calls(), 5);

        limiter.reset().await.unwrap();
        assert_eq!(limiter.take(1).await.unwrap().remaining, 9);
        limiter.reset().await.unwrap();
        assert_eq!((limiter.take_local(1), limiter.peek().await.unwrap().remaining), (None, 10));
        client.close(ms(0)).await.unwrap();
        assert_eq!(limiter.take(1).await.unwrap_err().kind(), ErrorKind::Closed);
    });
}

#[test]
fn calls_at_once_get_all_tokens_and_leave_less_than_a_batch() {
    let server = Server::start();
    run(async {
        let limiter = client(std::slice::from_ref(&server)).rate_limit("api", batches(100, 10)).unwrap();
        let takes: Vec<_> = (0..50)
            .map(|_| {
                tokio::spawn({
                    let limiter = limiter.clone();
                    async move { limiter.take(1).await.unwrap().allowed }
                })
            })
            .collect();
        for take in takes {
            assert!(take.await.unwrap());
        }
        let plain = client(std::slice::from_ref(&server)).rate_limit("api", per_hour(100)).unwrap();
        let (all, shared) = (limiter.peek().await.unwrap().remaining, plain.peek().await.unwrap().remaining);
        assert!(all == 50 && shared > 40, "{all} {shared}");
    });
}

#[test]
fn a_waiter_is_not_overtaken_and_a_dropped_take_leaves_the_rest() {
    let server = Server::start();
    let proxy = server.proxy();
    let client = Client::with_options(proxy.url(), patient(ms(2000))).unwrap();
    run(async {
        let limiter = client.rate_limit("api", batches(4, 4)).unwrap();
        assert_eq!(limiter.take(3).await.unwrap().remaining, 1);
        let waiting = limiter.acquire(2, Wait::Forever);
        let behind = async {
            assert_eq!(limiter.acquire(1, ms(50)).await.unwrap_err().kind(), ErrorKind::Busy);
            eventually("a take waits for nobody", || limiter.take_local(1).is_some());
            client.interrupt();
        };
        let (waited, ()) = tokio::join!(waiting, behind);
        assert_eq!(waited.unwrap_err().kind(), ErrorKind::Cancelled);

        limiter.reset().await.unwrap();
        proxy.delay(ms(100));
        assert!(tokio::time::timeout(ms(20), limiter.take(1)).await.is_err());
        eventually("what the dropped take has fetched is there", || limiter.take_local(3).is_some());
        assert_eq!(limiter.take_local(1), None, "it has taken its own");
    });
}

#[test]
fn a_batch_is_what_a_majority_has() {
    let servers: [Server; 3] = Server::several();
    run(async {
        for server in &servers[1..] {
            let alone = client(std::slice::from_ref(server)).rate_limit("api", per_hour(10)).unwrap();
            assert!(alone.take(8).await.unwrap().allowed);
        }
        let client = client(&servers);
        // Calls that wait for a connection may overtake each other.
        client.ping(ms(5000)).await.unwrap();
        let limiter = client.rate_limit("api", batches(10, 5)).unwrap();
        assert_eq!(limiter.take(1).await.unwrap().remaining, 1);
        assert_eq!(limiter.take_local(1).map(|taken| taken.remaining), Some(0));
        assert!(!limiter.take(1).await.unwrap().allowed);
    });
}

#[test]
fn a_majority_decides() {
    let servers: [Server; 3] = Server::several();
    let client = client(&servers);
    run(async {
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

/// What the server keeps of the limit `api`, as if its clock had been set back by an hour since it was written.
fn set_back(server: &Server, key: &str, times: usize) {
    let kept = server.get(key).unwrap();
    // The times are the first numbers with 16 digits before the point.
    let (mut moved, mut left, mut rest) = (String::new(), times, &*kept);
    while left > 0 {
        let start = rest.find(|c: char| c.is_ascii_digit()).unwrap();
        let (before, time) = rest.split_at(start);
        let (time, after) = time.split_at(16);
        moved += &format!("{before}{}", time.parse::<u64>().unwrap() + 3_600_000_000);
        (rest, left) = (after.strip_prefix(".00").unwrap_or(after), left - 1);
        if rest.len() != after.len() {
            moved += ".00";
        }
    }
    server.cmd(&["SET", key, &(moved + rest), "PX", "10000000"]);
}

#[test]
fn nobody_waits_for_a_time_that_the_clock_showed_before_it_was_set_back() {
    let server = Server::start();
    run(async {
        let client = client(std::slice::from_ref(&server));
        let limiter = client.rate_limit("api", Rate { limit: 10, per: ms(1000), ..Rate::default() }).unwrap();
        assert!(limiter.take(10).await.unwrap().allowed);
        set_back(&server, "lock:{api}:rate", 2);
        let refused = limiter.take(10).await.unwrap();
        assert!(!refused.allowed && refused.retry_after <= ms(1000), "{refused:?}");
        tokio::time::sleep(refused.retry_after + CLOCKS).await;
        assert!(limiter.take(10).await.unwrap().allowed, "it has told the truth");
        // As an earlier version has written it.
        let ahead = server.cmd(&["TIME"])[0].as_str().unwrap().parse::<u64>().unwrap() + 3600;
        server.cmd(&["SET", "lock:{api}:rate", &format!("{ahead}000000.25")]);
        let refused = limiter.take(1).await.unwrap();
        assert!(!refused.allowed && refused.retry_after <= ms(100), "{refused:?}");
        tokio::time::sleep(refused.retry_after + CLOCKS).await;
        assert!(limiter.take(1).await.unwrap().allowed, "it has told the truth");

        let strict = limiter.strict().unwrap();
        assert!(strict.take(10).await.unwrap().allowed);
        set_back(&server, "lock:{api}:rate:queue", 1);
        let kept = server.get("lock:{api}:rate:queue").unwrap();
        let moved: Vec<_> = kept.split(' ').map(str::to_owned).collect();
        assert_eq!(moved.len(), 5, "{kept}");
    });
}

#[test]
fn those_behind_a_wait_that_ends_move_up() {
    let server = Server::start();
    quorlock_tests::run(async {
        let rate = Rate { limit: 2, per: Duration::from_secs(3600), ..Rate::default() };
        let limiter = client(std::slice::from_ref(&server)).rate_limit("api", rate).unwrap();
        assert!(limiter.take(1).await.unwrap().allowed);
        let mut waits = vec![];
        for (n, line) in [(2, 90), (1, 120), (2, 180)] {
            let waiting = limiter.clone();
            waits.push(tokio::spawn(async move { waiting.acquire(n, Wait::Forever).await }));
            eventually("it waits", || server.pttl("lock:{api}:rate") > (line - 1) * 60_000);
        }
        // This answer comes behind those that the waits have had.
        assert!(!limiter.peek().await.unwrap().allowed);
        waits.remove(0).abort();
        assert!(waits.remove(0).await.unwrap().unwrap().allowed, "one is there");
        waits.remove(0).abort();
        eventually("nobody waits for those that are gone", || server.pttl("lock:{api}:rate") <= 60 * 60_000);
    });
}

#[test]
fn what_is_cancelled_in_the_middle_of_the_line_is_given_to_nobody_twice() {
    let server = Server::start();
    quorlock_tests::run(async {
        let rate = Rate { limit: 1, per: ms(1000), ..Rate::default() };
        let [a, b] = std::array::from_fn(|_| client(std::slice::from_ref(&server)).rate_limit("api", rate).unwrap());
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
        // It may be told late, but not early.
        assert!(next + ms(5) > other + ms(700), "{:?}", next - other);
    });
}

#[test]
fn a_new_limit_delays_by_one_of_its_periods_beyond_the_reservations() {
    let server = Server::start();
    quorlock_tests::run(async {
        let client = client(std::slice::from_ref(&server));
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
                assert!(new.take(10).await.unwrap().allowed, "it has told the truth");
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
fn in_no_time_are_more_given_than_a_strict_limit_says() {
    let server = Server::start();
    run(async {
        let per = ms(300);
        let limiter = client(std::slice::from_ref(&server))
            .rate_limit("vendor", Rate { limit: 17, per, ..Rate::default() })
            .unwrap()
            .strict()
            .unwrap();
        let (began, mut monitor) = (Instant::now(), server.monitor());
        let hammering = (0..6).map(|task| {
            let limiter = limiter.clone();
            tokio::spawn(async move {
                let (until, mut given) = (Instant::now() + ms(1500), vec![]);
                while Instant::now() < until {
                    let asked = Instant::now();
                    let n = 1 + task % 3;
                    let taken =
                        if task % 2 == 0 { limiter.take(n).await } else { limiter.acquire(n, Wait::Forever).await };
                    if taken.unwrap().allowed {
                        given.push((asked, Instant::now(), n));
                    }
                }
                given
            })
        });
        let mut given = vec![];
        for task in hammering.collect::<Vec<_>>() {
            given.extend(task.await.unwrap());
        }
        // No caller wakes early.
        for (_, now, _) in &given {
            let so_far: u64 = given.iter().filter(|(_, told, _)| told <= now).map(|given| given.2).sum();
            let periods = (*now + CLOCKS - began).as_millis() / per.as_millis();
            assert!(so_far <= 17 * (periods as u64 + 1), "{so_far} after {periods} periods");
        }
        // The server's log has the exact times, also of waits that began before a window.
        let (slot, mut grants) = (per.as_micros().div_ceil(64) as u64, BTreeMap::new());
        for seen in monitor
            .seen()
            .iter()
            .filter(|seen| seen.args[..seen.args.len().min(2)] == ["SET", "lock:{vendor}:rate:queue"])
        {
            let numbers: Vec<u64> = seen.args[2].split(' ').map(|number| number.parse().unwrap()).collect();
            grants.extend(numbers[3..].chunks(2).map(|group| (group[0], group[1])));
        }
        assert_eq!(grants.values().sum::<u64>(), given.iter().map(|given| given.2).sum::<u64>());
        for &first in grants.keys() {
            let within: u64 = grants.range(first..first + 64 * slot).map(|(_, count)| count).sum();
            assert!(within <= 17, "{within} in one period");
        }
        let all: u64 = given.iter().map(|given| given.2).sum();
        println!("{all} of {}", 17 * 5);
        assert!(all > 17 * 5 / 2, "{all}: hardly less than allowed");
    });
}

#[test]
fn what_is_wrong_is_told() {
    let server = Server::start();
    run(async {
        let client = client(std::slice::from_ref(&server));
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
