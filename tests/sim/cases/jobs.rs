//! Run-once jobs, scheduled jobs and the jobs of `quorlock run`.

use crate::support::*;
use quorlock::ErrorKind::{Busy, Refused, Unavailable};
use quorlock::bridge::{JobMode, acquire_job, acquire_scheduled_job};
use quorlock::{Begun, JobFailure, Lease, LockOptions, RunOnce, RunOnceOptions, ScheduledJob, SkipReason};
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

#[test]
fn a_shared_job_gives_up_while_only_a_minority_hands_the_lock_on() {
    case(Quorum(3), async || {
        let rival = client().await;
        servers().zip(1..).for_each(|(server, owner)| drop(server.run(&format!("SET lock:{{a}} {owner} PX 60000"))));
        let handoffs = async {
            loop {
                server(0).run("INCR lock:{a}:fence");
                advance(secs(1)).await;
            }
        };
        let options = LockOptions { wait: Some(ms(0).into()), ..Default::default() };
        // The ten seconds follow the first attempt, which finds no majority either.
        let job = takes(10_000..=12_000, acquire_job(&rival, "a", JobMode::Shared, options, |_| ()));
        tokio::select! {
            result = job => drop(assert_fails(Busy, result)),
            () = handoffs => {}
        }
    });
}

#[test]
fn the_next_worker_runs_a_job_after_max_hold() {
    cases(ONE_AND_THREE, async || {
        let (holder, rival) = (client().await, client().await);
        let lock = LockOptions { max_hold: Some(secs(5)), ..Default::default() };
        let options = RunOnceOptions { lock, ..Default::default() };
        let job = |client: &Process| client.run_once("a", secs(40), options.clone()).unwrap();
        let start = Stopwatch::start();
        let _hanging = job(&holder).begin().await.unwrap();
        assert!(matches!(start.ends_at(5_000..=5_080, job(&rival).begin()).await, Ok(Begun::Ours(_))));
    });
}

#[test]
fn a_tick_runs_again_after_max_hold() {
    cases(ONE_AND_THREE, async || {
        let (holder, rival) = (client().await, client().await);
        let job = |client: &Process| client.scheduled("a").every(secs(3600)).max_hold(secs(5)).build().unwrap();
        let start = Stopwatch::start();
        let _hanging = job(&holder).begin().await.unwrap();
        let second = start.ends_at(5_000..=5_090, job(&rival).begin()).await.unwrap();
        assert_eq!(second.into_result().unwrap().0.attempt(), 2);
    });
}

#[test]
fn a_running_tick_is_skipped_when_the_wait_expires() {
    cases(ONE_AND_THREE, async || {
        let (holder, rival) = (client().await, client_with(|it| it.wait(secs(5))).await);
        let job = |client: &Process| client.scheduled("a").every(secs(3600)).build().unwrap();
        let _running = job(&holder).begin().await.unwrap();
        let skip = takes(5_000..=5_010, job(&rival).begin()).await.unwrap().into_result().unwrap_err();
        assert_eq!(skip.reason, SkipReason::Busy);
    });
}

#[test]
fn the_command_skips_for_an_overlap_after_one_ttl_or_half_the_period_or_its_wait() {
    for (period, wait, delay) in [(3600, 100, 30_000), (21, 100, 10_500), (3600, 5, 5_000), (3600, 0, 0)] {
        cases(ONE_AND_THREE, async || {
            let (holder, rival) = (client().await, client().await);
            let job = |client: &Process| client.scheduled("a").every(secs(period)).wait(secs(wait)).build().unwrap();
            let _running = job(&holder).at(wall_clock(0) - secs(period)).begin().await.unwrap();
            let skip = takes(delay..=delay + 20, acquire_scheduled_job(&job(&rival))).await.unwrap();
            assert_eq!(skip.into_result().unwrap_err().reason, SkipReason::Overlap);
        });
    }
}

#[test]
fn the_command_runs_its_tick_when_the_lease_of_a_crashed_run_expires() {
    // The crash is just after the grant, and just after a renewal.
    for crash_at in [0, 10_020] {
        cases(ONE_AND_THREE, async || {
            let (holder, rival) = (client().await, client().await);
            let _running = hourly(&holder).at(wall_clock(0) - secs(3600)).begin().await.unwrap();
            advance(ms(crash_at)).await;
            holder.kill();
            let begun = takes(20_000..=30_050, acquire_scheduled_job(&hourly(&rival))).await.unwrap();
            assert_eq!(begun.into_result().unwrap().0.tick(), wall_clock(0));
        });
    }
}

#[test]
fn an_outage_ends_a_scheduled_call_when_its_wait_expires_or_after_one_ttl() {
    for (wait, bounds) in [(Some(secs(45)), 45_000..=45_010), (None, 30_000..=30_200)] {
        cases(ONE_AND_THREE, async || {
            let job = client().await.scheduled("a").every(secs(3600));
            let job = if let Some(wait) = wait { job.wait(wait) } else { job }.build().unwrap();
            servers().for_each(|server| server.stop(FOREVER));
            assert_fails(Unavailable, takes(bounds.clone(), job.begin()).await);
        });
    }
}

#[test]
fn a_run_takes_six_round_trips_a_finished_tick_one_and_an_overlap_two() {
    case(Single, async || {
        let job = client().await.scheduled("a").build().unwrap();
        let tick = |n: u64| job.at(std::time::UNIX_EPOCH + secs(1_700_000_000 + n));
        let run = async |n: u64| tick(n).run(async |_, _| quorlock::Result::<()>::Ok(())).await.unwrap().into_result();
        // The server loads the scripts.
        run(1).await.unwrap();
        takes(12..=12, run(2)).await.unwrap();
        assert_eq!(takes(2..=2, run(2)).await.unwrap_err().reason, SkipReason::Done);
        let _running = tick(3).begin().await.unwrap();
        run(4).await.unwrap_err();
        assert_eq!(takes(4..=4, run(5)).await.unwrap_err().reason, SkipReason::Overlap);
    });
}

#[test]
fn an_outage_ends_a_job_within_three_timeouts_after_its_wait() {
    for fault in [Server::stop, Server::freeze] {
        cases([Single, Quorum(3)], async || {
            let job =
                client_with(|it| it.wait(secs(5))).await.run_once("a", secs(9), RunOnceOptions::default()).unwrap();
            servers().for_each(|server| fault(server, FOREVER));
            assert_fails(Unavailable, takes(5_000..=8_000, job.begin()).await);
        });
    }
}

/// The call first sees the holder after a second, and then allows it one TTL, the claim window and another second.
#[test]
fn a_tick_is_skipped_when_something_else_has_held_its_lock_for_three_seconds_beyond_the_ttl() {
    cases(ONE_AND_THREE, async || {
        let (_holder, rival) = (holder().await, client().await);
        let job = rival.scheduled("a").every(secs(3600)).build().unwrap();
        let skip = takes(33_000..=33_200, job.begin()).await.unwrap().into_result().unwrap_err();
        assert_eq!(skip.reason, SkipReason::Overlap);
    });
}
