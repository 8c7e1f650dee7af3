//! Semaphores. `faults.rs` covers crashes and restarts.

use crate::primitives::support::{PERMITS, Pair, shared_queue_length};
use crate::support::{LONG, WORKER, assert_no_keys_remain, async_client, async_client_of, async_client_with_ttl, urls};
use futures_util::future::try_join_all;
use quorlock::{ErrorKind, LockOptions, LostReason};
use quorlock_tests::{PipedProcess, Server, eventually, leftover_keys, ms, run};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[test]
fn acquire_many_takes_its_permits_as_one_lease() {
    let server = Server::start();
    let pool = async_client(server.url()).semaphore("pool", 4).unwrap();
    run(async {
        let (three, _one) = (pool.acquire_many(3).await.unwrap(), pool.acquire().await.unwrap());
        assert_eq!(pool.available().await.unwrap(), 0);
        three.release().await.unwrap();
        assert!(pool.permits(4).try_acquire().await.unwrap().is_none());
        assert_eq!(pool.available().await.unwrap(), 3);
    });
    let pool = quorlock::blocking::Semaphore::from(pool);
    let _two = pool.acquire_many(2).unwrap();
    eventually("the dropped permit is free", || pool.available().unwrap() == 2);
}

#[test]
fn an_impossible_number_of_permits_is_refused_before_anything_is_sent() {
    let server = Server::start();
    let client = async_client(server.url());
    for (permits, n, max) in [(4, 0, 4), (4, 5, 4), (u32::MAX, 1001, 1000)] {
        let error = run(client.semaphore("pool", permits).unwrap().acquire_many(n)).unwrap_err();
        assert_eq!(
            (error.kind(), error.message()),
            (ErrorKind::Invalid, &*format!("n = {n}: must be from 1 to {max}"))
        );
    }
    assert_eq!(server.keys("*"), [""; 0]);
}

#[test]
fn only_n_callers_hold_permits_and_a_release_admits_the_next() {
    let servers = [Server::start()];
    run(async {
        let (a, b) = (async_client_of(&servers), async_client_of(&servers));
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
        eventually("it waits", || shared_queue_length(&servers[0], "pool}:semaphore") == 1);
        assert!(first.release().await.unwrap());
        let third = third.await.unwrap().unwrap();
        assert!(third.fence() > second.fence() && second.held());
        second.confirm().await.unwrap();
        assert!(second.extend(None).await.unwrap() > LONG / 2);
        assert!(second.release().await.unwrap() && third.release().await.unwrap());
        assert!(!third.release().await.unwrap());
        eventually("nothing is left", || leftover_keys(&servers[0]).is_empty());
    });
}

#[test]
fn a_crashed_holders_permit_expires_and_waiters_are_served_in_fifo_order() {
    let servers = [Server::start()];
    run(async {
        let a = async_client_of(&servers);
        let short = LockOptions { ttl: Some(ms(2000)), ..LockOptions::default() };
        let semaphore = a.semaphore("pool", 1).unwrap();
        let crashed = semaphore.permit_with(short).unwrap().acquire().await.unwrap();
        let order = Arc::new(AtomicUsize::new(0));
        let mut tasks = Vec::new();
        for i in 0..10 {
            let permit = async_client_of(&servers).semaphore("pool", 1).unwrap().permit();
            let order = order.clone();
            tasks.push(tokio::spawn(async move {
                let lease = permit.acquire().await.unwrap();
                assert_eq!(order.fetch_add(1, Ordering::SeqCst), i, "in order of arrival");
                lease.release().await.unwrap();
            }));
            eventually("it waits", || shared_queue_length(&servers[0], "pool}:semaphore") == i as i64 + 1);
        }
        crashed.abandon();
        for task in tasks {
            task.await.unwrap();
        }
        eventually("nothing is left", || leftover_keys(&servers[0]).is_empty());
    });
}

#[test]
fn each_caller_is_admitted_by_its_own_permit_count() {
    let servers = [Server::start()];
    run(async {
        let a = async_client_of(&servers);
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
fn a_quorum_and_invalid_arguments_are_rejected() {
    let servers: [Server; 3] = Server::several();
    let error = async_client_of(&servers).semaphore("pool", 2).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert!(error.to_string().contains("three holders"), "{error}");
    let one = async_client_of(&servers[..1]);
    assert!(one.semaphore("pool", 0).unwrap_err().to_string().contains("permits = 0"));
    assert_eq!(one.semaphore("", 1).unwrap_err().kind(), ErrorKind::Invalid);
}

#[test]
fn a_permit_can_be_exported_and_adopted() {
    let servers = [Server::start()];
    run(async {
        let (a, b) = (async_client_of(&servers), async_client_of(&servers));
        let permit = a.semaphore("pool", 1).unwrap().permit().acquire().await.unwrap();
        let adopted = b.adopt(&permit.export().await.unwrap()).await.unwrap();
        assert!(a.semaphore("pool", 1).unwrap().permit().try_acquire().await.unwrap().is_none());
        assert!(adopted.release().await.unwrap());
        a.semaphore("pool", 1).unwrap().permit().acquire().await.unwrap().release().await.unwrap();
    });
}

#[test]
fn a_deleted_permit_is_lost_and_a_wrong_key_type_is_refused() {
    let servers = [Server::start()];
    run(async {
        let a = async_client_of(&servers);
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

#[test]
fn only_the_permits_of_dead_or_frozen_holders_expire() {
    let servers = Server::several::<1>();
    let hold = |_| {
        let args = [&urls(&servers)[0], "hold", "a", "ttl=1000", "as=permits:3"];
        let mut holder = PipedProcess::start(WORKER, &args);
        assert!(holder.read_line().unwrap().starts_with("acquired "));
        holder
    };
    let [mut dead, frozen, mut alive] = std::array::from_fn(hold);
    run(async {
        let permit = async_client_with_ttl(&servers, LONG).semaphore("a", 3).unwrap().permit();
        dead.process.kill();
        frozen.process.freeze();
        let [first, second] = [permit.acquire().await.unwrap(), permit.acquire().await.unwrap()];
        assert!(second.fence() > first.fence());
        assert!(permit.try_acquire().await.unwrap().is_none(), "the live holder keeps the third permit");
        frozen.process.thaw();
        alive.send_line("release");
        assert!(alive.read_line().unwrap().ends_with(" true"));
        first.confirm().await.unwrap();
        second.confirm().await.unwrap();
    });
    assert_no_keys_remain(&servers);
}

#[test]
fn all_permits_are_restored_after_an_empty_restart() {
    let servers = Server::several::<1>();
    let three = Pair { holder: "permits:3", other: |client| client.semaphore("a", 3).unwrap().permit(), ..PERMITS };
    let mut holders = [0; 3].map(|_| three.hold(&servers, LONG));
    // The last one restores its permit first.
    holders[..2].iter().for_each(|holder| holder.process.freeze());
    servers[0].kill();
    servers[0].start_empty();
    for (holder, count) in holders.iter_mut().rev().zip(1..) {
        holder.process.thaw();
        eventually("it is restored", || servers[0].cmd(&["ZCARD", "lock:{a}:semaphore"]) == count);
    }
    for holder in &mut holders {
        holder.send_line("release");
        assert!(holder.read_line().unwrap().ends_with(" true"));
    }
    assert_no_keys_remain(&servers);
}

/// A server that is short of memory may evict that key.
#[test]
fn permits_survive_the_loss_of_the_fence_key() {
    let servers = Server::several::<1>();
    run(async {
        let permit = async_client_with_ttl(&servers, LONG).semaphore("a", 2).unwrap().permit();
        let [first, second] = [permit.acquire().await.unwrap(), permit.acquire().await.unwrap()];
        servers[0].cmd(&["DEL", "lock:{a}:semaphore:fence"]);
        first.extend(None).await.unwrap();
        second.extend(None).await.unwrap();
        first.release().await.unwrap();
        assert!(permit.acquire().await.unwrap().fence() > second.fence());
    });
}

mod slow {
    use super::*;

    #[test]
    fn listing_holders_takes_one_request_per_client() {
        let server = Server::start();
        let clients = [async_client(server.url()), async_client(server.url())];
        let pools = clients.each_ref().map(|client| client.semaphore("pool", 50).unwrap());
        run(async {
            let takes = (0..50).map(|i| pools[i % 2].permit().ttl(ms(600_000)).label(i.to_string()).acquire());
            let _permits = try_join_all(takes).await.unwrap();
            let before = clients[0].stats().servers[0].calls;
            let holders = pools[0].holders().await.unwrap();
            assert_eq!(clients[0].stats().servers[0].calls - before, 3);
            assert!(holders.iter().all(|holder| holder.pid == Some(std::process::id())));
            assert!((0..50).all(|i| holders.iter().any(|holder| holder.label == Some(i.to_string()))));
        });
    }
}
