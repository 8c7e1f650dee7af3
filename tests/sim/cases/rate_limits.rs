//! When a rate limit's tokens are due, and when a wait for them ends.

use crate::support::*;
use quorlock::ErrorKind::{Busy, Closed, Unavailable};
use quorlock::{Rate, RateLimit, Wait};
use quorlock_sim::case::*;
use std::{cell::RefCell, rc::Rc};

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
    case(Single, async || {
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

fn per_second(client: &Process, name: &str, limit: u64, strict: bool) -> RateLimit {
    let limit = client.rate_limit(name, Rate { limit, per: secs(1), ..Rate::default() }).unwrap();
    if strict { limit.strict().unwrap() } else { limit }
}

/// Keeps a limit exhausted with three callers, and returns when each of them got a token.
fn exhaust(client: &Process, limit: &RateLimit) -> Rc<RefCell<Vec<Millis>>> {
    let times = Rc::<RefCell<Vec<Millis>>>::default();
    for _ in 0..3 {
        let (limit, times) = (limit.clone(), times.clone());
        drop(client.spawn(async move {
            while limit.acquire(1, Wait::Forever).await.is_ok() {
                times.borrow_mut().push(now());
            }
        }));
    }
    times
}

#[test]
fn a_combined_limit_is_served_although_others_use_up_each_limit_alone() {
    for (strict, in_one_client) in [(false, false), (false, true), (true, false), (true, true)] {
        cases([Single, Quorum(3)].into_iter().filter(|it| !strict || matches!(it, Single)), async || {
            let (client, other) = (client().await, client().await);
            let rivals = if in_one_client { &client } else { &other };
            let limits = [("a", 5), ("b", 7)];
            let times = limits.map(|(name, limit)| exhaust(rivals, &per_second(rivals, name, limit, strict)));
            advance(secs(3)).await;
            let both = per_second(&client, "a", 5, strict).plus(&per_second(&client, "b", 7, strict), 1).unwrap();
            for _ in 0..5 {
                assert!(takes(0..=6_000, both.acquire(1, Wait::Forever)).await.unwrap().allowed);
                times.iter().for_each(|times| times.borrow_mut().push(now()));
            }
            for ((_, limit), times) in limits.into_iter().zip(times) {
                // A bucket allows its burst on top of its rate.
                let most = if strict { limit } else { 2 * limit } as usize;
                assert!(times.borrow().windows(most + 1).all(|it| it[most] - it[0] >= 990), "{times:?}");
            }
        });
    }
}

#[test]
fn a_starving_waiter_holds_up_a_fast_limit_only_briefly() {
    case(Single, async || {
        let (client, rivals) = (client().await, client().await);
        let slow =
            |client: &Process| client.rate_limit("a", Rate { limit: 1, per: secs(10), ..Rate::default() }).unwrap();
        let (_, fast) = (exhaust(&rivals, &slow(&rivals)), exhaust(&rivals, &per_second(&rivals, "b", 20, false)));
        advance(secs(1)).await;
        let both = slow(&client).plus(&per_second(&client, "b", 20, false), 1).unwrap();
        assert!(takes(30_000..=140_000, both.acquire(1, Wait::Forever)).await.unwrap().allowed);
        advance(secs(2)).await;
        assert!(fast.borrow().windows(2).all(|it| it[1] - it[0] <= 500));
    });
}

#[test]
fn a_burst_of_one_spaces_a_crowd_evenly() {
    case(Single, async || {
        let (rate, mut calls) = (Rate { limit: 10, per: secs(1), burst: Some(1), ..Rate::default() }, Vec::new());
        for client in [client().await, client().await, client().await] {
            for _ in 0..30 {
                let limit = client.rate_limit("a", rate).unwrap();
                calls.push(client.spawn(async move { limit.acquire(1, Wait::Forever).await.map(|_| now()) }));
            }
        }
        let mut times: Vec<Millis> = Vec::new();
        for call in calls {
            times.push(call.await.unwrap());
        }
        times.sort_unstable();
        assert_every(96..=104, &times);
        assert!(scripts_after(server(0), 0).len() <= 3 * 90);
    });
}

#[test]
fn nobody_waits_longer_than_a_period_after_the_servers_clock_is_set_back() {
    for strict in [false, true] {
        case(Single, async || {
            let limit = client().await.rate_limit("a", Rate { limit: 5, per: secs(10), ..Rate::default() }).unwrap();
            let limit = if strict { limit.strict().unwrap() } else { limit };
            assert!(limit.take(5).await.unwrap().allowed);
            server(0).step_clock_back(secs(3600));
            assert!(takes(9_990..=10_170, limit.acquire(5, Wait::Forever)).await.unwrap().allowed);
        });
    }
}

#[test]
fn nobody_waits_longer_than_the_new_period_after_a_limit_has_changed() {
    case(Single, async || {
        let rate = |per| Rate { limit: 5, per: secs(per), ..Rate::default() };
        assert!(client().await.rate_limit("a", rate(3_600)).unwrap().take(5).await.unwrap().allowed);
        let limit = client().await.rate_limit("a", rate(10)).unwrap();
        assert!(takes(9_950..=10_010, limit.acquire(5, Wait::Forever)).await.unwrap().allowed);
    });
}

#[test]
fn only_four_waiters_reserve_tokens_that_are_over_200_ms_away() {
    case(Single, async || {
        let (client, rate) = (client().await, Rate { limit: 100, per: secs(1), burst: Some(1), ..Rate::default() });
        let slow = Rate { limit: 1, ..rate };
        for (name, rate, reservations) in [("slow", slow, 4..=4), ("fast", rate, 5..=21)] {
            let limit = client.rate_limit(name, rate).unwrap();
            assert!(limit.take(1).await.unwrap().allowed);
            for _ in 0..100 {
                let limit = limit.clone();
                client.spawn(async move { limit.acquire(1, Wait::Forever).await });
            }
            advance(ms(300)).await;
            let ahead = server(0).ttl(&format!("lock:{{{name}}}:rate")).as_millis() as u64 * rate.limit / 1_000;
            assert!(reservations.contains(&ahead), "{ahead} tokens are reserved");
        }
    });
}

/// The first calls share a request, and the replies to the later ones arrive together with its reply.
#[test]
fn reservations_advance_after_a_cancellation_however_they_were_sent() {
    for together in 0..=3 {
        case(Single, async || {
            let client = client().await;
            let limit = client.rate_limit("a", Rate { limit: 100, per: secs(3600), ..Rate::default() }).unwrap();
            let start = |n| {
                let limit = limit.clone();
                client.spawn(async move { limit.acquire(n, Wait::Forever).await })
            };
            assert!(limit.take(50).await.unwrap().allowed);
            server(0).freeze(ms(10));
            let (large, mut small) = (start(100), Vec::new());
            for index in 0..3 {
                if index >= together {
                    advance(ms(1)).await;
                }
                small.push(start(1));
            }
            advance(ms(20)).await;
            large.cancel();
            for call in small {
                assert!(takes(0..=5, call).await.unwrap().allowed);
            }
        });
    }
}

/// A name has one stream of tokens, so each call counts twice.
#[test]
fn a_limit_per_second_does_not_refill_one_per_hour_of_the_same_name() {
    cases([Single, Quorum(3)], async || {
        let (gateway, service) = (client().await, client().await);
        let per_second = gateway.rate_limit("a", Rate { limit: 10, per: secs(1), ..Rate::default() }).unwrap();
        let per_hour = service.rate_limit("a", Rate { limit: 20, per: secs(3600), ..Rate::default() }).unwrap();
        let mut passed = 0;
        for _ in 0..80 {
            passed += u32::from(per_second.take(1).await.unwrap().allowed && per_hour.take(1).await.unwrap().allowed);
            advance(secs(2)).await;
        }
        assert!((10..=20).contains(&passed), "{passed}");
        advance(secs(3600)).await;
        assert!(servers().all(|it| !it.keys().iter().any(|key| key.contains(":rate"))));
    });
}

#[test]
fn many_periods_under_one_name_do_not_displace_the_slowest() {
    case(Single, async || {
        let client = client().await;
        let limit = |per| client.rate_limit("a", Rate { limit: 1, per: secs(per), ..Rate::default() }).unwrap();
        assert!(limit(86_400).take(1).await.unwrap().allowed);
        for per in (1..=30).rev() {
            advance(secs(per + 2)).await;
            let _ = limit(per).take(1).await.unwrap();
        }
        assert!(!limit(86_400).take(1).await.unwrap().allowed);
    });
}
