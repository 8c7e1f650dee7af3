//! Strict limits, which hold in every sliding window, and `give_back`.

use crate::primitives::rate_limit::support::{
    CLOCKS, async_client_of, limiter, options, rate, reserve, run_on_one_thread, state,
};
use crate::support::HOUR;
use quorlock::{Client, Rate, Wait};
use quorlock_tests::{Server, eventually, ms, run};
use std::collections::BTreeMap;
use std::time::Instant;

#[test]
fn no_window_exceeds_a_strict_limit() {
    let server = Server::start();
    run_on_one_thread(async {
        let per = ms(300);
        let limiter = async_client_of(std::slice::from_ref(&server))
            .rate_limit("vendor", Rate { limit: 17, per, ..Rate::default() })
            .unwrap()
            .strict()
            .unwrap();
        let (began, mut monitor) = (Instant::now(), server.monitor());
        let hammering = (0..6).map(|task| {
            let limiter = limiter.clone();
            tokio::spawn(async move {
                let (until, mut granted) = (Instant::now() + ms(1500), vec![]);
                while Instant::now() < until {
                    let asked = Instant::now();
                    let n = 1 + task % 3;
                    let taken =
                        if task % 2 == 0 { limiter.take(n).await } else { limiter.acquire(n, Wait::Forever).await };
                    if taken.unwrap().allowed {
                        granted.push((asked, Instant::now(), n));
                    }
                }
                granted
            })
        });
        let mut granted = vec![];
        for task in hammering.collect::<Vec<_>>() {
            granted.extend(task.await.unwrap());
        }
        // No caller wakes early.
        for (_, now, _) in &granted {
            let so_far: u64 = granted.iter().filter(|(_, at, _)| at <= now).map(|granted| granted.2).sum();
            let periods = (*now + CLOCKS - began).as_millis() / per.as_millis();
            assert!(so_far <= 17 * (periods as u64 + 1), "{so_far} after {periods} periods");
        }
        // The server's log has the exact grant times, including those of waits that started before a window.
        let (slot, mut grants) = (per.as_micros().div_ceil(64) as u64, BTreeMap::new());
        for seen in monitor
            .commands()
            .iter()
            .filter(|seen| seen.args[..seen.args.len().min(2)] == ["SET", "lock:{vendor}:rate:queue"])
        {
            let numbers: Vec<u64> = seen.args[2].split(' ').map(|number| number.parse().unwrap()).collect();
            grants.extend(numbers[3..].chunks(2).map(|group| (group[0], group[1])));
        }
        assert_eq!(grants.values().sum::<u64>(), granted.iter().map(|granted| granted.2).sum::<u64>());
        for &first in grants.keys() {
            let within: u64 = grants.range(first..first + 64 * slot).map(|(_, count)| count).sum();
            assert!(within <= 17, "{within} in one period");
        }
        let all: u64 = granted.iter().map(|granted| granted.2).sum();
        println!("{all} of {}", 17 * 5);
        assert!(all > 17 * 5 / 2, "{all}: far less than the limit");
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
        eventually("the tokens are available again", || state(&servers[0], true).is_none());
        assert!(other.take(10).await.unwrap().allowed);
        late.give_back(10).await.unwrap();
        assert_eq!(other.peek().await.unwrap().remaining, 0);
    });
}

#[test]
fn a_late_give_back_frees_no_token_of_a_later_take_by_the_same_client() {
    let server = Server::start();
    run(async {
        let client = Client::with_options(server.url(), options()).unwrap();
        let handle = || client.rate_limit("api", rate(5, ms(300))).unwrap().strict().unwrap();
        let shared = handle();
        assert!(shared.take(5).await.unwrap().allowed);
        eventually("the tokens are available again", || state(&server, true).is_none());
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
    let servers = [Server::start()];
    run(async {
        let [first, second, idle] = [(); 3].map(|()| limiter(&servers, rate(10, HOUR), true));
        assert!(first.take(7).await.unwrap().allowed && second.take(3).await.unwrap().allowed);
        for (limiter, remaining) in [(&idle, 0), (&second, 3), (&second, 3), (&first, 8)] {
            limiter.give_back(5).await.unwrap();
            assert_eq!(idle.peek().await.unwrap().remaining, remaining);
        }
    });
}
