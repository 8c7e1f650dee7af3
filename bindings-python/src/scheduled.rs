//! The native scheduled job. Python's `ScheduledJob` and `AsyncScheduledJob` wrap it.
//!
//! Times are passed as seconds since 1970, and records as tuples in the field order of Python's `JobRecord` and `RunRecord`.

use crate::call::Call;
use crate::convert;
use crate::errors;
use crate::lease::Lease;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorlock::{Error, JobFailure, JobRecord, RunRecord};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A schedule as Python passes it: `every`, `cron`, `tz`.
pub type Schedule<'py> = (Bound<'py, PyAny>, Bound<'py, PyAny>, Bound<'py, PyAny>);
/// The rules for starting a tick as Python passes them: `overlap`, `max_attempts`, `retry_after`.
pub type Policy<'py> = (Bound<'py, PyAny>, Bound<'py, PyAny>, Bound<'py, PyAny>);

type RunRow = (f64, u32, String, u64, f64, Option<f64>, &'static str, Option<i32>, Option<String>);
type RecordRow = (Option<RunRow>, Option<RunRow>, Option<f64>);

/// The handle of a core job.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct ScheduledJob(quorlock::ScheduledJob);

impl ScheduledJob {
    pub fn new(
        client: &quorlock::Client,
        name: &Bound<'_, PyAny>,
        (every, cron, tz): Schedule<'_>,
        (overlap, max_attempts, retry_after): Policy<'_>,
        options: convert::Options<'_>,
    ) -> PyResult<ScheduledJob> {
        let to_python = |error| errors::to_python(name.py(), error);
        let builder = client
            .scheduled(convert::text("name", name)?)
            .every(convert::duration_or_none("every", &every)?)
            .cron(convert::text_or_none("cron", &cron)?.as_deref())
            .tz(convert::text_or_none("tz", &tz)?.as_deref())
            .overlap(convert::text("overlap", &overlap)?.parse::<quorlock::Overlap>().map_err(to_python)?)
            .max_attempts(convert::count_or_none("max_attempts", &max_attempts)?)
            .retry_after(convert::duration_or_none("retry_after", &retry_after)?)
            .lock_options(convert::lock_options(options)?);
        builder.build().map(ScheduledJob).map_err(to_python)
    }
}

#[pymethods]
impl ScheduledJob {
    #[getter]
    fn name(&self) -> &str {
        self.0.name()
    }

    fn within(&self, lease: &Lease) -> ScheduledJob {
        ScheduledJob(self.0.clone().within(&lease.core()))
    }

    /// Returns the same job for a scheduled time.
    fn at(&self, when: Bound<'_, PyAny>) -> PyResult<ScheduledJob> {
        // A float can be a fraction of a microsecond below the time that it stands for, and the core rounds down.
        let since_1970 = when.extract::<f64>().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        let time = since_1970.and_then(|since| UNIX_EPOCH.checked_add(since)?.checked_add(Duration::from_nanos(500)));
        time.map(|time| ScheduledJob(self.0.at(time))).ok_or_else(|| {
            let shown = when.repr().map_or_else(|_| "?".to_owned(), |text| text.to_string());
            errors::to_python(when.py(), Error::invalid("when", shown, "is not a time in seconds since 1970"))
        })
    }

    fn again(&self) -> ScheduledJob {
        ScheduledJob(self.0.again())
    }

    fn without_waiting(&self) -> ScheduledJob {
        ScheduledJob(self.0.clone().without_waiting())
    }

    /// Returns a [`JobRun`] if the caller must run the tick. Otherwise it returns the tick, the reason for the skip, and the record.
    /// For `blocks`, see `quorlock::Lock::inside`.
    fn begin(&self, blocks: Vec<u64>) -> Call {
        let job = self.0.clone().inside(blocks);
        Call::new(async move { job.begin().await }, |py, begun| match begun.into_result() {
            Ok((core, lease)) => JobRun { core, lease: Py::new(py, Lease::new(lease))? }.into_py_any(py),
            Err(skip) => (seconds(skip.tick), skip.reason.name(), record_row(skip.record)).into_py_any(py),
        })
    }

    fn record(&self) -> Call {
        let job = self.0.clone();
        Call::new(async move { job.record().await }, |py, record| record_row(record).into_py_any(py))
    }

    /// Returns `True`, because telemetry reads `None` from an acquire as a busy lock.
    fn forget(&self, blocks: Vec<u64>) -> Call {
        let job = self.0.clone().inside(blocks);
        Call::new(async move { job.forget().await }, |py, ()| true.into_py_any(py))
    }
}

/// A run that has started. If it is freed before it has ended, its lease is released and the run counts as lost.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct JobRun {
    core: quorlock::JobRun,
    #[pyo3(get)]
    lease: Py<Lease>,
}

#[pymethods]
impl JobRun {
    #[getter]
    fn tick(&self) -> f64 {
        seconds(self.core.tick())
    }

    #[getter]
    fn last_tick(&self) -> Option<f64> {
        self.core.last_tick().map(seconds)
    }

    #[getter]
    fn attempt(&self) -> u32 {
        self.core.attempt()
    }

    /// Returns the same run under another level of its lease.
    fn under(&self, lease: Py<Lease>) -> JobRun {
        JobRun { core: self.core.clone(), lease }
    }

    /// Records a success, and releases the lease.
    fn succeed(&self) -> Call {
        let (run, lease) = (self.core.clone(), self.lease.get().core());
        Call::new(async move { run.succeed(&lease).await }, |py, ()| Ok(py.None())).unstoppable()
    }

    /// Records a failure, and releases the lease. It is recorded by `exit_status` if that is a 32-bit int, and else by `error_type`.
    fn fail(&self, error_type: String, exit_status: Bound<'_, PyAny>) -> Call {
        let (run, lease) = (self.core.clone(), self.lease.get().core());
        let failure = exit_status.extract().map_or(JobFailure::ErrorType(error_type), JobFailure::ExitStatus);
        Call::new(async move { run.fail(&lease, failure).await }, |py, ()| Ok(py.None())).unstoppable()
    }
}

pub fn record_row(record: JobRecord) -> RecordRow {
    let success_age = record.success_age().map(|age| age.as_secs_f64());
    (record.last_success.map(run_row), record.last_attempt.map(run_row), success_age)
}

fn run_row(run: RunRecord) -> RunRow {
    let (tick, started, duration) = (seconds(run.tick), seconds(run.started), run.duration.map(|it| it.as_secs_f64()));
    (tick, run.attempt, run.host, run.fence, started, duration, run.outcome.name(), run.exit_status, run.error_type)
}

fn seconds(time: SystemTime) -> f64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}
