//! Graceful shutdown: how long `close` waits, and when each lock is free.

use crate::support::*;
use quorlock::ErrorKind::{Closed, Lost};
use quorlock::{Begun, ElectionOptions, JobFailure, LostReason, RunOnceOptions};
use quorlock_sim::case::*;
use std::{cell::RefCell, rc::Rc};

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

/// Starts a process with two workers. Each runs jobs of 200 ms until the client closes, and records when they start.
async fn service(starts: &Rc<RefCell<Vec<Millis>>>) -> Process {
    let process = client().await;
    for _ in 0..2 {
        let (lock, starts) = (process.lock("a"), starts.clone());
        process.spawn(async move {
            loop {
                let job = lock.run(async |_| {
                    starts.borrow_mut().push(now());
                    advance(ms(200)).await;
                });
                if let Err(error) = job.await {
                    return assert_eq!(error.kind(), Closed, "{error}");
                }
            }
        });
    }
    process
}

#[test]
fn a_rolling_deploy_does_not_delay_the_queue() {
    cases(ONE_AND_THREE, async || {
        let starts = Rc::default();
        let mut processes = vec![service(&starts).await, service(&starts).await, service(&starts).await];
        for _ in 0..6 {
            advance(ms(730)).await;
            let old = processes.remove(0);
            takes(0..=220, old.close(secs(20))).await.unwrap();
            old.kill();
            assert_eq!(old.stats().lost.total(), 0);
            processes.push(service(&starts).await);
        }
        assert_every(200..=220, &starts.borrow());
        assert_eq!(warnings(), [""; 0]);
    });
}

#[test]
fn a_standby_takes_over_when_the_leader_resigns_during_its_drain() {
    cases(ONE_AND_THREE, async || {
        let (leader, standby) = (client().await, client().await);
        let options = ElectionOptions { lock_delay: Some(secs(15)), ..Default::default() };
        let election = |client: &Process| client.election("a", options.clone()).unwrap();
        let (first, second, start) = (election(&leader), election(&standby), Stopwatch::start());
        let term = leader.spawn(async move { first.run(|_| advance(secs(5))).await });
        advance(secs(1)).await;
        let next = standby.spawn(async move { second.campaign().await });
        let (closed, next) =
            tokio::join!(start.ends_at(5_000..=5_020, leader.close(secs(20))), start.ends_at(5_000..=5_020, next));
        assert!(closed.is_ok() && next.is_ok() && term.await.is_ok());
    });
}

#[test]
fn a_closure_that_outlasts_the_drain_is_cancelled_and_its_lock_is_released() {
    cases(ONE_AND_THREE, async || {
        let (holder, rival) = (client().await, client().await);
        let work = holder.spawn(holder.lock("a").run(async |_| advance(secs(100)).await));
        advance(secs(1)).await;
        let next = rival.spawn(rival.lock("a").acquire());
        let (closed, work, next) = tokio::join!(
            takes(20_000..=20_010, holder.close(secs(20))),
            takes(20_000..=20_010, work),
            takes(20_000..=20_020, next)
        );
        assert_fails(Lost, work);
        assert!(closed.is_ok() && next.is_ok());
    });
}

#[test]
fn a_drain_ends_a_scheduled_call_that_waits_for_the_lock() {
    case(Single, async || {
        let (first, second) = (client().await, client().await);
        let _other = first.lock("a").acquire().await.unwrap();
        let job = second.scheduled("a").every(secs(3600)).build().unwrap();
        let _work = second.lock("b").acquire().await.unwrap();
        let call = second.spawn(async move { job.begin().await });
        advance(ms(1_500)).await;
        close(&second, 20_000);
        assert_fails(Closed, takes(0..=10, call).await);
    });
}

#[test]
fn a_drain_ends_a_scheduled_call_that_waits_for_retry_after() {
    case(Single, async || {
        let (first, second) = (client().await, client().await);
        let job = |client: &Process| client.scheduled("a").every(secs(3600)).retry_after(secs(60)).build().unwrap();
        let (run, lease) = job(&first).begin().await.unwrap().into_result().unwrap();
        run.fail(&lease, JobFailure::ExitStatus(1)).await.unwrap();
        let (job, _work) = (job(&second), second.lock("b").acquire().await.unwrap());
        let call = second.spawn(async move { job.begin().await });
        advance(ms(1_500)).await;
        close(&second, 20_000);
        assert_fails(Closed, takes(0..=10, call).await);
    });
}

#[test]
fn a_drain_ends_jobs_that_wait_in_an_outage() {
    cases(ONE_AND_THREE, async || {
        let (client, _lease) = holder().await;
        let once = client.run_once("b", secs(9), RunOnceOptions::default()).unwrap();
        let hourly = client.scheduled("c").every(secs(3600)).build().unwrap();
        servers().for_each(|server| server.stop(FOREVER));
        let once = client.spawn(async move { once.begin().await });
        let hourly = client.spawn(async move { hourly.begin().await });
        advance(ms(1_500)).await;
        close(&client, 20_000);
        assert_fails(Closed, takes(0..=0, once).await);
        assert_fails(Closed, takes(0..=0, hourly).await);
    });
}

/// The outage starts before the grant, or while the candidate records its delay.
#[test]
fn a_drain_ends_a_campaign_that_waits_in_an_outage() {
    for outage_at in 0..4 {
        case(Single, async || {
            let (client, _lease) = holder().await;
            let options = ElectionOptions { lock_delay: Some(secs(5)), ..Default::default() };
            let election = client.election("b", options).unwrap();
            let campaign = client.spawn(async move { election.campaign().await });
            advance(ms(outage_at)).await;
            server(0).stop(FOREVER);
            advance(ms(1_500)).await;
            close(&client, 20_000);
            assert_fails(Closed, takes(0..=0, campaign).await);
        });
    }
}

#[test]
fn a_holders_job_waits_out_an_outage_during_the_drain() {
    case(Single, async || {
        let (client, _lease) = holder().await;
        let job = client.run_once("b", secs(9), RunOnceOptions::default()).unwrap();
        server(0).freeze(secs(3));
        close(&client, 20_000);
        assert!(matches!(takes(3_000..=4_200, job.begin()).await, Ok(Begun::Ours(_))));
    });
}

#[test]
fn a_holders_scheduled_call_waits_for_retry_after_during_the_drain() {
    case(Single, async || {
        let (client, _lease) = holder().await;
        let job = client.scheduled("b").every(secs(3600)).retry_after(secs(8)).build().unwrap();
        let (run, lease) = job.begin().await.unwrap().into_result().unwrap();
        run.fail(&lease, JobFailure::ExitStatus(1)).await.unwrap();
        close(&client, 20_000);
        let (run, _lease) = takes(7_990..=8_020, job.begin()).await.unwrap().into_result().unwrap();
        assert_eq!(run.attempt(), 2);
    });
}
