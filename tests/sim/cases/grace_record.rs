//! The grace period that is recorded on the server, for clients that have not seen a restart, a promotion or an eviction.

use crate::support::*;
use quorlock::{Lease, LockOptions, Result};
use quorlock_sim::case::*;

const RECORD: &str = "lock:client:grace";

async fn try_as_new_client(name: &str) -> Result<Option<Lease>> {
    let client = unconnected_client(|it| it);
    client.spawn(client.lock(name).try_acquire()).await
}

/// Evicts all keys, as a backlog does under volatile-lru.
fn evict_all() {
    server(0).keys().iter().for_each(|key| server(0).delete(key));
    server(0).report_eviction("volatile-lru", 9);
}

#[test]
fn a_new_client_lets_a_holder_restore_its_lock() {
    for outage in [200, 12_000, 12_300, 12_600] {
        case(Single, async || {
            let (_holder, lease) = holder().await;
            server(0).stop(ms(outage));
            server(0).restart_empty();
            advance(ms(outage)).await;
            assert!(try_as_new_client("a").await.unwrap().is_none(), "two holders");
            lease.confirm().await.unwrap();
        });
    }
}

#[test]
fn a_new_client_waits_also_if_the_server_has_the_script() {
    case(Single, async || {
        let ((holder, lease), witness) = (holder().await, client().await);
        let _other = witness.lock("other").acquire().await.unwrap();
        holder.pause(secs(1));
        server(0).restart_empty();
        advance(ms(100)).await;
        let hasty = unconnected_client(|it| it);
        release(&hasty.spawn(hasty.lock("b").wait(ms(200)).acquire()).await.unwrap()).await;
        assert!(try_as_new_client("a").await.unwrap().is_none(), "two holders");
        lease.confirm().await.unwrap();
    });
}

#[test]
fn a_server_that_falls_silent_after_the_login_fails_the_first_acquire_as_a_timeout() {
    case(Single, async || {
        let client = unconnected_client(|it| it);
        let first = client.spawn(client.lock("a").try_acquire());
        until(|| !server(0).commands().is_empty()).await;
        server(0).freeze(FOREVER);
        let error = takes(995..=1_010, first).await.unwrap_err();
        assert!(error.to_string().contains("no answer within 1000 ms"), "{error}");
    });
}

#[test]
fn a_server_that_looks_new_delays_its_first_lock_by_250_ms_without_shortening_the_lease() {
    case(Single, async || {
        server(0).restart_empty();
        let lease = takes(255..=270, try_as_new_client("a")).await.unwrap().unwrap();
        assert_within(29_685..=29_698, lease.remaining());
        let _later = takes(7..=7, try_as_new_client("b")).await.unwrap().unwrap();
        assert_within(2_591_000_000..=2_592_000_000, server(0).ttl(RECORD));
    });
}

#[test]
fn a_short_wait_or_ttl_shortens_the_grace_period() {
    case(Single, async || {
        server(0).restart_empty();
        let client = unconnected_client(|it| it);
        let both = client.lock_all(["x", "y"], LockOptions::default()).unwrap();
        let leases = tokio::join!(
            takes(50..=65, client.spawn(client.lock("a").wait(ms(100)).acquire())),
            takes(100..=115, client.spawn(client.lock("b").ttl(ms(400)).acquire())),
            takes(150..=165, client.spawn(both.wait(ms(300)).acquire())),
        );
        assert!(leases.0.is_ok() && leases.1.is_ok() && leases.2.is_ok());
    });
}

#[test]
fn a_returning_holder_makes_a_new_servers_grace_period_longer() {
    case(Single, async || {
        let (holder, _lease) = holder().await;
        holder.partition(ms(100));
        server(0).restart_empty();
        let _lease = takes(2_000..=2_020, try_as_new_client("b")).await.unwrap().unwrap();
    });
}

#[test]
fn a_snapshot_or_a_promotion_gives_two_seconds() {
    for (servers, lose) in
        [(Single, Server::restart_from_snapshot as fn(_)), (DnsName, Server::fail_over), (Cluster, Server::fail_over)]
    {
        case(servers, async || {
            let earlier = client().await;
            release(&earlier.lock("b").acquire().await.unwrap()).await;
            advance(secs(2)).await;
            earlier.close(secs(0)).await.unwrap();
            lose(server(0));
            advance(secs(20)).await;
            let _lease = takes(2_000..=2_060, try_as_new_client("b")).await.unwrap().unwrap();
            let _lease = takes(5..=40, try_as_new_client("{b}2")).await.unwrap().unwrap();
        });
    }
}

#[test]
fn no_client_waits_after_a_flush_or_without_the_restart_guard_or_the_permission() {
    case(Single, async || {
        drop(holder().await);
        server(0).delete(RECORD);
        let _lease = takes(7..=7, try_as_new_client("b")).await.unwrap().unwrap();
    });
    case(Single, async || {
        server(0).restart_empty();
        let client = unconnected_client(|it| it.restart_guard(false));
        let _lease = takes(7..=7, client.spawn(client.lock("a").acquire())).await.unwrap();
        assert!(!server(0).has(RECORD));
    });
    case(Single, async || {
        server(0).restart_empty();
        server(0).deny("GET lock:client:grace");
        let _lease = takes(9..=9, try_as_new_client("a")).await.unwrap().unwrap();
    });
}

#[test]
fn a_holder_restores_a_lock_that_was_evicted_with_the_record() {
    case(Single, async || {
        server(0).report_eviction("volatile-lru", 0);
        let (_holder, lease) = holder().await;
        advance(secs(5)).await;
        evict_all();
        advance(ms(1_030)).await;
        assert!(lease.held() && server(0).has("lock:{a}"));
    });
}

#[test]
fn a_grant_after_an_eviction_waits_until_the_holder_is_notified() {
    case(Single, async || {
        server(0).report_eviction("volatile-lru", 0);
        let ((_holder, lease), rival) = (holder().await, client().await);
        release(&takes(2..=2, rival.lock("b").acquire()).await.unwrap()).await;
        advance(secs(5)).await;
        evict_all();
        let _second = takes(2_000..=2_020, rival.lock("a").try_acquire()).await.unwrap().unwrap();
        assert!(!lease.held());
        release(&takes(2..=2, rival.lock("b").acquire()).await.unwrap()).await;
    });
}
