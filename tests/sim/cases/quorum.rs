//! What failed servers and split votes cost a quorum's calls.

use crate::support::*;
use futures_util::future::join_all;
use quorlock::ErrorKind::{Busy, Closed, Unavailable};
use quorlock::LostReason;
use quorlock_sim::case::*;

#[test]
fn a_frozen_minority_adds_no_latency_before_or_after_its_timeout() {
    case(Quorum(5), async || {
        let (client, held) = holder().await;
        finish(held).await;
        servers().skip(3).for_each(|server| server.freeze(FOREVER));
        for round in 0..20 {
            let lease = takes(2..=2, client.lock("a").acquire()).await.unwrap();
            takes(2..=2, lease.extend(None)).await.unwrap();
            takes(2..=2, release(&lease)).await;
            advance(ms(round * 20)).await;
        }
        server(2).freeze(FOREVER);
        assert_fails(Unavailable, takes(50..=60, client.lock("a").try_acquire()).await);
    });
}

#[test]
fn a_stopped_majority_is_reported_without_waiting_for_the_timeout() {
    cases([Single, Quorum(3), Quorum(5)], async || {
        let client = client_with(|it| it.server_timeout(secs(10))).await;
        servers().step_by(2).for_each(|server| server.stop(FOREVER));
        assert_fails(Unavailable, takes(0..=12, client.lock("a").try_acquire()).await);
    });
}

#[test]
fn a_frozen_server_and_a_stopped_one_both_count_as_unavailable() {
    case(Quorum(3), async || {
        let (client, _holder) = (client_with(|it| it.ttl(secs(1)).server_timeout(ms(500))).await, holder().await);
        let (start, unlimited) = (Stopwatch::start(), queue_up(&client).await);
        let limited = client.spawn(takes(4_000..=4_000, client.lock("a").wait(secs(4)).acquire()));
        advance(ms(20)).await;
        server(1).freeze(secs(5));
        server(2).stop(secs(7));
        // The waiter notices the outage when its next poll times out, and reports it one TTL later.
        assert_fails(Unavailable, start.ends_at(2_500..=2_750, unlimited).await);
        assert_fails(Unavailable, limited.await);
        release(&start.ends_at(5_000..=5_250, client.lock("b").wait(secs(5)).acquire()).await.unwrap()).await;

        // A server that has just restarted does not make up for the frozen one.
        start.advance_to(8_000).await;
        server(1).freeze(secs(1));
        server(2).restart_empty();
        assert_fails(Unavailable, takes(500..=500, client.lock("b").wait(ms(500)).acquire()).await);
        release(&takes(500..=710, client.lock("b").wait(secs(5)).acquire()).await.unwrap()).await;
    });
}

#[test]
fn a_failed_attempt_leaves_no_lock_on_a_minority() {
    case(Quorum(5), async || {
        let (client, held) = holder().await;
        finish(held).await;
        servers().take(3).for_each(|server| _ = server.run("SET lock:{a} another PX 60000"));
        server(4).freeze(ms(300));
        assert_fails(Busy, takes(2..=2, client.lock("a").wait(ms(0)).acquire()).await);
        takes(1..=2, until(|| !server(3).has("lock:{a}"))).await;
        assert_eq!(server(4).watch("acquire", ms(305)).await.len(), 1);
        assert_eq!(Vec::from_iter(servers().map(|server| server.has("lock:{a}"))), [true, true, true, false, false]);
    });
}

#[test]
fn an_acquire_that_the_server_executes_late_is_undone() {
    case(Single, async || {
        let (client, _held) = holder().await;
        server(0).freeze(ms(1_300));
        assert_fails(Unavailable, takes(1_000..=1_010, client.lock("b").try_acquire()).await);
        advance(ms(310)).await;
        assert!(server(0).has("lock:{b}:fence") && !server(0).has("lock:{b}"));
    });
}

/// Each waiter is closest to a different server, so each first gets one vote. Keeping it would cost a claim window.
#[test]
fn waiters_give_up_servers_that_make_no_majority() {
    case(Quorum(3), async || {
        let clients = [client().await, client().await, client().await];
        for (client, near) in clients.iter().zip(servers()) {
            set_distance(client, ms(10));
            client.delay(near, ms(0));
        }
        for _ in 0..10 {
            let turns = clients.iter().map(async |client| {
                let lease = client.spawn(client.lock("a").acquire()).await.unwrap();
                release(&lease).await;
                lease.fence()
            });
            let fences = takes(100..=300, join_all(turns)).await;
            assert_eq!(std::collections::BTreeSet::from_iter(fences).len(), 3);
            takes(0..=20, until(|| lock_keys().is_empty())).await;
        }
    });
}

#[test]
fn close_ends_leases_and_waits_although_a_server_is_frozen() {
    case(Quorum(3), async || {
        let (client, _holder) = (client_with(|it| it.server_timeout(secs(5))).await, holder().await);
        let leases = join_all((0..20).map(|number| client.lock(format!("b{number}")).acquire())).await;
        let wait = queue_up(&client).await;
        server(2).freeze(FOREVER);
        let (closed, waited) = tokio::join!(takes(0..=5_010, client.close(ms(0))), takes(0..=0, wait));
        closed.unwrap();
        assert_fails(Closed, waited);
        assert!(leases.into_iter().all(|lease| lease.unwrap().lost_reason() == Some(LostReason::Closed)));
        let are_free = || (0..20).all(|number| servers().take(2).all(|it| !it.has(&format!("lock:{{b{number}}}"))));
        takes(1..=2, until(are_free)).await;
    });
}
