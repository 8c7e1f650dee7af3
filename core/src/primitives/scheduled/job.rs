//! [`ScheduledJob`], the public handle.

use super::record::JobRecord;
use super::run::{JobFailure, JobRun, Scheduled};
use super::schedule::{self, Schedule};
use super::start::{Policy, Start};
use super::storage::{self, Forgotten, Storage};
use super::suspicion::Firing;
use crate::error::{Error, Result};
use crate::lease::{client_state::ClientState, handle::Lease};
use crate::options::Wait;
use crate::primitives::lock::Lock;
use crate::runtime::body::check_output;
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::events;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::SystemTime;

/// A job that every machine's scheduler fires, and that runs once per *tick*, its scheduled time. Created by
/// [`Client::scheduled`](crate::Client::scheduled); cheap to clone.
///
/// A tick succeeds at most once, and runs never overlap. If a run fails or crashes, a machine that is waiting for the same tick takes
/// over. The job keeps a [record](JobRecord) of its last success and its last attempt.
///
/// # Examples
/// ```no_run
/// # async fn demo(client: quorlock::Client) -> quorlock::Result<()> {
/// let job = client.scheduled("report").cron("0 3 * * *").tz("Europe/Berlin").build()?;
/// // Call this whenever your scheduler fires.
/// job.run(async |run, _lease| {
///     println!("report from {:?} to {:?}", run.last_tick(), run.tick());
///     Ok::<_, quorlock::Error>(())
/// })
/// .await?;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct ScheduledJob {
    pub(in crate::primitives) lock: Lock,
    pub(super) storage: Storage,
    pub(super) schedule: Option<Arc<Schedule>>,
    pub(super) policy: Policy,
    /// Replaces the caller's clock.
    pub(super) time: Option<SystemTime>,
}

impl ScheduledJob {
    /// Returns the job's name.
    pub fn name(&self) -> &str {
        self.lock.name()
    }

    /// Returns the job for a scheduled time that your scheduler has passed.
    ///
    /// If the job has `every` or `cron`, this time replaces the caller's clock in selecting the tick. Otherwise it is the tick.
    #[must_use]
    pub fn at(&self, time: SystemTime) -> ScheduledJob {
        ScheduledJob { time: Some(time), ..self.clone() }
    }

    /// Returns the job for a run by hand, which runs its tick even if that has succeeded.
    ///
    /// The run holds the job's lock and is recorded like any other, but never lowers the last successful tick. It ignores `max_attempts`
    /// and `retry_after`, and waits for any running tick, so its only skip is [`Busy`](crate::SkipReason::Busy). Do not call it from a
    /// scheduler, because every machine would run the tick.
    ///
    /// A failure does not undo a success, and the stored schedule stays. If the record does not go back far enough, the
    /// run's last tick is the schedule's previous one, or `None` without a schedule.
    #[must_use]
    pub fn again(&self) -> ScheduledJob {
        ScheduledJob { policy: Policy::repeat(), ..self.clone() }
    }

    /// Returns the job with a grace period before it skips for an overlap. See [`Policy::outwaits_dying_run`].
    pub(in crate::primitives) fn outwaiting_dying_run(&self) -> ScheduledJob {
        ScheduledJob { policy: Policy { outwaits_dying_run: true, ..self.policy }, ..self.clone() }
    }

    /// Makes the job part of the work that holds `lease`, so that a closing client admits it. See [`Lock::within`].
    #[must_use]
    pub fn within(self, lease: &Lease) -> ScheduledJob {
        ScheduledJob { lock: self.lock.within(lease), ..self }
    }

    /// For bindings; see [`Lock::inside`].
    #[doc(hidden)]
    #[must_use]
    pub fn inside(self, blocks: Vec<u64>) -> ScheduledJob {
        ScheduledJob { lock: self.lock.inside(blocks), ..self }
    }

    /// Runs `body` for the current tick, unless that is [skipped](crate::SkipReason), and records its outcome.
    ///
    /// If the lease is lost, the body's future is dropped. An error of `body` is recorded by the name of its type.
    ///
    /// # Errors
    /// The errors of `body`, [`ScheduledJob::begin`] and [`JobRun::succeed`].
    ///
    /// # Cancel safety
    /// Dropping the future drops the body's future and releases the lock. The run then counts as lost.
    pub async fn run<T, E: From<Error>>(
        &self,
        body: impl AsyncFnOnce(&JobRun, &Lease) -> Result<T, E>,
    ) -> Result<Scheduled<T>, E> {
        check_output::<T>()?;
        let (run, lease) = match self.begin().await? {
            Scheduled::Run(started) => started,
            Scheduled::Skipped(skip) => return Ok(Scheduled::Skipped(skip)),
        };
        let _body = lease.begin_body()?;
        let result = lease.until_lost(async { body(&run, &lease).await }).await?;
        run.report(&lease, result).await.map(Scheduled::Run)
    }

    /// Starts the current tick, or skips it. After a start, call [`JobRun::succeed`] or [`JobRun::fail`] with the lease.
    ///
    /// While another machine runs the same tick, this waits, so that it can take over.
    ///
    /// # Errors
    /// As for [`Lock::acquire`], except that a held lock leads to a skip, and:
    /// - [`Refused`](crate::ErrorKind::Refused): the tick is over a minute ahead of the server's clock.
    /// - [`Invalid`](crate::ErrorKind::Invalid): the job has neither a schedule nor a [time](ScheduledJob::at), or that time is not in
    ///   the years 2000 to 2999.
    /// - [`Lost`](crate::ErrorKind::Lost): the lease was lost before the run could start, and `wait` has expired.
    ///
    /// # Cancel safety
    /// As for [`Lock::acquire`]. If the start had been recorded already, it counts as a lost attempt.
    pub async fn begin(&self) -> Result<Scheduled<(JobRun, Lease)>> {
        self.begin_with(|_| Box::pin(async { Ok(Vec::new()) })).await
    }

    /// Like [`ScheduledJob::begin`], but calls `prepare` under the lock before the run starts, with what is left of the wait.
    /// The leases that it returns become part of the run's.
    pub(in crate::primitives) async fn begin_with(
        &self,
        prepare: impl Fn(Wait) -> BoxFuture<'static, Result<Vec<Lease>>> + Send + Sync + 'static,
    ) -> Result<Scheduled<(JobRun, Lease)>> {
        let ((tick, firing), lock, storage, policy) =
            (self.tick()?, self.lock.clone(), self.storage.clone(), self.policy);
        self.lock.refuse_reentry()?;
        let start = |client: Arc<ClientState>| {
            // Start watching for interrupts now, so that one during the first read also cancels the wait.
            let since = lock.handle.interrupt_mark(&client);
            async move {
                let (_, settings) = lock.resolve()?;
                // The wait begins in here, so that the time in an error covers all of it.
                let run = async {
                    let retry = client.retry_for(settings.caller, settings.wait, settings.ttl);
                    let grace_ends = policy.end_of_grace(settings.ttl, &retry, firing.as_ref(), tick);
                    let start = Start {
                        client: &client,
                        lock,
                        storage,
                        policy,
                        tick,
                        firing,
                        grace_ends,
                        retry,
                        since: since.clone(),
                    };
                    start.run(prepare).await
                };
                // Boxing keeps this large future off the caller's stack, which may be a coroutine's.
                client.cancellable(&since, client.count_failure(Box::pin(run))).await
            }
        };
        self.lock.handle.run(self.name(), start).await
    }

    fn tick(&self) -> Result<(u64, Option<Firing>)> {
        let time = self.time.map(|time| schedule::checked_ms("tick", time)).transpose()?;
        let Some(schedule) = self.schedule.clone() else {
            let missing = || Error::invalid("tick", "none", "is required for a job without every or cron");
            return Ok((time.ok_or_else(missing)?, None));
        };
        schedule.warn_if_misleading();
        let time = time.unwrap_or_else(|| SystemClock.wall_us() / 1000);
        let too_early = || Error::invalid("tick", schedule::format_time(time), "is before the first tick");
        Ok((schedule.tick_at(time).ok_or_else(too_early)?, Some(Firing { schedule, time })))
    }

    /// Returns the job's record. See [`Client::job_record`](crate::Client::job_record).
    pub async fn record(&self) -> Result<JobRecord> {
        storage::read_record(&self.lock.handle, self.name()).await
    }

    /// Clears the job's record, so that any tick can run again. It acquires the job's lock for that, so it waits for a running job.
    /// It logs at info level whether there was a record.
    ///
    /// # Errors
    /// As for [`Lock::acquire`], and Lost if the lease ended before the record was cleared.
    ///
    /// # Cancel safety
    /// If the future is dropped, the record may or may not have been cleared.
    pub async fn forget(&self) -> Result<()> {
        let name = self.name();
        match self.clear_record().await? {
            Forgotten::Record(record) if record.last_attempt.is_none() => {
                events::info!(name, "nothing to forget: the scheduled job has no record");
            }
            _ => events::info!(name, "cleared the record of a scheduled job"),
        }
        Ok(())
    }

    pub(crate) async fn clear_record(&self) -> Result<Forgotten> {
        self.lock.refuse_reentry()?;
        let (lease, storage) = (self.lock.acquire().await?, self.storage.clone());
        let reset = |_| async move {
            let reset = storage.reset(&lease).await;
            lease.release_quietly().await;
            reset
        };
        self.lock.handle.run(self.name(), reset).await
    }
}

impl JobRun {
    /// Records how a body has ended, and returns its result. The body's own error takes precedence over one in recording it.
    pub(crate) async fn report<T, E: From<Error>>(&self, lease: &Lease, result: Result<T, E>) -> Result<T, E> {
        match result {
            Ok(_) => self.succeed(lease).await?,
            Err(_) => _ = self.fail(lease, JobFailure::ErrorType(std::any::type_name::<E>().to_owned())).await,
        }
        result
    }
}
