//! Parses the times and counts in flags and variables, and formats points in time.

use jiff::Timestamp;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// What humantime makes of `1y`: 365.25 days.
const AVERAGE_YEAR: Duration = Duration::from_secs(31_557_600);

/// A bare number is seconds, as for `flock` and `sleep`.
pub(crate) fn time(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim().to_lowercase();
    let time = match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => sum_of_terms(&text).map(|time| if time == AVERAGE_YEAR { quorlock::MAX_DURATION } else { time }),
    };
    let time = time.ok_or("expected a time such as 500ms, 30s, 5m or 1h30m")?;
    if time > quorlock::MAX_DURATION { Err("must not be over a year (365 days)") } else { Ok(time) }
}

/// Parses each term of `1h 30m` alone, because humantime panics if their sum is exactly 2^64 seconds.
fn sum_of_terms(mut text: &str) -> Option<Duration> {
    let mut sum = Duration::ZERO;
    while let Some(unit) = text.find(char::is_alphabetic) {
        let end = text[unit..].find(|c: char| c.is_ascii_digit()).map_or(text.len(), |next| unit + next);
        sum = sum.saturating_add(humantime::parse_duration(&text[..end]).ok()?);
        text = &text[end..];
        if text.is_empty() {
            return Some(sum);
        }
    }
    None
}

pub(crate) fn ttl(text: &str) -> Result<Duration, &'static str> {
    Some(time(text)?).filter(|ttl| ttl.as_secs() > 0).ok_or("must be at least 1s, so that the command has time to stop")
}

pub(crate) fn count(text: &str) -> Result<u32, &'static str> {
    text.trim().parse().ok().filter(|count| *count > 0).ok_or("expected a whole number of at least 1")
}

/// A point in time with its UTC offset, or in seconds since 1970.
pub(crate) fn instant(text: &str) -> Result<SystemTime, &'static str> {
    let text = text.trim();
    let time = text.trim_start_matches('@').parse().map_or_else(|_| text.parse(), Timestamp::from_second);
    let time = time.ok().and_then(|time| time.try_into().ok());
    time.ok_or("expected a time with a UTC offset, such as 2026-05-01T03:00:00Z, or seconds since 1970")
}

/// Formats a time as in RFC 3339, in UTC.
pub(crate) fn format_time(time: SystemTime) -> String {
    Timestamp::try_from(time).unwrap_or_default().to_string()
}

pub(crate) fn to_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

pub(crate) fn from_ms(ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms)
}
