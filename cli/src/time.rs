//! Parses the times and counts in flags and variables, and formats durations and points in time.

use jiff::fmt::friendly::{SpanParser, SpanPrinter};
use jiff::{SpanRelativeTo, Timestamp};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const DAY: Duration = Duration::from_hours(24);
/// 30.44 days.
const AVERAGE_MONTH: Duration = Duration::from_secs(2_630_016);
/// 365.25 days.
const AVERAGE_YEAR: Duration = Duration::from_secs(31_557_600);

/// A bare number is seconds, as for `flock` and `sleep`.
pub(crate) fn time(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim().to_lowercase();
    let time = match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => with_units(&text).map(|time| if time == AVERAGE_YEAR { quorlock::MAX_DURATION } else { time }),
    };
    let time = time.ok_or("expected a time such as 500ms, 30s, 5m or 1h30m")?;
    if time > quorlock::MAX_DURATION { Err("must not be over a year (365 days)") } else { Ok(time) }
}

/// Gives jiff one term at a time, because it refuses `30m 1h` and `1.5h 30m`.
fn with_units(mut text: &str) -> Option<Duration> {
    // jiff also accepts signs, `1:30:00` and a decimal comma, with which `1,000ms` would be one millisecond.
    if !text.starts_with(|c: char| c.is_ascii_digit()) || text.contains([':', ',']) {
        return None;
    }
    let mut total = Duration::ZERO;
    while !text.is_empty() {
        let unit = text.find(char::is_alphabetic)?;
        let rest = text[unit..].trim_start_matches(|c: char| !c.is_ascii_digit());
        let (number, unit) = text.strip_suffix(rest)?.split_at(unit);
        // People group digits with spaces, as in `1 500 ms`.
        let term = number.replace(char::is_whitespace, "") + unit.trim_end();
        total = total.saturating_add(span(&term).or_else(|| fraction_of_days(&term))?);
        text = rest;
    }
    Some(total)
}

/// Parses a term such as `30m`. It may have a fraction only if its unit is an hour or less.
fn span(text: &str) -> Option<Duration> {
    let span = SpanParser::new().parse_span(text).ok()?;
    let years = AVERAGE_YEAR * span.get_years().try_into().ok()?;
    let months = AVERAGE_MONTH * span.get_months().try_into().ok()?;
    let rest = span.years(0).months(0).to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    Some(years + months + Duration::try_from(rest).ok()?)
}

/// Parses one term such as `1.5d`, to the nearest second.
fn fraction_of_days(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
    let unit = span(&format!("1{unit}")).filter(|unit| *unit >= DAY)?;
    let number: f64 = number.parse().ok()?;
    Duration::try_from_secs_f64((number * unit.as_secs_f64()).round()).ok()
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

/// Like [`format_time`], without the fraction of a second.
pub(crate) fn format_second(time: SystemTime) -> String {
    format!("{:.0}", Timestamp::try_from(time).unwrap_or_default())
}

/// Like [`format_duration`], in whole seconds.
pub(crate) fn seconds(time: Duration) -> String {
    format_duration(Duration::from_secs(time.as_secs()))
}

/// Formats a duration as the flags accept it, such as `2d 1h 30m`.
pub(crate) fn format_duration(time: Duration) -> String {
    let days = time.as_secs() / DAY.as_secs();
    let rest = time - Duration::from_secs(days * DAY.as_secs());
    let terms = SpanPrinter::new().unsigned_duration_to_string(&rest);
    match days {
        0 => terms,
        _ if rest.is_zero() => format!("{days}d"),
        _ => format!("{days}d {terms}"),
    }
}

pub(crate) fn to_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

pub(crate) fn from_ms(ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms)
}
