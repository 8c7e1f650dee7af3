//! How long the latest confirmations have taken.

use super::limits::PROMPT;
use std::time::Duration;
use tokio::time::Instant;

/// The replicas count as slow after this many batches in a row that were not prompt.
const MAX_SLOW_BATCHES: u32 = 5;
/// After this many, the client finds out which replicas cannot be promoted, so that it knows that in time.
const SLOW_BATCHES_BEFORE_CHECK: u32 = 2;
/// How often it repeats that check. A sentinel reads each replica's priority this often.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The longest timeout of one WAIT.
const MAX_WAIT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct ConfirmationPace {
    slow_batches: u32,
    /// While the replicas are slow, how long the latest batch has taken.
    usual_time: Duration,
    next_check: Option<Instant>,
    has_warned: bool,
}

impl ConfirmationPace {
    /// Records a batch that was not prompt. Returns whether the replicas count as slow.
    pub(super) fn record_slow(&mut self, took: Duration) -> bool {
        self.slow_batches = MAX_SLOW_BATCHES.min(self.slow_batches + 1);
        let is_slow = self.slow_batches >= MAX_SLOW_BATCHES;
        self.usual_time = if is_slow { took.min(MAX_WAIT_TIMEOUT) } else { Duration::ZERO };
        is_slow
    }

    pub(super) fn reset(&mut self) {
        (self.slow_batches, self.usual_time) = (0, Duration::ZERO);
    }

    /// The timeout of a batch's first WAIT. It allows for slow replicas, or each batch would be overdue and would query the witnesses.
    pub(super) fn wait_timeout(&self) -> Duration {
        (2 * self.usual_time).clamp(PROMPT, MAX_WAIT_TIMEOUT)
    }

    /// Returns whether to find out now which replicas cannot be promoted. That is repeated while the client `relies` on the answer.
    pub(super) fn start_check(&mut self, relies: bool, now: Instant) -> bool {
        let is_needed = relies || self.slow_batches >= SLOW_BATCHES_BEFORE_CHECK;
        let is_due = is_needed && self.next_check.is_none_or(|at| now >= at);
        if is_due {
            self.next_check = Some(now + CHECK_INTERVAL);
        }
        is_due
    }

    /// Returns true once.
    pub(super) fn start_warning(&mut self) -> bool {
        !std::mem::replace(&mut self.has_warned, true)
    }
}

#[cfg(test)]
impl ConfirmationPace {
    /// Also skips the batches between the first slow one and the last.
    pub(super) fn forget_timers(&mut self) {
        self.slow_batches = if self.slow_batches == 0 { 0 } else { MAX_SLOW_BATCHES - 1 };
        (self.usual_time, self.next_check, self.has_warned) = (Duration::ZERO, None, false);
    }
}
