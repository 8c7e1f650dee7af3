//! A client with `batch` fetches several tokens in one command, and serves the next calls from them.

use crate::primitives::rate_limit::support::{async_client_of, options, per_hour, run_on_one_thread};
use crate::support::start_call;
use quorlock::{Client, ErrorKind, Rate, Wait};
use quorlock_tests::{Server, eventually, ms};
use std::time::Duration;

fn batches(limit: u64, batch: u64) -> Rate {
    Rate { batch: Some(batch), ..per_hour(limit) }
}

#[test]
fn a_batch_is_one_command_and_serves_the_next_calls() {
    let server = Server::start();
    run_on_one_thread(async {
        let client = async_client_of(std::slice::from_ref(&server));
        let limiter = client.rate_limit("api", batches(10, 4)).unwrap();
        assert_eq!(limiter.take_local(1), None);
        assert_eq!(limiter.take(1).await.unwrap().remaining, 9);
        let mut monitor = server.monitor();
        // All handles of one client share the batch.
        let same = client.rate_limit("api", batches(10, 4)).unwrap();
        for left in [8, 7] {
            let taken = same.take(1).await.unwrap();
            assert_eq!((taken.allowed, taken.remaining, taken.retry_after), (true, left, ms(0)));
            assert!(taken.full_after > Duration::from_secs(4 * 360 - 60), "{taken:?}: four are used");
        }
        assert_eq!(monitor.count(), 0);
        assert_eq!(limiter.take_local(2), None, "one is left");
        assert_eq!(limiter.take(2).await.unwrap().remaining, 5, "one from the batch, and one from the next");
        assert_eq!(limiter.acquire(3, Wait::Forever).await.unwrap().remaining, 2);
        assert_eq!(monitor.calls(), 1);

        // Only two tokens are left, so the client fetches less than a batch.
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
fn concurrent_calls_all_get_tokens_and_leave_less_than_a_batch_unused() {
    let server = Server::start();
    run_on_one_thread(async {
        let limiter = async_client_of(std::slice::from_ref(&server)).rate_limit("api", batches(100, 10)).unwrap();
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
        let plain = async_client_of(std::slice::from_ref(&server)).rate_limit("api", per_hour(100)).unwrap();
        let (all, shared) = (limiter.peek().await.unwrap().remaining, plain.peek().await.unwrap().remaining);
        assert!(all == 50 && shared > 40, "{all} {shared}");
    });
}

#[test]
fn a_waiter_is_not_overtaken_and_a_dropped_take_keeps_the_rest_of_its_batch() {
    let server = Server::start();
    let proxy = server.proxy();
    let client = Client::with_options(proxy.url(), options()).unwrap();
    run_on_one_thread(async {
        let limiter = client.rate_limit("api", batches(4, 4)).unwrap();
        assert_eq!(limiter.take(3).await.unwrap().remaining, 1);
        let waiting = limiter.acquire(2, Wait::Forever);
        let behind = async {
            assert_eq!(limiter.acquire(1, ms(60_000)).await.unwrap_err().kind(), ErrorKind::Busy);
            eventually("a take does not queue", || limiter.take_local(1).is_some());
            client.interrupt();
        };
        let (waited, ()) = tokio::join!(waiting, behind);
        assert_eq!(waited.unwrap_err().kind(), ErrorKind::Cancelled);

        limiter.reset().await.unwrap();
        proxy.delay(ms(100));
        let take = start_call(&server, limiter.take(1));
        eventually("the server has granted the batch", || server.exists("lock:{api}:rate"));
        drop(take);
        eventually("the batch of the dropped take arrives", || limiter.take_local(3).is_some());
        assert_eq!(limiter.take_local(1), None, "the dropped take has used its token");
    });
}

#[test]
fn a_batch_is_limited_to_what_a_majority_grants() {
    let servers: [Server; 3] = Server::several();
    run_on_one_thread(async {
        for server in &servers[1..] {
            let alone = async_client_of(std::slice::from_ref(server)).rate_limit("api", per_hour(10)).unwrap();
            assert!(alone.take(8).await.unwrap().allowed);
        }
        let client = async_client_of(&servers);
        // Calls that wait for a connection may overtake each other.
        client.ping(ms(5000)).await.unwrap();
        let limiter = client.rate_limit("api", batches(10, 5)).unwrap();
        assert_eq!(limiter.take(1).await.unwrap().remaining, 1);
        assert_eq!(limiter.take_local(1).map(|taken| taken.remaining), Some(0));
        assert!(!limiter.take(1).await.unwrap().allowed);
    });
}
