//! Run-once jobs, scheduled jobs and the jobs of `quorlock run`.

use quorlock::ErrorKind::{Busy, Refused};
use quorlock::bridge::{JobMode, acquire_job};
use quorlock::{Begun, JobFailure, Lease, LockOptions, RunOnce, RunOnceOptions, ScheduledJob};
use quorlock_sim::case::*;
use std::time::{SystemTime, UNIX_EPOCH};

/// Begins a job that has no result yet.
async fn begin(job: &RunOnce) -> Lease {
    let Begun::Ours(lease) = job.begin().await.unwrap() else { panic!("the job is done") };
    lease
}

/// Returns the wall-clock time at `time` after the start of the case, which is a full hour.
fn wall_clock(time: Millis) -> SystemTime {
    UNIX_EPOCH + secs(1_800_000_000) + ms(time)
}

fn hourly(client: &Process) -> ScheduledJob {
    client.scheduled("a").every(secs(3600)).retry_after(secs(7)).build().unwrap()
}

#[test]
fn a_result_lasts_for_keep() {
    cases([Single, Quorum(3)], async || {
        let client = client().await;
        let job = client.run_once("a", secs(40), RunOnceOptions::default()).unwrap();
        job.finish(&begin(&job).await, None).await.unwrap();
        advance(ms(39_990)).await;
        assert!(job.result().await.unwrap().is_some());
        advance(ms(10)).await;
        assert!(job.result().await.unwrap().is_none());
    });
}

#[test]
fn a_running_job_is_busy_when_the_wait_expires() {
    cases([Single, Quorum(3)], async || {
        let (holder, rival) = (client().await, client_with(|it| it.wait(secs(5))).await);
        let job = |client: &Process| client.run_once("a", secs(40), RunOnceOptions::default()).unwrap();
        let _lease = begin(&job(&holder)).await;
        assert_fails(Busy, takes(5_000..=5_004, job(&rival).begin()).await);
    });
}

#[test]
fn retry_after_follows_a_failure_or_the_ttl_of_a_crash() {
    for (crashes, delay) in [(false, 7_000), (true, 37_000)] {
        cases([Single, Quorum(3)], async || {
            let (holder, rival) = (client().await, client().await);
            let options = RunOnceOptions { retry_after: Some(secs(7)), ..Default::default() };
            let job = |client: &Process| client.run_once("a", secs(40), options.clone()).unwrap();
            let start = Stopwatch::start();
            let lease = begin(&job(&holder)).await;
            if crashes {
                holder.kill()
            } else {
                drop(lease)
            }
            let _granted = start.ends_at(delay..=delay + 30, begin(&job(&rival))).await;
        });
    }
}

#[test]
fn at_least_for_counts_from_the_start_of_the_run() {
    cases([Single, Quorum(3)], async || {
        let client = client().await;
        let options = RunOnceOptions { at_least_for: Some(secs(7)), ..Default::default() };
        let (job, start) = (client.run_once("a", secs(0), options).unwrap(), Stopwatch::start());
        let lease = begin(&job).await;
        advance(secs(3)).await;
        job.finish(&lease, None).await.unwrap();
        let _granted = start.ends_at(7_000..=7_030, begin(&job)).await;
    });
}

#[test]
fn max_attempts_refuses_for_keep_and_up_to_one_and_a_half_ttls() {
    case(Single, async || {
        let client = client().await;
        let job = client.run_once("a", secs(40), RunOnceOptions::default()).unwrap().max_attempts(1).unwrap();
        drop(begin(&job).await);
        let start = Stopwatch::start();
        start.advance_to(39_990).await;
        assert_fails(Refused, job.begin().await);
        start.advance_to(85_000).await;
        let _granted = begin(&job).await;
    });
}

#[test]
fn a_timer_may_be_early_by_five_seconds_or_a_tenth_of_the_period() {
    for (period, fired, tick) in [(100, 94_999, 0), (100, 95_000, 100_000), (10, 8_999, 0), (10, 9_000, 10_000)] {
        case(Single, async || {
            let client = client().await;
            let job = client.scheduled("a").every(secs(period)).build().unwrap();
            advance(ms(fired - now())).await;
            let (run, _lease) = job.begin().await.unwrap().into_result().unwrap();
            assert_eq!(run.tick(), wall_clock(tick));
        });
    }
}

#[test]
fn a_tick_may_be_a_minute_ahead_of_the_server() {
    case(Single, async || {
        let client = client().await;
        let job = client.scheduled("a").build().unwrap();
        assert_fails(Refused, job.at(wall_clock(now() + 60_010)).begin().await);
        let _granted = job.at(wall_clock(now() + 60_000)).begin().await.unwrap().into_result().unwrap();
    });
}

#[test]
fn a_tick_runs_again_after_retry_after() {
    for (crashes, delay) in [(false, 7_000), (true, 37_000)] {
        cases([Single, Quorum(3)], async || {
            let (holder, rival) = (client().await, client().await);
            let start = Stopwatch::start();
            let (run, lease) = hourly(&holder).begin().await.unwrap().into_result().unwrap();
            if crashes {
                holder.kill()
            } else {
                run.fail(&lease, JobFailure::ExitStatus(1)).await.unwrap()
            }
            let second = start.ends_at(delay..=delay + 40, hourly(&rival).begin()).await.unwrap();
            assert_eq!(second.into_result().unwrap().0.attempt(), 2);
        });
    }
}

#[test]
fn a_call_reads_the_record_every_second_until_its_tick_runs() {
    case(Single, async || {
        let (holder, rival) = (client().await, client().await);
        let _lease = holder.lock("a").acquire().await.unwrap();
        let job = hourly(&rival);
        let _call = rival.spawn(async move { job.begin().await });
        advance(ms(500)).await;
        assert_every(1_000..=1_010, &server(0).watch("read_record", secs(10)).await);
    });
}

/// It looks at the queue every 200 ms.
#[test]
fn a_shared_job_waits_ten_seconds_for_another_that_stalls_in_the_queue() {
    case(Single, async || {
        let (holder, rival) = (client().await, client().await);
        let _stalled = holder.lock("a").label("(joining as a shared holder)").acquire().await.unwrap();
        let options = LockOptions { wait: Some(ms(0).into()), ..Default::default() };
        assert_fails(Busy, takes(10_000..=10_420, acquire_job(&rival, "a", JobMode::Shared, options, |_| ())).await);
    });
}
