//! Lists the next ticks of an expression, without a job or a server.

use super::schedule::{Schedule, checked_ms, to_time};
use crate::error::Result;
use std::time::SystemTime;

/// The next ticks of a cron expression.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct TickPreview {
    /// The time zone, and where it came from.
    pub zone: String,
    /// Each tick, with its weekday, local time and UTC offset as text.
    pub ticks: Vec<(SystemTime, String)>,
}

impl TickPreview {
    /// Lists `count` ticks after `time`. For the zones, see [`ScheduledJobBuilder::crontab_zone`](crate::ScheduledJobBuilder::crontab_zone).
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): the expression, a zone or the time is invalid.
    pub fn new(
        expression: &str,
        tz: Option<&str>,
        crontab_zone: Option<&str>,
        time: SystemTime,
        count: usize,
    ) -> Result<TickPreview> {
        let schedule = Schedule::cron(expression, tz, crontab_zone)?;
        schedule.warn_if_misleading();
        let ticks = schedule.ticks_after(checked_ms("after", time)?).take(count);
        let ticks = ticks.map(|tick| (to_time(tick), schedule.format_local(tick))).collect();
        Ok(TickPreview { zone: schedule.describe_zone(), ticks })
    }
}
