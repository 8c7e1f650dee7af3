//! The options of a scheduled job, and their validation.

use super::job::ScheduledJob;
use super::schedule::Schedule;
use super::start::{Overlap, Policy};
use super::storage::Storage;
use crate::error::{Error, Result};
use crate::lease::client_handle::ClientHandle;
use crate::options::{LockOptions, Wait, check_duration};
use crate::primitives::lock::Lock;
use std::sync::Arc;
use std::time::Duration;

/// Configures a [`ScheduledJob`]. Created by [`Client::scheduled`](crate::Client::scheduled).
///
/// The methods accept any value, and [`build`](ScheduledJobBuilder::build) reports an invalid one. Those that take an `Option` treat `None`
/// as the default.
#[derive(Debug, Clone)]
#[must_use = "call `build` to get the job"]
pub struct ScheduledJobBuilder {
    handle: ClientHandle,
    name: String,
    every: Option<Duration>,
    cron: Option<String>,
    tz: Option<String>,
    crontab_zone: Option<String>,
    lock: LockOptions,
    policy: Policy,
}

impl ScheduledJobBuilder {
    pub(crate) fn new(handle: ClientHandle, name: String) -> ScheduledJobBuilder {
        let (lock, policy) = (LockOptions::default(), Policy::default());
        ScheduledJobBuilder { handle, name, every: None, cron: None, tz: None, crontab_zone: None, lock, policy }
    }

    /// Sets the ticks to the multiples of `period` since 1970, in UTC.
    pub fn every(mut self, period: impl Into<Option<Duration>>) -> Self {
        self.every = period.into();
        self
    }

    /// Sets the ticks to those of a cron expression: five fields, six with the second first, or a name such as `@daily` or `@every 1h`.
    /// It may start with `CRON_TZ=` and a time zone.
    pub fn cron<'a>(mut self, expression: impl Into<Option<&'a str>>) -> Self {
        self.cron = expression.into().map(str::to_owned);
        self
    }

    /// Sets the time zone of the cron expression, by its IANA name. Pass that of your scheduler. It is required unless the expression
    /// names a zone, or ticks at the same times in all of them, as `*/5 * * * *` does.
    pub fn tz<'a>(mut self, zone: impl Into<Option<&'a str>>) -> Self {
        self.tz = zone.into().map(str::to_owned);
        self
    }

    /// For the command line: sets the value of the variable `CRON_TZ`, which is the default zone.
    #[doc(hidden)]
    pub fn crontab_zone(mut self, zone: Option<String>) -> Self {
        self.crontab_zone = zone;
        self
    }

    /// Sets what a call does while another tick is running. Defaults to [`Overlap::Skip`].
    pub fn overlap(mut self, overlap: impl Into<Option<Overlap>>) -> Self {
        self.policy.overlap = overlap.into().unwrap_or_default();
        self
    }

    /// Limits how many times one tick may start, on all machines together. Defaults to no limit.
    ///
    /// Attempts are counted for the 32 latest ticks, and older ones count as used up.
    pub fn max_attempts(mut self, max_attempts: impl Into<Option<u32>>) -> Self {
        self.policy.max_attempts = max_attempts.into();
        self
    }

    /// Sets how long after a failure or crash the same tick may start again. It does not delay other ticks. Defaults to no delay.
    ///
    /// After a crash, the delay counts from when the next caller gets the lock.
    pub fn retry_after(mut self, delay: impl Into<Option<Duration>>) -> Self {
        self.policy.retry_after = delay.into().unwrap_or_default();
        self
    }

    /// Sets how long a call waits to take over from a run on another machine. Defaults to the client's setting, else no timeout.
    pub fn wait(mut self, wait: impl Into<Wait>) -> Self {
        self.lock.wait = Some(wait.into());
        self
    }

    /// Sets the time after which a run loses its lease, so that another may start. Defaults to no limit.
    pub fn max_hold(mut self, max_hold: impl Into<Option<Duration>>) -> Self {
        self.lock.max_hold = max_hold.into();
        self
    }

    /// Sets all options of the job's lock, including `wait` and `max_hold`. Its `ttl` is how long a crashed run blocks the next.
    pub fn lock_options(mut self, options: LockOptions) -> Self {
        self.lock = options;
        self
    }

    /// Creates the job, without a network call.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): the name or an option is invalid, both `every` and `cron` are set, `tz` is set
    ///   without `cron`, or `cron` lacks a zone.
    pub fn build(self) -> Result<ScheduledJob> {
        let schedule = match (self.every, &self.cron, &self.tz) {
            (Some(_), Some(cron), _) => {
                return Err(Error::invalid("cron", format_args!("{cron:?}"), "cannot be combined with every"));
            }
            (_, None, Some(tz)) => {
                return Err(Error::invalid("tz", format_args!("{tz:?}"), "applies only to a cron expression"));
            }
            (Some(period), None, None) => Some(Schedule::every(period)?),
            (None, Some(cron), tz) => Some(Schedule::cron(cron, tz.as_deref(), self.crontab_zone.as_deref())?),
            (None, None, None) => None,
        };
        check_duration("retry_after", self.policy.retry_after)?;
        if self.policy.max_attempts == Some(0) {
            return Err(Error::invalid("max_attempts", 0, "must be at least 1"));
        }
        let storage = Storage::new(&self.name, self.handle.settings())?;
        let lock = Lock::new(self.handle, [self.name], self.lock).validated()?;
        Ok(ScheduledJob { lock, storage, schedule: schedule.map(Arc::new), policy: self.policy, time: None })
    }
}
