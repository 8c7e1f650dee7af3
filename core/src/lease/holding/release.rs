//! Frees a lock when its state machine says so, or leaves it to the holder or the exit.
//!
//! A release never overtakes the lock's earlier requests, and none of them follows it.

use super::held_lock::{HeldLock, ReleaseExtras};
use super::machine::{Custody, End, Event, Free, LastRequest, LeaseState};
use crate::backend::request::{LockDelay, Release};
use crate::backend::{interface::Backend, mode::Mode, reply::Response};
use crate::error::{LostReason, Result};
use crate::lease::closing::left_locks::{ExitRelease, LeftLock};
use crate::lease::rollback::{release_in_background, remember_release};
use crate::quorum::votes::{self, Verdict};
use crate::quorum::{ballot::Ballot, per_server::PerServer};
use crate::runtime::{clock::Moment, executor, sync::Locked};
use futures_util::future::{FutureExt, TryFutureExt, join, join_all};
use std::{sync::Arc, time::Duration};

/// A release that is about to be sent.
struct Plan<'a> {
    /// The request for the first name.
    request: Release<'a>,
    may_hold: PerServer<bool>,
    /// How long the servers may keep the lock without it.
    retry_for: Duration,
    adopted_token: Option<Box<str>>,
}

/// Keeps a lock's client connected until the custody changes or the lock expires. No drain waits for the lock after that.
struct AwaitsHolder(Arc<HeldLock>);

impl Drop for AwaitsHolder {
    fn drop(&mut self) {
        self.0.client.unregister(&self.0);
    }
}

impl HeldLock {
    /// Handles an event that may end the lease. If this returns true, [`HeldLock::release`] must follow.
    pub(crate) fn must_release_after(self: &Arc<Self>, event: Event) -> bool {
        self.handle(event).free == Some(Free::Confirmed)
    }

    /// Releases the lock on every server, and returns when the outcome is decided.
    pub(crate) async fn release(self: &Arc<Self>) -> Result<()> {
        let (client, started) = (&self.client, self.client.clock.now());
        self.stop_requests();
        let _exclusive = self.send_exclusively().await;
        let plan = self.prepare_release().await;
        let release = |server: usize, backend: &dyn Backend| match self.name_count() {
            1 => backend.release(plan.request, plan.may_hold[server].then_some(plan.retry_for)),
            _ => self.release_names(backend, &plan),
        };
        self.finish_release(&plan, Ballot::send_each(client, release, |released| *released), started).await
    }

    /// Releases several names, with one request if the backend still allows that. Replies whether the token held all of them.
    fn release_names(self: &Arc<Self>, backend: &dyn Backend, plan: &Plan) -> Response<bool> {
        let keys: Vec<_> = self.all_keys().map(|keys| keys.lock.as_str()).collect();
        let requests: Vec<_> = self.for_each_name(plan.request).collect();
        let missing = match backend.multi_lock(&keys).filter(|_| plan.request.delay.is_zero()) {
            Some(backend) => backend.release_all(&requests, plan.retry_for),
            None => release_singly(backend, &requests, plan.retry_for),
        };
        let lock = self.clone();
        Box::pin(
            missing.map_ok(move |missing| missing.first().inspect(|index| lock.record_lost_name(**index)).is_none()),
        )
    }

    fn for_each_name<'a>(&'a self, release: Release<'a>) -> impl Iterator<Item = Release<'a>> {
        self.all_keys().map(move |keys| Release { keys, ..release })
    }

    /// Like [`HeldLock::release`] for locks that were acquired one by one, but with one request if the backend allows that.
    pub(crate) async fn release_all(locks: &[Arc<HeldLock>]) -> Vec<Result<()>> {
        let (client, started) = (&locks[0].client, locks[0].client.clock.now());
        let keys: Vec<_> = locks.iter().map(|lock| lock.keys.lock.as_str()).collect();
        // A job's lease may combine shared locks.
        let is_plain = |lock: &Arc<HeldLock>| {
            lock.keys.mode == Mode::Exclusive && lock.read(|state| state.release_delay().at(started).is_zero())
        };
        let backend =
            client.backends[0].multi_lock(&keys).filter(|_| client.backends.len() == 1 && locks.iter().all(is_plain));
        let Some(backend) = backend else { return join_all(locks.iter().map(HeldLock::release)).await };
        locks.iter().for_each(|lock| lock.stop_requests());
        let (mut exclusive, mut plans) = (Vec::with_capacity(locks.len()), Vec::with_capacity(locks.len()));
        for lock in locks {
            exclusive.push(lock.send_exclusively().await);
            plans.push(lock.prepare_release().await);
        }
        let requests: Vec<_> = plans.iter().map(|plan| plan.request).collect();
        let retry_for = plans.iter().map(|plan| plan.retry_for).max().unwrap_or_default();
        let missing = backend.release_all(&requests, retry_for).map_ok(Arc::new).shared();
        let finished = locks.iter().zip(&plans).enumerate().map(|(index, (lock, plan))| {
            let reply = |_: &dyn Backend| missing.clone().map_ok(move |missing| !missing.contains(&index)).boxed();
            lock.finish_release(plan, Ballot::send(client, reply, |released| *released), started)
        });
        join_all(finished).await
    }

    /// Waits until `ballot` decides the release, and ends the lease.
    async fn finish_release(
        self: &Arc<Self>,
        plan: &Plan<'_>,
        mut ballot: Ballot<bool>,
        started: Moment,
    ) -> Result<()> {
        let (client, majority) = (&self.client, votes::majority(self.client.backends.len()));
        // The first poll sends the release, so the successor's acquire goes out behind it.
        let wake_successor = async {
            if plan.request.delay.is_zero() {
                self.all_keys().for_each(|keys| client.lines.wake_successor(&keys.lock));
            }
        };
        join(ballot.next(), wake_successor).await;
        while ballot.tally.yes < majority && ballot.next().await {}
        let verdict = ballot.tally.verdict();
        if verdict == Verdict::No {
            self.handle(Event::LastRequest(LastRequest::Missing));
        }
        // Any earlier, a repetition could overtake the release, which would then find no lock and report a loss.
        self.remember_release(plan);
        self.wait_for_other_releases().await;
        self.handle(Event::LastRequest(LastRequest::Done));
        let result = match self.read(LeaseState::end) {
            Some(End::LostAtRelease(_)) => Err(self.lost_error()),
            // A majority is known not to hold our lock any more.
            _ if verdict == Verdict::No || ballot.tally.yes + ballot.tally.no >= majority => Ok(()),
            _ => Err(self.named(ballot.unavailable(client, "release", started))),
        };
        // The lease stays registered until every server has replied, so that closing the client does not cut off the release.
        if ballot.is_complete() {
            self.unregister();
        } else {
            let lock = self.clone();
            client.process.spawn_straggler(async move {
                while ballot.next().await {}
                lock.unregister();
            });
        }
        // If the lock was handed to a waiter in this process, let it send its claim before our caller is woken.
        executor::yield_now().await;
        result
    }

    /// Runs [`HeldLock::release`] for a caller that cannot wait. The exit waits for it.
    pub(in crate::lease) fn spawn_release(self: &Arc<Self>) {
        let (lock, pending) = (self.clone(), self.client.process.background.enter());
        self.client.process.spawn(async move {
            let _ = lock.release().await;
            drop(pending);
        });
    }

    /// Releases the lock of a lease whose end is already decided, so that no reply matters.
    pub(crate) fn release_in_background(self: &Arc<Self>) {
        let (lock, pending) = (self.clone(), self.client.process.background.enter());
        self.client.process.spawn(async move {
            let _pending = pending;
            lock.stop_requests();
            let _exclusive = lock.send_exclusively().await;
            let plan = lock.prepare_release().await;
            for request in lock.for_each_name(plan.request) {
                release_in_background(&lock.client, request, plan.retry_for, |server| plan.may_hold[server]);
            }
            lock.remember_release(&plan);
            lock.unregister();
        });
    }

    /// Makes a delayed release store its token at `key`, so that others can end the delay.
    pub(crate) fn record_release_at(&self, key: &str) {
        self.inner.locked().release_extras.get_or_insert_default().record_key = Some(key.into());
    }

    /// Makes the release cover the exported `token` too.
    pub(crate) fn set_adopted_token(&self, token: &str) {
        self.inner.locked().release_extras.get_or_insert_default().adopted_token = Some(token.into());
    }

    async fn prepare_release(&self) -> Plan<'_> {
        let (client, now) = (&self.client, self.client.clock.now());
        let (plan, record_key) = {
            let inner = self.inner.locked();
            let (validity, delay) = (inner.state.validity(), inner.state.release_delay().at(now));
            let ReleaseExtras { adopted_token, record_key } =
                inner.release_extras.as_deref().cloned().unwrap_or_default();
            let plan = Plan {
                request: Release { keys: &self.keys, token: self.token.as_bytes(), delay },
                may_hold: inner.may_hold.clone(),
                retry_for: validity.kept_until.since(now).max(validity.ttl) + validity.lock_delay,
                adopted_token,
            };
            // The work of a lost lease may still be running, so nobody may end its delay.
            (plan, record_key.filter(|_| inner.state.is_released() && !delay.is_zero()))
        };
        if let Some(key) = &record_key {
            // If this fails, the delay just cannot be ended early. Boxing keeps the future of every other release small.
            Box::pin(async {
                let record = LockDelay { grant: self.grant(), key, ttl: plan.request.delay, delay: plan.request.delay };
                let mut ballot = Ballot::send(client, |backend| backend.record_lock_delay(&record), |held| *held);
                ballot.decide().await;
                ballot.detach(client);
            })
            .await;
        }
        plan
    }

    /// Follows a release whose replies no longer matter.
    fn remember_release(self: &Arc<Self>, plan: &Plan) {
        self.inner.locked().undecided_release = None;
        for request in self.for_each_name(plan.request) {
            remember_release(&self.client, request, plan.retry_for, |server| plan.may_hold[server]);
        }
        if let Some(token) = &plan.adopted_token {
            let release = Release { token: token.as_bytes(), ..plan.request };
            remember_release(&self.client, release, plan.retry_for, |_| true);
            if self.lost_reason() == Some(LostReason::Taken) {
                // The adoption may have been undone already.
                release_in_background(&self.client, release, plan.retry_for, |_| true);
            }
        }
        self.all_keys().for_each(|keys| self.client.lines.notify_released(&keys.lock));
    }

    fn unregister(self: &Arc<Self>) {
        self.client.unregister(self);
        if !self.released() && self.client.left_locks.contains(&self.token) {
            let lock = self.clone();
            self.client.process.spawn(async move {
                // A release that failed is retried, which needs the connections too.
                join_all(lock.client.backends.iter().map(|backend| backend.connection().traffic().background.wait()))
                    .await;
                lock.client.left_locks.remove(&lock.token);
            });
        }
    }

    /// Updates the client's record of a lock that outlasts its lease.
    pub(super) fn record_custody(self: &Arc<Self>, custody: Custody, state: &LeaseState) {
        let (client, validity) = (&self.client, state.validity());
        let (until, at_exit) = (validity.kept_until, || Some(Box::new(self.exit_release_in(state))));
        let left = match custody {
            Custody::AsIfHeld | Custody::HolderOrExit => {
                let connections = Some(Arc::new(AwaitsHolder(self.clone())) as _);
                LeftLock { until: until + validity.lock_delay, at_exit: at_exit(), connections }
            }
            Custody::Exit => LeftLock { until, at_exit: at_exit(), connections: None },
            Custody::Nobody => return client.left_locks.remove(&self.token),
            Custody::Holder | Custody::Freed => return client.left_locks.cancel_exit_release(&self.token),
        };
        client.left_locks.insert(client, &self.token, left);
    }

    pub(in crate::lease) fn exit_release(&self) -> ExitRelease {
        self.exit_release_in(&self.inner.locked().state)
    }

    fn exit_release_in(&self, state: &LeaseState) -> ExitRelease {
        let (keys, token) = (self.all_keys().cloned().collect(), self.token.clone());
        let (owner, task_bodies) = (self.owner.clone(), self.task_bodies.clone());
        ExitRelease { keys, token, delay: state.release_delay(), owner, task_bodies }
    }
}

/// Like [`MultiLock::release_all`](crate::backend::interface::MultiLock::release_all), with a request for each lock.
fn release_singly(backend: &dyn Backend, requests: &[Release], retry_for: Duration) -> Response<Vec<usize>> {
    let replies = join_all(requests.iter().map(|request| backend.release(*request, Some(retry_for))));
    Box::pin(replies.map(|replies| {
        let missing: Vec<_> = (0..replies.len()).filter(|index| replies[*index] == Ok(false)).collect();
        // A loss matters more than a failure.
        let failure = replies.into_iter().find_map(|reply| reply.err()).filter(|_| missing.is_empty());
        failure.map_or(Ok(missing), Err)
    }))
}
