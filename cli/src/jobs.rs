//! The subcommands for the records of scheduled jobs: `status --jobs` and `forget`.

use crate::admin::print;
use crate::arguments::StatusArguments;
use crate::exit::{Failure, Outcome, warn};
use crate::settings::Settings;
use crate::time::format_time;
use crate::{escape, show};
use quorlock::bridge::{self, Forgotten, block_on};
use quorlock::{LockOptions, Wait};
use std::time::Duration;

/// Prints all jobs that have a record, and applies the checks to each.
pub(crate) fn list(settings: &Settings, arguments: &StatusArguments) -> Outcome {
    let (client, checks) = (settings.observer()?, &arguments.checks);
    let (mut jobs, mut exit_status) = (Vec::new(), 0);
    for (name, record) in block_on(bridge::list_jobs(&client, arguments.prefix.as_deref().unwrap_or_default()))? {
        match record {
            Ok(record) => jobs.push((name, record)),
            // One damaged record must not hide the others.
            Err(error) => exit_status = Failure::from(error).report(),
        }
    }
    if arguments.prometheus {
        print(escape::prometheus(&block_on(bridge::job_gauges(&jobs))))?;
    } else if arguments.json {
        let values = jobs.iter().map(|(name, record)| show::record_value(name, record, checks.grace));
        print(escape::json(&values.collect()))?;
    } else {
        jobs.iter().try_for_each(|(name, record)| print(show::record(name, record, checks.grace)))?;
    }
    for (name, record) in &jobs {
        exit_status = exit_status.max(checks.apply(name, record).unwrap_or_else(Failure::report));
    }
    // A check that finds no job at all must not pass: the URL or the prefix may be wrong, or the server has lost its data.
    if jobs.is_empty() && exit_status == 0 && (checks.any() || !(arguments.json || arguments.prometheus)) {
        return Err(Failure::new(checks.any().into(), "no scheduled job has a record"));
    }
    Ok(exit_status)
}

pub(crate) fn forget(settings: &Settings, name: &str) -> Outcome {
    let options =
        LockOptions { wait: Some(Wait::For(Duration::ZERO)), label: Some("forget".into()), ..LockOptions::default() };
    let job = settings.client()?.scheduled(name).lock_options(options).build()?;
    warn(match block_on(bridge::forget_job(&job))? {
        Forgotten::Record(record) => match (record.last_success, record.last_attempt) {
            (Some(success), _) => {
                let tick = format_time(success.tick);
                format!("cleared the record of {name:?}, whose last success was tick {tick}; any tick can run again")
            }
            (None, Some(_)) => format!("cleared the record of {name:?}, which had attempts but no success"),
            (None, None) => format!("nothing to forget: no scheduled job named {name:?} has a record"),
        },
        _ => format!("cleared the damaged record of {name:?}"),
    });
    Ok(0)
}
