//! Renewal and loss of a lease. A TTL of 30 s is valid for 29,698 ms from its request, because 1% and 2 ms are reserved for clock drift.

use crate::support::*;
use quorlock::{ErrorKind, Lock, LockOptions, LostReason};
use quorlock_sim::case::*;

#[test]
fn a_partitioned_holder_loses_its_lease_before_the_lock_is_free() {
    cases(TOPOLOGIES, async || {
        let (holder, rival) = (client().await, client().await);
        let start = Stopwatch::start();
        let lease = holder.lock("a").acquire().await.unwrap();
        holder.partition(FOREVER);
        let next = rival.spawn(rival.lock("a").acquire());
        assert_eq!(start.ends_at(29_698..=29_698, lease.lost()).await, LostReason::Expired);
        let _granted = start.ends_at(30_000..=30_020, next).await.unwrap();
    });
}

#[test]
fn the_deadline_counts_from_the_last_renewal() {
    cases([Single, Quorum(3)], async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        let renewals = server(0).watch("extend", secs(25)).await;
        servers().for_each(|server| server.freeze(FOREVER));
        let left = renewals[1] - 1 + 29_698 - now();
        assert_eq!(lease.remaining(), ms(left));
        assert_eq!(takes(left..=left, lease.lost()).await, LostReason::Expired);
        assert_eq!(logged("lease lost").len(), 1);
        assert_eq!(client.stats().lost.expired, 1);
    });
}

#[test]
fn a_lease_without_renewal_ends_at_its_ttl_less_the_drift() {
    for (drift, validity) in [(0.0, 9_998), (0.01, 9_898), (0.25, 7_498)] {
        case(Single, async || {
            let client = client_with(|it| it.drift(drift)).await;
            let start = Stopwatch::start();
            let lease = client.lock("a").ttl(secs(10)).renew(false).acquire().await.unwrap();
            assert_eq!(start.ends_at(validity..=validity, lease.lost()).await, LostReason::Expired);
        });
    }
}

#[test]
fn the_watchdog_renews_every_third_of_the_ttl() {
    cases([Single, Quorum(3)], async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        advance(secs(15)).await;
        assert_every(9_998..=10_002, &server(0).watch("extend", secs(90)).await);
        assert!(lease.held());
    });
}

#[test]
fn a_lease_survives_an_outage_that_ends_before_its_deadline() {
    cases(TOPOLOGIES, async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        client.partition(secs(29));
        advance(secs(60)).await;
        assert!(lease.held());
    });
}

#[test]
fn a_lease_survives_one_frozen_server_of_three() {
    case(Quorum(3), async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        server(0).freeze(FOREVER);
        advance(secs(90)).await;
        assert!(takes(2..=4, lease.release()).await.unwrap());
    });
}

#[test]
fn a_paused_holder_is_notified_when_it_resumes() {
    case(Single, async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        let lost = client.spawn(async move { lease.lost().await });
        client.pause(secs(40));
        assert_eq!(takes(40_000..=40_000, lost).await, LostReason::Expired);
    });
}

#[test]
fn extend_sets_the_remaining_time() {
    for (ttl, validity) in [(5, 4_948), (50, 49_498)] {
        cases([Single, Quorum(3)], async || {
            let client = client().await;
            let lease = client.lock("a").renew(false).acquire().await.unwrap();
            advance(secs(10)).await;
            let start = Stopwatch::start();
            lease.extend(Some(secs(ttl))).await.unwrap();
            assert_eq!(start.ends_at(validity..=validity, lease.lost()).await, LostReason::Expired);
        });
    }
}

#[test]
fn max_hold_ends_the_lease_and_frees_the_lock() {
    for max_hold in [5_000, 45_000] {
        cases([Single, Quorum(3)], async || {
            let (holder, rival) = (client().await, client().await);
            let start = Stopwatch::start();
            let lease = holder.lock("a").max_hold(ms(max_hold)).acquire().await.unwrap();
            let next = rival.spawn(rival.lock("a").acquire());
            assert_eq!(start.ends_at(max_hold..=max_hold, lease.lost()).await, LostReason::MaxHold);
            // The servers may keep the lock for the drift allowance.
            let _granted = takes(1..=max_hold / 100 + 20, next).await.unwrap();
        });
    }
}

#[test]
fn max_hold_frees_the_lock_of_a_frozen_holder() {
    cases([Single, Quorum(3)], async || {
        let (holder, rival) = (client().await, client().await);
        let _lease = holder.lock("a").max_hold(secs(5)).acquire().await.unwrap();
        holder.pause(FOREVER);
        let _granted = takes(5_050..=5_070, rival.lock("a").acquire()).await.unwrap();
    });
}

#[test]
fn an_abandoned_lock_expires_with_its_ttl() {
    cases([Single, Quorum(3)], async || {
        let (holder, rival) = (client().await, client().await);
        holder.lock("a").acquire().await.unwrap().abandon();
        let _granted = takes(30_000..=30_020, rival.lock("a").acquire()).await.unwrap();
    });
}

/// The first renewal comes when two thirds of the TTL are left of the validity.
#[test]
fn a_break_is_noticed_at_the_next_renewal() {
    cases(TOPOLOGIES, async || {
        let (holder, rival) = (client().await, client().await);
        let start = Stopwatch::start();
        let lease = holder.lock("a").acquire().await.unwrap();
        rival.break_lock("a").await.unwrap();
        assert_eq!(start.ends_at(9_698..=9_710, lease.lost()).await, LostReason::Taken);
    });
}

#[test]
fn a_deleted_key_is_noticed_at_the_next_renewal() {
    case(Single, async || {
        let client = client().await;
        let start = Stopwatch::start();
        let lease = client.lock("a").acquire().await.unwrap();
        server(0).delete("lock:{a}");
        assert_eq!(start.ends_at(9_698..=9_710, lease.lost()).await, LostReason::Taken);
    });
}

#[test]
fn a_step_of_the_servers_clock_is_noticed_at_the_next_renewal() {
    case(Single, async || {
        let client = client().await;
        let start = Stopwatch::start();
        let lease = client.lock("a").acquire().await.unwrap();
        server(0).step_clock(secs(60));
        assert_eq!(start.ends_at(9_698..=9_710, lease.lost()).await, LostReason::Taken);
    });
}

#[test]
fn a_long_ttl_is_lost_after_max_ttl_without_a_majority() {
    case(Quorum(3), async || {
        let (holder, rival) = (client().await, client().await);
        let start = Stopwatch::start();
        let lease = holder.lock("a").ttl(secs(100)).acquire().await.unwrap();
        holder.partition(FOREVER);
        assert_eq!(start.ends_at(59_398..=59_398, lease.lost()).await, LostReason::Expired);
        let _granted = start.ends_at(100_000..=100_020, rival.lock("a").acquire()).await.unwrap();
    });
}

#[test]
fn a_long_ttl_is_confirmed_every_third_of_max_ttl() {
    for renew in [true, false] {
        case(Quorum(3), async || {
            let client = client().await;
            let lease = client.lock("a").ttl(secs(600)).renew(renew).acquire().await.unwrap();
            assert_every(19_998..=20_002, &server(0).watch("extend", secs(90)).await);
            assert!(lease.held());
        });
    }
}

#[test]
fn an_export_can_be_adopted_for_one_ttl() {
    cases([Single, Quorum(3)], async || {
        let (holder, rival) = (client().await, client().await);
        let start = Stopwatch::start();
        let first = holder.lock("a").acquire().await.unwrap().export().await.unwrap();
        let second = holder.lock("b").acquire().await.unwrap().export().await.unwrap();
        start.advance_to(29_990).await;
        let _granted = rival.adopt(&first).await.unwrap();
        start.advance_to(30_020).await;
        assert_fails(ErrorKind::Lost, rival.adopt(&second).await);
    });
}

#[test]
fn a_partition_ends_a_hundred_leases_at_their_deadline() {
    case(Single, async || {
        let (client, start) = (client().await, Stopwatch::start());
        let hold = |n: u32| {
            let lock = client.lock(n.to_string());
            client.spawn(async move { start.ends_at(29_698..=29_698, lock.acquire().await.unwrap().lost()).await })
        };
        let holders: Vec<_> = (0..100).map(hold).collect();
        advance(secs(1)).await;
        client.partition(FOREVER);
        for holder in holders {
            assert_eq!(holder.await, LostReason::Expired);
        }
    });
}

#[test]
fn a_lease_that_is_held_for_an_hour_costs_only_its_renewals_and_the_address_checks() {
    case(Single, async || {
        let client = client().await;
        let (lease, start) = (client.lock("a").acquire().await.unwrap(), now());
        advance(secs(3_605)).await;
        assert_eq!(scripts_after(server(0), start).iter().filter(|name| *name == "extend").count(), 360);
        assert!(servers().all(|server| server.connections().len() <= 241));
        assert_eq!(warnings(), [""; 0]);
        release(&lease).await;
    });
}

#[test]
fn a_holder_with_any_ttl_loses_its_lease_before_the_lock_is_free() {
    for (ttl, validity) in [(100, 97), (1_000, 988), (60_000, 59_398)] {
        cases([Single, Quorum(5)], async || {
            let (holder, rival) = (client().await, client().await);
            let start = Stopwatch::start();
            let lease = holder.lock("a").ttl(ms(ttl)).acquire().await.unwrap();
            holder.partition(FOREVER);
            start.ends_at(validity..=validity, lease.lost()).await;
            let _granted = start.ends_at(ttl..=ttl + 20, rival.lock("a").acquire()).await.unwrap();
        });
    }
}

#[test]
fn a_partition_cancels_a_closure_at_the_deadline() {
    cases(ONE_AND_THREE, async || {
        let (client, start) = (client().await, Stopwatch::start());
        let (running, cancelled) = tokio::sync::oneshot::channel::<()>();
        let work = client.spawn(client.lock("a").run(async move |_| {
            let _running = running;
            advance(secs(100)).await;
        }));
        advance(secs(1)).await;
        client.partition(FOREVER);
        start.ends_at(29_698..=29_698, cancelled).await.unwrap_err();
        assert_fails(ErrorKind::Lost, takes(0..=0, work).await);
    });
}

/// Returns a permit, a read lock and a write lock, each with a lock that it excludes.
fn shared_locks(holder: &Process, rival: &Process) -> [(Lock, Lock); 3] {
    [
        (holder.semaphore("a", 1).unwrap().permit(), rival.semaphore("a", 1).unwrap().permit()),
        (holder.rw_lock("b").unwrap().read(), rival.rw_lock("b").unwrap().write()),
        (holder.rw_lock("c").unwrap().write(), rival.rw_lock("c").unwrap().read()),
    ]
}

#[test]
fn a_permit_and_a_read_write_lock_end_at_the_deadline_and_are_free_after_the_ttl() {
    for kind in 0..3 {
        case(Single, async || {
            let (holder, rival) = (client().await, client().await);
            let ((held, wanted), start) = (&shared_locks(&holder, &rival)[kind], Stopwatch::start());
            let lease = held.acquire().await.unwrap();
            holder.partition(FOREVER);
            let next = rival.spawn(wanted.acquire());
            assert_eq!(start.ends_at(29_698..=29_698, lease.lost()).await, LostReason::Expired);
            let _granted = start.ends_at(30_000..=30_020, next).await.unwrap();
        });
    }
}

#[test]
fn max_hold_frees_a_permit_and_a_read_write_lock() {
    for kind in 0..3 {
        case(Single, async || {
            let (holder, rival) = (client().await, client().await);
            let (held, wanted) = shared_locks(&holder, &rival).into_iter().nth(kind).unwrap();
            let start = Stopwatch::start();
            let lease = held.max_hold(secs(45)).acquire().await.unwrap();
            let next = rival.spawn(wanted.acquire());
            assert_eq!(start.ends_at(45_000..=45_000, lease.lost()).await, LostReason::MaxHold);
            let _granted = takes(1..=470, next).await.unwrap();
        });
    }
}

#[test]
fn the_ttl_and_max_hold_of_a_multi_lock_start_with_its_last_lock() {
    let ttl = LockOptions { ttl: Some(secs(5)), renew: Some(false), ..Default::default() };
    let max_hold = LockOptions { max_hold: Some(secs(5)), ..Default::default() };
    for (options, bounds) in [(ttl, 4_940..=4_948), (max_hold, 4_990..=5_000)] {
        cases(ONE_AND_THREE, async || {
            let (holder, rival) = (client().await, client().await);
            let last = holder.lock("b").acquire().await.unwrap();
            let both = rival.spawn(rival.lock_all(["a", "b"], options.clone()).unwrap().acquire());
            advance(secs(20)).await;
            release(&last).await;
            let lease = takes(0..=20, both).await.unwrap();
            takes(bounds.clone(), lease.lost()).await;
        });
    }
}

#[test]
fn an_export_with_a_long_ttl_can_be_adopted_after_max_ttl() {
    case(Quorum(3), async || {
        let (holder, worker) = (client().await, client().await);
        let start = Stopwatch::start();
        let export = holder.lock("a").ttl(secs(200)).acquire().await.unwrap().export().await.unwrap();
        start.advance_to(199_990).await;
        assert_within(59_390..=59_398, worker.adopt(&export).await.unwrap().remaining());
    });
}

#[test]
fn max_hold_does_not_count_the_time_between_export_and_adopt() {
    cases(ONE_AND_THREE, async || {
        let (holder, worker) = (client().await, client().await);
        let start = Stopwatch::start();
        let lease = holder.lock("a").max_hold(secs(45)).acquire().await.unwrap();
        start.advance_to(15_000).await;
        let export = lease.export().await.unwrap();
        start.advance_to(25_000).await;
        let lease = worker.adopt(&export).await.unwrap();
        assert_eq!(start.ends_at(54_990..=55_010, lease.lost()).await, LostReason::MaxHold);
    });
}

#[test]
fn a_client_that_finds_one_lease_missing_checks_its_others() {
    case(Single, async || {
        let client = client().await;
        let leases = (client.lock("a").acquire().await.unwrap(), client.lock("b").acquire().await.unwrap());
        advance(secs(1)).await;
        server(0).step_clock(secs(60));
        assert_fails(ErrorKind::Lost, leases.0.extend(None).await);
        assert_eq!(takes(0..=10, leases.1.lost()).await, LostReason::Taken);
    });
}
