//! The stored form of a scheduled job's state. It is text, so that an operator can read it:
//!
//! ```text
//! VERSION STEP
//! success TICK ATTEMPT FENCE STARTED DURATION OUTCOME EXIT_STATUS ERROR_TYPE CLIENT HOST
//! attempt …the same…
//! open TICK COUNT FAILED_AT
//! success-schedule ZONE EXPRESSION
//! attempt-schedule ZONE EXPRESSION
//! previous TICK
//! ```
//!
//! `-` stands for a missing value. A line that starts with another word is from a later version, and is ignored.
//! Earlier versions therefore drop the last three lines when they write.

use super::record::{RunOutcome, StoredSchedule};
use super::state::{Attempts, Run, State};
use std::str::FromStr;

pub(super) fn encode(state: &State) -> String {
    let mut text = format!("{} {}\n", state.version.0, state.version.1);
    for (kind, run) in [("success", &state.success), ("attempt", &state.attempt)] {
        let Some(Run {
            tick, attempt, fence, started, duration, outcome, exit_status, error_type, client, host, ..
        }) = run
        else {
            continue;
        };
        let (duration, status, error, outcome) =
            (or_dash(duration), or_dash(exit_status), or_dash(error_type), outcome.name());
        text += &format!(
            "{kind} {tick} {attempt} {fence} {started} {duration} {outcome} {status} {error} {client} {host}\n"
        );
    }
    for (tick, Attempts { count, failed_at }) in &state.open {
        text += &format!("open {tick} {count} {}\n", or_dash(failed_at));
    }
    for (kind, run) in [("success", &state.success), ("attempt", &state.attempt)] {
        if let Some(StoredSchedule { expression, zone }) = run.as_ref().and_then(|run| run.schedule.as_ref()) {
            text += &format!("{kind}-schedule {} {expression}\n", or_dash(zone));
        }
    }
    if let Some(previous) = &state.previous {
        text += &format!("previous {}\n", or_dash(previous));
    }
    text
}

fn or_dash(value: &Option<impl ToString>) -> String {
    value.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string)
}

/// Returns the version of a stored state, even if the rest is malformed.
pub(super) fn version(text: &str) -> Option<(u64, u64)> {
    let (fence, step) = text.lines().next()?.split_once(' ')?;
    Some((fence.parse().ok()?, step.parse().ok()?))
}

pub(super) fn parse(text: &str) -> Option<State> {
    let mut state = State { version: version(text)?, ..State::default() };
    for (kind, fields) in text.lines().skip(1).filter_map(|line| line.split_once(' ')) {
        match (kind, &fields.splitn(10, ' ').collect::<Vec<_>>()[..]) {
            ("success", fields) => state.success = Some(parse_run(fields)?),
            ("attempt", fields) => state.attempt = Some(parse_run(fields)?),
            ("open", [tick, count, failed_at, ..]) => {
                let attempts = Attempts { count: count.parse().ok()?, failed_at: optional(failed_at)? };
                state.open.insert(tick.parse().ok()?, attempts);
            }
            ("success-schedule", _) => add_schedule(&mut state.success, fields),
            ("attempt-schedule", _) => add_schedule(&mut state.attempt, fields),
            ("previous", [tick, ..]) => state.previous = optional(tick),
            _ => {}
        }
    }
    Some(state)
}

fn add_schedule(run: &mut Option<Run>, fields: &str) {
    if let (Some(run), Some((zone, expression))) = (run, fields.split_once(' ')) {
        run.schedule = Some(StoredSchedule { expression: expression.to_owned(), zone: optional(zone).flatten() });
    }
}

fn parse_run(fields: &[&str]) -> Option<Run> {
    let [tick, attempt, fence, started, duration, outcome, exit_status, error_type, client, host] = fields else {
        return None;
    };
    Some(Run {
        tick: tick.parse().ok()?,
        attempt: attempt.parse().ok()?,
        fence: fence.parse().ok()?,
        started: started.parse().ok()?,
        duration: optional(duration)?,
        outcome: RunOutcome::ALL.into_iter().find(|known| known.name() == *outcome)?,
        exit_status: optional(exit_status)?,
        error_type: optional(error_type)?,
        client: (*client).to_owned(),
        host: (*host).to_owned(),
        schedule: None,
    })
}

/// Returns `None` if the field is malformed, and `Some(None)` if it has no value.
fn optional<T: FromStr>(field: &str) -> Option<Option<T>> {
    if field == "-" { Some(None) } else { field.parse().ok().map(Some) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &str = "1798444083000001 1\n\
        success 1798444020000 1 1798444020000007 1798444020004 1500 succeeded - - 0123 web 1\n\
        attempt 1798444080000 2 1798444083000001 1798444083000 20 failed -3 OSError 4567 \n\
        open 1798444080000 2 1798444083020\n";

    #[test]
    fn stored_format_is_stable() {
        let state = parse(STORED).unwrap();
        assert_eq!(encode(&state), STORED);
        let (success, attempt) = (state.success.unwrap(), state.attempt.unwrap());
        assert_eq!((success.tick, success.duration, &*success.host), (1798444020000, Some(1500), "web 1"));
        assert_eq!((attempt.attempt, attempt.exit_status, attempt.error_type), (2, Some(-3), Some("OSError".into())));
    }

    #[test]
    fn schedules_and_the_previous_success_are_lines_of_their_own() {
        for (line, previous) in [("previous 1798443960000", Some(1798443960000)), ("previous -", None)] {
            let text =
                format!("{STORED}success-schedule Europe/Berlin 0 3 * * *\nattempt-schedule - @every 1m\n{line}\n");
            let state = parse(&text).unwrap();
            assert_eq!((encode(&state), state.previous), (text, Some(previous)));
            let schedules = [state.success, state.attempt].map(|run| run.unwrap().schedule.unwrap().to_string());
            assert_eq!(schedules, ["0 3 * * * in Europe/Berlin", "@every 1m"]);
        }
    }

    #[test]
    fn lines_of_a_later_version_are_ignored_but_a_damaged_success_is_not() {
        assert_eq!(parse(&format!("{STORED}later 1 2\n")), parse(STORED));
        assert_eq!(parse(&STORED.replace("success 1798444020000", "success x")), None);
        assert_eq!(parse("something else"), None);
    }
}
