//! The flags that make `quorlock run` a scheduled job, and what it prints and returns if it skips its tick.

use crate::exit::{self, Failure, Outcome};
use crate::time::{count, instant, time};
use clap::Args;
use quorlock::{Client, LockOptions, Overlap, Result, ScheduledJob, Skip, SkipReason};
use std::io::{self, IsTerminal};
use std::time::{Duration, SystemTime};

#[derive(Args)]
#[command(next_help_heading = "Scheduled jobs")]
#[group(skip)]
#[command(group = clap::ArgGroup::new("ticks").args(["schedule", "every", "tick"]).multiple(true).conflicts_with_all(["once", "shared", "permits"]))]
pub(crate) struct ScheduleArguments {
    /// Run once per tick of this cron expression, on one machine, and record the outcome. Your scheduler still starts quorlock
    #[arg(long, value_name = "CRON", conflicts_with = "every")]
    schedule: Option<String>,
    /// Like --schedule, with a tick at each multiple of this time since 1970
    #[arg(long, value_parser = time, value_name = "TIME", allow_hyphen_values = true)]
    every: Option<Duration>,
    /// The scheduled time of this call, as 2026-05-01T03:00:00Z or in seconds since 1970 [default: the latest tick by this clock]
    #[arg(long, value_parser = instant, value_name = "DATE")]
    tick: Option<SystemTime>,
    /// Time zone of --schedule, such as Europe/Berlin. Required unless the ticks are the same in every zone [default: CRON_TZ]
    #[arg(long, requires = "schedule", value_name = "ZONE")]
    tz: Option<String>,
    /// What to do while another tick is running: skip (after waiting up to one --ttl for it to end) or wait [default: skip]
    #[arg(long, requires = "ticks", value_parser = overlap, value_name = "POLICY")]
    overlap: Option<Overlap>,
    /// Start a tick at most N times, on all machines together
    #[arg(long, requires = "ticks", value_parser = count, value_name = "N", allow_hyphen_values = true)]
    max_attempts: Option<u32>,
    /// After a failure or crash, wait this long before another machine retries the tick
    #[arg(long, requires = "ticks", value_parser = time, value_name = "TIME", allow_hyphen_values = true)]
    retry_after: Option<Duration>,
    /// Run the tick even if it has succeeded or used up its attempts. Use it by hand, and never in a crontab
    #[arg(long, requires = "ticks")]
    again: bool,
}

impl ScheduleArguments {
    pub(crate) fn is_scheduled(&self) -> bool {
        self.schedule.is_some() || self.every.is_some() || self.tick.is_some()
    }

    pub(crate) fn job(&self, client: &Client, name: &str, options: LockOptions) -> Result<ScheduledJob> {
        let job = client.scheduled(name).lock_options(options).every(self.every).cron(self.schedule.as_deref());
        let job = job.tz(self.tz.as_deref()).crontab_zone(crontab_zone()).overlap(self.overlap);
        let job = job.max_attempts(self.max_attempts).retry_after(self.retry_after).build()?;
        let job = if self.again { job.again() } else { job };
        Ok(self.tick.map_or_else(|| job.clone(), |tick| job.at(tick)))
    }
}

/// cronie reads the crontab in this zone, and passes the variable on.
pub(crate) fn crontab_zone() -> Option<String> {
    std::env::var("CRON_TZ").ok().filter(|zone| !zone.trim().is_empty())
}

/// Reports a skipped tick. With `silently`, only a tick that has failed permanently is an error.
pub(crate) fn report(name: &str, skip: &Skip, silently: bool) -> Outcome {
    let status = match skip.reason {
        SkipReason::MaxAttempts => exit::REFUSED,
        _ if silently => return Ok(0),
        // This is the normal case on all machines but one, and cron mails any output.
        SkipReason::Done if !io::stderr().is_terminal() => return Ok(0),
        SkipReason::Done | SkipReason::Overlap => 0,
        _ => exit::BUSY,
    };
    Err(Failure::new(status, format_args!("{name:?}: {skip}")))
}

fn overlap(text: &str) -> Result<Overlap, &'static str> {
    text.parse().map_err(|_| "expected skip or wait")
}
