//! A scheduler that fires a job at each tick of its own clock. The period is the plan's TTL.

use super::Worker;
use crate::clock::{MS, Us, duration, now, sleep};
use crate::history::{End, Mode};
use crate::options::SharedConfig;
use crate::reports::{Report, report};
use crate::world::with;
use quorlock::sim::Machine;
use quorlock::{JobFailure, LockOptions, Overlap, RunOutcome};
use std::time::{SystemTime, UNIX_EPOCH};

fn us(time: SystemTime) -> Us {
    time.duration_since(UNIX_EPOCH).expect("after 1970").as_micros() as Us
}

impl Worker {
    fn wall_clock(&self) -> Us {
        with(|world| world.machines[self.process].system.wall_us()) as Us
    }

    /// Waits for this worker's next tick, and calls the job. The workers of a process take turns, because a call may outlast a period.
    pub(super) async fn fire_next_tick(&mut self, lock: LockOptions) -> Option<()> {
        let (period, clock) = (self.plan.ttl, self.wall_clock());
        let is_mine = |number: &Us| number % self.plan.workers as Us == self.number as Us;
        let tick = ((clock + period / 4) / period + 1..).find(is_mine).expect("a tick") * period;
        // A timer may be slightly early, or late.
        sleep(tick - clock + self.rng.i64(-period / 20..period / 4)).await;
        // A pause or a step of the clock may have selected another tick.
        let tick = (self.wall_clock() + period / 10) / period * period;

        let (began, overlap) = (now(), if self.rng.u8(..4) == 0 { Overlap::Wait } else { Overlap::Skip });
        let job = self.client.scheduled("a").every(duration(period)).lock_options(lock).overlap(overlap);
        let job =
            job.max_attempts(SharedConfig::of(&self.plan).max_attempts).retry_after(duration(self.plan.retry_after()));
        let (job, call, mut started) = (job.build().expect("a job"), with(|world| world.calls + 1), None);
        report(Report::Fired { call, tick, waits: overlap == Overlap::Wait });
        let begin = async {
            match job.begin().await?.into_result() {
                Ok((run, lease)) => {
                    let (tick, last_tick) = (us(run.tick()), run.last_tick().map_or(0, us));
                    report(Report::RunStarted { call, tick, last_tick });
                    started = Some(run);
                    Ok(Some(lease))
                }
                Err(skip) => {
                    with(|world| world.count(format!("ticks skipped: {}", skip.reason.name())));
                    let last_tick = skip.record.last_success.map_or(0, |run| us(run.tick));
                    report(Report::Skipped { call, began, tick: us(skip.tick), reason: skip.reason, last_tick });
                    Ok(None)
                }
            }
        };
        let Some(held) = self.record_acquire(Mode::Exclusive, begin).await else { return self.read_record().await };
        self.work(&held).await?;
        self.end(&held, End::Released);
        let (run, began, succeeds) = (started?, now(), self.rng.u8(..3) > 0);
        report(Report::RunEnding { call, succeeds });
        let end = async {
            if succeeds { run.succeed(&held.1).await } else { run.fail(&held.1, JobFailure::ExitStatus(1)).await }
        };
        self.maybe_cancel(end).await?.ok()?;
        with(|world| world.count(if succeeds { "ticks succeeded" } else { "ticks failed" }));
        report(Report::RunEnded { call, began, succeeds });
        Some(())
    }

    /// Sometimes reads the record, as monitoring does.
    async fn read_record(&mut self) -> Option<()> {
        if self.rng.u8(..4) > 0 {
            return None;
        }
        sleep(self.rng.i64(MS..self.plan.ttl)).await;
        let (client, began) = (self.client.clone(), now());
        let run = self.maybe_cancel(client.job_record("a")).await?.ok()?.last_attempt?;
        if matches!(run.outcome, RunOutcome::Running | RunOutcome::Lost) {
            report(Report::Observed { began, fence: run.fence, is_lost: run.outcome == RunOutcome::Lost });
        }
        Some(())
    }
}
