//! Holds a call back until the replicas have its write, or until it has to go on without them.

use super::batch::BatchResult;
use super::listing::Replication;
use super::machine::{MAX_SILENCE, ReplicaEvent, ReplicaState};
use crate::backend::request::Urgency;
use crate::error::backend::BackendError;
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// With a fixed `confirm_replicas`, the fraction of a request's timeout that the replicas may use.
const FIXED_FRACTION: f64 = 0.8;

impl Replication {
    /// Call this before a write is sent. If the list of replicas is old, it is read in the same round trip.
    pub(crate) fn refresh(self: &Arc<Self>, now: Instant) {
        let known = self.known_replicas();
        if self.has_sentinels() {
            self.handle(ReplicaEvent::WaitExpected { known }, now);
        }
        self.handle(ReplicaEvent::Writing { known }, now);
    }

    /// Prepares for a write that will need WAIT. Otherwise a granted lock would be unused during the login of that connection.
    pub(crate) fn expect_wait(self: &Arc<Self>) {
        self.handle(ReplicaEvent::WaitExpected { known: self.known_replicas() }, Instant::now());
    }

    /// Whether an update must wait for [`Replication::admit`].
    pub(crate) fn may_refuse(&self) -> bool {
        self.ask(ReplicaState::may_refuse)
    }

    /// Waits while a confirmation is overdue, so that no update on `key` is applied and then reported as failed.
    pub(crate) async fn admit(self: &Arc<Self>, key: &str) -> Result<(), BackendError> {
        self.until_listed().await;
        if !self.may_refuse() {
            return Ok(());
        }
        let result = self.wait_for_batch(key, Urgency::default()).await;
        result.map_err(|error| BackendError { permanent: error.permanent, ..BackendError::not_sent(error.cause) })
    }

    /// Whether a write that has been answered needs [`Replication::confirm`].
    pub(crate) fn is_needed(&self) -> bool {
        self.ask(|state| state.is_listing() || state.needs_batch())
    }

    /// Waits until the replicas have all writes that the primary has answered, the last of them on `key`. An error begins with `done`.
    pub(crate) async fn confirm(self: &Arc<Self>, key: &str, urgency: Urgency, done: &str) -> Result<(), BackendError> {
        self.until_listed().await;
        if !self.ask(ReplicaState::needs_batch) {
            return Ok(());
        }
        // The error has no code, so that nobody takes it for a rejection of the write, and sends that again.
        self.wait_for_batch(key, urgency).await.map_err(|BackendError { cause, permanent, code, .. }| {
            let cause = if code.is_empty() { cause } else { format!("replication was not confirmed: {cause}") };
            BackendError { permanent, ..BackendError::outcome_unknown(format!("{done}, but {cause}")) }
        })
    }

    async fn until_listed(&self) {
        let mut deadline = None;
        loop {
            let changed = self.changed.notified();
            if !self.ask(ReplicaState::is_listing) {
                return;
            }
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + self.timeouts.request());
            if self.route.process.timeout_at(deadline, changed).await.is_none() {
                return;
            }
        }
    }

    async fn wait_for_batch(self: &Arc<Self>, key: &str, urgency: Urgency) -> Result<(), BackendError> {
        self.suggest_slot_of(key);
        let outcome = self.join_batch();
        match self.settings.confirm_replicas {
            Some(required) => self.await_strictly(outcome, required, urgency).await,
            None => self.await_leniently(outcome, urgency).await,
        }
    }

    /// Fails unless `confirm_replicas` replicas confirm in time. The time to open one connection does not count.
    async fn await_strictly(
        self: &Arc<Self>,
        mut outcome: BatchResult,
        required: u32,
        urgency: Urgency,
    ) -> Result<(), BackendError> {
        let timeout = self.timeouts.for_request(urgency.lease_ttl, false).mul_f64(FIXED_FRACTION);
        let mut deadline = Instant::now() + timeout;
        let latest = deadline + self.timeouts.for_dedicated_connection();
        while deadline > Instant::now() {
            if let Ok(result) = timeout_at(deadline, &mut outcome).await {
                return result.unwrap_or_else(closed);
            }
            deadline = latest.min(self.wait_connections.connected_at().unwrap_or_else(Instant::now) + timeout);
        }
        self.handle(ReplicaEvent::CallTimedOut, Instant::now());
        let advice =
            if self.timeouts.is_fixed() { "" } else { "; if replicas are slow or far away, raise server_timeout" };
        let confirmed = self.ask(ReplicaState::confirmed);
        Err(BackendError::not_sent(format!("only {confirmed} of {required} replicas have it{advice}")))
    }

    /// A caller that cannot wait until a missing replica is given up goes on as soon as that is safe.
    async fn await_leniently(&self, mut outcome: BatchResult, urgency: Urgency) -> Result<(), BackendError> {
        let now = Instant::now();
        let patience = urgency.max_delay(MAX_SILENCE, now);
        if let Some(result) = self.route.process.timeout_at(now + patience, &mut outcome).await {
            return result.unwrap_or_else(closed);
        }
        loop {
            let changed = self.changed.notified();
            if patience < MAX_SILENCE && self.ask(|state| state.may_go_on(urgency, Instant::now())) {
                return Ok(());
            }
            tokio::select! {
                biased;
                result = &mut outcome => return result.unwrap_or_else(closed),
                () = changed => {}
            }
        }
    }
}

fn closed(_: oneshot::error::RecvError) -> Result<(), BackendError> {
    Err(BackendError::not_sent("the client is closed"))
}
