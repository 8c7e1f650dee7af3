//! `quorlock ticks`: prints the next ticks of an expression, without a server.

use crate::admin::print;
use crate::exit::{Outcome, warn};
use crate::schedule::crontab_zone;
use crate::time::{format_time, instant};
use crate::{escape, log};
use clap::Args;
use quorlock::bridge::TickPreview;
use serde_json::json;
use std::time::SystemTime;

const MAX_COUNT: usize = 10_000;

#[derive(Args)]
pub(crate) struct TicksArguments {
    /// The cron expression, in quotes, as for `run --schedule`
    #[arg(value_name = "CRON")]
    schedule: String,
    /// Its time zone, such as Europe/Berlin [default: CRON_TZ, or the machine's]
    #[arg(long, value_name = "ZONE")]
    tz: Option<String>,
    /// How many ticks to print
    #[arg(long, short = 'n', default_value = "5", value_parser = count, value_name = "N", allow_hyphen_values = true)]
    count: usize,
    /// Start after this time, as 2026-05-01T03:00:00Z or in seconds since 1970 [default: now]
    #[arg(long, value_parser = instant, value_name = "DATE")]
    after: Option<SystemTime>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) fn ticks(arguments: &TicksArguments, quiet: bool) -> Outcome {
    let TicksArguments { schedule, tz, count, after, json } = arguments;
    log::print_warnings(!quiet);
    let after = after.unwrap_or_else(SystemTime::now);
    let TickPreview { zone, ticks, .. } =
        TickPreview::new(schedule, tz.as_deref(), crontab_zone().as_deref(), after, *count)?;
    if *json {
        print(escape::json(&json!(ticks.iter().map(|(tick, _)| format_time(*tick)).collect::<Vec<_>>())))?;
        return Ok(0);
    }
    warn(format_args!("time zone: {zone}"));
    for (tick, local) in ticks {
        print(format_args!("{}  {local}", format_time(tick)))?;
    }
    Ok(0)
}

fn count(text: &str) -> Result<usize, &'static str> {
    text.trim().parse().ok().filter(|count| (1..=MAX_COUNT).contains(count)).ok_or("expected a number from 1 to 10000")
}
