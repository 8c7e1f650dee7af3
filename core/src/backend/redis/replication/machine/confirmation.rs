//! The steps of a batch, from its first WAIT until it is confirmed or fails.

use super::batch::Batch;
use super::events::{BatchFailure, BatchStep, Confirmation, Listing, ReplicaEvent, ReplicaNotice, WaitFailure};
use super::limits::{MAX_SILENCE, PROMPT};
use super::state::ReplicaState;
use crate::backend::redis::info::Info;
use std::time::Duration;
use tokio::time::Instant;

/// Calls fail once a confirmation has been overdue for this long. The nodes of a cluster need seconds to hear from each other.
pub(super) const MAX_OVERDUE: Duration = Duration::from_secs(6);
/// How long each later batch still tries.
const MIN_BATCH_TIME: Duration = Duration::from_millis(500);
/// The pause between the steps of a batch grows with the time for which it has been overdue.
const STEP_INTERVAL: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(200));
/// WAIT counts as unsupported after this many failures in one batch.
const MAX_FAILURES: u32 = 2;
/// A primary whose own round trip is longer than this is busy or far away.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(10);
/// A busy primary needs this many of its own round trips to take a write, read its acknowledgement, and report that.
const ROUND_TRIPS_TO_CONFIRM: u32 = 3;

/// One transition of the running batch.
struct BatchTurn<'a> {
    state: &'a mut ReplicaState,
    batch: Batch,
    now: Instant,
    notices: &'a mut Vec<ReplicaNotice>,
}

impl ReplicaState {
    pub(super) fn advance_batch(
        &mut self,
        event: ReplicaEvent<'_>,
        now: Instant,
        notices: &mut Vec<ReplicaNotice>,
    ) -> BatchStep {
        let batch = self.batch.take().unwrap_or_else(|| Batch::new(now));
        let mut turn = BatchTurn { state: self, batch, now, notices };
        let step = match event {
            ReplicaEvent::Waited(result) => turn.on_wait(result),
            ReplicaEvent::Examined(listing) => turn.on_list(listing),
            ReplicaEvent::Vouched(is_vouched_for) => turn.on_vouch(is_vouched_for),
            _ => turn.start_round(),
        };
        if !matches!(step, BatchStep::End(_)) {
            self.batch = Some(turn.batch);
        }
        step
    }
}

impl BatchTurn<'_> {
    fn start_round(&mut self) -> BatchStep {
        self.batch.round_started = self.now;
        if self.batch.is_demoted {
            return self.examine();
        }
        if self.state.replicas.awaits_snapshot() && self.batch.offset.is_none() {
            return self.list();
        }
        match self.state.replicas.batch_order() {
            Some(order) => BatchStep::Wait(order),
            None => self.count(0).unwrap_or_else(|| self.examine()),
        }
    }

    fn on_wait(&mut self, result: Result<Confirmation, WaitFailure>) -> BatchStep {
        let failure = match result {
            Ok(confirmation) => {
                self.batch.is_slow |= !confirmation.is_prompt;
                self.batch.round_trip = self.batch.round_trip.max(confirmation.round_trip);
                return self.count(confirmation.replicas).unwrap_or_else(|| self.examine());
            }
            Err(failure) => failure,
        };
        let weight = if failure == WaitFailure::Refused { MAX_FAILURES } else { 1 };
        self.batch.failures = MAX_FAILURES.min(self.batch.failures + weight);
        self.batch.last_failure = Some(failure);
        if self.state.replicas.is_fixed() && self.batch.failures == MAX_FAILURES {
            self.state.replicas.mark_overdue(self.batch.started);
            return BatchStep::End(Err(BatchFailure::WaitFailed));
        }
        self.examine()
    }

    /// Records that this many replicas have the batch, and ends it if that is enough.
    fn count(&mut self, confirmed: usize) -> Option<BatchStep> {
        self.batch.confirmed = self.batch.confirmed.max(confirmed);
        if !self.state.replicas.is_satisfied(self.batch.confirmed) {
            return None;
        }
        let (took, has_witnesses) = (self.now - self.batch.started, self.state.has_witnesses());
        let round_trip = self.batch.round_trip;
        let is_primary_slow = round_trip > SLOW_ROUND_TRIP && took <= PROMPT + ROUND_TRIPS_TO_CONFIRM * round_trip;
        if !self.batch.is_slow || (is_primary_slow && !has_witnesses) {
            self.state.replicas.record_prompt_batch();
        } else {
            self.notices.extend(self.state.replicas.record_slow_batch(took, has_witnesses));
        }
        Some(BatchStep::End(Ok(())))
    }

    /// Asks why WAIT has not confirmed the batch.
    fn examine(&mut self) -> BatchStep {
        self.state.replicas.mark_overdue(self.batch.started);
        self.list()
    }

    fn list(&mut self) -> BatchStep {
        self.batch.former_id.clone_from(&self.state.lineage.former_id);
        BatchStep::List
    }

    fn on_list(&mut self, listing: Listing<'_>) -> BatchStep {
        let info = listing.info;
        self.state.record(listing);
        self.batch.listed_at = listing.asked;
        self.batch.round_trip = self.batch.round_trip.max(self.now - listing.asked);
        if info.role == "slave" {
            self.batch.is_demoted = true;
            self.state.replicas.mark_overdue(self.batch.started);
            return self.check_successor(info);
        }
        if self.batch.is_demoted || (!info.role.is_empty() && info.former_replication_id != self.batch.former_id) {
            return BatchStep::End(Err(BatchFailure::PrimaryChanged));
        }
        let offset = *self.batch.offset.get_or_insert(info.replicas.offset);
        let failure = self.batch.last_failure.filter(|_| self.batch.failures == MAX_FAILURES);
        if failure.is_some() && self.state.replicas.awaited() > 0 {
            self.state.replicas.stop_waiting(self.now);
            self.notices.push(ReplicaNotice::CannotWait);
        }
        // The replicas also report their offsets by themselves, once a second.
        if let Some(end) = self.count(info.replicas.count_reached(offset, self.state.replicas.ignored())) {
            return end;
        }
        match failure {
            _ if self.state.replicas.is_fixed() => self.pause(),
            // The list was read for a snapshot, before any WAIT.
            None if self.state.replicas.overdue_since().is_none() => self.start_round(),
            Some(WaitFailure::OtherServer) => BatchStep::End(Err(BatchFailure::WaitFailed)),
            _ => BatchStep::Vouch { silence: self.state.replicas.silence(self.now) },
        }
    }

    /// A former primary can continue its successor's stream without a new copy only if the successor has all its writes.
    fn check_successor(&mut self, info: &Info) -> BatchStep {
        if info.follows_primary && info.former_replication_id.as_ref() == Some(&self.state.lineage.id) {
            BatchStep::End(Ok(()))
        } else if info.follows_primary || self.now >= self.batch.started + MAX_SILENCE {
            BatchStep::End(Err(BatchFailure::Demoted))
        } else {
            self.pause()
        }
    }

    /// Gives up the replicas that have had their time.
    fn on_vouch(&mut self, is_vouched_for: bool) -> BatchStep {
        let missing = self.state.replicas.describe_missing(self.batch.offset.unwrap_or(u64::MAX));
        self.batch.is_vouched_for = is_vouched_for;
        if is_vouched_for && self.state.replicas.may_give_up(self.batch.listed_at) {
            self.batch.is_slow = false;
            if self.state.replicas.give_up(self.batch.confirmed, self.now) {
                self.notices.push(ReplicaNotice::GivenUp { missing });
            }
        } else if !is_vouched_for
            && self.overdue_for() >= MAX_OVERDUE
            && self.now >= self.batch.started + MIN_BATCH_TIME
        {
            return BatchStep::End(Err(BatchFailure::NotResponding { missing }));
        }
        self.pause()
    }

    fn overdue_for(&self) -> Duration {
        self.now - self.state.replicas.overdue_since().unwrap_or(self.batch.started)
    }

    fn pause(&self) -> BatchStep {
        let interval = (self.overdue_for() / 10).clamp(STEP_INTERVAL.0, STEP_INTERVAL.1);
        BatchStep::Pause { until: self.state.replicas.is_overdue().then_some(self.batch.round_started + interval) }
    }
}
