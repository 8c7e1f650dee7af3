//! Semaphores, read-write locks and multi-locks when holders crash or freeze, servers fail, and waits are cancelled.

use crate::primitives::support::{PAIRS, PERMITS, Pair};
use crate::support::{
    HANG_LIMIT, LONG, assert_no_keys_remain, async_client_with_long_timeout, async_client_with_ttl,
    options_with_timeout, urls,
};
use quorlock::ErrorKind;
use quorlock_tests::{Server, eventually, ms, run};
use std::time::{Duration, Instant};

#[test]
fn a_killed_holder_is_replaced_when_its_ttl_expires() {
    Pair::each(|pair, servers| {
        let mut holder = pair.hold(servers, ms(4000));
        run(async {
            let lock = (pair.other)(&async_client_with_long_timeout(servers));
            assert!(lock.try_acquire().await.unwrap().is_none());
            let next = tokio::spawn(async move { lock.acquire().await });
            eventually("it waits", || pair.queue_length(servers) == 1);
            holder.process.kill();
            let killed = Instant::now();
            let next = next.await.unwrap().unwrap();
            assert!(killed.elapsed() < HANG_LIMIT, "{} on {}: {:?}", pair.holder, servers.len(), killed.elapsed());
            next.confirm().await.unwrap();
            next.release().await.unwrap();
        });
        assert_no_keys_remain(servers);
    });
}

#[test]
fn a_holder_frozen_past_its_ttl_loses_its_lease_and_does_not_affect_the_next() {
    Pair::each(|pair, servers| {
        let mut holder = pair.hold(servers, ms(1000));
        run(async {
            holder.process.freeze();
            let next = (pair.other)(&async_client_with_long_timeout(servers)).acquire().await.unwrap();
            holder.process.thaw();
            // Neither its late release nor its watchdog may affect the next holder.
            holder.send_line("release");
            let mut lines = [holder.read_line().unwrap(), holder.read_line().unwrap()];
            lines.sort();
            assert!(lines[0].starts_with("lost ") && lines[1].ends_with(" lost"), "{lines:?}");
            next.confirm().await.unwrap();
            next.extend(None).await.unwrap();
            assert!(next.release().await.unwrap());
        });
        assert!(holder.finish());
        assert_no_keys_remain(servers);
    });
}

#[test]
fn a_lease_survives_flushed_scripts_closed_connections_and_a_restart_with_data() {
    std::thread::scope(|scope| {
        for pair in std::iter::once(&PERMITS).chain(&PAIRS) {
            scope.spawn(move || {
                let servers = [Server::with_args(&["--appendonly", "yes", "--appendfsync", "always"])];
                let mut holder = pair.hold(&servers, LONG);
                let lock = (pair.other)(&async_client_with_long_timeout(&servers));
                run(async {
                    let next = tokio::spawn(async move { lock.acquire().await });
                    eventually("it waits", || pair.queue_length(&servers) == 1);
                    servers[0].cmd(&["SCRIPT", "FLUSH"]);
                    servers[0].kill_clients();
                    eventually("it waits again", || pair.queue_length(&servers) == 1);
                    servers[0].kill();
                    servers[0].start_with_data();
                    eventually("the holder has reconnected", || {
                        holder.send_line("extend 30000");
                        !holder.read_line().unwrap().ends_with(" unavailable")
                    });
                    assert!(!next.is_finished());
                    holder.send_line("release");
                    assert!(holder.read_line().unwrap().ends_with(" true"));
                    next.await.unwrap().unwrap().release().await.unwrap();
                });
                assert_no_keys_remain(&servers);
            });
        }
    });
}

#[test]
fn a_lease_survives_an_empty_restart_of_the_only_server() {
    std::thread::scope(|scope| {
        for pair in std::iter::once(&PERMITS).chain(&PAIRS) {
            scope.spawn(move || {
                let servers = Server::several::<1>();
                let mut holder = pair.hold(&servers, LONG);
                servers[0].kill();
                servers[0].start_empty();
                pair.everywhere(&mut holder, &servers);
                let lock = (pair.other)(&async_client_with_long_timeout(&servers));
                run(async {
                    assert!(lock.try_acquire().await.unwrap().is_none());
                    holder.send_line("release");
                    assert!(holder.read_line().unwrap().ends_with(" true"));
                    lock.acquire().await.unwrap().release().await.unwrap();
                });
                assert_no_keys_remain(&servers);
            });
        }
    });
}

#[test]
fn a_quorum_tolerates_one_frozen_or_empty_server() {
    std::thread::scope(|scope| {
        for pair in &PAIRS {
            scope.spawn(move || {
                let servers = Server::several::<3>();
                let mut holder = pair.hold(&servers, LONG);
                pair.everywhere(&mut holder, &servers);
                // One attempt has to wait out this timeout.
                let client = || quorlock::Client::with_options(urls(&servers), options_with_timeout(ms(5000))).unwrap();
                let lock = (pair.other)(&client());
                run(async {
                    servers[0].freeze();
                    assert!(lock.try_acquire().await.unwrap().is_none());
                    holder.send_line("extend 30000");
                    assert!(!holder.read_line().unwrap().ends_with(" unavailable"));
                    servers[0].kill();
                    servers[0].start_empty();
                    // The next extension restores it.
                    pair.everywhere(&mut holder, &servers);
                    servers[1].freeze();
                    let lock = (pair.other)(&client());
                    assert!(lock.try_acquire().await.unwrap().is_none());
                    holder.send_line("release");
                    assert!(holder.read_line().unwrap().ends_with(" true"));
                    let error = lock.try_acquire().await.unwrap_err();
                    assert_eq!(error.kind(), ErrorKind::Unavailable, "the restart guard needs all three servers");
                    servers[1].thaw();
                    lock.acquire().await.unwrap().release().await.unwrap();
                });
                assert_no_keys_remain(&servers);
            });
        }
    });
}

#[test]
fn a_lease_expires_if_the_server_freezes_for_longer_than_the_ttl() {
    std::thread::scope(|scope| {
        for pair in std::iter::once(&PERMITS).chain(&PAIRS) {
            scope.spawn(move || {
                let servers = Server::several::<1>();
                let mut holder = pair.hold(&servers, ms(1000));
                servers[0].freeze();
                assert!(holder.read_line().unwrap().ends_with(" expired"));
                servers[0].thaw();
                drop(run((pair.other)(&async_client_with_ttl(&servers, LONG)).acquire()).unwrap());
                assert_no_keys_remain(&servers);
            });
        }
    });
}

#[test]
fn waits_dropped_at_any_moment_leave_no_queue_entry_or_holder() {
    Pair::each(|pair, servers| {
        run(async {
            let clients = [async_client_with_ttl(servers, LONG), async_client_with_ttl(servers, LONG)];
            let tasks = (0..6).map(|task: u64| {
                let lock = (pair.other)(&clients[task as usize % 2]);
                tokio::spawn(async move {
                    for turn in 0..40 {
                        // Some acquires succeed, and drop their lease immediately.
                        let timeout = Duration::from_micros((task * 7919 + turn * 104_729) % 4000);
                        let _ = tokio::time::timeout(timeout, lock.acquire()).await;
                    }
                })
            });
            for task in tasks.collect::<Vec<_>>() {
                task.await.unwrap();
            }
            assert_no_keys_remain(servers);
            (pair.other)(&clients[0]).acquire().await.unwrap().release().await.unwrap();
        });
    });
}
