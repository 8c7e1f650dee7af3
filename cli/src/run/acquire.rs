//! Acquires and releases the lease of a job, as its flags say. The protocol is in the core's `job_lock.rs`.
//!
//! If one of the job's locks is lost while it waits for another, the job queues again, or exits with status 76 if
//! `--wait` has expired.

use super::variables::Variables;
use crate::arguments::RunArguments;
use crate::exit::warn;
use crate::show;
use crate::time::to_ms;
use quorlock::bridge::{JobGrant, JobMode, acquire_job, acquire_scheduled_job, reliable_ttl, renewal_failure};
use quorlock::{
    Client, Error, ErrorKind, JobFailure, JobRun, LockOptions, MAX_DURATION, Result, RunOnceOptions, Skip, Wait,
};
use std::path::Path;
use std::time::Duration;

pub(super) enum Acquired {
    Granted(Box<Grant>),
    /// The job has succeeded within its `--once` period.
    AlreadyDone,
    Skipped(Box<Skip>),
}

/// The lease and the fencing token of a job, and its run if it is a scheduled job.
pub(super) struct Grant(JobGrant, Option<JobRun>);

impl Grant {
    pub(super) fn variables(&self) -> Variables {
        let (tick, last_tick) = self.1.as_ref().map_or((None, None), |run| (Some(run.tick()), run.last_tick()));
        Variables { fence: self.0.fence, tick: tick.map_or(0, to_ms), last_tick: last_tick.map_or(0, to_ms) }
    }

    /// For how long each renewal makes the lease valid. On a quorum that can be less than `--ttl`.
    pub(super) fn ttl(&self) -> Duration {
        reliable_ttl(&self.0.lease)
    }

    /// Returns why the lease was not renewed.
    pub(super) fn describe_failure(&self) -> String {
        let cause = renewal_failure(&self.0.lease);
        format!("the lease cannot be renewed{}", cause.map(|cause| format!(": {cause}")).unwrap_or_default())
    }

    pub(super) fn remaining(&self) -> Duration {
        self.0.lease.remaining()
    }

    pub(super) fn ensure_held(&self) -> Result<()> {
        self.0.lease.ensure_held()
    }

    /// Leaves the lease to its TTL.
    pub(super) fn abandon(&self) {
        self.0.lease.abandon();
    }

    /// Releases the lease, and records the exit `status` for a scheduled job, or a success for `--once`.
    pub(super) async fn release(
        &self,
        client: &Client,
        arguments: &RunArguments,
        status: i32,
        run_time: Duration,
    ) -> Result<()> {
        match &self.1 {
            Some(run) if status == 0 => return run.succeed(&self.0.lease).await,
            Some(run) => return run.fail(&self.0.lease, JobFailure::ExitStatus(status)).await,
            None => {}
        }
        if let Some(period) = arguments.once.filter(|_| status == 0) {
            // The period counts from the start, so that the next run of a schedule is due however long this one took.
            let keep = Duration::from_millis(period.saturating_sub(run_time).as_millis() as u64);
            return client
                .run_once(&arguments.name, keep, RunOnceOptions::default())?
                .finish(&self.0.lease, None)
                .await;
        }
        // An unconfirmed release is not an error: it continues in the background, and the TTL frees the lock at the latest.
        match self.0.lease.release().await {
            Err(error) if error.kind() != ErrorKind::Unavailable => Err(error),
            _ => Ok(()),
        }
    }
}

/// Acquires the job's lease, waiting up to `--wait`. Dropping the future releases whatever it has acquired.
pub(super) async fn acquire(client: &Client, arguments: &RunArguments) -> Result<Acquired> {
    if arguments.schedule.is_scheduled() {
        let job = arguments.schedule.job(client, &arguments.name, options(arguments))?;
        let granted = |(run, grant)| Acquired::Granted(Box::new(Grant(grant, Some(run))));
        return Ok(acquire_scheduled_job(&job).await?.into_result().map_or_else(Acquired::Skipped, granted));
    }
    let mode = match arguments.permits {
        Some(permits) => JobMode::Permits(permits),
        None if arguments.shared => JobMode::Shared,
        None => arguments.once.map_or(JobMode::Exclusive, JobMode::Once),
    };
    let mut warned = false;
    let warn_once = |error: &Error| {
        if !std::mem::replace(&mut warned, true) {
            warn(format_args!("{error}; retrying"));
        }
    };
    match acquire_job(client, &arguments.name, mode, options(arguments), warn_once).await {
        Ok(Some(grant)) => Ok(Acquired::Granted(Box::new(Grant(grant, None)))),
        Ok(None) => Ok(Acquired::AlreadyDone),
        Err(error) if error.kind() == ErrorKind::Busy && !arguments.skip && !error.deadlock() => {
            Err(name_holder(client, &arguments.name).await.unwrap_or(error))
        }
        Err(error) => Err(error),
    }
}

fn options(arguments: &RunArguments) -> LockOptions {
    // The command's arguments may be secrets, so the label is only its name.
    let program = Path::new(&arguments.command[0]).file_name().unwrap_or_default().to_string_lossy();
    let label = arguments.label.clone().unwrap_or_else(|| program.chars().take(64).collect());
    let wait = match arguments.wait {
        // A scheduled job waits, so that it can take over from a machine that fails. An outage of one TTL ends that wait.
        None if arguments.schedule.is_scheduled() => Wait::Forever,
        // The longest timeout, because a wait with a timeout continues through outages.
        Some(Wait::Forever) if arguments.schedule.is_scheduled() => MAX_DURATION.into(),
        wait => wait.unwrap_or(Duration::ZERO.into()),
    };
    LockOptions { ttl: Some(arguments.ttl), wait: Some(wait), label: Some(label), ..LockOptions::default() }
}

/// Returns a Busy error that says who holds the lock.
async fn name_holder(client: &Client, name: &str) -> Option<Error> {
    let status = client.status(name).await.ok()?;
    // The release of our own lease may still be under way, so prefer a holder with another PID.
    let holders: Vec<_> = status.lock.holder.iter().chain(&status.permits).chain(&status.rw).collect();
    let holder = holders.iter().find(|holder| holder.pid != Some(std::process::id())).or(holders.last())?;
    Some(Error::new(ErrorKind::Busy, format!("{name:?} is held by {}", show::holder(holder))))
}
