//! Holds a call back until the replicas have its write, or until it has to go on without them.

use super::policy::{LIST_LIFETIME, MAX_SILENCE};
use super::state::Replication;
use crate::backend::hash_tag::hash_slot;
use crate::backend::request::Urgency;
use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

/// With a fixed `confirm_replicas`, the fraction of a request's timeout that the replicas may use.
const FIXED_FRACTION: f64 = 0.8;
/// A lease with a shorter TTL could end before the sentinels or the cluster have vouched for the primary.
const SHORT_TTL: Duration = Duration::from_secs(6);
/// For how long the renewals of such a lease go on without a missing replica.
const SHORT_TTL_TOLERANCE: Duration = Duration::from_secs(4);

type Outcome = oneshot::Receiver<Result<(), BackendError>>;

impl Replication {
    /// Call this before a write is sent. If the list of replicas is old, it is read in the same round trip.
    pub(crate) fn refresh(self: &Arc<Self>, now: Instant) {
        if self.has_sentinels() {
            self.expect_wait();
        }
        self.list_if_old(now);
    }

    /// Prepares for a write that will need WAIT. Otherwise a granted lock would be unused during the login of that connection.
    pub(crate) fn expect_wait(self: &Arc<Self>) {
        if !std::mem::replace(&mut self.state.locked().expects_wait, true) {
            self.connect_early();
        }
    }

    /// Opens the connection for WAIT, if that is expected and there are replicas.
    pub(super) fn connect_early(self: &Arc<Self>) {
        let mut state = self.state.locked();
        let has_replicas = state.policy.reporting() > 0 || self.route.sentinels.known_replicas() > 0;
        if state.expects_wait && has_replicas && !std::mem::replace(&mut state.is_running, true) {
            let this = self.clone();
            self.route.process.spawn(async move {
                this.connect().await.into_iter().for_each(|connection| connection.return_to_pool());
                this.run_batches().await;
            });
        }
    }

    /// Keeps the list current while the sentinels know a replica that is not awaited, so that it is awaited as soon as it returns.
    pub(crate) async fn watch_for_replicas(self: &Arc<Self>) {
        loop {
            sleep(LIST_LIFETIME).await;
            let known = self.route.sentinels.known_replicas();
            if known > self.state.locked().policy.awaited {
                self.list_if_old(Instant::now());
            }
        }
    }

    fn list_if_old(self: &Arc<Self>, now: Instant) {
        let known = if self.has_sentinels() { self.route.sentinels.known_replicas() } else { 0 };
        let mut state = self.state.locked();
        if state.is_listing || state.lacks_list || !state.policy.needs_list(known, now) {
            return;
        }
        state.is_listing = true;
        drop(state);
        let this = self.clone();
        self.route.process.spawn(async move {
            drop(this.list().await);
            this.end_listing();
            this.try_other_replicas();
        });
    }

    /// Whether an update must wait for [`Replication::admit`]. Sentinels may know of a replica that the primary has already lost.
    pub(crate) fn may_refuse(&self) -> bool {
        let state = self.state.locked();
        state.policy.is_overdue() || (state.is_listing && !state.policy.has_list() && self.has_sentinels())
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
        let state = self.state.locked();
        state.is_listing || state.policy.needs_batch()
    }

    /// Waits until the replicas have all writes that the primary has answered, the last of them on `key`. An error begins with `done`.
    pub(crate) async fn confirm(self: &Arc<Self>, key: &str, urgency: Urgency, done: &str) -> Result<(), BackendError> {
        self.until_listed().await;
        if !self.state.locked().policy.needs_batch() {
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
            if !self.state.locked().is_listing {
                return;
            }
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + self.timeouts.request());
            if self.route.process.timeout_at(deadline, changed).await.is_none() {
                return;
            }
        }
    }

    async fn wait_for_batch(self: &Arc<Self>, key: &str, urgency: Urgency) -> Result<(), BackendError> {
        let (waiter, outcome) = oneshot::channel();
        let (was_running, is_fixed) = {
            let mut state = self.state.locked();
            state.waiters.push(waiter);
            state.key.get_or_insert_with(|| self.key_in(hash_slot(key)));
            (std::mem::replace(&mut state.is_running, true), state.policy.is_fixed)
        };
        if !was_running {
            self.route.process.spawn(self.clone().run_batches());
        }
        if is_fixed {
            self.await_strictly(outcome, urgency).await
        } else {
            self.await_leniently(outcome, urgency).await
        }
    }

    /// Fails unless `confirm_replicas` replicas confirm in time. The time to open one connection does not count.
    async fn await_strictly(&self, mut outcome: Outcome, urgency: Urgency) -> Result<(), BackendError> {
        let timeout = self.timeouts.for_request(urgency.lease_ttl, false).mul_f64(FIXED_FRACTION);
        let mut deadline = Instant::now() + timeout;
        let latest = deadline + self.timeouts.for_dedicated_connection();
        while deadline > Instant::now() {
            if let Ok(result) = timeout_at(deadline, &mut outcome).await {
                return result.unwrap_or_else(closed);
            }
            deadline = latest.min(self.state.locked().connected_at.unwrap_or_else(Instant::now) + timeout);
        }
        let mut state = self.state.locked();
        state.policy.overdue_since.get_or_insert_with(Instant::now);
        let advice =
            if self.timeouts.is_fixed() { "" } else { "; if replicas are slow or far away, raise server_timeout" };
        let (confirmed, required) = (state.confirmed, state.policy.awaited);
        Err(BackendError::not_sent(format!("only {confirmed} of {required} replicas have it{advice}")))
    }

    /// A caller that cannot wait until a missing replica is given up goes on as soon as that is safe.
    async fn await_leniently(&self, mut outcome: Outcome, urgency: Urgency) -> Result<(), BackendError> {
        let now = Instant::now();
        let patience = urgency.max_delay(MAX_SILENCE, now);
        if let Some(result) = self.route.process.timeout_at(now + patience, &mut outcome).await {
            return result.unwrap_or_else(closed);
        }
        loop {
            let changed = self.changed.notified();
            if patience < MAX_SILENCE && self.may_go_on(urgency) {
                return Ok(());
            }
            tokio::select! {
                biased;
                result = &mut outcome => return result.unwrap_or_else(closed),
                () = changed => {}
            }
        }
    }

    fn may_go_on(&self, urgency: Urgency) -> bool {
        let state = self.state.locked();
        let is_short_renewal = urgency.is_renewal && urgency.lease_ttl.is_some_and(|ttl| ttl < SHORT_TTL);
        let is_tolerated = state.policy.overdue_since.is_none_or(|since| since.elapsed() < SHORT_TTL_TOLERANCE);
        state.is_vouched_for
            || state.policy.lacks_only_newcomers(state.confirmed)
            || !(state.is_cluster || self.has_sentinels())
            || (is_short_renewal && is_tolerated)
    }
}

fn closed(_: oneshot::error::RecvError) -> Result<(), BackendError> {
    Err(BackendError::not_sent("the client is closed"))
}
