//! The stored state of a scheduled job, and how each run changes it. Times are milliseconds since 1970.

use super::record::{JobRecord, RunOutcome, RunRecord};
use super::schedule::to_time;
use std::collections::BTreeMap;
use std::time::Duration;

/// For how many ticks since the last success the attempts are counted.
const MAX_OPEN_TICKS: usize = 32;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct State {
    /// Orders the copies on a quorum: the writer's fence, and 1 for the write that ends its run.
    pub version: (u64, u64),
    pub success: Option<Run>,
    pub attempt: Option<Run>,
    /// The ticks after the last success that have been attempted. Machines whose clocks differ may take turns with several.
    pub open: BTreeMap<u64, Attempts>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Run {
    pub tick: u64,
    pub attempt: u32,
    pub fence: u64,
    pub started: u64,
    pub duration: Option<u64>,
    pub outcome: RunOutcome,
    pub exit_status: Option<i32>,
    pub error_type: Option<String>,
    /// The ID of its client, which shows whether the lock's holder is still this run.
    pub client: String,
    pub host: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Attempts {
    pub count: u32,
    /// When the last of them failed, or was found to be lost. `None` while it runs.
    pub failed_at: Option<u64>,
}

impl State {
    /// Whether this tick or a later one has succeeded.
    pub(super) fn is_done(&self, tick: u64) -> bool {
        self.success.as_ref().is_some_and(|success| tick <= success.tick)
    }

    /// Returns the run that has not reported an outcome. It may have crashed.
    pub(super) fn running(&self) -> Option<&Run> {
        self.attempt.as_ref().filter(|run| run.outcome == RunOutcome::Running)
    }

    pub(super) fn attempts(&self, tick: u64) -> Attempts {
        self.open.get(&tick).copied().unwrap_or_default()
    }

    /// Whether this tick is so old that its count may have made room for those of later ticks.
    pub(super) fn may_have_dropped(&self, tick: u64) -> bool {
        self.open.len() >= MAX_OPEN_TICKS && self.open.keys().all(|open| tick < *open)
    }

    pub(super) fn start(&mut self, run: Run) {
        self.open.insert(run.tick, Attempts { count: run.attempt, failed_at: None });
        while self.open.len() > MAX_OPEN_TICKS {
            self.open.pop_first();
        }
        self.attempt = Some(run);
    }

    /// Ends the last attempt at the time `now`.
    pub(super) fn end(&mut self, outcome: RunOutcome, now: u64) {
        let Some(run) = &mut self.attempt else { return };
        run.outcome = outcome;
        run.duration = (outcome != RunOutcome::Lost).then(|| now.saturating_sub(run.started));
        if outcome == RunOutcome::Succeeded {
            self.open.retain(|tick, _| *tick > run.tick);
            self.success = Some(run.clone());
        } else if let Some(attempts) = self.open.get_mut(&run.tick) {
            attempts.failed_at = Some(now);
        }
    }

    pub(super) fn to_record(&self, now: u64) -> JobRecord {
        let convert = |run: &Run| RunRecord {
            tick: to_time(run.tick),
            attempt: run.attempt,
            host: run.host.clone(),
            fence: run.fence,
            started: to_time(run.started),
            duration: run.duration.map(Duration::from_millis),
            outcome: run.outcome,
            exit_status: run.exit_status,
            error_type: run.error_type.clone(),
        };
        JobRecord {
            last_success: self.success.as_ref().map(convert),
            last_attempt: self.attempt.as_ref().map(convert),
            read_at: to_time(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(state: &mut State, tick: u64, outcome: RunOutcome) {
        let (attempt, client, host) = (state.attempts(tick).count + 1, String::new(), String::new());
        let (duration, exit_status, error_type) = (None, None, None);
        state.start(Run {
            tick,
            attempt,
            fence: 1,
            started: 5,
            duration,
            outcome,
            exit_status,
            error_type,
            client,
            host,
        });
        state.end(outcome, 7);
    }

    #[test]
    fn a_success_keeps_only_the_counts_of_later_ticks() {
        let mut state = State::default();
        [10, 30, 10, 30].into_iter().for_each(|tick| attempt(&mut state, tick, RunOutcome::Failed));
        attempt(&mut state, 20, RunOutcome::Succeeded);
        assert_eq!(state.open, [(30, Attempts { count: 2, failed_at: Some(7) })].into());
        assert_eq!([10, 20, 21].map(|tick| state.is_done(tick)), [true, true, false]);
    }

    #[test]
    fn a_job_that_always_fails_has_a_bounded_state() {
        let mut state = State::default();
        (1..=100).for_each(|tick| attempt(&mut state, tick, RunOutcome::Failed));
        assert_eq!(state.open.len(), MAX_OPEN_TICKS);
        assert_eq!([68, 69, 101].map(|tick| state.may_have_dropped(tick)), [true, false, false]);
    }
}
