//! `lock_all`: several locks under one lease.

use crate::support::{LONG, async_client_of, async_client_with_ttl};
use quorlock::{Client, ErrorKind, Lease, LockOptions, LostReason, Wait};
use quorlock_tests::{
    Server, eventually, leftover_keys, ms, options_for_ttl, queue_length, run, wait_until_held_on_all,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering};
use std::time::Duration;

fn all(client: &Client, names: &[&str]) -> quorlock::Lock {
    client.lock_all(names.iter().copied(), LockOptions::default()).unwrap()
}

#[test]
fn each_name_counts_as_acquired_on_one_server_as_on_a_quorum() {
    let servers = Server::several::<3>();
    run(async {
        for client in [async_client_of(&servers[..1]), async_client_of(&servers)] {
            assert!(all(&client, &["a", "b", "c"]).acquire().await.unwrap().release().await.unwrap());
            let stats = client.stats();
            assert_eq!((stats.acquired, stats.released, stats.waiting), (3, 3, 0));
        }
    });
}

#[test]
fn all_locks_are_acquired_with_one_fence_or_none_is() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let (a, b) = (async_client_of(&servers), async_client_of(&servers));
            let earlier = b.lock("c").acquire().await.unwrap();
            earlier.release().await.unwrap();
            let lease = all(&a, &["c", "a", "b"]).acquire().await.unwrap();
            assert_eq!(lease.names().collect::<Vec<_>>(), ["c", "a", "b"]);
            assert!(lease.fence() > earlier.fence());
            for name in ["a", "b", "c"] {
                assert!(b.lock(name).try_acquire().await.unwrap().is_none());
                assert_eq!(b.inspect(name).await.unwrap().fence, Some(lease.fence()), "{name}");
            }
            lease.confirm().await.unwrap();
            assert!(lease.extend(None).await.unwrap() > ms(20_000));
            assert_eq!(lease.export().await.unwrap_err().kind(), ErrorKind::Invalid);

            // A caller that cannot get one lock keeps none of the others.
            let other = all(&b, &["x", "b", "y"]);
            assert!(other.try_acquire().await.unwrap().is_none());
            let busy = other.clone().wait(ms(500)).acquire().await.unwrap_err();
            assert_eq!(busy.kind(), ErrorKind::Busy);
            assert!(busy.to_string().contains("\"b\""), "{busy}");
            eventually("they are free", || servers.iter().all(|s| !s.exists("lock:{x}") && !s.exists("lock:{y}")));

            assert!(lease.release().await.unwrap());
            assert!(!lease.release().await.unwrap());
            let next = b.lock("a").acquire().await.unwrap();
            assert!(next.fence() > lease.fence());
            drop(next);
            eventually("nothing is left", || servers.iter().all(|server| leftover_keys(server).is_empty()));
        });
    }
}

#[test]
fn free_locks_on_one_server_take_one_command() {
    let servers = [Server::start()];
    run(async {
        let a = async_client_of(&servers);
        all(&a, &["a", "b", "c"]).acquire().await.unwrap().release().await.unwrap();
        let mut monitor = servers[0].monitor();
        let lease = all(&a, &["a", "b", "c"]).acquire().await.unwrap();
        assert_eq!(monitor.count(), 1, "{:?}", monitor.commands());
        let mut monitor = servers[0].monitor();
        lease.release().await.unwrap();
        assert_eq!(monitor.count(), 1, "{:?}", monitor.commands());
    });
}

#[test]
fn a_release_of_the_most_names_hands_off_and_reports_the_lock_that_was_taken() {
    let servers = [Server::start()];
    run(async {
        let (a, b) = (async_client_of(&servers), async_client_of(&servers));
        let names = || a.lock_all((0..1000).map(|n| n.to_string()), LockOptions::default()).unwrap();
        assert!(names().acquire().await.unwrap().release().await.unwrap());
        assert!(leftover_keys(&servers[0]).is_empty());

        let lease = names().acquire().await.unwrap();
        let waiter = tokio::spawn(async move { b.lock("999").acquire().await.unwrap() });
        while queue_length(&servers[0], "999") == 0 {
            tokio::time::sleep(ms(5)).await;
        }
        servers[0].cmd(&["SET", "lock:{7}", "another"]);
        let error = lease.release().await.unwrap_err();
        assert!(error.kind() == ErrorKind::Lost && error.to_string().contains("\"7\""), "{error}");
        assert_eq!(servers[0].cmd(&["GET", "lock:{7}"]), "another");
        assert!(servers[0].exists("lock:{999}") && !servers[0].exists("lock:{998}"));
        assert!(waiter.await.unwrap().fence() > lease.fence());
    });
}

#[test]
fn losing_one_lock_ends_the_lease() {
    let servers = [Server::start()];
    run(async {
        let a = async_client_of(&servers);
        let options = LockOptions { ttl: Some(ms(3000)), ..LockOptions::default() };
        let lease = a.lock_all(["a", "b"], options).unwrap().acquire().await.unwrap();
        let reported = Arc::new(AtomicI32::new(0));
        let sink = reported.clone();
        lease.on_lost(Some(Box::new(move |reason| {
            sink.fetch_add(reason as i32, Ordering::SeqCst);
        })));
        a.break_lock("b").await.unwrap();
        assert_eq!(lease.lost().await, LostReason::Taken);
        assert!(!lease.held() && lease.remaining() == Duration::ZERO);
        eventually("the callback runs once", || reported.load(Ordering::SeqCst) == LostReason::Taken as i32);
        assert!(servers[0].exists("lock:{a}"), "the other lock stays until the release");
        assert_eq!(lease.release().await.unwrap_err().kind(), ErrorKind::Lost);
        eventually("nothing is left", || leftover_keys(&servers[0]).is_empty());

        // Without a release, the remaining lock expires.
        let options = LockOptions { ttl: Some(ms(2000)), ..LockOptions::default() };
        let kept = a.lock_all(["a", "b"], options).unwrap().acquire().await.unwrap();
        a.break_lock("b").await.unwrap();
        drop(a.lock("a").acquire().await.unwrap());
        assert!(!kept.held());
    });
}

#[test]
fn every_name_is_renewed_and_the_loss_names_the_one_that_is_missing() {
    let servers = [Server::start()];
    run(async {
        let client = async_client_of(&servers);
        let lease = all(&client, &["a", "b", "c"]).acquire().await.unwrap();
        assert_eq!(client.stats().holding, 3);
        lease.extend(Some(ms(600_000))).await.unwrap();
        assert!(["lock:{a}", "lock:{b}", "lock:{c}"].iter().all(|key| servers[0].pttl(key) > 300_000));
        servers[0].cmd(&["DEL", "lock:{b}"]);
        assert_eq!(lease.confirm().await.unwrap_err().name(), Some("b"));
        servers[0].cmd(&["DEL", "lock:{a}"]);
        assert_eq!(lease.release().await.unwrap_err().name(), Some("b"), "the first loss explains the end");
        assert!(!servers[0].exists("lock:{c}"));
        assert_eq!((client.stats().holding, client.stats().lost.taken), (0, 3));
    });
}

#[test]
fn a_borrowed_lease_stands_for_only_its_own_names_of_a_multi_lock() {
    let servers = [Server::start()];
    run(async {
        let client = async_client_of(&servers);
        let kept = all(&client, &["a", "b"]).acquire().await.unwrap();
        let other = client.lock("c").acquire().await.unwrap();
        let borrowed = all(&client, &["c", "b"]).borrow_from(&[&kept, &other]).await.unwrap();
        assert_eq!(borrowed.names().collect::<Vec<_>>(), ["c", "b"]);
        assert_eq!(client.inspect("b").await.unwrap().fence, Some(other.fence()));
        let lenders = |name: &str| client.lock(name).find_lenders(&[&kept], &[&borrowed]).unwrap().0;
        assert_eq!((lenders("a"), lenders("b")), (vec![0], vec![]));
        kept.confirm().await.unwrap();
        kept.release().await.unwrap();
        assert!(servers[0].exists("lock:{b}"));
        borrowed.release().await.unwrap();
        assert!(!servers[0].exists("lock:{a}") && !servers[0].exists("lock:{b}"));
    });
}

#[test]
fn callers_with_different_name_orders_never_deadlock() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let inside: Arc<[AtomicUsize; 4]> = Arc::default();
            let tasks = (0..8).map(|task: usize| {
                let (client, inside) = (async_client_of(&servers), inside.clone());
                tokio::spawn(async move {
                    for turn in 0..15 {
                        let picked = [(task + turn) % 4, (task * 3 + turn * 2 + 1) % 4];
                        let picked = if picked[0] == picked[1] { &picked[..1] } else { &picked[..] };
                        let names: Vec<_> = picked.iter().map(|i| format!("n{i}")).collect();
                        let lease = client.lock_all(names, LockOptions::default()).unwrap().acquire().await.unwrap();
                        for i in picked {
                            assert_eq!(inside[*i].fetch_add(1, Ordering::SeqCst), 0);
                        }
                        tokio::time::sleep(ms(1)).await;
                        for i in picked {
                            inside[*i].fetch_sub(1, Ordering::SeqCst);
                        }
                        lease.release().await.unwrap();
                    }
                })
            });
            for task in tasks.collect::<Vec<_>>() {
                tokio::time::timeout(ms(60_000), task).await.expect("no deadlock").unwrap();
            }
        });
    }
}

#[test]
fn invalid_names_are_rejected() {
    let servers = [Server::start()];
    let a = async_client_of(&servers);
    let none: [&str; 0] = [];
    let reported = |names: &[&str]| {
        let error = a.lock_all(names.iter().copied(), LockOptions::default()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
        error.message().to_owned()
    };
    assert!(reported(&none).starts_with("names = []"));
    assert!(reported(&["a", "b", "{a}"]).contains("is given twice"));
    assert!(reported(&["a", ""]).starts_with("name = "));
    let wait = LockOptions { wait: Some(Wait::For(Duration::MAX)), ..LockOptions::default() };
    assert!(a.lock_all(["a"], wait).is_err());
}

#[test]
fn the_other_locks_are_released_before_busy_is_returned() {
    let server = Server::start();
    let far = server.proxy();
    far.delay(ms(50));
    run(async {
        let holder = async_client_of(std::slice::from_ref(&server));
        let _held = holder.lock("b").acquire().await.unwrap();
        let far = Client::with_options(far.url(), options_for_ttl(ms(30_000))).unwrap();
        all(&far, &["a", "c"]).acquire().await.unwrap().release().await.unwrap();
        let busy = all(&far, &["a", "b"]).wait(ms(2000)).acquire().await.unwrap_err();
        assert_eq!(busy.kind(), ErrorKind::Busy);
        assert!(!server.exists("lock:{a}"));
    });
}

#[test]
fn one_fence_may_be_far_ahead_of_the_clock() {
    for (count, contended) in [(1, false), (1, true), (3, false)] {
        let servers: Vec<_> = (0..count).map(|_| Server::start()).collect();
        let now: u64 = servers[0].cmd(&["TIME"])[0].as_str().unwrap().parse().unwrap();
        let ahead = (now + 7200) * 1_000_000;
        servers.iter().for_each(|server| drop(server.cmd(&["SET", "lock:{a}:fence", &ahead.to_string()])));
        run(async {
            let client = async_client_of(&servers);
            let held = if contended { Some(client.lock("b").acquire().await.unwrap()) } else { None };
            let both = tokio::spawn(all(&client, &["a", "b"]).acquire());
            if let Some(held) = held {
                eventually("it waits", || servers[0].exists("lock:{b}:queue"));
                held.release().await.unwrap();
            }
            let both = both.await.unwrap().unwrap();
            assert!(both.fence() > ahead);
            both.extend(None).await.unwrap();
            both.release().await.unwrap();
            assert!(client.lock("b").acquire().await.unwrap().fence() > both.fence());
        });
    }
}

#[test]
fn the_acquire_starts_over_if_one_lock_is_lost_while_it_waits_for_another() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let (a, b) = (async_client_with_ttl(&servers, ms(1500)), async_client_with_ttl(&servers, LONG));
            let held = b.lock("b").acquire().await.unwrap();
            wait_until_held_on_all(&servers, "b");
            let lock = a.lock_all(["a", "b"], LockOptions::default()).unwrap();
            let all = tokio::spawn(async move { lock.acquire().await });
            eventually("it waits", || servers.iter().all(|server| queue_length(server, "b") == 1));
            b.break_lock("a").await.unwrap();
            eventually("it has lost the first", || a.stats().lost.taken == 1);
            held.release().await.unwrap();
            let all: Lease = all.await.unwrap().unwrap();
            all.confirm().await.unwrap();
            assert!(b.lock("a").try_acquire().await.unwrap().is_none());
        });
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_lock_that_was_extended_stays_taken_when_another_expires() {
        let servers = [Server::start()];
        run(async {
            let client = async_client_of(&servers);
            let lease = all(&client, &["a", "b"]).ttl(ms(5000)).renew(false).acquire().await.unwrap();
            servers[0].cmd(&["ACL", "SETUSER", "default", "resetkeys", "~lock:{a}*", "~lock:client*"]);
            assert_eq!(lease.extend(Some(ms(600_000))).await.unwrap_err().name(), Some("b"));
            assert_eq!(lease.lost().await, LostReason::Expired);
            assert_eq!(client.lock("a").wait(ms(500)).acquire().await.unwrap_err().kind(), ErrorKind::Busy);
            assert_eq!(lease.release().await.unwrap_err().kind(), ErrorKind::Lost);
            eventually("the release frees it", || !servers[0].exists("lock:{a}"));
        });
    }

    #[test]
    fn the_ttl_and_max_hold_start_at_the_last_grant() {
        let limit = ms(2000);
        let by_max_hold = LockOptions { max_hold: Some(limit), ..LockOptions::default() };
        let by_ttl = LockOptions { ttl: Some(limit), renew: Some(false), ..LockOptions::default() };
        let case = |count: usize, options: LockOptions, reason| async move {
            let servers: Vec<_> = (0..count).map(|_| Server::start()).collect();
            let (a, b) = (async_client_of(&servers), async_client_of(&servers));
            let held = b.lock("b").acquire().await.unwrap();
            let both = tokio::spawn(a.lock_all(["a", "b"], options).unwrap().acquire());
            // A probe lease with the same TTL expires meanwhile, so the first lock must have been renewed.
            eventually("it has the first", || servers.iter().any(|server| server.exists("lock:{a}")));
            b.lock("probe").ttl(limit).renew(false).acquire().await.unwrap().lost().await;
            let released = std::time::Instant::now();
            held.release().await.unwrap();
            let both = both.await.unwrap().unwrap();
            assert_eq!((a.stats().lost.expired, a.stats().lost.max_hold), (0, 0));
            assert!(servers.iter().all(|server| server.pttl("lock:{a}") < 2200), "others get it when max_hold is over");
            assert_eq!(both.lost().await, reason);
            assert!(released.elapsed() > limit - ms(50), "{:?}", released.elapsed());
        };
        std::thread::scope(|threads| {
            for count in [1, 3] {
                for (options, reason) in [(&by_max_hold, LostReason::MaxHold), (&by_ttl, LostReason::Expired)] {
                    threads.spawn(move || run(case(count, options.clone(), reason)));
                }
            }
        });
    }
}
