//! Scheduled jobs. The job's body runs in JavaScript. Times are milliseconds since 1970, and durations are milliseconds.

use crate::environment::blocks;
use crate::error::{Failure, or_failure};
use crate::lease::{Lease, nest};
use crate::options::{self, count, millis};
use crate::port::{Attempt, Port};
use napi::bindgen_prelude::{ClassInstance, Either, Null};
use napi_derive::napi;
use quorlock::{Error, ErrorKind, JobFailure, Result};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The caller's options for a scheduled job.
#[napi(object)]
pub struct ScheduledJobOptions {
    pub every: Option<f64>,
    pub cron: Option<String>,
    pub tz: Option<String>,
    pub overlap: Option<String>,
    pub max_attempts: Option<f64>,
    pub retry_after: Option<f64>,
    pub ttl: Option<f64>,
    pub wait: Option<f64>,
    pub max_hold: Option<f64>,
    pub label: Option<String>,
}

/// One run in a job's record.
#[napi(object, use_nullable = true)]
pub struct RunRecord {
    pub tick: f64,
    pub attempt: u32,
    pub host: String,
    pub fence: f64,
    pub started: f64,
    pub duration: Option<f64>,
    pub outcome: String,
    pub exit_status: Option<i32>,
    pub error_type: Option<String>,
}

impl From<quorlock::RunRecord> for RunRecord {
    fn from(run: quorlock::RunRecord) -> RunRecord {
        RunRecord {
            tick: epoch_ms(run.tick),
            attempt: run.attempt,
            host: run.host,
            fence: run.fence as f64,
            started: epoch_ms(run.started),
            duration: run.duration.map(|duration| duration.as_millis() as f64),
            outcome: run.outcome.name().to_owned(),
            exit_status: run.exit_status,
            error_type: run.error_type,
        }
    }
}

/// A job's last success and last attempt.
#[napi(object, use_nullable = true)]
pub struct JobRecord {
    pub last_success: Option<RunRecord>,
    pub last_attempt: Option<RunRecord>,
    pub success_age: Option<f64>,
}

impl From<quorlock::JobRecord> for JobRecord {
    fn from(record: quorlock::JobRecord) -> JobRecord {
        JobRecord {
            success_age: record.success_age().map(|age| age.as_millis() as f64),
            last_success: record.last_success.map(Into::into),
            last_attempt: record.last_attempt.map(Into::into),
        }
    }
}

/// A call that did not run its tick.
#[napi(object)]
pub struct Skip {
    pub tick: f64,
    pub skipped: String,
    pub record: JobRecord,
}

/// The details of a run that its body receives.
#[napi(object, use_nullable = true)]
pub struct JobRun {
    pub tick: f64,
    pub last_tick: Option<f64>,
    pub attempt: u32,
}

/// The handle of a core job.
#[napi]
pub struct ScheduledJob {
    job: quorlock::ScheduledJob,
    port: Port,
}

impl ScheduledJob {
    pub fn new(client: &quorlock::Client, port: Port, name: String, o: ScheduledJobOptions) -> Result<ScheduledJob> {
        let job = client
            .scheduled(name)
            .every(millis("every", o.every)?)
            .cron(o.cron.as_deref())
            .tz(o.tz.as_deref())
            .overlap(o.overlap.as_deref().map(str::parse).transpose()?)
            .max_attempts(o.max_attempts.map(|max| count("maxAttempts", max)).transpose()?)
            .retry_after(millis("retryAfter", o.retry_after)?)
            .lock_options(options::lock(o.ttl, o.wait, None, o.max_hold, o.label)?)
            .build()?;
        Ok(ScheduledJob { job, port })
    }
}

#[napi]
impl ScheduledJob {
    /// Prepares one call of the job, for the scheduled time `at`, without I/O.
    #[napi(catch_unwind)]
    pub fn prepare(&self, at: Option<f64>, again: bool) -> Either<JobCall, Failure> {
        let job = if again { &self.job.again() } else { &self.job };
        let job = at.map_or_else(|| Ok(job.clone()), |at| Ok(job.at(time(at)?)));
        or_failure(job.map(|job| JobCall { job, run: Arc::default(), port: self.port.clone() }))
    }

    /// Starts reading the job's record.
    #[napi(catch_unwind)]
    pub fn record(&self, call: f64) {
        let job = self.job.clone();
        self.port.run(call, async move { job.record().await }, JobRecord::from);
    }

    /// Starts clearing the job's record.
    #[napi(catch_unwind)]
    pub fn forget(&self, call: f64) {
        let job = self.job.clone().inside(blocks());
        self.port.run(call, async move { job.forget().await }, |()| Null);
    }
}

/// One call of a job. It keeps the run, so that `begin` can resolve to a plain lease like every other acquire. JavaScript releases
/// such a lease if it arrives after an abort.
#[napi]
pub struct JobCall {
    job: quorlock::ScheduledJob,
    run: Arc<OnceLock<quorlock::JobRun>>,
    port: Port,
}

#[napi]
impl JobCall {
    /// Starts the tick. Resolves to its lease, or to a [`Skip`]. If it is `abortable`, the returned handle can cancel it.
    #[napi(catch_unwind)]
    pub fn begin(&self, call: f64, abortable: bool, within: Option<ClassInstance<Lease>>) -> Option<Attempt> {
        let job = nest(self.job.clone().inside(blocks()), within, quorlock::ScheduledJob::within);
        let (slot, port) = (self.run.clone(), self.port.clone());
        let attempt = self.port.run(call, async move { job.begin().await }, move |begun| match begun.into_result() {
            Ok((run, lease)) => {
                slot.get_or_init(|| run);
                Either::A(Lease::new(lease, port))
            }
            Err(skip) => Either::B(Skip {
                tick: epoch_ms(skip.tick),
                skipped: skip.reason.name().to_owned(),
                record: skip.record.into(),
            }),
        });
        abortable.then_some(attempt)
    }

    /// The run, once `begin` has resolved to a lease.
    #[napi(getter, catch_unwind)]
    pub fn run(&self) -> Option<JobRun> {
        let run = self.run.get()?;
        Some(JobRun { tick: epoch_ms(run.tick()), last_tick: run.last_tick().map(epoch_ms), attempt: run.attempt() })
    }

    /// Starts recording the outcome and releasing the lease. The run has failed if it has an `error_type`.
    #[napi(catch_unwind)]
    pub fn finish(&self, call: f64, lease: ClassInstance<Lease>, error_type: Option<String>) {
        let (run, held) = (self.run.clone(), lease.core());
        let finish = async move {
            let run = run.get().ok_or_else(|| Error::new(ErrorKind::Internal, "the run has not started"))?;
            match error_type {
                Some(name) => run.fail(&held.lease, JobFailure::ErrorType(name)).await,
                None => run.succeed(&held.lease).await,
            }
        };
        self.port.run(call, finish, |()| Null);
    }
}

/// Converts the caller's scheduled time, if a `SystemTime` can represent it. The core checks its range.
fn time(ms: f64) -> Result<SystemTime> {
    let since_epoch = (0.0..u64::MAX as f64).contains(&ms).then(|| Duration::from_millis(ms as u64));
    let time = since_epoch.and_then(|since| UNIX_EPOCH.checked_add(since));
    time.ok_or_else(|| Error::invalid("at", ms, "must be a valid Date, or milliseconds since 1970"))
}

fn epoch_ms(time: SystemTime) -> f64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as f64
}
