//! Graceful shutdown: how long `close` waits, and when each lock is free.

use quorlock::{ErrorKind::Closed, LostReason};
use quorlock_sim::case::*;

/// Starts to close the client from another task.
fn close(process: &Process, drain: Millis) -> Task<()> {
    let client = quorlock::Client::clone(process);
    process.spawn(async move { client.close(ms(drain)).await.unwrap() })
}

#[test]
fn an_idle_client_closes_without_waiting_for_the_drain() {
    cases(TOPOLOGIES, async || {
        let client = client().await;
        client.lock("a").acquire().await.unwrap().release().await.unwrap();
        takes(2..=6, close(&client, 20_000)).await;
    });
}

#[test]
fn a_drain_ends_waits_and_rejects_acquires_immediately() {
    cases([Single, Quorum(3)], async || {
        let (holder, rival) = (client().await, client().await);
        let _leases = (holder.lock("a").acquire().await.unwrap(), rival.lock("b").acquire().await.unwrap());
        let waiting = rival.spawn(rival.lock("a").acquire());
        advance(secs(1)).await;
        close(&rival, 20_000);
        assert_fails(Closed, takes(0..=0, waiting).await);
        assert_fails(Closed, takes(0..=0, rival.spawn(rival.lock("c").acquire())).await);
    });
}

#[test]
fn a_drain_renews_leases_and_ends_with_the_last_release() {
    cases(TOPOLOGIES, async || {
        let client = client().await;
        let work = client.spawn(client.lock("a").ttl(secs(3)).run(async |_| advance(secs(8)).await));
        advance(secs(1)).await;
        takes(7_000..=7_020, close(&client, 20_000)).await;
        work.await.unwrap();
        assert!(servers().all(|server| !server.has("lock:{a}")));
    });
}

#[test]
fn a_holder_acquires_nested_locks_during_the_drain() {
    case(Single, async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        close(&client, 20_000);
        advance(ms(19_990)).await;
        let _granted = takes(2..=2, client.lock("b").acquire()).await.unwrap();
        let _granted = takes(2..=2, client.spawn(client.lock("c").within(&lease).acquire())).await.unwrap();
        advance(ms(10)).await;
        assert_fails(Closed, client.lock("d").acquire().await);
    });
}

#[test]
fn a_lease_is_lost_when_the_drain_ends() {
    cases(TOPOLOGIES, async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        let closed = close(&client, 20_000);
        assert_eq!(takes(20_000..=20_000, lease.lost()).await, LostReason::Closed);
        takes(0..=4, closed).await;
    });
}

#[test]
fn a_lock_that_outlasts_the_drain_is_free_when_its_holder_releases_it() {
    cases([Single, Quorum(3)], async || {
        let (holder, rival) = (client().await, client().await);
        let lease = holder.lock("a").acquire().await.unwrap();
        let next = rival.spawn(rival.lock("a").acquire());
        close(&holder, 5_000).await;
        advance(secs(10)).await;
        drop(lease);
        let _granted = takes(2..=8, next).await.unwrap();
    });
}

#[test]
fn a_lock_that_outlasts_the_drain_is_free_when_its_ttl_expires() {
    for drain in [0, 5_000] {
        cases([Single, Quorum(3)], async || {
            let (holder, rival) = (client().await, client().await);
            let _lease = holder.lock("a").acquire().await.unwrap();
            close(&holder, drain);
            let _granted = takes(30_000..=30_020, rival.lock("a").acquire()).await.unwrap();
        });
    }
}

#[test]
fn a_second_close_can_only_shorten_the_drain() {
    for (second, left) in [(2_000, 2_000), (60_000, 19_000)] {
        case(Single, async || {
            let client = client().await;
            let lease = client.lock("a").acquire().await.unwrap();
            close(&client, 20_000);
            advance(secs(1)).await;
            close(&client, second);
            assert_eq!(takes(left..=left, lease.lost()).await, LostReason::Closed);
        });
    }
}

/// The release times out after 50 ms, and so does its retry.
#[test]
fn close_waits_for_one_retry_of_a_release_on_a_frozen_server() {
    case(Quorum(3), async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        server(0).freeze(FOREVER);
        lease.release().await.unwrap();
        takes(95..=105, close(&client, 20_000)).await;
    });
}
