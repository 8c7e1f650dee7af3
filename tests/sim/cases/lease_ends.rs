//! How a lease ends: one reason, one warning and one count, and what becomes of its lock.

use quorlock::{Begun, ErrorKind, LockOptions, Losses, LostReason, RunOnce, RunOnceOptions, bridge};
use quorlock_sim::case::*;

fn job(client: &Process, keep: u64, options: RunOnceOptions) -> RunOnce {
    client.run_once("a", secs(keep), options).unwrap()
}

async fn begin(job: &RunOnce) -> quorlock::Lease {
    let Begun::Ours(lease) = job.begin().await.unwrap() else { panic!("the job has not run") };
    lease
}

#[track_caller]
fn assert_one_loss(client: &Process, expected: Losses) {
    let stats = client.stats();
    assert_eq!((stats.released, stats.holding, stats.hold.count), (0, 0, expected.total()));
    assert_eq!(stats.lost, expected);
    assert_eq!(logged("lease lost").len(), 1);
}

#[test]
fn a_loss_that_only_the_end_of_the_work_finds_is_reported() {
    for how in ["release", "drop", "finish"] {
        cases([Single, Quorum(3)], async || {
            let client = client().await;
            let job = job(&client, 60, RunOnceOptions::default());
            let lease = begin(&job).await;
            client.break_lock("a").await.unwrap();
            if how != "drop" {
                let result =
                    if how == "release" { lease.release().await.map(drop) } else { job.finish(&lease, None).await };
                assert_eq!(assert_fails(ErrorKind::Lost, result).lost_reason(), Some(LostReason::Taken));
                assert_eq!(lease.lost_reason(), Some(LostReason::Taken));
                assert!(!lease.release().await.unwrap(), "the loss is reported once");
            }
            drop(lease);
            advance(secs(60)).await;
            assert_one_loss(&client, Losses { taken: 1, ..Losses::default() });
        });
    }
}

#[test]
fn a_completion_that_max_hold_cuts_off_says_so() {
    case(Single, async || {
        let client = client().await;
        let lock = LockOptions { max_hold: Some(secs(5)), ..LockOptions::default() };
        let job = job(&client, 60, RunOnceOptions { lock, ..RunOnceOptions::default() });
        let lease = begin(&job).await;
        client.partition(FOREVER);
        assert_eq!(
            assert_fails(ErrorKind::Lost, job.finish(&lease, None).await).lost_reason(),
            Some(LostReason::MaxHold)
        );
        assert_one_loss(&client, Losses { max_hold: 1, ..Losses::default() });
    });
}

#[test]
fn a_multi_lock_keeps_its_first_reason_and_its_other_locks_until_the_release() {
    cases([Single, Quorum(3)], async || {
        let client = client().await;
        let lease = client.lock_all(["a", "b", "c"], LockOptions::default()).unwrap().acquire().await.unwrap();
        client.break_lock("c").await.unwrap();
        assert_eq!(lease.lost().await, LostReason::Taken);
        advance(secs(15)).await;
        assert!(server(0).has("lock:{a}") && server(0).has("lock:{b}"));
        let error = assert_fails(ErrorKind::Lost, lease.release().await);
        assert!(!server(0).has("lock:{a}") && !server(0).has("lock:{b}"));
        advance(secs(60)).await;
        assert_eq!(lease.lost_reason(), Some(LostReason::Taken));
        assert!(error.to_string().contains(r#""c" was lost"#), "{error}");
        assert_eq!(lease.ensure_held().unwrap_err().to_string(), error.to_string());
        assert_one_loss(&client, Losses { taken: 3, ..Losses::default() });
    });
}

#[test]
fn a_drain_waits_for_the_intact_locks_of_a_lost_multi_lock() {
    // It waits for the release, or for their expiry.
    for (drain, work, ends) in [(60, 5, 5000..=5010), (60, 100, 29_990..=30_010)] {
        case(Single, async || {
            let client = client().await;
            let lease = client.lock_all(["a", "b"], LockOptions::default()).unwrap().acquire().await.unwrap();
            server(0).delete("lock:{b}");
            assert_fails(ErrorKind::Lost, lease.confirm().await);
            client.spawn(async move {
                advance(secs(work)).await;
                drop(lease);
            });
            takes(ends.clone(), client.close(secs(drain))).await.unwrap();
            advance(ms(10)).await;
            assert!(!server(0).has("lock:{a}"));
        });
    }
}

#[test]
fn a_multi_lock_that_expires_in_an_outage_names_its_own_options() {
    case(Single, async || {
        let client = client().await;
        let lease = client.lock_all(["a", "b"], LockOptions::default()).unwrap().acquire().await.unwrap();
        server(0).freeze(FOREVER);
        advance(secs(60)).await;
        let message = lease.ensure_held().unwrap_err().to_string();
        assert!(message.contains("without a successful renewal") && !message.contains("false"), "{message}");
        assert_one_loss(&client, Losses { expired: 2, ..Losses::default() });
    });
}

#[test]
fn dropping_a_lease_that_was_taken_frees_the_remaining_servers() {
    case(Quorum(3), async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        servers().take(2).for_each(|server| server.delete("lock:{a}"));
        assert_eq!(lease.lost().await, LostReason::Taken);
        assert!(server(2).has("lock:{a}"));
        drop(lease);
        takes(1..=2, until(|| !server(2).has("lock:{a}"))).await;
    });
}

#[test]
fn a_frozen_minority_does_not_delay_an_extension() {
    case(Quorum(3), async || {
        let client = client().await;
        let lease = client.lock("a").acquire().await.unwrap();
        advance(ms(9600)).await;
        server(2).freeze(FOREVER);
        // The first renewal is now waiting for that server.
        advance(ms(110)).await;
        for _ in 0..3 {
            takes(2..=2, lease.extend(None)).await.unwrap();
        }
    });
}

#[test]
fn at_least_for_applies_to_a_job_that_completes_after_close() {
    // In the last row, only retry_after still keeps the lock.
    for (keep, retry_after, work) in [(0, 0, 0), (3600, 0, 0), (0, 60, 45)] {
        cases([Single, Quorum(3)], async || {
            let (client, rival) = (client().await, client().await);
            let options = || RunOnceOptions {
                at_least_for: Some(secs(300)),
                retry_after: Some(secs(retry_after)),
                ..RunOnceOptions::default()
            };
            let (start, first) = (Stopwatch::start(), job(&client, keep, options()));
            let lease = begin(&first).await;
            client.close(secs(1)).await.unwrap();
            advance(secs(work)).await;
            assert_fails(ErrorKind::Lost, first.finish(&lease, None).await);
            drop(lease);
            drop(start.ends_at(300_000..=300_030, begin(&job(&rival, keep, options()))).await);
        });
    }
}

#[test]
fn leaving_the_clients_block_waits_for_a_running_drain() {
    for (work, ends) in [(5, 5000..=5010), (60, 20_000..=20_010)] {
        case(Single, async || {
            let client = client().await;
            let (lock, closer) = (client.lock("a"), client.clone());
            let start = Stopwatch::start();
            let job = client.spawn(lock.run(async move |_| advance(secs(work)).await));
            advance(ms(5)).await;
            takes(0..=0, bridge::wait_for_drain(&client, &[])).await.unwrap();
            client.spawn(async move { closer.close(secs(20)).await });
            advance(ms(1)).await;
            start.ends_at(ends.clone(), bridge::wait_for_drain(&client, &[])).await.unwrap();
            assert_eq!(job.await.is_ok(), work == 5);
        });
    }
}

#[test]
fn leaving_the_clients_block_waits_for_a_lease_that_was_passed_to_a_worker() {
    for (work, ends) in [(5, 5004..=5004), (60, 20_000..=20_000)] {
        case(Single, async || {
            let client = client().await;
            let (lease, closer) = (client.lock("a").acquire().await.unwrap(), client.clone());
            let start = Stopwatch::start();
            let worker = client.spawn(async move {
                advance(secs(work)).await;
                lease.release().await
            });
            client.spawn(async move { closer.close(secs(20)).await });
            advance(ms(1)).await;
            start.ends_at(ends.clone(), bridge::wait_for_drain(&client, &[])).await.unwrap();
            client.close(secs(0)).await.unwrap();
            assert_eq!(server(0).has("lock:{a}"), work == 60);
            assert_eq!(worker.await.is_ok(), work == 5);
        });
    }
}

#[test]
fn leaving_the_clients_block_does_not_wait_for_an_enclosing_block() {
    case(Single, async || {
        let client = client().await;
        let (lease, closer) = (client.lock("a").acquire().await.unwrap(), client.clone());
        let start = Stopwatch::start();
        client.spawn(client.lock("b").run(async |_| advance(secs(5)).await));
        advance(ms(5)).await;
        client.spawn(async move { closer.close(secs(20)).await });
        advance(ms(1)).await;
        start.ends_at(5006..=5006, bridge::wait_for_drain(&client, &[&lease])).await.unwrap();
        client.close(secs(0)).await.unwrap();
        assert!(server(0).has("lock:{a}"));
    });
}

/// The first row ends with the stall, and the second with the lease.
#[test]
fn a_closed_client_stays_connected_while_a_job_stores_its_result() {
    for (stall, ends) in [(4, 4000..=4210), (60, 29_690..=29_700)] {
        cases([Single, Quorum(3)], async || {
            let (client, rival) = (client().await, client().await);
            let first = job(&client, 600, RunOnceOptions::default());
            let (lease, start) = (begin(&first).await, Stopwatch::start());
            servers().for_each(|server| server.freeze(secs(stall)));
            let finished = client.spawn(async move { first.finish(&lease, None).await });
            advance(ms(200)).await;
            client.close(secs(0)).await.unwrap();
            assert!(!bridge::is_disconnected(&client));
            assert_eq!(start.ends_at(ends.clone(), finished).await.is_ok(), stall == 4);
            assert_eq!(logged("lease lost").len(), usize::from(stall == 60));
            if stall == 4 {
                takes(0..=4, until(|| bridge::is_disconnected(&client))).await;
                let next = job(&rival, 600, RunOnceOptions::default());
                assert!(!matches!(next.begin().await.unwrap(), Begun::Ours(_)), "the result is stored");
            } else {
                takes(0..=3000, until(|| bridge::is_disconnected(&client))).await;
            }
        });
    }
}

#[test]
fn a_multi_lock_that_close_ends_is_logged_once() {
    case(Single, async || {
        let client = client().await;
        let _lease = client.lock_all(["a", "b", "c"], LockOptions::default()).unwrap().acquire().await.unwrap();
        client.close(secs(0)).await.unwrap();
        assert_one_loss(&client, Losses { closed: 3, ..Losses::default() });
    });
}

#[test]
fn all_locks_of_a_multi_lock_count_as_lost_if_its_release_finds_one_missing() {
    for (broken, is_dropped) in [("a", false), ("c", false), ("c", true)] {
        cases([Single, Quorum(3)], async || {
            let client = client().await;
            let lease = client.lock_all(["a", "b", "c"], LockOptions::default()).unwrap().acquire().await.unwrap();
            client.break_lock(broken).await.unwrap();
            if !is_dropped {
                let error = assert_fails(ErrorKind::Lost, lease.release().await);
                assert!(error.to_string().contains(&format!("{broken:?} was lost")), "{error}");
            }
            drop(lease);
            advance(ms(10)).await;
            assert!(!server(0).has("lock:{a}") && !server(0).has("lock:{b}"));
            assert_one_loss(&client, Losses { taken: 3, ..Losses::default() });
            assert_eq!(logged("end=taken").len(), 3);
        });
    }
}

#[test]
fn a_release_frees_the_lock_of_a_lease_that_was_shortened_and_has_expired() {
    cases([Single, Quorum(3)], async || {
        let client = client().await;
        let lease = client.lock("a").ttl(secs(600)).renew(false).acquire().await.unwrap();
        lease.extend(Some(ms(500))).await.unwrap();
        assert_eq!(takes(489..=489, lease.lost()).await, LostReason::Expired);
        advance(secs(10)).await;
        assert!(servers().all(|server| server.has("lock:{a}")));
        assert_fails(ErrorKind::Lost, lease.release().await);
        takes(1..=2, until(|| servers().all(|server| !server.has("lock:{a}")))).await;
    });
}

#[test]
fn a_minority_that_has_just_frozen_delays_neither_a_multi_lock_nor_an_export() {
    for exports in [false, true] {
        case(Quorum(3), async || {
            let (client, heir) = (client().await, client().await);
            let all = client.lock_all(["a", "b"], LockOptions::default()).unwrap();
            // The servers have the scripts afterwards.
            let warm = all.acquire().await.unwrap();
            warm.extend(None).await.unwrap();
            warm.release().await.unwrap();
            advance(ms(10)).await;
            server(2).freeze(secs(1));
            let lease = if exports {
                let lease = client.lock("a").acquire().await.unwrap();
                heir.adopt(&takes(2..=2, lease.export()).await.unwrap()).await.unwrap()
            } else {
                takes(6..=6, all.acquire()).await.unwrap()
            };
            // The third server has caught up by then, and its vote counts.
            advance(secs(15)).await;
            server(0).freeze(FOREVER);
            lease.confirm().await.unwrap();
        });
    }
}

#[test]
fn close_frees_no_lock() {
    for drain in [0, 1] {
        cases([Single, Quorum(3)], async || {
            let client = client().await;
            let (lease, _forgotten) =
                (client.lock("a").acquire().await.unwrap(), client.lock("b").acquire().await.unwrap());
            client.close(secs(drain)).await.unwrap();
            advance(secs(20)).await;
            assert!(servers().all(|it| it.has("lock:{a}") && it.has("lock:{b}")));
            assert_fails(ErrorKind::Lost, lease.release().await);
            advance(ms(10)).await;
            assert!(servers().all(|it| !it.has("lock:{a}") && it.has("lock:{b}")));
            advance(secs(10)).await;
            assert!(servers().all(|it| !it.has("lock:{b}")));
        });
    }
}

#[test]
fn a_collected_lease_is_renewed_until_it_ends() {
    for (renew, max_hold, held_after) in [(true, None, 600), (true, Some(secs(100)), 90), (false, None, 20)] {
        cases([Single, Quorum(3)], async || {
            let client = client().await;
            let options = LockOptions { renew: Some(renew), max_hold, ..LockOptions::default() };
            let lease = std::sync::Arc::new(client.lock_with("a", options).unwrap().acquire().await.unwrap());
            let kept = std::sync::Arc::downgrade(&lease);
            bridge::keep_collected(lease);
            assert_eq!((kept.strong_count() > 0, client.stats().abandoned), (renew, u64::from(!renew)));
            advance(secs(held_after)).await;
            assert!(servers().all(|it| it.has("lock:{a}")));
            assert_eq!(logged("dropped without release").len(), 1);
            if renew && max_hold.is_none() {
                client.close(ms(0)).await.unwrap();
                advance(secs(15)).await;
                assert!(servers().all(|it| it.has("lock:{a}")), "its work may still be running");
            }
            advance(secs(16)).await;
            assert!(servers().all(|it| !it.has("lock:{a}")) && kept.strong_count() == 0);
        });
    }
}
