//! Decides how many replicas a write waits for, and when one is given up.

use crate::backend::redis::replica_list::{MAX_LAG_S, ReplicaList};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// A prompt replica confirms within this time. It is also the timeout of one WAIT.
pub(crate) const PROMPT: Duration = Duration::from_millis(50);
/// How long a replica must be silent before it is given up.
pub(crate) const MAX_SILENCE: Duration = Duration::from_secs(2);
/// A replica that is not prompt this many times in a row is too far away to wait for.
const MAX_SLOW_BATCHES: u32 = 5;
/// How old the list of replicas may be at a write.
pub(crate) const LIST_LIFETIME: Duration = Duration::from_secs(1);
/// The same if a replica is not awaited, so that only the list shows its promotion.
const UNAWAITED_LIST_LIFETIME: Duration = Duration::from_millis(100);
/// The pause between two tries of a replica that is not awaited. It grows while WAIT fails.
const TRIAL_INTERVAL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct AwaitedReplicas {
    /// How many replicas must confirm each write.
    awaited: usize,
    /// How many of those have been prompt, or were in the first list. Read it with [`AwaitedReplicas::established`].
    established: usize,
    /// How many must keep reporting to the primary. That includes those that are too slow to wait for.
    expected: usize,
    /// `confirm_replicas` has set `awaited`.
    is_fixed: bool,
    list: ReplicaList,
    listed_at: Option<Instant>,
    /// The addresses of the expected replicas.
    addresses: BTreeSet<String>,
    /// Since when a confirmation is overdue.
    overdue_since: Option<Instant>,
    slow_batches: u32,
    /// WAIT has failed, and no trial has shown since that it works.
    cannot_wait: bool,
    next_trial: Option<Instant>,
    trial_interval: Duration,
}

impl AwaitedReplicas {
    pub(super) fn new(confirm_replicas: Option<u32>) -> AwaitedReplicas {
        AwaitedReplicas {
            awaited: confirm_replicas.unwrap_or_default() as usize,
            established: usize::MAX,
            expected: 0,
            is_fixed: confirm_replicas.is_some(),
            list: ReplicaList::default(),
            listed_at: None,
            addresses: BTreeSet::new(),
            overdue_since: None,
            slow_batches: 0,
            cannot_wait: false,
            next_trial: None,
            trial_interval: Duration::ZERO,
        }
    }

    /// Records the primary's replicas. `known` is how many it should have according to the sentinels.
    pub(super) fn record_list(&mut self, list: ReplicaList, known: usize, now: Instant) {
        if !self.is_fixed {
            if self.has_list() {
                self.established = self.established();
            } else {
                self.expected = list.online.len();
            }
            // A replica that has just returned is awaited before its trial, because a rolling restart promotes it next.
            let joined = list.ready().filter(|replica| self.list.ready().all(|it| it.address != replica.address));
            if !self.cannot_wait {
                self.awaited += joined.count().min(list.ready().count().saturating_sub(self.awaited));
            }
            self.expected = self.expected.max(list.reporting().count()).max(known);
            self.addresses.extend(list.online.iter().map(|replica| replica.address.clone()));
        }
        (self.list, self.listed_at) = (list, Some(now));
    }

    pub(super) fn awaited(&self) -> usize {
        self.awaited
    }

    pub(super) fn is_fixed(&self) -> bool {
        self.is_fixed
    }

    pub(super) fn overdue_since(&self) -> Option<Instant> {
        self.overdue_since
    }

    /// Records that a confirmation has been overdue `since` then, unless an earlier one still is.
    pub(super) fn mark_overdue(&mut self, since: Instant) {
        self.overdue_since.get_or_insert(since);
    }

    pub(super) fn has_list(&self) -> bool {
        self.listed_at.is_some()
    }

    /// How many of the awaited replicas are not newcomers, which may turn out to be too far away.
    pub(super) fn established(&self) -> usize {
        self.established.min(self.awaited)
    }

    /// Whether all replicas report, and only newcomers have not confirmed.
    pub(super) fn lacks_only_newcomers(&self, confirmed: usize) -> bool {
        (self.established()..self.awaited).contains(&confirmed) && !self.lacks_reports()
    }

    /// How many replicas were reporting in the latest list.
    pub(super) fn reporting(&self) -> usize {
        self.list.reporting().count()
    }

    /// `known` is how many replicas the sentinels know.
    pub(super) fn needs_list(&self, known: usize, now: Instant) -> bool {
        let lifetime = if self.expected.max(known) > self.awaited { UNAWAITED_LIST_LIFETIME } else { LIST_LIFETIME };
        !self.is_fixed && self.listed_at.is_none_or(|at| now >= at + lifetime)
    }

    fn lacks_reports(&self) -> bool {
        self.list.reporting().count() < self.expected
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.overdue_since.is_some() || self.lacks_reports()
    }

    /// Whether a write needs more than the primary's reply.
    pub(super) fn needs_batch(&self) -> bool {
        self.awaited > 0 || self.is_overdue()
    }

    /// How many replicas to send WAIT for, or `None` if it could only time out.
    pub(super) fn replicas_to_wait_for(&self) -> Option<usize> {
        (self.awaited > 0 && (self.is_fixed || self.list.online.len() >= self.expected)).then_some(self.awaited)
    }

    /// Whether a batch that this many replicas have confirmed is complete.
    pub(super) fn is_satisfied(&self, confirmed: usize) -> bool {
        confirmed >= self.awaited && (confirmed >= self.expected || !self.lacks_reports())
    }

    /// Records a complete batch. Returns whether that has given up a slow replica.
    pub(super) fn record_success(&mut self, was_prompt: bool) -> bool {
        self.overdue_since = None;
        if was_prompt {
            self.established = self.awaited;
        }
        self.slow_batches = if was_prompt || self.is_fixed || self.awaited == 0 { 0 } else { self.slow_batches + 1 };
        let gives_up = self.slow_batches >= MAX_SLOW_BATCHES;
        if gives_up {
            (self.awaited, self.slow_batches) = (self.awaited - 1, 0);
        }
        gives_up
    }

    /// For how long the primary may have been cut off, or `None` if the missing replicas have closed their connections. Whoever has heard
    /// from the primary within this time can vouch for it.
    pub(super) fn silence(&self, now: Instant) -> Option<Duration> {
        let lags = self.list.online.iter().filter(|replica| replica.lag_s > MAX_LAG_S);
        let by_lag = lags.map(|replica| Duration::from_secs(replica.lag_s - MAX_LAG_S)).min();
        by_lag.or_else(|| self.overdue_since.filter(|_| !self.lacks_reports()).map(|since| now - since))
    }

    /// Whether the missing replicas have had their time.
    pub(super) fn may_give_up(&self, now: Instant) -> bool {
        self.lacks_reports() || self.overdue_since.is_some_and(|since| now >= since + MAX_SILENCE)
    }

    /// Goes on without the replicas that have stopped reporting, or else without all but the `confirmed` ones. Returns whether fewer are
    /// awaited now.
    pub(super) fn give_up(&mut self, confirmed: usize) -> bool {
        let (before, reporting) = (self.awaited, self.list.reporting().count());
        self.awaited = before.min(if self.lacks_reports() { reporting } else { confirmed });
        (self.expected, self.overdue_since, self.slow_batches) = (reporting, None, 0);
        self.addresses = self.list.reporting().map(|replica| replica.address.clone()).collect();
        self.awaited < before
    }

    /// Relies on the replicas' reports alone, because WAIT does not work.
    pub(super) fn stop_waiting(&mut self, now: Instant) {
        (self.awaited, self.cannot_wait) = (0, true);
        self.end_trial(None, now);
    }

    /// Returns how many replicas to try a WAIT for in the background, if one reports that is not established.
    pub(super) fn start_trial(&mut self, now: Instant) -> Option<usize> {
        let is_due = self.next_trial.is_none_or(|at| now >= at) && self.reporting() > self.established();
        (is_due && !self.is_fixed).then(|| {
            self.next_trial = Some(now + TRIAL_INTERVAL.1);
            self.list.reporting().count()
        })
    }

    /// Records how many replicas have confirmed a trial promptly, or `None` if WAIT has failed. Returns whether more are awaited now.
    pub(super) fn end_trial(&mut self, confirmed: Option<usize>, now: Instant) -> bool {
        if confirmed.is_some() {
            self.cannot_wait = false;
            self.trial_interval = Duration::ZERO;
        }
        self.trial_interval = (2 * self.trial_interval).clamp(TRIAL_INTERVAL.0, TRIAL_INTERVAL.1);
        self.next_trial = Some(now + self.trial_interval);
        let (before, confirmed) = (self.awaited, confirmed.unwrap_or_default().min(self.expected));
        (self.awaited, self.established) = (before.max(confirmed), self.established().max(confirmed));
        self.awaited > before
    }

    /// Names the expected replicas that have not acknowledged `offset`.
    pub(super) fn describe_missing(&self, offset: u64) -> String {
        let is_missing = |address: &&String| self.list.reached(offset).all(|replica| replica.address != **address);
        let missing: Vec<_> = self.addresses.iter().filter(is_missing).map(String::as_str).collect();
        if missing.is_empty() { "a replica".to_owned() } else { format!("replica {}", missing.join(", ")) }
    }
}

#[cfg(test)]
impl AwaitedReplicas {
    pub(super) fn forget_timers(&mut self, start: Instant) {
        self.listed_at = self.listed_at.and(Some(start));
        (self.next_trial, self.trial_interval) = (None, Duration::ZERO);
    }
}
