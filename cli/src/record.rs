//! The record of a scheduled job in `status`: its text, its JSON and its checks.

use crate::exit::{Failure, Outcome};
use crate::time::{format_duration, format_time, seconds, time};
use clap::Args;
use quorlock::bridge::{JobProgress, job_schedule};
use quorlock::{JobRecord, RunRecord};
use serde_json::{Value, json};
use std::time::{Duration, SystemTime};

/// A success that is further in the future was recorded under a wrong clock.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(60);
const UNREADABLE: &str = "its time zone or expression cannot be read here; set the job's time zone by name";

/// The flags that make `status` fail for a job that has stopped.
#[derive(Args)]
#[group(skip)]
pub(crate) struct Checks {
    /// Exit with status 1 unless the scheduled job has succeeded within this time
    #[arg(long, requires = "job", value_parser = time, value_name = "TIME", allow_hyphen_values = true)]
    max_age: Option<Duration>,
    /// Exit with status 1 if the scheduled job has missed a tick since its last success, or its schedule is unknown
    #[arg(long, requires = "job")]
    overdue: bool,
    /// How long a tick may take to start before it counts as missed [default: 5m]
    #[arg(long, requires = "job", value_parser = time, value_name = "TIME", allow_hyphen_values = true)]
    pub grace: Option<Duration>,
}

/// Returns the rows that `status` prints for a job. The last attempt has its own only if it is not the last success.
pub(crate) fn rows(record: &JobRecord, grace: Option<Duration>) -> Vec<(&'static str, String)> {
    let describe = |run: &RunRecord| {
        let RunRecord { tick, attempt, host, started, outcome, .. } = run;
        let cause = run.exit_status.map(|status| format!("status {status}")).or(run.error_type.clone());
        let cause = cause.map(|cause| format!(" with {cause}")).unwrap_or_default();
        let took = run.duration.map(|time| format!(", took {}", format_duration(time))).unwrap_or_default();
        let (tick, ago) = (format_time(*tick), seconds(record.read_at.duration_since(*started).unwrap_or_default()));
        format!("tick {tick}: {}{cause} on {host}, attempt {attempt}, started {ago} ago{took}", outcome.name())
    };
    let Some(attempt) = &record.last_attempt else { return Vec::new() };
    let mut rows = vec![("success", record.last_success.as_ref().map_or_else(|| "never".to_owned(), describe))];
    if record.last_attempt != record.last_success {
        rows.push(("attempt", describe(attempt)));
    }
    rows.push(("cron", job_schedule(record).map_or_else(|| "unknown".to_owned(), ToString::to_string)));
    match JobProgress::of(record, grace) {
        Some(progress) => {
            let wait = seconds(progress.next_tick.duration_since(record.read_at).unwrap_or_default());
            rows.push(("next", format!("tick {}, in {wait}", format_time(progress.next_tick))));
            rows.push(("missed", describe_missed(&progress).unwrap_or_else(|| "none".to_owned())));
        }
        None if job_schedule(record).is_some() => rows.push(("next", format!("unknown: {UNREADABLE}"))),
        None => {}
    }
    rows
}

fn describe_missed(&JobProgress { missed, due_tick, .. }: &JobProgress) -> Option<String> {
    let first = format_time(due_tick);
    match missed {
        0 => None,
        1 => Some(format!("1 tick, at {first}")),
        JobProgress::MAX_MISSED => Some(format!("{missed} ticks or more, the first at {first}")),
        _ => Some(format!("{missed} ticks, the first at {first}")),
    }
}

/// Adds the fields of a record to a JSON object. They are null if they are unknown.
pub(crate) fn add_json(value: &mut Value, record: Option<&JobRecord>, grace: Option<Duration>) {
    let (schedule, progress) = (record.and_then(job_schedule), record.and_then(|it| JobProgress::of(it, grace)));
    let tick = |select: fn(&JobProgress) -> SystemTime| progress.as_ref().map(select).map(format_time).into();
    value["last_success"] = record.and_then(|it| it.last_success.as_ref()).map(run_json).into();
    value["last_attempt"] = record.and_then(|it| it.last_attempt.as_ref()).map(run_json).into();
    value["schedule"] = schedule.map(|it| it.expression.clone()).into();
    value["tz"] = schedule.and_then(|it| it.zone.clone()).into();
    value["next_tick"] = tick(|it| it.next_tick);
    value["due_tick"] = tick(|it| it.due_tick);
    value["missed_ticks"] = progress.as_ref().map(|it| it.missed).into();
}

fn run_json(run: &RunRecord) -> Value {
    json!({
        "tick": format_time(run.tick),
        "attempt": run.attempt,
        "host": run.host,
        "fence": run.fence,
        "started": format_time(run.started),
        "duration_ms": run.duration.map(|time| time.as_millis() as u64),
        "outcome": run.outcome.name(),
        "exit_status": run.exit_status,
        "error_type": run.error_type,
    })
}

impl Checks {
    pub(crate) fn any(&self) -> bool {
        self.overdue || self.max_age.is_some()
    }

    pub(crate) fn apply(&self, name: &str, record: &JobRecord) -> Outcome {
        let problem = (self.any().then(|| future_success(record)).flatten())
            .or_else(|| stale_success(record, self.max_age?))
            .or_else(|| self.overdue.then(|| missed_ticks(record, self.grace)).flatten());
        problem.map_or(Ok(0), |problem| Err(Failure::new(1, format_args!("{name:?} {problem}"))))
    }
}

fn future_success(record: &JobRecord) -> Option<String> {
    let time = record.last_success.as_ref().map(|run| run.tick.max(run.started))?;
    (time > record.read_at + MAX_CLOCK_DIFFERENCE).then(|| {
        format!("has a success in the future, at {}: check the clocks, and run `quorlock forget`", format_time(time))
    })
}

fn stale_success(record: &JobRecord, max_age: Duration) -> Option<String> {
    let Some(age) = record.success_age() else { return Some("has no recorded success".to_owned()) };
    (age > max_age)
        .then(|| format!("last succeeded {} ago, which is over --max-age {}", seconds(age), format_duration(max_age)))
}

fn missed_ticks(record: &JobRecord, grace: Option<Duration>) -> Option<String> {
    match JobProgress::of(record, grace) {
        Some(progress) => describe_missed(&progress).map(|missed| format!("is overdue: it has missed {missed}")),
        None if record.last_attempt.is_none() => Some("has no recorded success".to_owned()),
        None if job_schedule(record).is_some() => Some(format!("may be overdue: {UNREADABLE}")),
        None => Some(
            "may be overdue: its schedule is unknown, because its last run had none or was by an earlier version"
                .to_owned(),
        ),
    }
}
