//! Holds a call back until the replicas have its write, or until it has to go on without them.

use super::listing::Replication;
use super::machine::{MAX_SILENCE, PROMPT, ReplicaEvent, ReplicaState};
use super::queue::BatchResult;
use crate::backend::request::Urgency;
use crate::error::backend::BackendError;
use futures_util::future::OptionFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout_at};

/// With a fixed `confirm_replicas` or `server_timeout`, the fraction of a request's timeout that the replicas may use.
const FIXED_FRACTION: f64 = 0.8;
/// A call fails this long before its caller's wait ends, so that the caller reports this cause instead of a missing answer.
const ERROR_MARGIN: Duration = Duration::from_millis(2);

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
        // An update that will go on without the replica must not spend its timeout twice.
        if !self.may_refuse() || (self.timeouts.is_fixed() && self.ask(ReplicaState::may_go_on_alone)) {
            return Ok(());
        }
        let result = self.wait_for_batch(key, Urgency::default()).await;
        result.map_err(|error| BackendError {
            permanent: error.permanent,
            reason: error.reason,
            ..BackendError::not_sent(error.cause)
        })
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

    /// A caller that cannot wait until a missing replica is given up goes on as soon as that is safe, or fails with the replica's name.
    async fn await_leniently(&self, mut outcome: BatchResult, urgency: Urgency) -> Result<(), BackendError> {
        let began = Instant::now();
        let patience = urgency.max_delay(MAX_SILENCE, began);
        let hurries_at = (patience < MAX_SILENCE).then_some(began + patience);
        let times_out_at = self.timeouts.is_fixed().then(|| began + self.timeouts.request().mul_f64(FIXED_FRACTION));
        let first = times_out_at.into_iter().fold(began + patience, Instant::min);
        if let Some(result) = self.route.process.timeout_at(first, &mut outcome).await {
            return result.unwrap_or_else(closed);
        }
        // A claim may outlast the caller's wait, so a replica that is not overdue gets its usual time.
        let earliest_failure = if self.ask(ReplicaState::is_overdue) { began } else { began + PROMPT };
        let wait_ends_at = urgency.deadline.filter(|_| !urgency.is_renewal);
        let fails_at = wait_ends_at.map(|end| earliest_failure.max(end - ERROR_MARGIN));
        loop {
            let (changed, now) = (self.changed.notified(), Instant::now().max(first));
            let has_come = |time: Option<Instant>| time.is_some_and(|time| now >= time);
            if (has_come(hurries_at) && self.ask(|state| state.may_go_on(urgency, now)))
                || (has_come(times_out_at) && self.ask(ReplicaState::may_go_on_alone))
            {
                return Ok(());
            }
            if has_come(fails_at) {
                let missing = self.ask(ReplicaState::describe_missing);
                return Err(BackendError::not_sent(format!("{missing} did not confirm it before the wait ended")));
            }
            let next = [hurries_at, times_out_at, fails_at].into_iter().flatten().filter(|time| *time > now).min();
            tokio::select! {
                biased;
                result = &mut outcome => return result.unwrap_or_else(closed),
                () = changed => {}
                Some(()) = OptionFuture::from(next.map(sleep_until)) => {}
            }
        }
    }
}

fn closed(_: oneshot::error::RecvError) -> Result<(), BackendError> {
    Err(BackendError::not_sent("the client is closed"))
}
