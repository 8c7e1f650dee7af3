//! Scheduled jobs. The job's body runs in Java.

use crate::args::Args;
use crate::calls::{Work, work};
use crate::value::{Value, list};
use crate::{handles, lease};
use quorlock::{Client, JobFailure, JobRecord, JobRun, Result, RunRecord, ScheduledJob};

fn job(args: &mut Args) -> Result<ScheduledJob> {
    let (client, options, name) = (args.object::<Client>()?, args.lock_options()?, args.get::<String>("name")?);
    client
        .scheduled(name)
        .lock_options(options)
        .every(args.get::<Option<_>>("every")?)
        .cron(args.get::<Option<String>>("cron")?.as_deref())
        .tz(args.get::<Option<String>>("tz")?.as_deref())
        .overlap(args.get::<Option<String>>("overlap")?.as_deref().map(str::parse).transpose()?)
        .max_attempts(args.get::<Option<_>>("maxAttempts")?)
        .retry_after(args.get::<Option<_>>("retryAfter")?)
        .build()
}

fn job_for_caller(args: &mut Args) -> Result<ScheduledJob> {
    let job = job(args)?.inside(args.blocks.clone());
    lease::nest(args, job, ScheduledJob::within)
}

pub fn validate(args: &mut Args) -> Result<()> {
    job(args).map(drop)
}

/// Returns a run or a skip.
pub fn begin(args: &mut Args) -> Result<Work> {
    let job = job_for_caller(args)?;
    let job = if let Some(time) = args.get("at")? { job.at(time) } else { job };
    let job = if args.get("again")? { job.again() } else { job };
    work(async move {
        Ok(match job.begin().await?.into_result() {
            Ok((run, lease)) => {
                list![true, lease::register(lease), run.tick(), run.last_tick(), run.attempt(), handles::insert(run)]
            }
            Err(skip) => list![false, skip.tick, skip.reason.name(), skip.to_string(), skip.record],
        })
    })
}

/// Records the outcome and releases the lease. The run has failed if it has an error type.
pub fn end(args: &mut Args) -> Result<Work> {
    let (run, lease, error_type) = (args.object::<JobRun>()?, lease::get(args)?, args.get("errorType")?);
    work(async move {
        match error_type {
            Some(name) => run.fail(&lease, JobFailure::ErrorType(name)).await,
            None => run.succeed(&lease).await,
        }
    })
}

pub fn forget(args: &mut Args) -> Result<Work> {
    let job = job_for_caller(args)?;
    work(async move { job.forget().await })
}

pub fn record(args: &mut Args) -> Result<Work> {
    let (client, name) = (args.object::<Client>()?, args.get::<String>("name")?);
    work(async move { client.job_record(&name).await })
}

pub fn metrics(args: &mut Args) -> Result<Work> {
    let (client, names) = (args.object::<Client>()?, args.get::<Vec<String>>("names")?);
    work(async move { client.job_metrics(names).await })
}

impl From<JobRecord> for Value {
    fn from(record: JobRecord) -> Value {
        let success_age = record.success_age();
        list![record.last_success, record.last_attempt, success_age]
    }
}

impl From<RunRecord> for Value {
    fn from(run: RunRecord) -> Value {
        let RunRecord { tick, attempt, host, fence, started, duration, outcome, exit_status, error_type, .. } = run;
        list![tick, attempt, host, fence, started, duration, outcome.name(), exit_status, error_type]
    }
}
