//! How long an acquire waits, and how soon a waiter gets the lock.

use crate::support::*;
use quorlock::ErrorKind::{Busy, Unavailable};
use quorlock::{Lease, LockOptions, Result};
use quorlock_sim::case::*;

/// Starts a process that waits for the lock `a`, and lets it join the queue.
async fn waiter() -> (Process, Task<Result<Lease>>) {
    let client = client().await;
    let task = client.spawn(client.lock("a").acquire());
    advance(ms(20)).await;
    (client, task)
}

#[test]
fn a_held_lock_is_busy_when_the_wait_expires() {
    cases(TOPOLOGIES, async || {
        let (holder, rival) = (client().await, client().await);
        let _lease = holder.lock("a").acquire().await.unwrap();
        for wait in [50, 5_000, 45_000] {
            assert_fails(Busy, takes(wait..=wait, rival.lock("a").wait(ms(wait)).acquire()).await);
        }
    });
}

#[test]
fn the_clients_wait_applies_to_every_kind_of_lock() {
    case(Single, async || {
        let (holder, rival) = (client().await, client_with(|it| it.wait(secs(5))).await);
        let locks = |client: &Process| {
            [
                client.lock_all(["a", "b"], LockOptions::default()).unwrap(),
                client.semaphore("c", 1).unwrap().permit(),
                client.rw_lock("d").unwrap().write(),
            ]
        };
        for (held, wanted) in locks(&holder).into_iter().zip(locks(&rival)) {
            let _lease = held.acquire().await.unwrap();
            assert_fails(Busy, takes(5_000..=5_000, wanted.acquire()).await);
        }
    });
}

#[test]
fn an_outage_is_reported_when_the_wait_expires() {
    for fault in [Server::freeze, Server::stop, Server::pause_writes] {
        cases(TOPOLOGIES, async || {
            let client = client().await;
            servers().for_each(|server| fault(server, FOREVER));
            for wait in [20, 5_000] {
                assert_fails(Unavailable, takes(wait..=wait, client.lock("a").wait(ms(wait)).acquire()).await);
            }
        });
    }
}

/// The call notices at its next attempt, and attempts are up to 200 ms apart.
#[test]
fn an_outage_ends_an_unlimited_wait_after_one_ttl() {
    cases([Single, Quorum(3)], async || {
        let client = client().await;
        servers().for_each(|server| server.stop(FOREVER));
        assert_fails(Unavailable, takes(30_000..=30_200, client.lock("a").acquire()).await);
    });
}

#[test]
fn a_non_blocking_acquire_takes_one_round_trip() {
    cases([Single, Quorum(3)], async || {
        let (holder, rival) = (client().await, client().await);
        let _lease = holder.lock("a").acquire().await.unwrap();
        assert!(takes(2..=2, rival.lock("a").try_acquire()).await.unwrap().is_none());
        assert_fails(Busy, takes(2..=2, rival.lock("a").wait(ms(0)).acquire()).await);
    });
}

#[test]
fn a_split_vote_is_retried_for_one_and_a_half_seconds() {
    case(Quorum(3), async || {
        let (holder, rival) = (client().await, client().await);
        let _lease = holder.lock("a").acquire().await.unwrap();
        holder.kill();
        server(1).delete("lock:{a}");
        server(2).stop(FOREVER);
        assert_fails(Unavailable, takes(1_500..=1_700, rival.lock("a").try_acquire()).await);
    });
}

#[test]
fn a_handed_off_lease_starts_with_its_full_ttl() {
    case(Single, async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        let (_process, next) = waiter().await;
        drop(lease);
        assert_within(29_690..=29_698, takes(4..=8, next).await.unwrap().remaining());
    });
}

#[test]
fn a_frozen_waiter_delays_the_queue_by_the_claim_window() {
    cases([Single, Quorum(3)], async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        let ((frozen, _first), (_process, second)) = (waiter().await, waiter().await);
        frozen.pause(FOREVER);
        drop(lease);
        let _granted = takes(1_000..=1_020, second).await.unwrap();
    });
}

#[test]
fn the_claim_window_can_be_set() {
    cases([Single, Quorum(3)], async || {
        let client = || client_with(|it| it.claim_window(ms(200)));
        let (holder, frozen, rival) = (client().await, client().await, client().await);
        let lease = holder.lock("a").acquire().await.unwrap();
        let _first = frozen.spawn(frozen.lock("a").acquire());
        advance(ms(20)).await;
        let second = rival.spawn(rival.lock("a").acquire());
        advance(ms(20)).await;
        frozen.pause(FOREVER);
        drop(lease);
        let _granted = takes(200..=220, second).await.unwrap();
    });
}

#[test]
fn a_crashed_waiter_is_skipped_immediately() {
    cases([Single, Quorum(3)], async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        let ((crashed, _first), (_process, second)) = (waiter().await, waiter().await);
        crashed.kill();
        drop(lease);
        let _granted = takes(2..=8, second).await.unwrap();
    });
}

#[test]
fn a_crashed_holders_lock_is_free_when_its_ttl_expires() {
    cases(TOPOLOGIES, async || {
        let (holder, rival) = (client().await, client().await);
        let _lease = holder.lock("a").acquire().await.unwrap();
        holder.kill();
        let _granted = takes(30_000..=30_020, rival.lock("a").acquire()).await.unwrap();
    });
}

#[test]
fn the_first_waiter_notices_a_deleted_key_within_a_second() {
    case(Single, async || {
        let (holder, rival) = (client().await, client().await);
        let _lease = holder.lock("a").acquire().await.unwrap();
        let (start, next) = (Stopwatch::start(), rival.spawn(rival.lock("a").acquire()));
        advance(ms(10)).await;
        server(0).delete("lock:{a}");
        let _granted = start.ends_at(1_000..=1_010, next).await.unwrap();
    });
}

/// Each waiter ahead adds a stagger of 50 ms.
#[test]
fn a_waiter_behind_frozen_ones_checks_every_five_seconds() {
    case(Single, async || {
        let client = client().await;
        let _lease = client.lock("a").acquire().await.unwrap();
        for _ in 0..6 {
            waiter().await.0.pause(FOREVER);
        }
        let _last = waiter().await;
        assert_every(5_300..=5_302, &server(0).watch("acquire", secs(35)).await);
    });
}

#[test]
fn without_pub_sub_a_waiter_polls_at_least_twice_a_second() {
    case(Single, async || {
        server(0).deny("SUBSCRIBE");
        let client = client().await;
        let _lease = client.lock("a").acquire().await.unwrap();
        let _waiter = waiter().await;
        advance(secs(2)).await;
        assert_every(250..=502, &server(0).watch("acquire", secs(20)).await);
        assert_eq!(warnings().len(), 1);
    });
}

/// The waiter warns at its next check.
#[test]
fn waiting_for_the_clients_own_lock_logs_a_warning_after_one_ttl() {
    case(Single, async || {
        let client = client().await;
        let _lease = client.lock("a").acquire().await.unwrap();
        let _second = client.spawn(client.lock("a").acquire());
        takes(30_000..=31_000, until(|| !logged("holds itself").is_empty())).await;
    });
}

#[test]
fn a_multi_lock_waits_for_a_stalled_server_only_until_its_wait_expires() {
    cases(TOPOLOGIES, async || {
        let client = client_with(|it| it.wait(ms(200))).await;
        let lock = client.lock_all(["a", "b"], LockOptions::default()).unwrap();
        servers().for_each(|server| server.freeze(secs(3)));
        assert_fails(Unavailable, takes(200..=210, lock.acquire()).await);
        advance(secs(5)).await;
        assert!(servers().all(|server| !server.has("lock:{a}") && !server.has("lock:{b}")));
    });
}

#[test]
fn every_wait_of_a_crowd_ends_on_time() {
    case(Single, async || {
        let ((_holder, lease), client) = (holder().await, client().await);
        let wait = || client.spawn(takes(5_000..=5_000, client.lock("a").wait(secs(5)).acquire()));
        for waiter in (0..100).map(|_| wait()).collect::<Vec<_>>() {
            assert_fails(Busy, waiter.await);
        }
        advance(ms(10)).await;
        finish(lease).await;
    });
}
