//! The client's counters and histograms.

use crate::support::locks::hold;
use crate::support::waiters::stall_proof_options;
use quorlock::blocking::{Client, Lease};
use quorlock::{ErrorKind, Histogram, Losses, LostReason, Stats};
use quorlock_tests::{Server, eventually, leftover_keys, ms, options_for_ttl, queue_length};

#[tokio::test(flavor = "multi_thread")]
async fn contention_is_counted_without_sending_a_command() {
    let server = Server::start();
    let [holding, crowd] =
        std::array::from_fn(|_| quorlock::Client::with_options(server.url(), stall_proof_options()).unwrap());
    let nothing = crowd.stats();
    assert_eq!(nothing.servers.len(), 1);
    assert_eq!(format!("redis://{}", nothing.servers[0].address), server.url());
    assert_eq!(nothing, Stats { servers: nothing.servers.clone(), ..Stats::default() }, "it has not been used");

    let held = holding.lock("a").acquire().await.unwrap();
    let tasks: Vec<_> = (0..64)
        .map(|i| {
            // One in eight times out, and another one in eight is aborted below.
            let wait = if i % 8 == 0 { ms(4000) } else { ms(60_000) };
            let lock = crowd.lock("a").wait(wait);
            tokio::spawn(async move { lock.acquire().await?.release().await })
        })
        .collect();
    eventually("they wait", || queue_length(&server, "a") == 56 && crowd.stats().busy == 8);
    assert_eq!((crowd.stats().waiting, crowd.stats().holding), (56, 0));
    assert_eq!((holding.stats().waiting, holding.stats().holding), (0, 1));
    // After this, every wait has lasted at least 150 ms.
    tokio::time::sleep(ms(150)).await;
    tasks.iter().skip(1).step_by(8).for_each(|task| task.abort());
    eventually("they are cancelled", || crowd.stats().cancelled == 8);
    assert_eq!(crowd.stats().waiting, 48);
    assert!(held.release().await.unwrap());
    let mut ends = [0, 0, 0];
    for task in tasks {
        match task.await {
            Ok(Ok(released)) => ends[usize::from(!released)] += 1,
            Ok(Err(error)) => assert_eq!(error.kind(), ErrorKind::Busy, "{error}"),
            Err(error) => ends[2] += usize::from(error.is_cancelled()),
        }
    }
    assert_eq!(ends, [48, 0, 8]);

    let stats = crowd.stats();
    assert_eq!((stats.waiting, stats.holding), (0, 0));
    assert_eq!((stats.acquired, stats.busy, stats.cancelled), (48, 8, 8));
    assert_eq!((stats.unavailable, stats.refused, stats.abandoned, stats.lost.total()), (0, 0, 0, 0));
    assert_eq!((stats.released, stats.hold.count, stats.wait.count), (48, 48, 64));
    // Each waiter in the queue has made an attempt.
    assert!(stats.attempts >= 56 && stats.servers[0].calls >= stats.attempts, "{stats:?}");
    for histogram in [&stats.wait, &stats.hold] {
        assert_eq!(histogram.counts.iter().sum::<u64>(), histogram.count);
    }
    let at_least_100: u64 = stats.wait.counts[6..].iter().sum();
    assert_eq!(Histogram::BOUNDS_MS[5..7], [50, 100]);
    assert!(at_least_100 == 64 && stats.wait.sum_ms >= 64 * 150, "{:?}", stats.wait);

    // The background cleanup finishes.
    eventually("nothing is left", || leftover_keys(&server).is_empty());
    let mut monitor = server.monitor();
    for _ in 0..100 {
        assert_eq!(crowd.stats(), stats);
    }
    assert_eq!(monitor.count(), 0);
    crowd.close(ms(0)).await.unwrap();
    assert_eq!(crowd.stats(), stats, "the stats can be read after close");
}

#[test]
fn every_end_of_a_lease_is_counted() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(1000))).unwrap();
    let lost = |lease: &Lease| lease.wait_lost(Some(ms(10_000))).unwrap();

    let expired = client.lock("expired").ttl(ms(1000)).renew(false).acquire().unwrap();
    let limited = client.lock("limited").ttl(ms(20_000)).max_hold(ms(1000)).acquire().unwrap();
    assert_eq!(lost(&expired), Some(LostReason::Expired));
    assert_eq!(lost(&limited), Some(LostReason::MaxHold));
    let taken = hold(&client, "taken");
    client.break_lock("taken").unwrap();
    assert_eq!(taken.confirm().unwrap_err().kind(), ErrorKind::Lost);
    drop(hold(&client, "dropped"));
    let abandoned = hold(&client, "abandoned");
    abandoned.as_async().abandon();
    let released = hold(&client, "released");
    assert!(client.lock("released").try_acquire().unwrap().is_none());
    assert!(released.release().unwrap() && !released.release().unwrap());
    server.cmd(&["HSET", "lock:{wrong}", "field", "value"]);
    assert_eq!(client.lock("wrong").acquire().err().unwrap().kind(), ErrorKind::Refused);
    let held = hold(&client, "held");
    assert_eq!(client.stats().holding, 1);
    let failures = client.stats().servers[0].failures;
    server.kill();
    assert_eq!(client.lock("x").wait(ms(0)).acquire().err().unwrap().kind(), ErrorKind::Unavailable);
    assert!(client.stats().servers[0].failures > failures);
    client.close(ms(0)).unwrap();
    assert_eq!(lost(&held), Some(LostReason::Closed));
    assert_eq!(client.lock("y").acquire().err().unwrap().kind(), ErrorKind::Closed);

    let stats = client.stats();
    assert_eq!(stats.lost, Losses { expired: 1, taken: 1, max_hold: 1, closed: 1 });
    assert_eq!((stats.released, stats.abandoned, stats.holding, stats.hold.count), (2, 1, 0, 7));
    assert_eq!((stats.acquired, stats.busy, stats.refused, stats.unavailable, stats.cancelled), (7, 1, 1, 1, 0));
    assert_eq!((stats.attempts, stats.wait.count), (10, 10));
    // Two leases were held for a second, minus up to half a second for the acquire.
    assert!(stats.hold.counts[8..].iter().sum::<u64>() >= 2 && stats.hold.sum_ms >= 900, "{:?}", stats.hold);
}
