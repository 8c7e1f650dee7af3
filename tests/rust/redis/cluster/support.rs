//! Helpers for the tests of Redis Cluster.

use crate::support::client;
use quorlock::ErrorKind;
use quorlock::blocking::Client;
use quorlock_tests::{Cluster, Server, ms};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Returns how many MOVED redirects the cluster has sent.
pub fn redirects(cluster: &Cluster) -> i64 {
    let count = |node: &Server| {
        node.info("errorstats", "errorstat_MOVED")
            .map_or(0, |value| value.trim_start_matches("count=").parse().unwrap())
    };
    cluster.0.iter().map(count).sum()
}

/// Returns one client for each node's URL.
pub fn clients(cluster: &Cluster) -> [Client; 3] {
    std::array::from_fn(|i| client(cluster.0[i].url()))
}

/// Lets three clients acquire the lock `turns` times each. Returns the longest time between two grants, and how many
/// releases timed out.
pub fn take_turns(
    clients: &[Client; 3],
    name: &str,
    turns: usize,
    meanwhile: impl Fn(&AtomicBool) + Sync,
) -> (Duration, usize) {
    let (holding, over, unanswered) = (AtomicI64::new(0), AtomicBool::new(false), AtomicUsize::new(0));
    let (fences, last) = (Mutex::new(Vec::new()), Mutex::new((Instant::now(), Duration::ZERO)));
    std::thread::scope(|scope| {
        let work = |client: &Client| {
            for _ in 0..turns {
                let lease = client.lock(name).wait(ms(30_000)).acquire().unwrap();
                assert_eq!(holding.fetch_add(1, Ordering::SeqCst), 0, "two clients hold the lock");
                fences.lock().unwrap().push(lease.fence());
                {
                    let mut last = last.lock().unwrap();
                    *last = (Instant::now(), last.1.max(last.0.elapsed()));
                }
                holding.fetch_sub(1, Ordering::SeqCst);
                match lease.release() {
                    Ok(released) => assert!(released),
                    // The release completes in the background.
                    Err(error) => {
                        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
                        unanswered.fetch_add(1, Ordering::SeqCst);
                    }
                }
            }
        };
        let workers: Vec<_> = clients.iter().map(|client| scope.spawn(move || work(client))).collect();
        let other = scope.spawn(|| meanwhile(&over));
        let ended: Vec<_> = workers.into_iter().map(|worker| worker.join()).collect();
        over.store(true, Ordering::SeqCst);
        other.join().unwrap();
        ended.into_iter().for_each(|ended| ended.unwrap());
    });
    assert!(fences.into_inner().unwrap().is_sorted(), "fences rise");
    (last.into_inner().unwrap().1, unanswered.into_inner())
}
