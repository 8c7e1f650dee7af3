//! Runs the steps of one batch of writes after the other, and the trials of the replicas that are not awaited.

use super::listing::Replication;
use super::machine::{BatchFailure, BatchStep, ReplicaEvent, ReplicaNotice, ReplicaState};
use super::queue::{BatchResult, Waiter};
use super::wait::{PRIMARY_CHANGED, WaitError, Written, WrittenConnection};
use crate::backend::redis::info::server_time;
use crate::backend::timeout::within;
use crate::error::backend::BackendError;
use crate::net::risks::{Check, Risk};
use crate::runtime::{events, sync::Locked};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

const CANNOT_WAIT: Risk = Risk::new(
    Check::Replication,
    "cannot wait for the replicas: a failover may lose locks and updates; allow WAIT, and leave room in maxclients for its connection",
    "allow WAIT, and two connections for each client",
    "each grant and each update takes a round trip to the replicas",
)
.fenced();

impl Replication {
    /// Adds a call to the next batch.
    pub(super) fn join_batch(self: &Arc<Self>) -> BatchResult {
        let (waiter, result) = oneshot::channel();
        let must_start = {
            let mut queue = self.queue.locked();
            queue.push(waiter);
            queue.start()
        };
        if must_start {
            self.route.process.spawn(self.clone().run_batches());
        }
        result
    }

    /// Opens the connection for WAIT, unless a batch is doing that. Batches wait for it.
    pub(super) fn connect_early(self: &Arc<Self>) {
        if self.queue.locked().start() {
            let this = self.clone();
            self.route.process.spawn(async move {
                this.connect().await.into_iter().for_each(|connection| connection.return_to_pool());
                this.run_batches().await;
            });
        }
    }

    /// Runs until no call waits. A batch continues without its callers, so that the next call finds its outcome.
    async fn run_batches(self: Arc<Self>) {
        loop {
            let Some(waiters) = self.queue.locked().next_batch() else { return };
            let mut written = None;
            let result = self.confirm_batch(&waiters, &mut written).await;
            written.into_iter().for_each(WrittenConnection::return_to_pool);
            waiters.into_iter().for_each(|waiter| drop(waiter.send(result.clone())));
        }
    }

    async fn confirm_batch(self: &Arc<Self>, waiters: &[Waiter], written: &mut Written) -> Result<(), BackendError> {
        let mut wait_error = BackendError::default();
        let mut step = self.report(ReplicaEvent::BatchStarted, &wait_error);
        loop {
            let reply;
            let event = match step {
                Some(BatchStep::Wait(order)) => {
                    let result = self.wait(written, &order).await;
                    ReplicaEvent::Waited(result.map_err(|WaitError { failure, error }| {
                        wait_error = error;
                        failure
                    }))
                }
                // A fixed number of replicas is never given up, so nothing else would end the batch.
                Some(BatchStep::List) if self.is_fixed() && waiters.iter().all(Waiter::is_closed) => {
                    ReplicaEvent::BatchAborted
                }
                Some(BatchStep::List) => {
                    let abort = |_: &BackendError| drop(self.handle(ReplicaEvent::BatchAborted, Instant::now()));
                    reply = self.list().await.inspect_err(abort)?;
                    ReplicaEvent::Examined(self.listing(&reply))
                }
                Some(BatchStep::Vouch { silence }) => ReplicaEvent::Vouched(self.is_vouched_for(silence).await),
                Some(BatchStep::Pause { until }) => {
                    self.changed.notify_waiters();
                    if let Some(until) = until {
                        sleep_until(until).await;
                    }
                    ReplicaEvent::Paused
                }
                Some(BatchStep::End(result)) => return result.map_err(|failure| explain(failure, wait_error)),
                None => return Err(BackendError::not_sent("no call waits for the replicas")),
            };
            step = self.report(event, &wait_error);
        }
    }

    /// Passes an event to the state, logs what that has changed, and returns the batch's next step.
    fn report(self: &Arc<Self>, event: ReplicaEvent<'_>, wait_error: &BackendError) -> Option<BatchStep> {
        let actions = self.handle(event, Instant::now());
        for notice in actions.notices {
            let server = self.server();
            match notice {
                ReplicaNotice::TooSlow => {
                    events::warn!(server = %server, "a replica is too slow to wait for: a failover to it may lose locks and updates");
                }
                ReplicaNotice::Unpromotable { given_up } => {
                    events::info!(server = %server, given_up, "confirmations are slow: continuing without the replicas that cannot be promoted");
                }
                ReplicaNotice::StaysSlow => {
                    events::warn!(
                        server = %server,
                        "the primary is busy or a replica is far away, which slows each grant and update: to skip a distant replica, \
                         set its replica-priority to 0 and allow SENTINEL REPLICAS, or set its cluster-replica-no-failover"
                    );
                }
                ReplicaNotice::GivenUp { missing } => {
                    events::warn!(server = %server, missing, "a replica is not responding: continuing without it");
                }
                ReplicaNotice::CannotWait => self.route.risks.warn(&server, CANNOT_WAIT, &wait_error.cause),
                ReplicaNotice::AwaitsAnother => events::info!(server = %server, "waiting for another replica"),
            }
        }
        actions.step
    }

    pub(super) fn is_fixed(&self) -> bool {
        self.settings.confirm_replicas.is_some()
    }

    /// Whether most sentinels, or most primaries of the cluster, have been in touch with the primary within the `silence`.
    async fn is_vouched_for(&self, silence: Option<Duration>) -> bool {
        if self.has_sentinels() {
            return self.route.sentinels.vouch_for(&self.route.current_location(), silence).await;
        }
        if !self.ask(ReplicaState::is_cluster) {
            return true;
        }
        let view = self.cluster_view();
        match within(self.timeouts.request(), async { tokio::try_join!(view, server_time(&self.connection)) }).await {
            Ok((view, now)) => view.has_majority(now.saturating_sub(silence.unwrap_or(now))),
            Err(error) => error.permanent,
        }
    }

    /// Tries up to `most` replicas, including those that are new or not awaited. No call waits for the outcome.
    pub(super) async fn run_trial(self: Arc<Self>, most: usize) {
        let prompt = self.count_prompt_replicas(most).await.ok();
        if prompt.is_some() {
            self.route.risks.remove(&self.server(), CANNOT_WAIT);
        }
        self.report(ReplicaEvent::TrialEnded(prompt), &BackendError::default());
    }

    async fn count_prompt_replicas(&self, most: usize) -> Result<usize, WaitError> {
        let mut count = self.ask(ReplicaState::established);
        while count < most {
            let mut written = None;
            let order = self.ask(|state| state.trial_order(count + 1));
            let confirmation = self.wait(&mut written, &order).await?;
            written.into_iter().for_each(WrittenConnection::return_to_pool);
            if !confirmation.is_prompt || confirmation.replicas <= count {
                break;
            }
            count += 1;
        }
        Ok(count)
    }
}

fn explain(failure: BatchFailure, wait_error: BackendError) -> BackendError {
    match failure {
        BatchFailure::WaitFailed => wait_error,
        BatchFailure::PrimaryChanged => BackendError::not_sent(PRIMARY_CHANGED),
        BatchFailure::Demoted => BackendError::not_sent("the primary has become a replica"),
        BatchFailure::NotResponding { missing } => BackendError::not_sent(format!(
            "{missing} is not responding, and the primary may be cut off or in a failover"
        )),
    }
}
