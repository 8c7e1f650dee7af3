//! Many clients use a semaphore and a read-write lock at random, while their connections are closed.

use crate::support::async_client_of;
use quorlock::Lease;
use quorlock_tests::{Server, eventually, leftover_keys, ms, run};
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Twelve tasks acquire at random on `n` servers, and cancel some of their waits. Shared counters check who holds what.
fn stress(n: usize, seconds: u64) {
    let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
    let inside = Arc::new((AtomicI64::new(0), AtomicI64::new(0), AtomicI64::new(0)));
    let end = Instant::now() + Duration::from_secs(seconds);
    let (reads, writes) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    // A loaded machine takes longer to reach these counts.
    let (many_reads, many_writes) = (reads.clone(), writes.clone());
    let enough = move || many_reads.load(Ordering::Relaxed) > 50 && many_writes.load(Ordering::Relaxed) > 20;
    let continues = move || Instant::now() < end || (!enough() && end.elapsed() < Duration::from_secs(60));
    run(async {
        let (mut tasks, mut clients) = (Vec::new(), Vec::new());
        let mut client = || {
            clients.push(async_client_of(&servers));
            clients[clients.len() - 1].clone()
        };
        for i in 0..12u64 {
            let lock = client().rw_lock("data").unwrap();
            let pool = (n == 1).then(|| client().semaphore("pool", 3).unwrap());
            let (inside, reads, writes, continues) = (inside.clone(), reads.clone(), writes.clone(), continues.clone());
            tasks.push(tokio::spawn(async move {
                let mut fences = HashSet::new();
                let mut rng = i * 7919 + 1;
                let mut below = |sides: u64| {
                    rng = rng.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
                    (rng >> 33) % sides
                };
                while continues() {
                    let (what, timeout, work) = (below(10), below(10), ms(below(4)));
                    let lock = match (what, &pool) {
                        (0..3, _) => lock.write(),
                        (3..6, Some(pool)) => pool.permit(),
                        _ => lock.read(),
                    };
                    let timeout = if timeout < 2 { ms(below(8)) } else { ms(60_000) };
                    let Ok(taken) = tokio::time::timeout(timeout, lock.acquire()).await else { continue };
                    let lease: Lease = match taken {
                        Ok(lease) => lease,
                        Err(error) => panic!("{error}"),
                    };
                    let (readers, writers, permits) = (&inside.0, &inside.1, &inside.2);
                    match (what, &pool) {
                        (0..3, _) => {
                            assert_eq!(writers.fetch_add(1, Ordering::SeqCst), 0, "another writes");
                            assert_eq!(readers.load(Ordering::SeqCst), 0, "others read");
                            assert!(fences.insert(lease.fence()), "a fence came twice");
                            tokio::time::sleep(work).await;
                            assert_eq!(readers.load(Ordering::SeqCst), 0, "others read");
                            writers.fetch_sub(1, Ordering::SeqCst);
                            writes.fetch_add(1, Ordering::Relaxed);
                        }
                        (3..6, Some(_)) => {
                            assert!(permits.fetch_add(1, Ordering::SeqCst) < 3, "too many permits");
                            tokio::time::sleep(work).await;
                            permits.fetch_sub(1, Ordering::SeqCst);
                        }
                        _ => {
                            readers.fetch_add(1, Ordering::SeqCst);
                            assert_eq!(writers.load(Ordering::SeqCst), 0, "another writes");
                            tokio::time::sleep(work).await;
                            assert_eq!(writers.load(Ordering::SeqCst), 0, "another writes");
                            readers.fetch_sub(1, Ordering::SeqCst);
                            reads.fetch_add(1, Ordering::Relaxed);
                        }
                    }
                    assert!(lease.release().await.unwrap());
                }
            }));
        }
        let mut hit = 0;
        while continues() {
            tokio::time::sleep(ms(150)).await;
            servers[hit % n].kill_clients();
            // Without this wait, a loaded machine would close every new connection too, which amounts to an outage.
            for client in &clients {
                let back = async {
                    while client.ping(ms(5000)).await.unwrap()[hit % n].answer.is_err() {
                        tokio::time::sleep(ms(5)).await;
                    }
                };
                tokio::time::timeout(ms(30_000), back).await.expect("it connects again");
            }
            hit += 1;
        }
        for task in tasks {
            task.await.unwrap();
        }
        let (reads, writes) = (reads.load(Ordering::Relaxed), writes.load(Ordering::Relaxed));
        println!("{n} servers: {reads} reads, {writes} writes");
        assert!(reads > 50 && writes > 20, "{reads} reads, {writes} writes");
        eventually("nothing is left", || servers.iter().all(|server| leftover_keys(server).is_empty()));
    });
}

#[test]
fn readers_writers_and_permits_stay_exclusive_on_one_server() {
    stress(1, 4);
}

#[test]
fn readers_and_writers_stay_exclusive_on_a_quorum() {
    stress(3, 4);
}
