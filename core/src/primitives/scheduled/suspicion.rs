//! Reports the calls that may be a mistake. The ordinary duplicate of another machine's call is none.

use super::record::StoredSchedule;
use super::run::SkipReason;
use super::schedule::{Schedule, format_duration, format_time};
use super::state::State;
use crate::quorum::context::ClientContext;
use crate::runtime::{events, sync::Locked};
use crate::stats::SuspiciousSkips;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

/// A client that has reported the runs of this many jobs forgets them, and may report one again.
const MAX_REPORTED_JOBS: usize = 1024;

/// Logs a warning if `tick` was skipped for the run of another, once for each such run. It may hang, and its lease is renewed meanwhile.
pub(super) fn check_overlap(client: &ClientContext, name: &str, tick: u64, state: &State) {
    let Some(run) = state.running().filter(|run| run.tick != tick) else { return };
    let mut reported = client.schedule_state.get::<Mutex<HashMap<String, u64>>>().locked();
    if reported.len() >= MAX_REPORTED_JOBS {
        reported.clear();
    }
    let is_new = reported.insert(name.to_owned(), run.fence) != Some(run.fence);
    drop(reported);
    if is_new {
        events::warn!(
            name,
            tick = format_time(tick),
            running = format_time(run.tick),
            host = run.host,
            "skipping ticks until another run of the job ends: if that one hangs, use `quorlock break`, and set max_hold"
        );
    }
}

/// The schedule of a call, and the time by which it has selected its tick.
pub(super) struct Firing {
    pub schedule: Arc<Schedule>,
    pub time: u64,
}

impl Firing {
    /// Logs a warning and counts the skip, if it may be a mistake.
    pub(super) fn check_skip(&self, name: &str, tick: u64, reason: SkipReason, state: &State, count: &SuspiciousSkips) {
        let cause = match reason {
            SkipReason::Done => state.success.as_ref(),
            SkipReason::Overlap | SkipReason::Busy => state.running(),
            // The tick has failed, which the record shows, and retries are late by nature.
            SkipReason::RetryAfter | SkipReason::MaxAttempts => return,
        };
        let schedule = &self.schedule;
        if let Some(other) = cause.and_then(|run| run.schedule.as_ref()).filter(|other| self.differs_from(other)) {
            count.other_schedule.add(1);
            events::warn!(
                name,
                tick = format_time(tick),
                schedule = schedule.expression(),
                zone = schedule.describe_zone(),
                recorded = %other,
                "skipped a call because of a run with another schedule: give each job its own name, and the same schedule and time zone on all machines"
            );
        } else if schedule.is_far_from_tick(self.time) {
            count.far_from_tick.add(1);
            events::warn!(
                name,
                tick = format_time(tick),
                late_by = format_duration((self.time - tick) / 1000 * 1000),
                schedule = schedule.expression(),
                zone = schedule.describe_zone(),
                "skipped a call that is far from its tick: check the schedule and the time zone, or use `again` for a run by hand"
            );
        }
    }

    /// Logs a warning if a run starts after one with another schedule. Machines in different zones would each run their own ticks.
    pub(super) fn check_start(&self, name: &str, state: &State) {
        let last = state.attempt.as_ref().and_then(|run| run.schedule.as_ref());
        if let Some(other) = last.filter(|other| self.differs_from(other)) {
            events::warn!(
                name,
                schedule = self.schedule.expression(),
                zone = self.schedule.describe_zone(),
                recorded = %other,
                "the job's schedule has changed since its last run: if that is not intended, set the same schedule and time zone on all machines"
            );
        }
    }

    /// Two spellings of one schedule do not differ. Neither does one that this version cannot read.
    fn differs_from(&self, other: &StoredSchedule) -> bool {
        *other != self.schedule.to_stored()
            && Schedule::from_stored(other).is_some_and(|other| !other.has_same_ticks(&self.schedule, self.time))
    }
}
