//! Decides how many replicas a write waits for, and when one is given up.

use super::events::{ReplicaNotice, WaitOrder};
use super::given_up::GivenUpReplicas;
use super::limits::{MAX_SILENCE, PROMPT};
use super::pace::ConfirmationPace;
use crate::backend::redis::replica_list::{MAX_LAG_S, Replica, ReplicaList};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// How old the list of replicas may be at a write.
pub(crate) const LIST_LIFETIME: Duration = Duration::from_secs(1);
/// The same if a replica is not awaited, so that only the list shows its promotion.
const UNAWAITED_LIST_LIFETIME: Duration = Duration::from_millis(100);
/// For this long after a replica was given up under Sentinel, each write reads the list until it is back. After a restart, its snapshot
/// can begin at any moment, and it can be promoted before it has the later writes.
const RETURN_WATCH: Duration = Duration::from_secs(300);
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
    given_up: GivenUpReplicas,
    last_given_up: Option<Instant>,
    pace: ConfirmationPace,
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
            given_up: GivenUpReplicas::default(),
            last_given_up: None,
            pace: ConfirmationPace::default(),
            cannot_wait: false,
            next_trial: None,
            trial_interval: Duration::ZERO,
        }
    }

    /// Records the primary's replicas. `known` is how many it should have according to the sentinels.
    pub(super) fn record_list(&mut self, list: ReplicaList, known: usize, now: Instant) {
        let had_list = self.listed_at.replace(now).is_some();
        let old = std::mem::replace(&mut self.list, list);
        self.addresses.extend(self.list.online.iter().map(|replica| replica.address.clone()));
        if self.is_fixed {
            return;
        }
        if had_list {
            self.established = self.established();
        } else {
            (self.expected, self.established) = (self.list.online.len(), self.list.ready().count());
        }
        // A replica that has just returned is awaited before its trial, because a rolling restart promotes it next.
        let arrivals = self.given_up.count_arrivals(&old, &self.list, now);
        if !self.cannot_wait {
            self.awaited += arrivals.min(self.candidates().count().saturating_sub(self.awaited));
        }
        self.expected = self.expected.max(self.reporting()).max(known);
    }

    /// The replicas whose confirmation counts.
    fn candidates(&self) -> impl Iterator<Item = &Replica> {
        self.list.reporting().filter(|replica| !self.given_up.has(replica))
    }

    /// The addresses of the listed replicas whose confirmation does not count.
    pub(super) fn ignored(&self) -> &BTreeSet<String> {
        self.given_up.addresses()
    }

    pub(super) fn list(&self) -> &ReplicaList {
        &self.list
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
        let is_watching = || self.last_given_up.is_some_and(|at| now < at + RETURN_WATCH);
        let lifetime = match self.expected.max(known) > self.awaited && !self.is_fixed {
            true if known > self.list.ready().count() && is_watching() => Duration::ZERO,
            true => UNAWAITED_LIST_LIFETIME,
            false => LIST_LIFETIME,
        };
        self.listed_at.is_none_or(|at| now >= at + lifetime)
    }

    fn lacks_reports(&self) -> bool {
        self.list.reporting().count() < self.expected
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.overdue_since.is_some() || self.lacks_reports()
    }

    /// Whether a write needs more than the primary's reply.
    pub(super) fn needs_batch(&self) -> bool {
        self.awaited > 0 || self.is_overdue() || self.awaits_snapshot()
    }

    /// Whether only a list that is read after a write can show that a new replica's snapshot will have it.
    pub(super) fn awaits_snapshot(&self) -> bool {
        self.list.awaits_snapshot && !self.is_fixed
    }

    /// The WAIT for a batch, or `None` if it could only time out.
    pub(super) fn batch_order(&self) -> Option<WaitOrder> {
        let timeout = if self.is_overdue() { PROMPT } else { self.pace.wait_timeout() };
        let can_succeed = self.is_fixed || self.list.online.len() >= self.expected;
        (self.awaited > 0 && can_succeed).then(|| WaitOrder { timeout, ..self.prompt_order(self.awaited) })
    }

    /// A WAIT that this many replicas must answer promptly.
    pub(super) fn prompt_order(&self, replicas: usize) -> WaitOrder {
        let counted = self.list.online.iter().filter(|replica| !self.given_up.has(replica)).count();
        // Some servers list their replicas as if they were tools, so that `confirm_replicas` has only WAIT to go by.
        let has_other_followers = self.list.connected > counted && !self.addresses.is_empty();
        WaitOrder { replicas, timeout: PROMPT, ignored: has_other_followers.then(|| self.ignored().clone()) }
    }

    /// Whether a batch that this many replicas have confirmed is complete.
    pub(super) fn is_satisfied(&self, confirmed: usize) -> bool {
        confirmed >= self.awaited && (confirmed >= self.expected || !self.lacks_reports())
    }

    /// Records a batch that the replicas have confirmed promptly.
    pub(super) fn record_prompt_batch(&mut self) {
        (self.overdue_since, self.established) = (None, self.awaited);
        self.pace.reset();
    }

    /// Records any other confirmed batch. With witnesses, a failover may promote a slow replica, so it stays unless that is ruled out.
    pub(super) fn record_slow_batch(&mut self, took: Duration, has_witnesses: bool) -> Option<ReplicaNotice> {
        self.overdue_since = None;
        if self.is_fixed || self.awaited == 0 || !self.pace.record_slow(took) {
            return None;
        }
        if has_witnesses {
            return self
                .give_up_unpromotable()
                .or_else(|| self.pace.start_warning().then_some(ReplicaNotice::StaysSlow));
        }
        self.awaited -= 1;
        self.pace.reset();
        Some(ReplicaNotice::TooSlow)
    }

    fn give_up_unpromotable(&mut self) -> Option<ReplicaNotice> {
        let before = self.ignored().clone();
        for replica in &self.list.online {
            if self.given_up.is_unpromotable(replica) {
                self.given_up.add(&replica.address, &self.list);
            }
        }
        let given_up: Vec<_> = self.ignored().difference(&before).cloned().collect();
        if given_up.is_empty() {
            return None;
        }
        self.awaited = self.awaited.min(self.candidates().count());
        self.pace.reset();
        Some(ReplicaNotice::Unpromotable { given_up: given_up.join(", ") })
    }

    /// Returns whether to find out now which replicas cannot be promoted.
    pub(super) fn start_promotion_check(&mut self, now: Instant) -> bool {
        self.pace.start_check(self.given_up.relies_on_promotion_check(), now)
    }

    pub(super) fn set_unpromotable(&mut self, addresses: &BTreeSet<String>) {
        self.given_up.set_unpromotable(addresses);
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
    pub(super) fn give_up(&mut self, confirmed: usize, now: Instant) -> bool {
        let mut kept: Vec<_> = self.candidates().cloned().collect();
        if !self.lacks_reports() {
            kept.sort_by_key(|replica| Reverse(replica.offset));
            kept.truncate(confirmed);
        }
        for replica in self.list.online.iter().filter(|replica| !kept.contains(replica)) {
            self.given_up.add(&replica.address, &self.list);
        }
        let before = self.awaited;
        self.awaited = before.min(kept.len());
        (self.expected, self.overdue_since, self.last_given_up) = (self.reporting(), None, Some(now));
        self.pace.reset();
        self.addresses = self.list.reporting().map(|replica| replica.address.clone()).collect();
        self.awaited < before
    }

    /// Relies on the replicas' reports alone, because WAIT does not work.
    pub(super) fn stop_waiting(&mut self, now: Instant) {
        (self.awaited, self.cannot_wait) = (0, true);
        self.end_trial(None, false, now);
    }

    /// Returns how many replicas to try a WAIT for in the background, if one reports that is not established.
    pub(super) fn start_trial(&mut self, now: Instant) -> Option<usize> {
        let is_due = self.next_trial.is_none_or(|at| now >= at) && self.candidates().count() > self.established();
        (is_due && !self.is_fixed).then(|| {
            self.next_trial = Some(now + TRIAL_INTERVAL.1);
            self.candidates().count()
        })
    }

    /// Records how many replicas have confirmed a trial promptly, or `None` if WAIT has failed. Returns whether more are awaited now.
    pub(super) fn end_trial(&mut self, confirmed: Option<usize>, has_witnesses: bool, now: Instant) -> bool {
        let (before, candidates) = (self.awaited, self.candidates().count());
        if confirmed.is_some() {
            // WAIT works again, also for the slow replicas that a failover may promote.
            if self.cannot_wait && has_witnesses {
                (self.established, self.awaited) = (self.established(), before.max(candidates));
            }
            self.cannot_wait = false;
            self.trial_interval = Duration::ZERO;
        }
        self.trial_interval = (2 * self.trial_interval).clamp(TRIAL_INTERVAL.0, TRIAL_INTERVAL.1);
        self.next_trial = Some(now + self.trial_interval);
        let confirmed = confirmed.unwrap_or_default().min(candidates);
        (self.awaited, self.established) = (self.awaited.max(confirmed), self.established().max(confirmed));
        self.awaited > before
    }

    /// Names the expected replicas that have not acknowledged `offset`.
    pub(super) fn describe_missing(&self, offset: u64) -> String {
        let has_confirmed = |address: &String| self.list.reached(offset).any(|replica| replica.address == *address);
        let is_missing = |address: &&String| !has_confirmed(address) && !self.ignored().contains(*address);
        let missing: Vec<_> = self.addresses.iter().filter(is_missing).map(String::as_str).collect();
        if missing.is_empty() { "a replica".to_owned() } else { format!("replica {}", missing.join(", ")) }
    }
}

#[cfg(test)]
impl AwaitedReplicas {
    pub(super) fn forget_timers(&mut self, start: Instant) {
        self.listed_at = self.listed_at.and(Some(start));
        (self.next_trial, self.trial_interval, self.last_given_up) = (None, Duration::ZERO, None);
        self.pace.forget_timers();
        self.given_up.forget_timers();
    }
}
