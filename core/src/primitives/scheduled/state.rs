//! The stored state of a scheduled job, and how each run changes it. Times are milliseconds since 1970.

use super::record::{JobRecord, RunOutcome, RunRecord, StoredSchedule};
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
    /// The last successful tick when the tick of `success` first ran. The outer `None` means unknown: an earlier version has written last.
    pub previous: Option<Option<u64>>,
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
    pub schedule: Option<StoredSchedule>,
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

    /// Returns the number of the next attempt at this tick. A repeat of the last success continues its count.
    pub(super) fn next_attempt(&self, tick: u64) -> u32 {
        let repeated = self.success.as_ref().filter(|run| run.tick == tick).map_or(0, |run| run.attempt);
        self.attempts(tick).count.max(repeated).saturating_add(1)
    }

    /// Returns the last successful tick before this one. The outer `None` means that the record does not go back that far.
    pub(super) fn success_before(&self, tick: u64) -> Option<Option<u64>> {
        let latest = self.success.as_ref().map(|run| run.tick);
        [Some(latest), self.previous].into_iter().flatten().find(|success| *success < Some(tick))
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
            let latest = self.success.as_ref().map(|success| success.tick);
            if latest < Some(run.tick) {
                self.previous = Some(latest);
            }
            // A repeat of an older tick must not let the later ones run again.
            if latest <= Some(run.tick) {
                self.success = Some(run.clone());
            }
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
        let first_attempted = self.open.keys().next().or(self.attempt.as_ref().map(|run| &run.tick));
        let before_first_attempt = first_attempted.map_or(0, |tick| tick.saturating_sub(1));
        let schedule = self.attempt.as_ref().and_then(|run| run.schedule.clone());
        // A new schedule has missed no tick from before its first run.
        let after_success = |run: &Run| match &run.schedule {
            Some(_) if run.schedule != schedule => run.tick.max(before_first_attempt),
            _ => run.tick,
        };
        let pending_after = self.success.as_ref().map_or(before_first_attempt, after_success);
        JobRecord {
            last_success: self.success.as_ref().map(convert),
            last_attempt: self.attempt.as_ref().map(convert),
            read_at: to_time(now),
            schedule,
            pending_after,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(state: &mut State, tick: u64, outcome: RunOutcome) {
        let (attempt, client, host) = (state.next_attempt(tick), String::new(), String::new());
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
            schedule: None,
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
    fn a_repeat_keeps_the_history_whatever_its_outcome() {
        let mut state = State::default();
        attempt(&mut state, 10, RunOutcome::Succeeded);
        assert_eq!(state.success_before(10), Some(None));
        attempt(&mut state, 30, RunOutcome::Succeeded);
        for tick in [30, 20, 5] {
            for outcome in [RunOutcome::Failed, RunOutcome::Lost, RunOutcome::Succeeded] {
                attempt(&mut state, tick, outcome);
                assert_eq!(state.success.as_ref().unwrap().tick, 30);
                let before = [40, 30, 20, 10].map(|tick| state.success_before(tick));
                assert_eq!(before, [Some(Some(30)), Some(Some(10)), Some(Some(10)), None]);
            }
        }
        assert_eq!(state.success.unwrap().attempt, 4);
    }

    #[test]
    fn a_job_that_always_fails_has_a_bounded_state() {
        let mut state = State::default();
        (1..=100).for_each(|tick| attempt(&mut state, tick, RunOutcome::Failed));
        assert_eq!(state.open.len(), MAX_OPEN_TICKS);
        assert_eq!([68, 69, 101].map(|tick| state.may_have_dropped(tick)), [true, false, false]);
    }
}
