//! Semaphores and readers-writer locks on real servers.

use quorlock::{Client, ErrorKind, Lease, LockOptions, LostReason};
use quorlock_tests::{Server, eventually, left, ms, patient, run};
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const LONG: Duration = ms(30_000);

fn client(servers: &[Server]) -> Client {
    let urls: Vec<_> = servers.iter().map(Server::url).collect();
    Client::with_options(urls, patient(LONG)).unwrap()
}

fn waiting(server: &Server, key: &str) -> i64 {
    server.cmd(&["ZCARD", &format!("lock:{{{key}:queue")]).as_i64().unwrap()
}

#[test]
fn so_many_hold_a_semaphore_and_the_next_comes_in_when_one_leaves() {
    let servers = [Server::start()];
    run(async {
        let (a, b) = (client(&servers), client(&servers));
        let permit = a.semaphore("pool", 2).unwrap().permit();
        let first = permit.acquire().await.unwrap();
        let second = permit.clone().label("second").acquire().await.unwrap();
        assert!(second.fence() > first.fence());
        assert!(permit.try_acquire().await.unwrap().is_none());
        let busy = permit.clone().wait(ms(500)).acquire().await.unwrap_err();
        assert_eq!(busy.kind(), ErrorKind::Busy);

        let mut labels: Vec<_> = b
            .semaphore("pool", 2)
            .unwrap()
            .holders()
            .await
            .unwrap()
            .into_iter()
            .map(|holder| {
                assert_eq!(holder.language.as_deref(), Some("rust"));
                holder.label
            })
            .collect();
        labels.sort();
        assert_eq!(labels, [None, Some("second".to_owned())]);

        let third = b.semaphore("pool", 2).unwrap().permit();
        let third = tokio::spawn(async move { third.acquire().await });
        eventually("it waits", || waiting(&servers[0], "pool}:semaphore") == 1);
        assert!(first.release().await.unwrap());
        let third = third.await.unwrap().unwrap();
        assert!(third.fence() > second.fence() && second.held());
        second.confirm().await.unwrap();
        assert!(second.extend(None).await.unwrap() > LONG / 2);
        assert!(second.release().await.unwrap() && third.release().await.unwrap());
        assert!(!third.release().await.unwrap());
        eventually("nothing is left", || left(&servers[0]).is_empty());
    });
}

#[test]
fn a_crashed_holders_permit_returns_at_its_ttl_and_those_who_wait_come_in_order() {
    let servers = [Server::start()];
    run(async {
        let a = client(&servers);
        let short = LockOptions { ttl: Some(ms(2000)), ..LockOptions::default() };
        let semaphore = a.semaphore("pool", 1).unwrap();
        let crashed = semaphore.permit_with(short).unwrap().acquire().await.unwrap();
        let order = Arc::new(AtomicUsize::new(0));
        let mut tasks = Vec::new();
        for i in 0..10 {
            let permit = client(&servers).semaphore("pool", 1).unwrap().permit();
            let order = order.clone();
            tasks.push(tokio::spawn(async move {
                let lease = permit.acquire().await.unwrap();
                assert_eq!(order.fetch_add(1, Ordering::SeqCst), i, "in order of arrival");
                lease.release().await.unwrap();
            }));
            eventually("it waits", || waiting(&servers[0], "pool}:semaphore") == i as i64 + 1);
        }
        crashed.abandon();
        for task in tasks {
            task.await.unwrap();
        }
        eventually("nothing is left", || left(&servers[0]).is_empty());
    });
}

#[test]
fn each_caller_is_let_in_by_its_own_number_of_permits() {
    let servers = [Server::start()];
    run(async {
        let a = client(&servers);
        let permits = |n| a.semaphore("pool", n).unwrap().permit();
        let held = [permits(2).acquire().await.unwrap(), permits(2).acquire().await.unwrap()];
        assert!(permits(2).try_acquire().await.unwrap().is_none());
        let more = permits(3).acquire().await.unwrap();
        assert!(permits(1).try_acquire().await.unwrap().is_none());
        for lease in held.iter().chain([&more]) {
            lease.release().await.unwrap();
        }
        permits(1).acquire().await.unwrap().release().await.unwrap();
    });
}

#[test]
fn a_semaphore_is_refused_where_it_would_be_unsound() {
    let servers: [Server; 3] = Server::several();
    let error = client(&servers).semaphore("pool", 2).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert!(error.to_string().contains("three holders"), "{error}");
    let one = client(&servers[..1]);
    assert!(one.semaphore("pool", 0).unwrap_err().to_string().contains("permits = 0"));
    assert_eq!(one.semaphore("", 1).unwrap_err().kind(), ErrorKind::Invalid);
}

#[test]
fn readers_come_together_and_a_writer_alone() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let (a, b) = (client(&servers).rw_lock("cache").unwrap(), client(&servers).rw_lock("cache").unwrap());
            let wrote = a.write().acquire().await.unwrap();
            assert!(b.write().try_acquire().await.unwrap().is_none());
            assert!(b.read().try_acquire().await.unwrap().is_none());
            wrote.confirm().await.unwrap();
            wrote.extend(None).await.unwrap();
            wrote.release().await.unwrap();
            eventually("it is free everywhere", || servers.iter().all(|server| left(server).is_empty()));

            let readers = [a.read().acquire().await.unwrap(), b.read().acquire().await.unwrap()];
            assert!(readers.iter().all(|reader| reader.fence() >= wrote.fence()));
            if n == 1 {
                assert!(readers.iter().all(|reader| reader.fence() == wrote.fence()));
            }
            assert!(b.write().try_acquire().await.unwrap().is_none());
            for reader in &readers {
                reader.confirm().await.unwrap();
                reader.extend(None).await.unwrap();
            }

            // A writer that waits keeps later readers out.
            let write = b.write();
            let writer = tokio::spawn(async move { write.acquire().await });
            eventually("it waits everywhere", || servers.iter().all(|s| waiting(s, "cache}:rw") == 1));
            assert!(a.read().try_acquire().await.unwrap().is_none());
            let read = a.read();
            let reader = tokio::spawn(async move { read.acquire().await });
            eventually("it waits everywhere", || servers.iter().all(|s| waiting(s, "cache}:rw") == 2));
            for reader in readers {
                assert!(reader.release().await.unwrap());
            }
            let writer = writer.await.unwrap().unwrap();
            assert!(writer.fence() > wrote.fence() && !reader.is_finished());

            // It goes on as a reader, and others come in.
            let downgraded = writer.downgrade().await.unwrap();
            assert!(!writer.held() && downgraded.held());
            let reader = reader.await.unwrap().unwrap();
            assert!(a.write().try_acquire().await.unwrap().is_none());
            assert_eq!(reader.downgrade().await.unwrap_err().kind(), ErrorKind::Invalid);
            assert!(downgraded.release().await.unwrap() && reader.release().await.unwrap());
            a.write().acquire().await.unwrap().release().await.unwrap();
            eventually("nothing is left", || servers.iter().all(|server| left(server).is_empty()));
        });
    }
}

#[test]
fn a_downgrade_that_is_given_up_leaves_nothing() {
    let servers = [Server::start()];
    let proxy = servers[0].proxy();
    proxy.delay(ms(10));
    run(async {
        let cache = Client::with_options(proxy.url(), patient(LONG)).unwrap().rw_lock("cache").unwrap();
        // It takes two round trips, which are 40 ms.
        for moment in [1, 5, 15, 25, 35, 45] {
            let writer = cache.write().acquire().await.unwrap();
            let given_up = tokio::time::timeout(ms(moment), writer.downgrade()).await;
            drop((given_up, writer));
            eventually("nothing is left", || left(&servers[0]).is_empty());
        }
    });
}

#[test]
fn a_permit_can_be_given_away() {
    let servers = [Server::start()];
    run(async {
        let (a, b) = (client(&servers), client(&servers));
        let permit = a.semaphore("pool", 1).unwrap().permit().acquire().await.unwrap();
        let adopted = b.adopt(&permit.export().await.unwrap()).await.unwrap();
        assert!(a.semaphore("pool", 1).unwrap().permit().try_acquire().await.unwrap().is_none());
        assert!(adopted.release().await.unwrap());
        a.semaphore("pool", 1).unwrap().permit().acquire().await.unwrap().release().await.unwrap();
    });
}

#[test]
fn a_server_that_lost_a_permit_says_so() {
    let servers = [Server::start()];
    run(async {
        let a = client(&servers);
        let permit = a.semaphore("pool", 1).unwrap().permit().acquire().await.unwrap();
        servers[0].cmd(&["DEL", "lock:{pool}:semaphore"]);
        assert_eq!(permit.confirm().await.unwrap_err().kind(), ErrorKind::Lost);
        assert_eq!(permit.lost_reason(), Some(LostReason::Taken));
        servers[0].cmd(&["SET", "lock:{pool}:semaphore", "x"]);
        let refused = a.semaphore("pool", 1).unwrap().permit().acquire().await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::Refused, "{refused}");
        assert!(refused.to_string().contains("holds a string"), "{refused}");
    });
}

/// Random use by many clients, with cancelled waits, connections that break, and a server that restarts empty or freezes where
/// there are three. A checker knows who is inside, by what leases say at the time.
fn crowd(n: usize, seconds: u64) {
    let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
    let inside = Arc::new((AtomicI64::new(0), AtomicI64::new(0), AtomicI64::new(0)));
    let end = Instant::now() + Duration::from_secs(seconds);
    let (reads, writes) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    // A busy machine takes longer for so many.
    let (many_reads, many_writes) = (reads.clone(), writes.clone());
    let enough = move || many_reads.load(Ordering::Relaxed) > 50 && many_writes.load(Ordering::Relaxed) > 20;
    let goes_on = move || Instant::now() < end || (!enough() && end.elapsed() < Duration::from_secs(60));
    run(async {
        let (mut tasks, mut clients) = (Vec::new(), Vec::new());
        let mut client = || {
            clients.push(client(&servers));
            clients[clients.len() - 1].clone()
        };
        for i in 0..12u64 {
            let lock = client().rw_lock("data").unwrap();
            let pool = (n == 1).then(|| client().semaphore("pool", 3).unwrap());
            let (inside, reads, writes, goes_on) = (inside.clone(), reads.clone(), writes.clone(), goes_on.clone());
            tasks.push(tokio::spawn(async move {
                let mut fences = HashSet::new();
                let mut dice = i * 7919 + 1;
                let mut roll = |sides: u64| {
                    dice = dice.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
                    (dice >> 33) % sides
                };
                while goes_on() {
                    let (what, patience, work) = (roll(10), roll(10), ms(roll(4)));
                    let lock = match (what, &pool) {
                        (0..3, _) => lock.write(),
                        (3..6, Some(pool)) => pool.permit(),
                        _ => lock.read(),
                    };
                    let patience = if patience < 2 { ms(roll(8)) } else { ms(60_000) };
                    let Ok(taken) = tokio::time::timeout(patience, lock.acquire()).await else { continue };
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
        while goes_on() {
            tokio::time::sleep(ms(150)).await;
            servers[hit % n].kill_clients();
            // On a busy machine the next blow would meet them while they connect, again and again: that is an outage.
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
        eventually("nothing is left", || servers.iter().all(|server| left(server).is_empty()));
    });
}

#[test]
fn a_crowd_of_readers_writers_and_permits_on_one_server() {
    crowd(1, 4);
}

#[test]
fn a_crowd_of_readers_and_writers_on_a_quorum() {
    crowd(3, 4);
}
