//! The retry loop that acquires one lock.
//!
//! It starts with a round, which takes the lock in one round trip if it is free and nobody waits. Otherwise the caller joins the FIFO wait
//! queue until the lock is handed off. If notifications cannot reach the client (no permission for its channel, or no RESP3), it polls
//! with more rounds instead: at least twice a second, and without a queue entry.

use super::round::{FailedRound, Round};
use super::state::{AcquireState, AttemptFailure};
use super::wait_queue::{self, Outcome};
use crate::backend::{keys::Keys, mode::Mode, request::IfBusy, subscriptions::Subscription};
use crate::error::{Error, ErrorKind, Result};
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::lease::holding::HeldLock;
use crate::lease::rollback::roll_back;
use crate::options::{HolderId, LockSettings};
use crate::quorum::retry::{INITIAL_BACKOFF, MAX_BACKOFF, timeout_at};
use crate::quorum::{per_server::PerServer, votes};
use crate::runtime::{events, executor, interrupt::InterruptMark};
use futures_util::future::join_all;
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::time::Instant;

/// The longest sleep of a waiter that cannot receive notifications.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A waiter that wakes later than this was suspended, not just slow.
const SUSPEND_THRESHOLD: Duration = Duration::from_millis(100);
/// How long its last round may take. An overloaded process wakes late too, and its requests may wait behind thousands of others.
const RESUMED_ROUND_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a non-blocking acquire retries after a split vote. It exceeds the default claim window, which ends a frozen waiter's grant.
const SPLIT_VOTE_TIMEOUT: Duration = Duration::from_millis(1500);
/// The same for a blocking acquire whose wait has expired.
const SPLIT_VOTE_OVERTIME: Duration = Duration::from_millis(100);
/// After either timeout, retries continue while the rivals keep changing, up to this many rounds.
const SPLIT_VOTE_ROUNDS: u32 = 20;

/// How long a non-blocking acquire on a quorum retries while grace periods keep it from a majority, and the delay in between.
const MAX_GRACE_WAIT: Duration = Duration::from_millis(2500);
const GRACE_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Acquires the lock, waiting for up to `settings.wait`. Interrupts after `since` cancel the call.
pub(crate) async fn acquire(
    client: &Arc<ClientState>,
    name: String,
    keys: Keys,
    settings: LockSettings,
    since: &InterruptMark,
) -> Result<Lease> {
    let started = client.clock.now();
    let _guard = client.track_acquire();
    let waiting = client.counters.start_acquire(|| client.clock.now().since(started));
    let mut state = AcquireState::new(client, &name, &keys, &settings, started);
    let run = pin!(state.run());
    let result = tokio::select! {
        biased;
        error = client.wait_until_stopped(&settings.caller, since) => Err(error),
        result = run => result,
    };
    waiting.finish(result.as_ref().err().map(Error::kind));
    if let Ok(lease) = &result {
        let waited_ms = || client.clock.now().since(started).as_millis() as u64;
        events::debug!(name, label = settings.label, fence = lease.fence(), waited_ms = waited_ms(), "acquired");
    } else {
        // Let the rollback go out first, so that the caller's next attempt does not run into what this one left.
        executor::yield_now().await;
    }
    // The client may have started to close just now, without seeing this lease.
    let result =
        result.and_then(|lease| if client.refuses(&settings.caller) { Err(client.refusal()) } else { Ok(lease) });
    result.map_err(|e| e.with_name(&name).with_label(settings.label.as_deref()).counted())
}

impl AcquireState<'_> {
    async fn run(&mut self) -> Result<Lease> {
        if self.is_non_blocking() {
            return self.try_acquire(SPLIT_VOTE_TIMEOUT).await;
        }
        if let Some(result) = self.check_self_deadlock().await {
            return result;
        }
        let result = self.wait().await;
        // A process that was suspended past the end of its wait has not seen whether the lock became free in time.
        if self.wait_deadline.take().is_some_and(|deadline| Instant::now() > deadline + SUSPEND_THRESHOLD)
            && !self.saw_queue_move
            && matches!(&result, Err(error) if matches!(error.kind(), ErrorKind::Busy | ErrorKind::Unavailable))
            && let Ok(Ok(lease)) = tokio::time::timeout(RESUMED_ROUND_TIMEOUT, self.round()).await
        {
            return Ok(lease);
        }
        // All contenders may have timed out in the same split vote, and then nobody would do the work.
        if !self.saw_holder && matches!(&result, Err(error) if error.kind() == ErrorKind::Busy) {
            return self.try_acquire(SPLIT_VOTE_OVERTIME).await;
        }
        result
    }

    /// Acquires the lock unless somebody holds it. After a split vote nobody does, so this retries after a random delay.
    async fn try_acquire(&mut self, timeout: Duration) -> Result<Lease> {
        let started = Instant::now();
        let (mut backoff, mut previous_rivals, mut rounds) = (INITIAL_BACKOFF, None, 0);
        loop {
            let sent = Instant::now();
            let mut failed = match self.round().await {
                Ok(lease) => return Ok(lease),
                Err(failed) => failed,
            };
            // The first round may have spent most of the TTL on logging in.
            let was_valid = sent.elapsed() < self.settings.validity(&self.client.settings);
            if failed.reason == AttemptFailure::ConfirmedTooLate && was_valid && self.attempts == 1 {
                drop(failed);
                let rollback = join_all(
                    self.client.backends.iter().map(|backend| backend.connection().traffic().background.wait()),
                );
                let _ = tokio::time::timeout(self.client.backends[0].connection().timeout(), rollback).await;
                continue;
            }
            if failed.reason == AttemptFailure::NoQuorum
                && failed.round.lacks_only_servers_in_grace()
                && self.is_non_blocking()
                && started.elapsed() < MAX_GRACE_WAIT
            {
                drop(failed);
                tokio::time::sleep(GRACE_RETRY_DELAY).await;
                continue;
            }
            if !matches!(failed.reason, AttemptFailure::Busy { .. }) || failed.round.finds_holder().await {
                return Err(self.give_up(failed).await);
            }
            let (took, rivals) = (sent.elapsed(), Some(failed.round.rivals.clone()));
            rounds += 1;
            if started.elapsed() > timeout.max(4 * took) && (rivals == previous_rivals || rounds >= SPLIT_VOTE_ROUNDS) {
                if !failed.round.rivals.are_all_foreign() {
                    failed.reason = AttemptFailure::SplitVote;
                }
                return Err(self.give_up(failed).await);
            }
            // Roll back before sleeping, so that a rival can win meanwhile.
            drop(failed);
            // The backoff must be long compared with a round, or the same contenders collide again.
            backoff = (2 * backoff.max(took)).min(MAX_BACKOFF.max(8 * took));
            previous_rivals = rivals;
            tokio::time::sleep(backoff.mul_f64(self.client.rng.fraction())).await;
        }
    }

    /// Waits for the lock: in the servers' queues if possible, and otherwise by repeating rounds.
    async fn wait(&mut self) -> Result<Lease> {
        let (client, deadline) = (self.client, self.wait_deadline);
        let line = client.lines.enter(self.keys);
        let mut subscriptions = self.subscribe(line.is_contended());
        if timeout_at(deadline, line.wait_for_first_attempt()).await.is_none() {
            return Err(self.error(AttemptFailure::NoQuorum));
        }
        let mut backoff = INITIAL_BACKOFF;
        loop {
            if let Some(subscriptions) = subscriptions.take() {
                line.start_waiting(client.backends.len());
                // Nothing is awaited before our request goes out, so the callers behind us still arrive later.
                line.end_first_attempt();
                // Boxing keeps this large future out of acquires that never wait.
                match Box::pin(wait_queue::wait(self, &line, subscriptions)).await {
                    Outcome::Acquired(lease) => return Ok(lease),
                    Outcome::Failed(reason) => return Err(self.error(reason)),
                    Outcome::CannotSubscribe => self.polling = true,
                }
                // One polling caller for each lock is enough.
                if timeout_at(deadline, line.wait_turn()).await.is_none() {
                    return Err(self.timed_out_behind(&line));
                }
            }
            let started = client.clock.now();
            let result = self.round().await;
            line.end_first_attempt();
            let mut failed = match result {
                Ok(lease) => {
                    line.record_round(started, false);
                    return Ok(lease);
                }
                Err(failed) => failed,
            };
            if failed.reason == AttemptFailure::WaitExpired {
                failed.reason = self.last_failure;
                return Err(self.give_up(failed).await);
            }
            self.last_failure = failed.reason;
            let is_outage = matches!(failed.reason, AttemptFailure::NoQuorum | AttemptFailure::ConfirmedTooLate);
            let outage_since = line.record_round(started, is_outage);
            if failed.reason == AttemptFailure::Refused || self.outage_is_too_long(outage_since) {
                return Err(self.give_up(failed).await);
            }
            self.warn_of_own_lease();
            let (mut delay, mut max_backoff) = (client.rng.jitter(backoff), MAX_BACKOFF);
            if let AttemptFailure::Busy { free_in } = failed.reason {
                if !self.polling {
                    self.record(&failed.round);
                    subscriptions = self.subscribe(true);
                    continue;
                }
                // Do not sleep past the lock's known expiry.
                delay = free_in.map_or(delay, |free_in| delay.min(free_in.max(INITIAL_BACKOFF)));
                max_backoff = MAX_POLL_INTERVAL;
            }
            backoff = (backoff * 2).min(max_backoff);
            let retry_at = self.within_wait(delay);
            if failed.reason == AttemptFailure::NoQuorum {
                failed.round.collect_replies(retry_at).await;
            }
            self.record(&failed.round);
            self.warn_of_outage(outage_since);
            // Roll back before sleeping, not afterwards.
            drop(failed);
            tokio::select! {
                () = tokio::time::sleep_until(retry_at) => {}
                () = line.released() => {}
            }
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Err(self.error(self.last_failure));
            }
        }
    }

    /// Handles a caller that already holds the lock, and will until this call returns. It either shares the lock with itself, or gets an
    /// error instead of a deadlock. Returns `None` if the caller can wait as usual.
    async fn check_self_deadlock(&mut self) -> Option<Result<Lease>> {
        let blocks = || self.settings.caller.ids.iter().filter(|id| matches!(id, HolderId::Block(_)));
        blocks().next()?;
        let mut held = self.client.leases_with(&self.keys.lock, usize::MAX);
        held.retain(|lock| {
            let never_expires = lock.validity().renew && lock.validity().max_hold_end().is_none();
            never_expires && lock.holders().any(|id| blocks().any(|block| *block == id)) && lock.held()
        });
        if held.is_empty() {
            return None;
        }
        let permits = |mode| if let Mode::Permits { count, .. } = mode { count } else { 0 };
        match self.keys.mode {
            // A second read lease is possible, unless a writer is waiting for the first one.
            Mode::Read if held.iter().all(|lock| lock.keys().mode == Mode::Read) => match self.round().await {
                Ok(lease) => return Some(Ok(lease)),
                Err(failed) if matches!(failed.reason, AttemptFailure::Busy { .. }) => self.record(&failed.round),
                Err(_) => return None,
            },
            Mode::Permits { count, total }
                if held.iter().map(|it| permits(it.keys().mode)).sum::<u32>() + count <= total =>
            {
                return None;
            }
            _ => {}
        }
        Some(Err(self.deadlock_error()))
    }

    /// Subscribes to each server's notifications, if the lock is `contended` or the client is already subscribed on a majority.
    fn subscribe(&self, contended: bool) -> Option<Vec<Subscription>> {
        let (key, backends) = (&self.keys.lock, &self.client.backends);
        let existing: PerServer<_> =
            backends.iter().map(|backend| backend.connection().join_subscription(key)).collect();
        let subscribed = existing.iter().flatten().count() >= votes::majority(backends.len());
        let all = existing
            .into_iter()
            .zip(backends)
            .map(|(it, backend)| it.unwrap_or_else(|| backend.connection().subscribe(key)));
        (contended || subscribed).then(|| all.collect())
    }

    /// Runs one round, which is cancelled when the wait expires.
    #[expect(clippy::result_large_err, reason = "a busy lock is common, and a box would cost it an allocation")]
    async fn round(&mut self) -> Result<Lease, FailedRound> {
        self.count_attempt();
        let if_busy = if self.polling { IfBusy::Poll } else { IfBusy::Return };
        let run =
            || Round::start(self.client, self.keys, self.settings, if_busy, self.wait_deadline).run(self.wait_deadline);
        let has_time = || self.client.backends[0].connection().quorum_time_us().is_some();
        let sent_time = has_time();
        let mut granted = run().await?;
        if sent_time && !has_time() {
            // The first request carried this client's clock, and the servers do not let it check that. If it is slow, so is the fence.
            roll_back(self.client, self.keys, &granted.token, self.settings.ttl, |_| true);
            executor::yield_now().await;
            granted = run().await?;
        }
        Ok(Lease::new(HeldLock::start(self.client, self.name, self.keys, self.settings, granted)))
    }

    /// Turns the last round into the caller's error, and rolls it back.
    async fn give_up(&mut self, failed: FailedRound) -> Error {
        let FailedRound { reason, mut round } = failed;
        if reason == AttemptFailure::NoQuorum {
            // The outcome is known, so do not wait as long as a first connection may take.
            round.collect_replies(self.within_wait(self.client.settings.server_timeout)).await;
        }
        self.record(&round);
        self.error(reason)
    }

    /// Returns the time after `delay`, or the end of the wait if that is earlier.
    fn within_wait(&self, delay: Duration) -> Instant {
        let at = Instant::now() + delay;
        self.wait_deadline.map_or(at, |deadline| deadline.min(at))
    }

    /// Keeps what a failed round has found, for the queue ticket and the final error.
    fn record(&mut self, round: &Round) {
        self.outcome_unknown = round.outcome_unknown();
        self.saw_holder |= round.rivals.has_holder();
        if self.ticket == 0 {
            self.ticket = round.server_time_us;
        }
        for (server, cause) in self.causes.iter_mut().enumerate() {
            *cause = round.cause(server).or(cause.take());
        }
    }
}
