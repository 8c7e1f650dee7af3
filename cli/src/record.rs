//! The record of a scheduled job in `status`, and `forget`.

use crate::exit::{Failure, Outcome};
use crate::settings::Settings;
use crate::time::format_time;
use humantime::format_duration;
use quorlock::bridge::block_on;
use quorlock::{JobRecord, LockOptions, RunRecord, Wait};
use serde_json::{Value, json};
use std::time::Duration;

/// A success that is further in the future was recorded under a wrong clock.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(60);

/// Returns the rows that `status` prints for a job. The last attempt has its own only if it is not the last success.
pub(crate) fn rows(record: &JobRecord) -> Vec<(&'static str, String)> {
    let describe = |run: &RunRecord| {
        let RunRecord { tick, attempt, host, started, outcome, .. } = run;
        let cause = run.exit_status.map(|status| format!("status {status}")).or(run.error_type.clone());
        let cause = cause.map(|cause| format!(" with {cause}")).unwrap_or_default();
        let took = run.duration.map(|time| format!(", took {}", format_duration(time))).unwrap_or_default();
        let (tick, ago) =
            (format_time(*tick), whole_seconds(record.read_at.duration_since(*started).unwrap_or_default()));
        format!("tick {tick}: {}{cause} on {host}, attempt {attempt}, started {ago} ago{took}", outcome.name())
    };
    let Some(attempt) = &record.last_attempt else { return Vec::new() };
    let mut rows = vec![("success", record.last_success.as_ref().map_or_else(|| "never".to_owned(), describe))];
    if record.last_attempt != record.last_success {
        rows.push(("attempt", describe(attempt)));
    }
    rows
}

pub(crate) fn run_json(run: &RunRecord) -> Value {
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

fn whole_seconds(time: Duration) -> String {
    format_duration(Duration::from_secs(time.as_secs())).to_string()
}

/// Fails unless the job's last success ended within `max_age`.
pub(crate) fn check_age(name: &str, record: &JobRecord, max_age: Duration) -> Outcome {
    let problem = match record.last_success.as_ref().zip(record.success_age()) {
        None => "has no recorded success".to_owned(),
        Some((run, _)) if run.tick.max(run.started) > record.read_at + MAX_CLOCK_DIFFERENCE => {
            let time = format_time(run.tick.max(run.started));
            format!("has a success in the future, at {time}: check the clocks, and run `quorlock forget`")
        }
        Some((_, age)) if age > max_age => {
            format!("last succeeded {} ago, which is over --max-age {}", whole_seconds(age), format_duration(max_age))
        }
        Some(_) => return Ok(0),
    };
    Err(Failure::new(1, format_args!("{name:?} {problem}")))
}

pub(crate) fn forget(settings: &Settings, name: &str) -> Outcome {
    let options =
        LockOptions { wait: Some(Wait::For(Duration::ZERO)), label: Some("forget".into()), ..LockOptions::default() };
    block_on(settings.client()?.scheduled(name).lock_options(options).build()?.forget())?;
    Ok(0)
}
