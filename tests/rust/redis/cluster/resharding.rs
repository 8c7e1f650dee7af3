//! Locks and atomic updates while their slot moves to another node.

use crate::redis::cluster::support::{clients, redirects, take_turns};
use crate::support::{LONG, client, client_with_long_timeout, options_with_timeout};
use quorlock::ErrorKind;
use quorlock::atomic::TransactionOptions;
use quorlock::blocking::Client;
use quorlock_tests::{Cluster, eventually, ms};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Instant;

/// Moves the slot while two clients wait, releases the lock on the new node, and calls `then`. Both waiters must get
/// the lock long before its TTL.
fn assert_waiters_follow_the_slot(cluster: &Cluster, url: &str, then: impl FnOnce()) {
    let clients: [Client; 3] = std::array::from_fn(|_| client_with_long_timeout(url));
    let [holder, others @ ..] = &clients;
    let lease = holder.lock("job").ttl(ms(60_000)).acquire().unwrap();
    std::thread::scope(|scope| {
        let waits = others.each_ref().map(|other| {
            scope.spawn(|| {
                let lease = other.lock("job").ttl(ms(60_000)).wait(ms(90_000)).acquire().unwrap();
                let got = Instant::now();
                assert!(lease.release().unwrap());
                got
            })
        });
        eventually("both wait", || holder.inspect("job").unwrap().waiters == 2);
        cluster.move_slot("lock:{job}");
        // The waiters are not subscribed on the new node, so the release treats both as dead.
        lease.release().unwrap();
        then();
        let released = Instant::now();
        for wait in waits {
            let waited = wait.join().unwrap() - released;
            assert!(waited < ms(20_000), "{waited:?}");
        }
    });
}

#[test]
fn handoffs_continue_while_the_slot_moves() {
    let cluster = Cluster::start(3, 0, &[]);
    let moves = AtomicUsize::new(0);
    let (longest, _) = take_turns(&clients(&cluster), "job", 100, |over| {
        while !over.load(Ordering::SeqCst) || moves.load(Ordering::SeqCst) == 0 {
            cluster.move_slot("lock:{job}");
            moves.fetch_add(1, Ordering::SeqCst);
            std::thread::sleep(ms(300));
        }
    });
    assert!(longest < ms(10_000), "{longest:?} without a grant, {moves:?} moves");
}

#[test]
fn waiters_notice_a_slot_that_moved_away_and_back() {
    let cluster = Cluster::start(3, 0, &[]);
    assert_waiters_follow_the_slot(&cluster, &cluster.url(), || cluster.move_slot("lock:{job}"));
}

#[test]
fn waiters_requeue_at_the_new_owner_without_knowing_the_epoch() {
    let cluster = Cluster::start(3, 0, &[]);
    for node in &cluster.0 {
        node.cmd(&["ACL", "SETUSER", "me", "on", ">pw", "~*", "&*", "+@all", "-cluster", "+cluster|slots"]);
    }
    assert_waiters_follow_the_slot(&cluster, &cluster.url().replace("redis://", "redis://me:pw@"), || ());
}

#[test]
fn a_lease_survives_a_slow_slot_migration() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(cluster.url());
    let hold = |name: &str| client.lock(name).ttl(ms(4000));
    let (plain, labelled) = (hold("a{x}").acquire().unwrap(), hold("b{x}").label("who").acquire().unwrap());
    let shared = [client.rw_lock("c{x}").unwrap().read(), client.semaphore("d{x}", 2).unwrap().permit()]
        .map(|lock| lock.ttl(ms(4000)).acquire().unwrap());
    cluster.open_slot("{x}");
    let (moved, began) = (AtomicBool::new(false), Instant::now());
    while began.elapsed() < ms(10_000) {
        assert!(plain.held() && labelled.held(), "after {:?}", began.elapsed());
        assert!(shared.iter().all(|lease| lease.held()), "a reader and a permit, after {:?}", began.elapsed());
        if began.elapsed() > ms(5000) && !moved.swap(true, Ordering::Relaxed) {
            // The slot stays open, but the keys of each lock move together, as they usually do with `redis-cli`.
            cluster.move_keys("{x}", 100);
        }
        std::thread::sleep(ms(20));
    }
    let released = (plain.release(), labelled.release());
    cluster.close_slot("{x}");
    eventually("both are free", || {
        !cluster.owner("{x}").exists("lock:a{x}") && !cluster.owner("{x}").exists("lock:b{x}")
    });
    drop(released);
}

#[test]
fn replies_match_their_requests_while_slots_move() {
    let cluster = Cluster::start(3, 0, &[]);
    // After a timeout, the test could not know whether the increment has been applied.
    let (client, over) = (client_with_long_timeout(cluster.url()), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let over = &over;
        for task in 0..16 {
            cluster.cmd(&["SET", &format!("{{t{task}}}"), "0"]);
            let atomic = client.atomic();
            scope.spawn(move || {
                let (key, mut value) = (format!("{{t{task}}}"), 0);
                while !over.load(Ordering::Relaxed) {
                    match atomic.increment_if_at_most(&key, 1, i64::MAX) {
                        Ok(now) => {
                            value += 1;
                            assert_eq!(now, Some(value), "{key}");
                        }
                        Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}"),
                    }
                }
                assert!(value > 0);
            });
        }
        let moved = scope.spawn(|| (0..24).for_each(|round| cluster.move_slot(&format!("{{t{}}}", round % 16)))).join();
        over.store(true, Ordering::Relaxed);
        moved.unwrap();
    });
}

#[test]
fn no_request_gets_between_asking_and_its_command() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = quorlock::Client::with_options(cluster.url(), options_with_timeout(LONG / 2)).unwrap();
    cluster.cmd(&["SET", "{x}", "0"]);
    quorlock_tests::run(async {
        client.ping(ms(5000)).await.unwrap();
        cluster.open_slot("{x}");
        cluster.move_keys("{x}", 100);
        let (atomic, before) = (client.atomic(), redirects(&cluster));
        let calls = (0..64).map(|_| atomic.increment_if_at_most("{x}", 1, 64));
        assert_eq!(futures_util::future::try_join_all(calls).await.unwrap().into_iter().max(), Some(Some(64)));
        assert_eq!(redirects(&cluster), before, "no request was redirected");
    });
}

#[test]
fn a_transaction_follows_its_keys() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client_with_long_timeout(cluster.url());
    let atomic = client.atomic();
    for round in 1..=3 {
        let first = AtomicBool::new(true);
        let done = atomic.transaction(["{s}n"], TransactionOptions::default(), |tx| {
            let n = tx.get("{s}n")?.map_or(0, |n| String::from_utf8(n).unwrap().parse().unwrap());
            if first.swap(false, Ordering::Relaxed) {
                cluster.move_slot("{s}");
            }
            tx.queue(&[b"SET", b"{s}n", (n + 1).to_string().as_bytes()])?;
            Ok::<i32, quorlock::Error>(n + 1)
        });
        assert_eq!(done.unwrap(), round);
    }
}

mod every_version {
    use crate::support::client;
    use quorlock::atomic::TransactionOptions;
    use quorlock_tests::Cluster;

    #[test]
    fn a_transaction_does_not_miss_a_key_that_is_created_on_the_importing_node() {
        let cluster = Cluster::start(3, 0, &[]);
        let atomic = client(cluster.url()).atomic();
        for (tag, is_declared) in [("a", true), ("b", false)] {
            let (balance, frozen) = (format!("{{{tag}}}:balance"), format!("{{{tag}}}:frozen"));
            cluster.cmd(&["SET", &balance, "100"]);
            let keys = [Some(&balance), is_declared.then_some(&frozen)].into_iter().flatten();
            let transaction = atomic.begin(keys, TransactionOptions::default()).unwrap();
            transaction.attempt().unwrap();
            assert_eq!(transaction.get(&frozen).unwrap(), None);
            cluster.open_slot(tag);
            assert!(atomic.compare_and_set(&frozen, None, Some(b"1"), None).unwrap());
            transaction.queue(&[b"DECRBY", balance.as_bytes(), b"100"]).unwrap();
            assert!(!transaction.commit().unwrap(), "it has committed after a watched key has changed");
            assert_eq!(cluster.owner(tag).get(&balance).as_deref(), Some("100"));
        }
    }
}
