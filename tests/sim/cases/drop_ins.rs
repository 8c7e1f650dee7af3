//! The drop-ins during an outage, and workers that choose the same token.

use crate::support::*;
use quorlock::ErrorKind::{Busy, Lost, Unavailable};
use quorlock::bridge::{Grant, PlainLock, TtlChange};
use quorlock::{Result, Wait};
use quorlock_sim::case::*;
use std::time::Duration;

const NO_WAIT: Wait = Wait::For(Duration::ZERO);
const TOKEN: &str = "shared";
const STILL_RETRYING: &str = "a drop-in call is still retrying";

/// Starts a process as the drop-ins do, whose server has the scripts. Its lock `a` tolerates an outage of 10 s.
async fn worker(wait: Wait) -> (Process, PlainLock) {
    let client = client_with(|it| it.exact_keys(true).server_timeout(secs(2))).await;
    let lock = |name| PlainLock::new(&client, vec![name], Some(wait), ms(100)).unwrap().tolerating(secs(10));
    let (other, lock) = (lock("other"), lock("a"));
    other.release(keep(other.acquire(None, None).await).token.clone()).await.unwrap();
    (client, lock)
}

fn keep(grant: Result<Grant>) -> Grant {
    let grant = grant.unwrap();
    grant.keep();
    grant
}

async fn acquire_shared(lock: PlainLock, ttl: Option<Duration>) -> Result<u64> {
    lock.acquire(Some(TOKEN.into()), ttl).await.map(|grant| keep(Ok(grant)).fence)
}

#[test]
fn every_call_outlasts_a_short_outage_without_a_wait() {
    let stop: fn(Server) = |server| server.stop(secs(5));
    for fault in [stop, |server| server.freeze(secs(5))] {
        cases(ONE_AND_THREE, async || {
            let (_client, lock) = worker(NO_WAIT).await;
            servers().for_each(fault);
            let token = keep(takes(5_000..=7_800, lock.acquire(None, Some(secs(30)))).await).token.clone();
            servers().for_each(fault);
            assert_within(27_600..=29_698, takes(5_000..=5_800, lock.extend(token.clone(), secs(30))).await.unwrap());
            servers().for_each(fault);
            takes(5_000..=5_800, lock.release(token)).await.unwrap();
            advance(secs(1)).await;
            assert!(servers().all(|server| !server.has("a")));
            assert_eq!(warned(STILL_RETRYING), 0);
        });
    }
}

#[test]
fn a_long_outage_ends_a_call_after_the_longer_limit() {
    for (wait, outage, limit) in [(0, 0, 0), (0, 10, 10), (3, 0, 3), (3, 10, 10), (15, 10, 15)] {
        case(Single, async || {
            let lock = worker(Wait::For(secs(wait))).await;
            let (lock, bounds) = (lock.1.clone().tolerating(secs(outage)), || limit * 1000..=limit * 1000 + 20);
            server(0).stop(FOREVER);
            assert_fails(Unavailable, takes(bounds(), lock.acquire(None, Some(secs(30)))).await);
            assert_fails(Unavailable, takes(bounds(), lock.extend(TOKEN.into(), secs(30))).await);
            assert_fails(Unavailable, takes(bounds(), lock.release(TOKEN.into())).await);
            assert_fails(Unavailable, takes(bounds(), lock.release_chosen(TOKEN.into(), None)).await);
        });
    }
}

#[test]
fn rejected_writes_prolong_an_acquire_or_an_extension_by_30_s_at_most() {
    for (wait, outage, limits) in [
        (0, 0, [0, 0]),
        (0, 10, [10, 10]),
        (0, 600, [30, 30]),
        (3, 600, [33, 30]),
        (45, 10, [45, 45]),
        (45, 600, [75, 45]),
    ] {
        cases(if wait == 3 { Vec::from(ONE_AND_THREE) } else { vec![Single] }, async || {
            let lock = worker(Wait::For(secs(wait))).await;
            let lock = lock.1.clone().tolerating(secs(outage));
            let [for_acquire, for_extend] = limits.map(|limit| limit * 1000..=limit * 1000 + 20);
            servers().for_each(|server| server.reject_writes(FOREVER));
            let acquire = assert_fails(Unavailable, takes(for_acquire, lock.acquire(None, Some(secs(30)))).await);
            let extend = assert_fails(Unavailable, takes(for_extend, lock.extend(TOKEN.into(), secs(30))).await);
            assert!([acquire, extend].iter().all(|error| error.to_string().contains("NOREPLICAS")));
        });
    }
}

#[test]
fn a_failover_at_the_end_of_a_long_wait_is_outlasted() {
    case(Single, async || {
        let (_client, lock) = worker(Wait::For(secs(35))).await;
        server(0).run("SET a other PX 34000");
        let fault = async {
            advance(secs(31)).await;
            server(0).reject_writes(secs(6));
        };
        let lock = lock.tolerating(secs(600));
        tokio::join!(takes(37_000..=37_220, lock.acquire(None, Some(secs(5)))), fault).0.unwrap();
    });
}

#[test]
fn a_minority_that_rejects_writes_does_not_shorten_an_outage() {
    case(ONE_AND_THREE[1], async || {
        let (_client, lock) = worker(NO_WAIT).await;
        server(0).reject_writes(FOREVER);
        server(1).freeze(secs(38));
        takes(38_000..=41_000, lock.tolerating(secs(600)).acquire(None, Some(secs(30)))).await.unwrap();
    });
}

#[test]
fn rejected_writes_after_an_outage_get_their_own_30_s() {
    case(Single, async || {
        let (_client, lock) = worker(NO_WAIT).await;
        let lock = lock.tolerating(secs(600));
        server(0).stop(secs(40));
        server(0).reject_writes(FOREVER);
        // The reconnect and the grace period come before the first write.
        assert_fails(Unavailable, takes(72_000..=72_800, lock.acquire(None, Some(secs(30)))).await);
    });
}

#[test]
fn a_release_and_a_wait_without_a_timeout_outlast_rejected_writes() {
    case(Single, async || {
        let (_client, lock) = worker(Wait::Forever).await;
        let lock = lock.tolerating(secs(600));
        server(0).reject_writes(secs(70));
        let token = keep(takes(70_000..=70_220, lock.acquire(None, Some(secs(5)))).await).token.clone();
        let (_client, lock) = worker(NO_WAIT).await;
        server(0).reject_writes(secs(40));
        takes(40_000..=40_220, lock.tolerating(secs(600)).release(token)).await.unwrap();
    });
}

#[test]
fn every_call_warns_with_the_cause_once_it_has_retried_for_10_s() {
    let stop: fn(Server) = |server| server.stop(FOREVER);
    for (fault, cause) in [(stop, "refused"), (|server| server.reject_writes(FOREVER), "NOREPLICAS")] {
        for call in ["try", "wait", "wait in the queue", "extend", "release", "release a chosen token"] {
            cases(ONE_AND_THREE, async || {
                let (client, lock) = worker(if call.starts_with("wait") { Wait::For(secs(99)) } else { NO_WAIT }).await;
                let lock = lock.tolerating(secs(600));
                servers().for_each(|server| drop(server.run("SET a other")));
                let is_queued = call == "wait in the queue";
                if !is_queued {
                    servers().for_each(fault);
                }
                let _call = client.spawn(async move {
                    match call {
                        "extend" => lock.extend(TOKEN.into(), secs(30)).await.map(drop),
                        "release" => lock.release(TOKEN.into()).await,
                        "release a chosen token" => lock.release_chosen(TOKEN.into(), None).await,
                        _ => lock.acquire(None, Some(secs(30))).await.map(drop),
                    }
                });
                if is_queued {
                    advance(secs(2)).await;
                    servers().for_each(fault);
                }
                takes(10_000..=10_400, until(|| warned(STILL_RETRYING) > 0)).await;
                assert!(logged(STILL_RETRYING)[0].contains(cause));
            });
        }
    }
}

#[test]
fn the_retrying_calls_of_a_client_cause_one_warning_a_minute() {
    case(Single, async || {
        let (client, lock) = worker(NO_WAIT).await;
        server(0).stop(FOREVER);
        let locks = [lock.clone(), lock].map(|lock| lock.tolerating(secs(600)));
        let _calls = locks.map(|lock| client.spawn(acquire_shared(lock, None)));
        takes(70_000..=70_400, until(|| warned(STILL_RETRYING) > 1)).await;
    });
}

#[test]
fn a_lock_that_is_held_after_the_outage_is_busy_or_waited_for() {
    case(Single, async || {
        let ((_first, impatient), (_second, patient)) = (worker(NO_WAIT).await, worker(Wait::Forever).await);
        server(0).run("SET a other PX 20000");
        server(0).stop(secs(5));
        let busy = takes(5_000..=7_800, impatient.acquire(None, Some(secs(1))));
        let (busy, granted) = tokio::join!(busy, takes(20_000..=20_200, patient.acquire(None, Some(secs(1)))));
        assert_fails(Busy, busy);
        keep(granted);
    });
}

#[test]
fn an_acquire_whose_reply_was_lost_does_not_find_its_own_grant_busy() {
    case(Single, async || {
        let (client, lock) = worker(NO_WAIT).await;
        client.lose_replies();
        keep(takes(2_000..=7_000, lock.acquire(None, Some(secs(30)))).await);
    });
}

#[test]
fn a_chosen_token_is_released_after_an_outage() {
    let stop: fn(&Process) = |_| server(0).stop(secs(5));
    for fault in [stop, |_| server(0).freeze(secs(5)), Process::lose_replies] {
        case(Single, async || {
            let (client, lock) = worker(NO_WAIT).await;
            let fence = acquire_shared(lock.clone(), None).await.unwrap();
            fault(&client);
            lock.release_chosen(TOKEN.into(), Some(fence)).await.unwrap();
            assert!(!server(0).has("a"));
        });
    }
}

#[test]
fn a_late_release_leaves_the_next_grant_of_its_token() {
    let partition: fn(&Process) = |client| client.partition(secs(5));
    let reconnect = |client: &Process| (client.disconnect(), client.partition(ms(1_500))).0;
    for (fault, ttl) in [(partition, Some(secs(1))), (reconnect, Some(secs(1))), (Process::lose_replies, None)] {
        case(Single, async || {
            let ((client, lock), (rival, next)) = (worker(NO_WAIT).await, worker(Wait::Forever).await);
            let fence = acquire_shared(lock.clone(), ttl).await.unwrap();
            let next = rival.spawn(acquire_shared(next, None));
            fault(&client);
            let released = lock.release_chosen(TOKEN.into(), Some(fence)).await;
            assert_eq!(released.map_err(|error| error.kind()), if ttl.is_some() { Err(Lost) } else { Ok(()) });
            assert!(next.await.unwrap() > fence);
            advance(secs(60)).await;
            assert!(server(0).has("a"));
        });
    }
}

#[test]
fn a_late_rewrite_neither_accepts_nor_frees_a_rival_with_its_token() {
    for is_old_program in [false, true] {
        case(Single, async || {
            let ((client, lock), (rival, next)) = (worker(NO_WAIT).await, worker(Wait::Forever).await);
            let first = client.spawn(acquire_shared(lock, Some(secs(1))));
            until(|| server(0).has("a")).await;
            client.delay(server(0), ms(1_500));
            // The reply to the grant is on its way, so only the rewrite is late.
            if is_old_program {
                advance(ms(1_100)).await;
                server(0).run("SET a shared");
            } else {
                rival.spawn(acquire_shared(next, None)).await.unwrap();
            }
            client.delay(server(0), Duration::ZERO);
            assert_fails(Lost, first.await);
            advance(secs(60)).await;
            assert!(server(0).has("a"));
        });
    }
}

#[test]
fn a_rewrite_that_fails_leaves_no_lock_without_a_ttl() {
    case(Single, async || {
        let (client, lock) = worker(NO_WAIT).await;
        let first = client.spawn(acquire_shared(lock, None));
        until(|| server(0).has("a")).await;
        server(0).freeze(secs(5));
        assert_fails(Unavailable, first.await);
        takes(2_900..=3_500, until(|| !server(0).has("a"))).await;
    });
}

#[test]
fn the_release_of_a_chosen_token_is_retried_only_while_the_caller_waits() {
    case(Single, async || {
        let (_client, lock) = worker(NO_WAIT).await;
        let fence = acquire_shared(lock.clone(), None).await.unwrap();
        server(0).stop(secs(3));
        assert!(tokio::time::timeout(secs(1), lock.release_chosen(TOKEN.into(), Some(fence))).await.is_err());
        advance(secs(60)).await;
        assert!(server(0).has("a"));
        // The first attempt needs no caller, and the token releases a later grant too.
        drop(lock.release_chosen(TOKEN.into(), Some(fence - 1)));
        takes(0..=10, until(|| !server(0).has("a"))).await;
    });
}

#[test]
fn only_a_watched_lock_returns_after_a_restart_for_the_rest_of_its_ttl() {
    case(Single, async || {
        let (client, _) = worker(NO_WAIT).await;
        let acquire = async |names: &[&str], change| {
            let lock = PlainLock::new(&client, names.to_vec(), Some(NO_WAIT), ms(100)).unwrap();
            let grant = keep(lock.acquire(None, Some(secs(20))).await);
            let watch = grant.watch().unwrap();
            lock.change_ttl(grant.token.clone(), change).await.unwrap();
            watch
        };
        drop(acquire(&["dropped"], TtlChange::Add(0)).await);
        let _short = acquire(&["short"], TtlChange::Replace(1_000)).await;
        let _longer = acquire(&["longer"], TtlChange::Add(10_000)).await;
        let _both = acquire(&["first", "second"], TtlChange::Set(20_000)).await;
        // The first periodic check must not forget any of the last three.
        advance(secs(15)).await;
        server(0).restart_empty();
        takes(0..=200, until(|| ["longer", "first", "second"].iter().all(|key| server(0).has(key)))).await;
        assert_within(4_700..=5_000, server(0).ttl("second"));
        assert_within(14_700..=15_000, server(0).ttl("longer"));
        advance(secs(3)).await;
        assert_eq!(["dropped", "short"].map(|key| server(0).has(key)), [false; 2]);
    });
}

#[test]
fn an_extension_that_a_restart_has_undone_is_repeated() {
    case(Single, async || {
        let (_client, lock) = worker(NO_WAIT).await;
        let grant = keep(lock.acquire(None, Some(secs(20))).await);
        let _watch = grant.watch();
        advance(secs(2)).await;
        server(0).stall_copies(secs(5));
        lock.change_ttl(grant.token.clone(), TtlChange::Add(60_000)).await.unwrap();
        server(0).restart_from_snapshot();
        advance(secs(1)).await;
        assert_within(76_900..=77_000, server(0).ttl("a"));
    });
}

#[test]
fn an_addition_whose_reply_was_lost_counts_once() {
    for is_watched in [true, false] {
        case(Single, async || {
            let (client, lock) = worker(NO_WAIT).await;
            let grant = keep(lock.acquire(None, Some(secs(20))).await);
            let (start, _watch) = (tokio::time::Instant::now(), is_watched.then(|| grant.watch()));
            let add = |ms| {
                let (lock, token) = (lock.clone(), grant.token.clone());
                client.spawn(async move { lock.change_ttl(token, TtlChange::Add(ms)).await })
            };
            // This loads the script.
            add(0).await.unwrap();
            let added = add(60_000);
            // Without a watch, the TTL is read first.
            advance(ms(if is_watched { 0 } else { 2 })).await;
            client.lose_replies();
            takes(1_000..=7_000, added).await.unwrap();
            // The retry's TTL is computed before it waits for a new connection.
            assert_within(79_950..=82_050, server(0).ttl("a") + start.elapsed());
        });
    }
}

#[test]
fn a_watch_that_is_dropped_during_its_restore_frees_no_lock() {
    for delay in 0..40 {
        case(Single, async || {
            let (_client, lock) = worker(NO_WAIT).await;
            let watch = keep(lock.acquire(None, Some(secs(60))).await).watch();
            advance(secs(2)).await;
            server(0).restart_from_snapshot();
            advance(ms(delay)).await;
            drop(watch);
            advance(secs(5)).await;
            assert!(server(0).has("a"), "the lock is freed after {delay} ms");
        });
    }
}

#[test]
fn a_release_during_its_restore_leaves_no_lock() {
    for delay in 0..40 {
        case(Single, async || {
            let (_client, lock) = worker(NO_WAIT).await;
            let grant = keep(lock.acquire(None, None).await);
            let _watch = grant.watch().unwrap();
            server(0).restart_empty();
            advance(ms(delay)).await;
            drop(lock.release(grant.token.clone()).await);
            advance(secs(1)).await;
            assert!(!server(0).has("a"), "the lock is left after {delay} ms");
        });
    }
}

#[test]
fn a_watch_does_not_bring_back_a_lock_that_was_deleted_without_a_restart() {
    case(Single, async || {
        let (client, lock) = worker(NO_WAIT).await;
        let _watch = keep(lock.acquire(None, Some(secs(60))).await).watch();
        server(0).restart_empty();
        until(|| server(0).has("a")).await;
        server(0).delete("a");
        client.disconnect();
        advance(secs(5)).await;
        assert!(!server(0).has("a"));
    });
}

#[test]
fn a_restart_does_not_bring_back_a_lock_that_was_gone_10_s_earlier() {
    case(Single, async || {
        let (_client, lock) = worker(NO_WAIT).await;
        // The checks start again after a time without watches.
        for _ in 0..2 {
            let watch = keep(lock.acquire(None, Some(secs(600))).await).watch();
            advance(secs(25)).await;
            server(0).delete("a");
            advance(secs(10)).await;
            server(0).restart_empty();
            advance(secs(5)).await;
            assert!(!server(0).has("a"));
            drop(watch);
            assert_no_more_requests().await;
        }
    });
}

#[test]
fn a_check_forgets_a_deleted_lock_but_not_one_that_a_restart_has_lost() {
    case(Single, async || {
        let (client, lock) = worker(NO_WAIT).await;
        let grant = keep(lock.acquire(None, Some(secs(600))).await);
        let (watch, other) = (grant.watch().unwrap(), PlainLock::new(&client, vec!["b"], None, ms(100)).unwrap());
        assert_fails(Lost, other.release(grant.token.clone()).await);
        for delay in 0..20 {
            server(0).restart_empty();
            advance(ms(delay)).await;
            takes(0..=200, watch.check()).await;
            assert!(server(0).has("a"));
            advance(secs(3)).await;
        }
        server(0).stop(ms(500));
        advance(ms(100)).await;
        takes(400..=460, watch.check()).await;
        advance(secs(3)).await;
        server(0).delete("a");
        watch.check().await;
        server(0).restart_empty();
        advance(secs(5)).await;
        assert!(!server(0).has("a"));
    });
}
