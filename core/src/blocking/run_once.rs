//! Blocking run-once jobs.

use super::{Lease, wait};
use crate::{Error, JobResult, Result};

/// A job that runs once across all workers. See [`crate::RunOnce`].
#[derive(Clone, Debug)]
pub struct RunOnce(pub(super) crate::RunOnce);
super::async_conversions!(RunOnce);

/// The result of [`RunOnce::begin`]. See [`crate::Begun`].
#[derive(Debug)]
pub enum Begun {
    /// The caller should run the job under this lease.
    Ours(Lease),
    /// The job has already run, and this is its cached result.
    Done(JobResult),
}

impl RunOnce {
    /// Returns a lease if the caller should run the job, or else its cached result. It waits for a worker that is running it.
    /// See [`crate::RunOnce::begin`].
    #[doc(hidden)]
    pub fn begin(&self) -> Result<Begun> {
        Ok(match wait(self.0.begin())? {
            crate::Begun::Ours(lease) => Begun::Ours(Lease(lease)),
            crate::Begun::Done(result) => Begun::Done(result),
        })
    }

    /// Limits how often the job is attempted before callers get Refused. Defaults to no limit. See [`crate::RunOnce::max_attempts`].
    pub fn max_attempts(self, max_attempts: u32) -> Result<RunOnce> {
        self.0.max_attempts(max_attempts).map(RunOnce)
    }

    /// Makes the job part of the work that holds `lease`. See [`crate::RunOnce::within`].
    pub fn within(self, lease: &Lease) -> RunOnce {
        RunOnce(self.0.within(&lease.0))
    }

    /// Records that the job is done, caches `result` and releases the lease. See [`crate::RunOnce::finish`].
    #[doc(hidden)]
    pub fn finish(&self, lease: &Lease, result: Option<&[u8]>) -> Result<()> {
        wait(self.0.finish(&lease.0, result))
    }

    /// Runs `body` and caches its result, unless the job has already run.
    ///
    /// Nothing interrupts `body` when the lease is lost, and the job may then run again elsewhere. See [`crate::RunOnce::run`] for errors.
    pub fn run<E: From<Error>>(&self, body: impl FnOnce(&Lease) -> Result<JobResult, E>) -> Result<JobResult, E> {
        match self.begin()? {
            Begun::Done(result) => Ok(result),
            Begun::Ours(lease) => {
                lease.0.mark_in_use();
                let result = body(&lease)?;
                self.finish(&lease, result.as_deref())?;
                Ok(result)
            }
        }
    }

    /// Returns the cached result, or `None` if the job has not run or the result has expired. See [`crate::RunOnce::result`].
    pub fn result(&self) -> Result<Option<JobResult>> {
        wait(self.0.result())
    }

    /// Clears the job's result and attempt count, so that it runs again. See [`crate::RunOnce::forget`].
    pub fn forget(&self) -> Result<()> {
        wait(self.0.forget())
    }

    /// Returns the job's name.
    pub fn name(&self) -> &str {
        self.0.name()
    }
}
