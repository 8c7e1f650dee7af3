//! The record of a scheduled job, as its callers see it.

use std::fmt;
use std::time::{Duration, SystemTime};

/// The last success and the last attempt of a [scheduled job](crate::ScheduledJob).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobRecord {
    /// The latest run that has succeeded. `None` if there is none.
    pub last_success: Option<RunRecord>,
    /// The latest run, whatever its outcome. `None` if the job has never started.
    pub last_attempt: Option<RunRecord>,
    /// When the record was read, by the server's clock.
    pub read_at: SystemTime,
    /// The schedule of the last attempt.
    pub(crate) schedule: Option<StoredSchedule>,
    /// All ticks after this time have yet to succeed. It is in milliseconds since 1970.
    pub(super) pending_after: u64,
}

/// A job's schedule, as its record has it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredSchedule {
    /// The cron expression, or `@every` and a period.
    pub expression: String,
    /// The time zone's name. `None` for a period, or if the writer's zone has no name.
    pub zone: Option<String>,
}

impl fmt::Display for StoredSchedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.expression)?;
        self.zone.iter().try_for_each(|zone| write!(f, " in {zone}"))
    }
}

impl JobRecord {
    /// Returns the time since the last success ended, by the server's clock. `None` if there is no success.
    pub fn success_age(&self) -> Option<Duration> {
        Some(self.read_at.duration_since(self.last_success.as_ref()?.ended()?).unwrap_or_default())
    }
}

/// One run of a [scheduled job](crate::ScheduledJob). It has no error message, which could contain secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunRecord {
    /// The scheduled time that the run was for.
    pub tick: SystemTime,
    /// Which attempt at this tick it was, from 1.
    pub attempt: u32,
    /// The host name of its machine or container.
    pub host: String,
    /// Its fencing token.
    pub fence: u64,
    /// When it started, by the server's clock.
    pub started: SystemTime,
    /// How long it took. `None` if it is running or was lost.
    pub duration: Option<Duration>,
    /// How it ended.
    pub outcome: RunOutcome,
    /// The exit status or error code of a failed run, if it reported one.
    pub exit_status: Option<i32>,
    /// The name of a failed run's exception or error type, if it reported one.
    pub error_type: Option<String>,
}

impl RunRecord {
    /// Returns when the run ended, by the server's clock. `None` if it is running or was lost.
    pub fn ended(&self) -> Option<SystemTime> {
        self.started.checked_add(self.duration?)
    }
}

/// How a run of a [scheduled job](crate::ScheduledJob) has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RunOutcome {
    /// It still holds the job's lock. After a crash, that lasts until the TTL expires.
    Running,
    /// It has completed.
    Succeeded,
    /// It has reported a failure.
    Failed,
    /// Its lease ended before it reported an outcome, for example after a crash or at `max_hold`.
    Lost,
}

impl RunOutcome {
    pub(super) const ALL: [RunOutcome; 4] =
        [RunOutcome::Running, RunOutcome::Succeeded, RunOutcome::Failed, RunOutcome::Lost];

    /// Returns `running`, `succeeded`, `failed` or `lost`.
    pub const fn name(self) -> &'static str {
        match self {
            RunOutcome::Running => "running",
            RunOutcome::Succeeded => "succeeded",
            RunOutcome::Failed => "failed",
            RunOutcome::Lost => "lost",
        }
    }
}

crate::error::display_name!(RunOutcome);
