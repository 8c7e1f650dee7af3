//! Parses the times in flags and variables.

use std::time::Duration;

/// What humantime makes of `1y`: 365.25 days.
const AVERAGE_YEAR: Duration = Duration::from_secs(31_557_600);

/// A bare number is seconds, as for `flock` and `sleep`.
pub(crate) fn time(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim().to_lowercase();
    let time = match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => humantime::parse_duration(&text)
            .ok()
            .map(|time| if time == AVERAGE_YEAR { quorlock::MAX_DURATION } else { time }),
    };
    let time = time.ok_or("expected a time such as 500ms, 30s, 5m or 1h30m")?;
    if time > quorlock::MAX_DURATION { Err("must not be over a year (365 days)") } else { Ok(time) }
}

pub(crate) fn ttl(text: &str) -> Result<Duration, &'static str> {
    Some(time(text)?).filter(|ttl| ttl.as_secs() > 0).ok_or("must be at least 1s, so that the command has time to stop")
}
