//! Run-once jobs. The job's body runs in Java.

use crate::args::Args;
use crate::calls::{Work, work};
use crate::value::{Value, list};
use crate::{events, lease};
use quorlock::{Begun, Client, Given, JobResult, Result, RunOnce, RunOnceOptions};

fn job(args: &mut Args) -> Result<RunOnce> {
    let (client, lock, name) = (args.object::<Client>()?, args.lock_options()?, args.get::<String>("name")?);
    let (keep, retry_after, at_least_for) = (args.get("keep")?, args.get("retryAfter")?, args.get("atLeastFor")?);
    let job = client.run_once(name, keep, RunOnceOptions { lock, retry_after, at_least_for })?;
    match args.get("maxAttempts")? {
        Some(max) => job.max_attempts(max),
        None => Ok(job),
    }
}

fn stored(result: JobResult) -> Value {
    list![result.map(Value::Bytes)]
}

/// Returns a lease or a stored result.
pub fn begin(args: &mut Args) -> Result<Work> {
    let job = job(args)?.inside(args.blocks.clone());
    let job = lease::nest(args, job, RunOnce::within)?;
    events::log_skips(args.get("logsInfo")?);
    work(async move {
        Ok(match job.begin().await? {
            Begun::Ours(lease) => list![true, lease::register(lease)],
            Begun::Done(result) => list![false, stored(result)],
        })
    })
}

/// The result is bytes, a string or null.
pub fn finish(args: &mut Args) -> Result<Work> {
    let (job, lease, result) = (job(args)?, lease::get(args)?, args.get::<Option<Given>>("result")?);
    work(async move { job.finish_given(&lease, result.unwrap_or_default()).await })
}

pub fn result(args: &mut Args) -> Result<Work> {
    let job = job(args)?;
    work(async move { Ok(job.result().await?.map(stored)) })
}

pub fn forget(args: &mut Args) -> Result<Work> {
    let job = job(args)?;
    work(async move { job.forget().await })
}
