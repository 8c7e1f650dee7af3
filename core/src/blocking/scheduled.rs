//! Blocking scheduled jobs.

use super::{Lease, wait};
use crate::bridge::block_on;
use crate::runtime::body::check_output;
use crate::{Error, JobFailure, JobRecord, LockOptions, Overlap, Result, Scheduled, Wait};
use std::time::{Duration, SystemTime};

/// Configures a [`ScheduledJob`]. See [`crate::ScheduledJobBuilder`].
#[derive(Clone, Debug)]
#[must_use = "call `build` to get the job"]
pub struct ScheduledJobBuilder(pub(super) crate::ScheduledJobBuilder);
super::async_conversions!(ScheduledJobBuilder);

/// A job that runs once per tick across all machines. See [`crate::ScheduledJob`].
#[derive(Clone, Debug)]
pub struct ScheduledJob(crate::ScheduledJob);
super::async_conversions!(ScheduledJob);

/// A run of a [`ScheduledJob`] that has started. See [`crate::JobRun`].
#[derive(Clone, Debug)]
pub struct JobRun(crate::JobRun);
super::async_conversions!(JobRun);

impl ScheduledJobBuilder {
    /// Sets the ticks to the multiples of `period`. See [`crate::ScheduledJobBuilder::every`].
    pub fn every(self, period: impl Into<Option<Duration>>) -> Self {
        Self(self.0.every(period))
    }

    /// Sets the ticks to those of a cron expression. See [`crate::ScheduledJobBuilder::cron`].
    pub fn cron<'a>(self, expression: impl Into<Option<&'a str>>) -> Self {
        Self(self.0.cron(expression))
    }

    /// Sets the time zone of the cron expression. See [`crate::ScheduledJobBuilder::tz`].
    pub fn tz<'a>(self, zone: impl Into<Option<&'a str>>) -> Self {
        Self(self.0.tz(zone))
    }

    /// Sets what a call does while another tick is running. See [`crate::ScheduledJobBuilder::overlap`].
    pub fn overlap(self, overlap: impl Into<Option<Overlap>>) -> Self {
        Self(self.0.overlap(overlap))
    }

    /// Limits how many times one tick may start. See [`crate::ScheduledJobBuilder::max_attempts`].
    pub fn max_attempts(self, max_attempts: impl Into<Option<u32>>) -> Self {
        Self(self.0.max_attempts(max_attempts))
    }

    /// Sets how long after a failure the same tick may start again. See [`crate::ScheduledJobBuilder::retry_after`].
    pub fn retry_after(self, delay: impl Into<Option<Duration>>) -> Self {
        Self(self.0.retry_after(delay))
    }

    /// Sets how long a call waits to take over. See [`crate::ScheduledJobBuilder::wait`].
    pub fn wait(self, wait: impl Into<Wait>) -> Self {
        Self(self.0.wait(wait))
    }

    /// Sets the time after which a run loses its lease. See [`crate::ScheduledJobBuilder::max_hold`].
    pub fn max_hold(self, max_hold: impl Into<Option<Duration>>) -> Self {
        Self(self.0.max_hold(max_hold))
    }

    /// Sets all options of the job's lock. See [`crate::ScheduledJobBuilder::lock_options`].
    pub fn lock_options(self, options: LockOptions) -> Self {
        Self(self.0.lock_options(options))
    }

    /// Creates the job, without a network call. See [`crate::ScheduledJobBuilder::build`].
    pub fn build(self) -> Result<ScheduledJob> {
        self.0.build().map(ScheduledJob)
    }
}

impl ScheduledJob {
    /// Returns the job's name.
    pub fn name(&self) -> &str {
        self.0.name()
    }

    /// Returns the job for a scheduled time that your scheduler has passed. See [`crate::ScheduledJob::at`].
    #[must_use]
    pub fn at(&self, time: SystemTime) -> ScheduledJob {
        ScheduledJob(self.0.at(time))
    }

    /// Returns the job for a run by hand, which runs its tick even if that has succeeded. See [`crate::ScheduledJob::again`].
    #[must_use]
    pub fn again(&self) -> ScheduledJob {
        ScheduledJob(self.0.again())
    }

    /// Makes the job part of the work that holds `lease`. See [`crate::ScheduledJob::within`].
    #[must_use]
    pub fn within(self, lease: &Lease) -> ScheduledJob {
        ScheduledJob(self.0.within(&lease.0))
    }

    /// Runs `body` for the current tick, unless that is skipped, and records its outcome.
    ///
    /// Nothing interrupts `body` when the lease is lost, and another run may then start. See [`crate::ScheduledJob::run`] for errors.
    pub fn run<T, E: From<Error>>(
        &self,
        body: impl FnOnce(&JobRun, &Lease) -> Result<T, E>,
    ) -> Result<Scheduled<T>, E> {
        check_output::<T>()?;
        let (run, lease) = match self.begin()? {
            Scheduled::Run(started) => started,
            Scheduled::Skipped(skip) => return Ok(Scheduled::Skipped(skip)),
        };
        block_on(run.0.report(&lease.0, body(&run, &lease))).map(Scheduled::Run)
    }

    /// Starts the current tick, or skips it. See [`crate::ScheduledJob::begin`].
    pub fn begin(&self) -> Result<Scheduled<(JobRun, Lease)>> {
        Ok(match wait(self.0.begin())? {
            Scheduled::Run((run, lease)) => Scheduled::Run((JobRun(run), Lease(lease))),
            Scheduled::Skipped(skip) => Scheduled::Skipped(skip),
        })
    }

    /// Returns the job's record. See [`crate::Client::job_record`].
    pub fn record(&self) -> Result<JobRecord> {
        wait(self.0.record())
    }

    /// Clears the job's record, so that any tick can run again. See [`crate::ScheduledJob::forget`].
    pub fn forget(&self) -> Result<()> {
        wait(self.0.forget())
    }
}

impl JobRun {
    /// Returns the scheduled time that this run is for.
    pub fn tick(&self) -> SystemTime {
        self.0.tick()
    }

    /// Returns the last tick that has succeeded. See [`crate::JobRun::last_tick`].
    pub fn last_tick(&self) -> Option<SystemTime> {
        self.0.last_tick()
    }

    /// Returns which attempt at this tick it is, from 1.
    pub fn attempt(&self) -> u32 {
        self.0.attempt()
    }

    /// Returns the fencing token of the run's lease.
    pub fn fence(&self) -> u64 {
        self.0.fence()
    }

    /// Records that the tick has succeeded, and then releases `lease`. See [`crate::JobRun::succeed`].
    pub fn succeed(&self, lease: &Lease) -> Result<()> {
        wait(self.0.succeed(&lease.0))
    }

    /// Records that the attempt has failed, and then releases `lease`. See [`crate::JobRun::fail`].
    pub fn fail(&self, lease: &Lease, failure: JobFailure) -> Result<()> {
        wait(self.0.fail(&lease.0, failure))
    }
}
