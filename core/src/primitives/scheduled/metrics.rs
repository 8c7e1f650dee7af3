//! Formats the records of scheduled jobs as Prometheus gauges.

use super::progress::JobProgress;
use super::record::{JobRecord, RunOutcome, RunRecord};
use super::storage::read_record;
use crate::error::Result;
use crate::lease::client_handle::ClientHandle;
use crate::runtime::executor::yield_now;
use crate::stats::prometheus::Page;
use futures_util::future::try_join_all;
use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};

/// Implements [`Client::job_metrics`](crate::Client::job_metrics).
pub(crate) async fn prometheus(handle: &ClientHandle, names: Vec<String>) -> Result<String> {
    // Prometheus rejects a page that has a series twice.
    let names: BTreeSet<_> = names.into_iter().collect();
    names.iter().try_for_each(|name| crate::backend::keys::validate_name(name, handle.settings()))?;
    let records = try_join_all(names.iter().map(|name| read_record(handle, name))).await?;
    Ok(gauges(&names.into_iter().zip(records).collect::<Vec<_>>()).await)
}

/// Formats the records of jobs with distinct names.
pub(crate) async fn gauges(jobs: &[(String, JobRecord)]) -> String {
    let mut progress = Vec::new();
    for (name, record) in jobs {
        progress.extend(JobProgress::of(record, None).map(|it| (name, it)));
        // Counting the missed ticks of a thousand jobs in one go would delay the renewal of leases.
        yield_now().await;
    }
    let mut page = Page::default();
    let mut gauge = |metric, help, value: fn(&JobRecord) -> Option<f64>| {
        page.header(metric, "gauge", help);
        for (name, record) in jobs {
            page.sample(metric, &[("name", name)], value(record).unwrap_or_default());
        }
    };
    gauge("job_last_success_timestamp_seconds", "When the last success ended, or 0 if there is none.", |record| {
        record.last_success.as_ref().and_then(RunRecord::ended).map(seconds)
    });
    gauge("job_last_success_duration_seconds", "How long the last success took.", |record| {
        Some(record.last_success.as_ref()?.duration?.as_secs_f64())
    });
    gauge("job_last_attempt_timestamp_seconds", "When the last attempt started, or 0 if there is none.", |record| {
        Some(seconds(record.last_attempt.as_ref()?.started))
    });
    let metric = "job_last_attempt_outcome";
    page.header(metric, "gauge", "1 for the outcome of the last attempt, and 0 for the others.");
    for (name, record) in jobs {
        for outcome in RunOutcome::ALL {
            let is_last = record.last_attempt.as_ref().is_some_and(|run| run.outcome == outcome);
            page.sample(metric, &[("name", name), ("outcome", outcome.name())], u8::from(is_last));
        }
    }
    // A job whose schedule is unknown has none of these series.
    let mut gauge = |metric, help, value: fn(&JobProgress) -> f64| {
        page.header(metric, "gauge", help);
        progress.iter().for_each(|(name, progress)| page.sample(metric, &[("name", name)], value(progress)));
    };
    gauge("job_next_tick_timestamp_seconds", "The next tick.", |it| seconds(it.next_tick));
    gauge("job_due_tick_timestamp_seconds", "The first tick after the last success that is not running.", |it| {
        seconds(it.due_tick)
    });
    gauge("job_missed_ticks", "Ticks missed since the last success, up to 100.", |it| it.missed as f64);
    page.text
}

fn seconds(time: SystemTime) -> f64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as f64 / 1000.0
}
