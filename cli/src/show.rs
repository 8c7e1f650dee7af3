//! Formats locks and servers as text and as JSON.

use crate::time::{format_second, seconds};
use crate::{escape, record};
use quorlock::{Error, Holder, JobRecord, MAX_DURATION, ServerStatus, Status};
use serde_json::{Value, json};
use std::io::IsTerminal;
use std::time::{Duration, SystemTime};

const BOLD: u8 = 1;
pub(crate) const RED: u8 = 31;
pub(crate) const GREEN: u8 = 32;
pub(crate) const YELLOW: u8 = 33;

pub(crate) fn paint(colour: u8, text: &str) -> String {
    let variable = |name| std::env::var_os(name).unwrap_or_default();
    let wanted = std::io::stdout().is_terminal() && variable("NO_COLOR").is_empty() && variable("TERM") != "dumb";
    #[cfg(windows)]
    let wanted = wanted && crate::console::enable_colour();
    if wanted { format!("\x1b[{colour}m{text}\x1b[0m") } else { text.to_owned() }
}

pub(crate) fn holder(holder: &Holder) -> String {
    let who = match holder {
        Holder { host: Some(host), pid: Some(pid), language: Some(language), .. } => {
            format!("{host} pid {pid} ({language})")
        }
        _ => "an unknown program".to_owned(),
    };
    escape::text(&who) + &holder.label.as_ref().map(|label| escape::text(&format!(" {label:?}"))).unwrap_or_default()
}

pub(crate) fn is_held(status: &Status) -> bool {
    status.lock.held || !status.permits.is_empty() || !status.rw.is_empty()
}

/// When the lock was acquired. A damaged fencing token can put that after the year 9999, which RFC 3339 cannot express.
fn since(status: &Status) -> Option<SystemTime> {
    status.since.filter(|since| jiff::Timestamp::try_from(*since).is_ok())
}

pub(crate) fn lock(name: &str, status: &Status) -> String {
    job(name, status, None, None)
}

/// Formats a lock, with the record of the scheduled job of its name.
pub(crate) fn job(name: &str, status: &Status, record: Option<&JobRecord>, grace: Option<Duration>) -> String {
    let state = if is_held(status) { paint(YELLOW, "held") } else { paint(GREEN, "free") };
    let mut text = format!("{}: {state}", paint(BOLD, &escape::text(name)));
    let mut row = |what: &str, value: String| text += &format_row(what, &value);
    if let Some(by) = &status.lock.holder {
        row("by", holder(by));
        if let Some(since) = since(status) {
            row("since", format!("{}, for {}", format_second(since), seconds(since.elapsed().unwrap_or_default())));
        }
        match status.lock.remaining {
            MAX_DURATION => row("ends", "never, unless it is released".to_owned()),
            left => row("ends", format!("in {}, unless it is renewed", seconds(left))),
        }
    }
    status.lock.fence.iter().for_each(|fence| row("fence", fence.to_string()));
    for (what, all) in [("permit", &status.permits), ("rw", &status.rw), ("waits", &status.queue)] {
        all.iter().for_each(|one| row(what, holder(one)));
    }
    if let more @ 1.. = status.waiters.saturating_sub(status.queue.len() as u64) {
        row("waits", format!("and {more} more"));
    }
    text + &record.map(|record| record_rows(record, grace)).unwrap_or_default()
}

/// Formats the record of a scheduled job without its lock.
pub(crate) fn record(name: &str, record: &JobRecord, grace: Option<Duration>) -> String {
    format!("{}:{}", paint(BOLD, &escape::text(name)), record_rows(record, grace))
}

fn record_rows(record: &JobRecord, grace: Option<Duration>) -> String {
    record::rows(record, grace).iter().map(|(what, value)| format_row(what, &escape::text(value))).collect()
}

fn format_row(what: &str, value: &str) -> String {
    format!("\n  {what:<7} {value}")
}

pub(crate) fn lock_json(name: &str, status: &Status) -> String {
    escape::json(&lock_value(name, status))
}

pub(crate) fn job_json(name: &str, status: &Status, record: Option<&JobRecord>, grace: Option<Duration>) -> String {
    let mut value = lock_value(name, status);
    record::add_json(&mut value, record, grace);
    escape::json(&value)
}

pub(crate) fn record_value(name: &str, record: &JobRecord, grace: Option<Duration>) -> Value {
    let mut value = json!({"name": name});
    record::add_json(&mut value, Some(record), grace);
    value
}

fn lock_value(name: &str, status: &Status) -> Value {
    let one = |h: &Holder| json!({"host": h.host, "pid": h.pid, "language": h.language, "version": h.version, "label": h.label});
    let all = |holders: &[Holder]| holders.iter().map(one).collect::<Vec<_>>();
    json!({
        "name": name,
        "held": is_held(status),
        "holder": status.lock.holder.as_ref().map(one),
        "since": since(status).map(format_second),
        "remaining_ms": status.lock.remaining.as_millis() as u64,
        "fence": status.lock.fence,
        "permits": all(&status.permits),
        "rw": all(&status.rw),
        "waiters": status.waiters,
        "queue": all(&status.queue),
    })
}

/// A server's answer to a ping, why it did not grant the test lock, and the client's warnings about it.
pub(crate) type ProbedServer = (ServerStatus, Option<Error>, Vec<&'static str>);

pub(crate) fn server((status, grant_error, warnings): &ProbedServer) -> String {
    let mut parts = vec![match &status.answer {
        Ok(round_trip) => format!("{}, {:.2} ms", paint(GREEN, "up"), round_trip.as_secs_f64() * 1000.0),
        Err(cause) => format!("{}, {}", paint(RED, "down"), escape::text(cause)),
    }];
    parts.extend(status.role.map(str::to_owned));
    parts.extend(status.guarded.map(|time| format!("restarted recently: restart guard active for {}", seconds(time))));
    parts.extend(
        grant_error.iter().map(|it| format!("{}: {}", paint(RED, "cannot grant locks"), escape::text(it.message()))),
    );
    parts.extend(warnings.iter().map(|warning| format!("warning: {warning}")));
    format!("{}: {}", escape::text(&status.address), parts.join(", "))
}

pub(crate) fn server_json((status, grant_error, warnings): &ProbedServer) -> Value {
    json!({
        "address": status.address,
        "round_trip_ms": status.answer.as_ref().ok().map(|time| time.as_micros() as f64 / 1000.0),
        "error": status.answer.as_ref().err(),
        "grant_error": grant_error.as_ref().map(Error::message),
        "role": status.role,
        "guarded_ms": status.guarded.map(|time| time.as_millis() as u64),
        "warnings": warnings,
    })
}
