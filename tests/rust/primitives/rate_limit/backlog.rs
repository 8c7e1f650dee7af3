//! Many waiters in one client: their order, their timeouts, and what they cost the server.

use crate::primitives::rate_limit::support::{
    MINUTE, async_client_of, limiter, options, rate, retry_after, run_on_one_thread,
};
use crate::support::{HOUR, async_client_with_ttl};
use futures_util::future::join_all;
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use quorlock::{Client, Decision, ErrorKind, Rate, RateLimit, Wait};
use quorlock_tests::{Server, ms};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Bucket,
    Strict,
    Batched,
    Combined,
    CombinedStrict,
    /// Each caller combines a limit of its own with the shared one.
    PerUser,
}
use Kind::*;

const KINDS: [Kind; 6] = [Bucket, Strict, Batched, Combined, CombinedStrict, PerUser];

impl Kind {
    /// Returns a limit of this kind whose bottleneck is `shared`.
    fn limit(self, client: &Client, shared: Rate, user: usize) -> RateLimit {
        let batch = (self == Batched).then_some(shared.limit.min(100));
        let shared = client.rate_limit(format!("{self:?}"), Rate { batch, ..shared }).unwrap();
        let plenty = |user: usize| client.rate_limit(format!("user/{user}"), rate(1_000_000, ms(1000))).unwrap();
        match self {
            Bucket | Batched => shared,
            Strict => shared.strict().unwrap(),
            Combined => plenty(0).plus(&shared, 1).unwrap(),
            CombinedStrict => plenty(0).plus(&shared.strict().unwrap(), 1).unwrap(),
            PerUser => plenty(user).plus(&shared, 1).unwrap(),
        }
    }

    /// Starts `count` waits for one token each, in order.
    fn start(self, client: &Client, shared: Rate, count: usize, wait: Wait) -> Vec<Call> {
        (0..count).map(|user| start(self.limit(client, shared, user), 1, wait)).collect()
    }

    async fn exhaust(self, client: &Client, shared: Rate) {
        assert!(self.limit(client, shared, 0).take(shared.limit).await.unwrap().allowed);
    }
}

type Call = JoinHandle<quorlock::Result<Decision>>;

/// Starts a wait, which is queued ahead of all that start later.
fn start(limit: RateLimit, n: u64, wait: Wait) -> Call {
    let mut call = Box::pin(async move { limit.acquire(n, wait).await });
    match call.as_mut().now_or_never() {
        Some(result) => tokio::spawn(async { result }),
        None => tokio::spawn(call),
    }
}

/// Waits for the calls, and returns the kinds of their errors.
async fn errors(calls: Vec<Call>) -> Vec<ErrorKind> {
    let results = tokio::time::timeout(MINUTE, join_all(calls)).await.expect("the calls end");
    results.into_iter().filter_map(|result| Some(result.unwrap().err()?.kind())).collect()
}

fn scripts_run(server: &Server) -> usize {
    let stats = server.cmd(&["INFO", "commandstats"]);
    let lines = stats.as_str().unwrap().lines().filter(|line| line.starts_with("cmdstat_eval"));
    lines.map(|line| line.split(['=', ',']).nth(1).unwrap().parse::<usize>().unwrap()).sum()
}

#[test]
fn a_backlog_costs_a_few_commands_per_grant() {
    let servers = Server::several::<1>();
    run_on_one_thread(async {
        let client = async_client_of(&servers);
        for kind in KINDS {
            let before = scripts_run(&servers[0]);
            assert_eq!(errors(kind.start(&client, rate(5, ms(10)), 150, Wait::Forever)).await, []);
            let commands = scripts_run(&servers[0]) - before;
            assert!(commands <= 3 * 150, "{kind:?}: {commands}");
        }
    });
}

#[test]
fn small_requests_do_not_overtake_a_large_one() {
    let servers = Server::several::<1>();
    run_on_one_thread(async {
        let (client, shared) = (async_client_of(&servers), rate(100, HOUR));
        for kind in KINDS {
            let limit = |user| kind.limit(&client, shared, user);
            assert!(limit(0).take(50).await.unwrap().allowed);
            let large = start(limit(0), 100, Wait::Forever);
            let small: Vec<_> = (1..20).map(|user| start(limit(user), 1, Wait::Forever)).collect();
            // This fails only after the requests ahead of it have been answered.
            assert_eq!(limit(0).acquire(100, MINUTE).await.unwrap_err().kind(), ErrorKind::Busy, "{kind:?}");
            assert_eq!(limit(20).acquire(1, ms(50)).await.unwrap_err().kind(), ErrorKind::Busy, "{kind:?}");
            assert!(!small.iter().any(Call::is_finished), "{kind:?}");
            large.abort();
            // A strict limit's reservations keep their times.
            if kind != Strict {
                assert_eq!(errors(small).await, [], "{kind:?}");
            }
        }
    });
}

#[test]
fn a_tenant_that_waits_for_its_own_limit_does_not_block_the_shared_one() {
    let servers = Server::several::<1>();
    run_on_one_thread(async {
        let client = async_client_of(&servers);
        let shared = client.rate_limit("all", rate(1, ms(10))).unwrap();
        let tenant = |name: &str, limit| shared.plus(&client.rate_limit(name, rate(limit, HOUR)).unwrap(), 1).unwrap();
        assert!(tenant("exhausted", 1).take(1).await.unwrap().allowed);
        let stuck: Vec<_> = (0..20).map(|_| start(tenant("exhausted", 1), 1, Wait::Forever)).collect();
        let others = (0..10).flat_map(|_| [tenant("other", 10), shared.clone()]);
        assert_eq!(errors(others.map(|limit| start(limit, 1, Wait::Forever)).collect()).await, []);
        assert!(!stuck.iter().any(Call::is_finished));
    });
}

#[test]
fn a_backlog_reserves_only_the_tokens_of_its_first_waiters() {
    for strict in [false, true] {
        let servers = Server::several::<1>();
        run_on_one_thread(async {
            let [busy, other] = [(); 2].map(|()| limiter(&servers, rate(1, HOUR), strict));
            assert!(busy.take(1).await.unwrap().allowed);
            let _backlog: Vec<_> = (0..200).map(|_| start(busy.clone(), 1, Wait::Forever)).collect();
            assert_eq!(errors(vec![start(busy.clone(), 1, Wait::For(HOUR * 190))]).await, [ErrorKind::Busy]);
            assert!(retry_after(&busy).await > HOUR * 199, "a client counts its own backlog");
            // This is all that a crash would leave behind.
            let wait = retry_after(&other).await;
            assert!(wait > HOUR * 4 && wait < HOUR * 6, "strict={strict}: {wait:?}");
        });
    }
}

#[test]
fn exactly_the_waiters_that_cannot_be_served_in_time_fail_immediately() {
    let servers = Server::several::<1>();
    run_on_one_thread(async {
        let (client, shared) = (async_client_of(&servers), rate(10, HOUR));
        for (kind, in_time) in [(Bucket, 25), (Batched, 25), (Combined, 25), (Strict, 20), (CombinedStrict, 20)] {
            kind.exhaust(&client, shared).await;
            let mut calls = kind.start(&client, shared, 100, Wait::For(MINUTE * 153));
            let long_waiter = start(kind.limit(&client, shared, 0), 1, Wait::For(HOUR * 4));
            assert_eq!(errors(calls.split_off(in_time)).await, vec![ErrorKind::Busy; 100 - in_time], "{kind:?}");
            assert!(!calls.iter().any(Call::is_finished), "{kind:?}");
            assert!(!long_waiter.is_finished(), "{kind:?}: rejected waiters do not count");
        }
    });
}

#[test]
fn a_short_timeout_does_not_fail_while_tokens_are_available() {
    let server = Server::start();
    let proxy = server.proxy();
    proxy.delay(ms(10));
    run_on_one_thread(async {
        let client = Client::with_options(proxy.url(), options()).unwrap();
        for kind in KINDS {
            for wait in [Duration::ZERO, ms(5)] {
                assert_eq!(errors(kind.start(&client, rate(1000, HOUR), 30, Wait::For(wait))).await, [], "{kind:?}");
            }
        }
    });
}

#[test]
fn a_denial_does_not_fail_the_waiters_that_the_batch_can_serve() {
    let servers = Server::several::<1>();
    run_on_one_thread(async {
        let (client, shared) = (async_client_of(&servers), rate(100, HOUR * 24));
        let calls = Batched.start(&client, shared, 90, Wait::For(MINUTE));
        errors(Batched.start(&client, shared, 5, Wait::For(Duration::ZERO))).await;
        assert_eq!(errors(calls).await, []);
    });
}

#[test]
fn returned_tokens_and_a_reset_reach_queued_waiters() {
    let servers = Server::several::<1>();
    run_on_one_thread(async {
        let (client, shared) = (async_client_of(&servers), rate(20, HOUR * 24));
        for kind in [Bucket, Combined] {
            kind.exhaust(&client, shared).await;
            let (limit, mut calls) = (kind.limit(&client, shared, 0), kind.start(&client, shared, 30, Wait::Forever));
            let mut rest: FuturesUnordered<_> = calls.split_off(10).into_iter().collect();
            assert_eq!(limit.acquire(1, MINUTE).await.unwrap_err().kind(), ErrorKind::Busy);
            limit.give_back(10).await.unwrap();
            assert_eq!(errors(calls).await, [], "{kind:?}");
            assert!(!rest.iter().any(Call::is_finished), "{kind:?}");
            limit.reset().await.unwrap();
            // Up to four waiters keep their reserved times.
            for _ in 0..16 {
                assert!(tokio::time::timeout(MINUTE, rest.next()).await.unwrap().unwrap().unwrap().unwrap().allowed);
            }
        }
    });
}

#[test]
fn a_reservation_from_before_a_reset_does_not_hold_up_a_batched_limit() {
    let servers = Server::several::<1>();
    run_on_one_thread(async {
        let (client, shared) = (async_client_of(&servers), rate(20, HOUR * 24));
        Batched.exhaust(&client, shared).await;
        let (limit, mut calls) = (Batched.limit(&client, shared, 0), Batched.start(&client, shared, 10, Wait::Forever));
        assert_eq!(limit.acquire(1, MINUTE).await.unwrap_err().kind(), ErrorKind::Busy);
        limit.reset().await.unwrap();
        // The first waiter keeps its reserved time.
        assert_eq!(errors(calls.split_off(1)).await, []);
    });
}

#[test]
fn an_outage_fails_the_whole_backlog_together() {
    let servers = Server::several::<1>();
    servers[0].kill();
    run_on_one_thread(async {
        let (client, began) = (async_client_with_ttl(&servers, ms(1000)), Instant::now());
        let start = |kind: Kind| {
            // The waiters at the front keep trying.
            kind.start(&client, rate(10, HOUR), 4, Wait::For(HOUR));
            [Wait::Forever, Wait::For(ms(500))].map(|wait| kind.start(&client, rate(10, HOUR), 50, wait))
        };
        let calls = KINDS.into_iter().flat_map(start).flatten().collect();
        assert_eq!(errors(calls).await, [ErrorKind::Unavailable; 600]);
        assert!(began.elapsed() >= ms(1000) && began.elapsed() < ms(10_000), "{:?}", began.elapsed());
    });
}

mod slow {
    use super::*;

    #[test]
    fn an_outage_that_has_ended_does_not_fail_a_sleeping_waiter() {
        let servers = Server::several::<1>();
        run_on_one_thread(async {
            let client = async_client_with_ttl(&servers, ms(4000));
            let shared = client.rate_limit("all", rate(1000, ms(1000))).unwrap();
            let tenant = |name: &str| shared.plus(&client.rate_limit(name, rate(1, ms(8000))).unwrap(), 1).unwrap();
            assert!(tenant("a").take(1).await.unwrap().allowed);
            let sleeping = start(tenant("a"), 1, Wait::Forever);
            // This fails only after the request ahead of it has been answered.
            assert_eq!(tenant("a").acquire(1, ms(8000)).await.unwrap_err().kind(), ErrorKind::Busy);
            servers[0].kill();
            assert_eq!(tenant("b").acquire(1, ms(100)).await.unwrap_err().kind(), ErrorKind::Unavailable);
            servers[0].start_empty();
            assert_eq!(errors(vec![sleeping]).await, []);
        });
    }

    #[test]
    fn cancelling_ten_thousand_waits_loses_no_lease_and_leaves_the_limit_open() {
        let servers = Server::several::<1>();
        run_on_one_thread(async {
            for kind in [Bucket, Strict, PerUser] {
                let (client, shared) = (async_client_with_ttl(&servers, ms(3000)), rate(1, HOUR));
                kind.exhaust(&client, shared).await;
                let calls = kind.start(&client, shared, 10_000, Wait::Forever);
                assert_eq!(errors(kind.start(&client, shared, 1, Wait::For(MINUTE))).await, [ErrorKind::Busy]);
                let lease = client.lock("mailer").acquire().await.unwrap();
                calls.iter().for_each(Call::abort);
                join_all(calls).await;
                lease.release().await.unwrap();
                client.close(MINUTE).await.unwrap();
                let wait = retry_after(&kind.limit(&async_client_of(&servers), shared, 0)).await;
                assert!(wait < MINUTE * 62, "{kind:?}: {wait:?}");
            }
        });
    }

    #[test]
    fn a_long_round_trip_does_not_limit_throughput() {
        let server = Server::start();
        let proxy = server.proxy();
        proxy.delay(ms(50));
        run_on_one_thread(async {
            let client = Client::with_options(proxy.url(), options()).unwrap();
            for kind in KINDS {
                let began = Instant::now();
                assert_eq!(errors(kind.start(&client, rate(200, ms(400)), 600, Wait::Forever)).await, []);
                // The limit takes 0.8 s. Four requests per round trip would take 15 s.
                assert!(began.elapsed() < ms(10_000), "{kind:?}: {:?}", began.elapsed());
            }
        });
    }
}
