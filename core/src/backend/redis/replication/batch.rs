//! Confirms one batch of writes after the other, and tries the replicas that are not awaited.

use super::policy::MAX_SILENCE;
use super::state::{Replication, Waiter};
use super::wait::{PRIMARY_CHANGED, Written};
use crate::backend::redis::cluster_view::ClusterView;
use crate::backend::redis::info::{Info, server_time};
use crate::backend::timeout::within;
use crate::error::backend::BackendError;
use crate::net::risks::{Check, Risk};
use crate::runtime::{events, sync::Locked};
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Calls fail once a confirmation has been overdue for this long. The nodes of a cluster need seconds to hear from each other.
const MAX_OVERDUE: Duration = Duration::from_secs(6);
/// How long each later batch still tries.
const MIN_BATCH_TIME: Duration = Duration::from_millis(500);
/// The pause between the steps of a batch grows with the time for which it has been overdue.
const STEP_INTERVAL: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(200));
/// WAIT counts as unsupported after this many failures in one batch.
const MAX_FAILURES: u32 = 2;

const CANNOT_WAIT: Risk = Risk::new(
    Check::Replication,
    "cannot wait for the replicas: a failover may lose locks and updates; allow WAIT, and leave room in maxclients for its connection",
    "allow WAIT, and two connections for each client",
    "each grant and each update takes a round trip to the replicas",
)
.fenced();

type Step = ControlFlow<Result<(), BackendError>>;

struct Batch {
    waiters: Vec<Waiter>,
    started: Instant,
    written: Written,
    /// The primary's offset after the batch's writes, once it has been read.
    offset: Option<u64>,
    failures: u32,
    last_failure: Option<BackendError>,
    /// A replica that is waited for has needed more than one WAIT.
    is_slow: bool,
    /// The primary has become a replica, so its own replicas prove nothing any more.
    is_demoted: bool,
}

impl Replication {
    /// Runs until no call waits. A batch continues without its callers, so that the next call finds its outcome.
    pub(super) async fn run_batches(self: Arc<Self>) {
        loop {
            let waiters = {
                let mut state = self.state.locked();
                (state.is_running, state.confirmed) = (!state.waiters.is_empty(), 0);
                std::mem::take(&mut state.waiters)
            };
            if waiters.is_empty() {
                return;
            }
            let (written, offset, failures, last_failure, is_slow, is_demoted) = Default::default();
            let mut batch = Batch {
                waiters,
                started: Instant::now(),
                written,
                offset,
                failures,
                last_failure,
                is_slow,
                is_demoted,
            };
            let result = self.confirm_batch(&mut batch).await;
            batch.written.into_iter().for_each(|connection| connection.return_to_pool());
            self.state.locked().is_vouched_for = false;
            batch.waiters.into_iter().for_each(|waiter| drop(waiter.send(result.clone())));
        }
    }

    async fn confirm_batch(&self, batch: &mut Batch) -> Result<(), BackendError> {
        loop {
            let began = Instant::now();
            if let Break(result) = self.send_wait(batch).await {
                return result;
            }
            let since = *self.state.locked().policy.overdue_since.get_or_insert(batch.started);
            if let Break(result) = self.examine_overdue(batch, since).await {
                return result;
            }
            self.changed.notify_waiters();
            if self.state.locked().policy.is_overdue() {
                sleep_until(began + (since.elapsed() / 10).clamp(STEP_INTERVAL.0, STEP_INTERVAL.1)).await;
            }
        }
    }

    async fn send_wait(&self, batch: &mut Batch) -> Step {
        if batch.is_demoted {
            return Continue(());
        }
        let count = self.state.locked().policy.replicas_to_wait_for();
        let Some(count) = count else { return self.count(batch, 0) };
        match self.wait(&mut batch.written, count).await {
            Ok(confirmation) => {
                batch.is_slow |= !confirmation.is_prompt;
                self.count(batch, confirmation.replicas)
            }
            Err(error) if self.state.locked().policy.is_fixed && (error.permanent || batch.failures > 0) => {
                self.state.locked().policy.overdue_since.get_or_insert(batch.started);
                Break(Err(error))
            }
            Err(error) => {
                batch.failures += if error.permanent { MAX_FAILURES } else { 1 };
                batch.last_failure = Some(error);
                Continue(())
            }
        }
    }

    /// Records that this many replicas have the batch, and ends it if that is enough.
    fn count(&self, batch: &Batch, confirmed: usize) -> Step {
        let mut state = self.state.locked();
        state.confirmed = state.confirmed.max(confirmed);
        if !state.policy.is_satisfied(state.confirmed) {
            return Continue(());
        }
        if state.policy.record_success(!batch.is_slow) {
            events::warn!(server = %self.server(), "a replica is too slow to wait for: a failover to it may lose locks and updates");
        }
        Break(Ok(()))
    }

    /// Finds out why WAIT has not confirmed the batch, and gives up the replicas that have had their time.
    async fn examine_overdue(&self, batch: &mut Batch, since: Instant) -> Step {
        if self.state.locked().policy.is_fixed && batch.waiters.iter().all(Waiter::is_closed) {
            return Break(Ok(()));
        }
        let former_id = self.state.locked().former_id.clone();
        let info = match self.list().await {
            Ok(info) => info,
            Err(error) => return Break(Err(error)),
        };
        if info.role == "slave" {
            batch.is_demoted = true;
            return self.check_successor(&info, batch);
        }
        if batch.is_demoted || (!info.role.is_empty() && info.former_replication_id != former_id) {
            return Break(Err(BackendError::not_sent(PRIMARY_CHANGED)));
        }
        let offset = *batch.offset.get_or_insert(info.replicas.offset);
        let failure = batch.last_failure.clone().filter(|_| batch.failures >= MAX_FAILURES);
        if let Some(error) = &failure
            && self.state.locked().policy.awaited > 0
        {
            self.state.locked().policy.stop_waiting(Instant::now());
            self.route.risks.warn(&self.server(), CANNOT_WAIT, &error.cause);
        }
        // The replicas also report their offsets by themselves, once a second.
        self.count(batch, info.replicas.reached(offset).count())?;
        if self.state.locked().policy.is_fixed {
            return Continue(());
        }
        if let Some(error) = failure.filter(|error| error.cause == PRIMARY_CHANGED) {
            return Break(Err(error));
        }
        let is_vouched_for = self.is_vouched_for().await;
        let mut state = self.state.locked();
        let (missing, confirmed) = (state.policy.describe_missing(offset), state.confirmed);
        state.is_vouched_for = is_vouched_for;
        if is_vouched_for && state.policy.may_give_up(Instant::now()) {
            batch.is_slow = false;
            if state.policy.give_up(confirmed) {
                events::warn!(server = %self.server(), missing, "a replica is not responding: continuing without it");
            }
        } else if since.elapsed() >= MAX_OVERDUE && batch.started.elapsed() >= MIN_BATCH_TIME {
            let cause = format!("{missing} is not responding, and the primary may be cut off or in a failover");
            return Break(Err(BackendError::not_sent(cause)));
        }
        Continue(())
    }

    /// A former primary can continue its successor's stream without a new copy only if the successor has all its writes.
    fn check_successor(&self, info: &Info, batch: &Batch) -> Step {
        if info.follows_primary && info.former_replication_id.as_ref() == Some(&self.state.locked().replication_id) {
            Break(Ok(()))
        } else if info.follows_primary || batch.started.elapsed() >= MAX_SILENCE {
            Break(Err(BackendError::not_sent("the primary has become a replica")))
        } else {
            Continue(())
        }
    }

    /// Whether most sentinels, or most primaries of the cluster, have been in touch with the primary since a replica went missing.
    async fn is_vouched_for(&self) -> bool {
        let (silence, is_cluster) = {
            let state = self.state.locked();
            (state.policy.silence(Instant::now()), state.is_cluster)
        };
        if self.has_sentinels() {
            return self.route.sentinels.vouch_for(&self.route.current_location(), silence).await;
        }
        if !is_cluster {
            return true;
        }
        let server = self.server();
        let view = ClusterView::read(&self.connection, &self.route.risks, &server);
        match within(self.timeouts.request(), async { tokio::try_join!(view, server_time(&self.connection)) }).await {
            Ok((view, now)) => view.has_majority(now.saturating_sub(silence.unwrap_or(now))),
            Err(error) => error.permanent,
        }
    }

    /// Tries the replicas that are new or not awaited, if that is due. No call waits for the outcome.
    pub(super) fn try_other_replicas(self: &Arc<Self>) {
        let Some(count) = self.state.locked().policy.start_trial(Instant::now()) else { return };
        let this = self.clone();
        self.route.process.spawn(async move {
            let prompt = this.count_prompt_replicas(count).await;
            if prompt.is_ok() {
                this.route.risks.remove(&this.server(), CANNOT_WAIT);
            }
            if this.state.locked().policy.end_trial(prompt.ok(), Instant::now()) {
                events::info!(server = %this.server(), "waiting for another replica");
            }
        });
    }

    /// Counts how many of up to `most` replicas confirm promptly.
    async fn count_prompt_replicas(&self, most: usize) -> Result<usize, BackendError> {
        let mut count = self.state.locked().policy.established();
        while count < most {
            let mut written = None;
            let confirmation = self.wait(&mut written, count + 1).await?;
            written.into_iter().for_each(|connection| connection.return_to_pool());
            if !confirmation.is_prompt || confirmation.replicas <= count {
                break;
            }
            count += 1;
        }
        Ok(count)
    }
}
