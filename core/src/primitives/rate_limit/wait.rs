//! Waiting for tokens. `acquire` waits for its turn in the client's local queue, reserves a position in the servers' queue, and sleeps
//! until the tokens are due.

use super::handle::RateLimit;
use super::local_state::local_state;
use super::queued_call::{QueuedCall, Turn};
use super::rate::Decision;
use super::request::QuorumReply;
use super::reservations::{Reservation, Schedule};
use crate::backend::rate_limiter::{Level, Origin};
use crate::error::{Error, ErrorKind, Outcome, Result};
use crate::lease::client_state::{AcquireGuard, ClientState};
use crate::options::{Wait, check_duration};
use crate::quorum::retry::Retry;
use crate::runtime::{self, events};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

impl RateLimit {
    /// Waits until `n` tokens are available, and takes them. A client serves its callers in FIFO order.
    ///
    /// Only the first few of them reserve tokens on the servers, where clients take turns. The call retries through
    /// outages, and fails with Closed when a drain ends. For a strict limit, the estimate of the wait can be up to one
    /// period too short.
    ///
    /// # Errors
    /// As for [`RateLimit::take`], except:
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) is returned only when `wait` expires or, without a timeout,
    ///   after an outage as long as the client's TTL.
    /// - [`Busy`](crate::ErrorKind::Busy): the tokens would not be available before `wait` expires. This is returned
    ///   as soon as it is known, usually immediately, and nothing is taken.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the queue, and returns any reservation in the background. After several reservations
    /// were cancelled, later calls take their places. No wait ends later than its reserved time.
    /// Reserved tokens stay used if a server does not answer, or if a signal ends the process under
    /// [`release_on_signal`](crate::release_on_signal).
    pub async fn acquire(&self, n: u64, wait: impl Into<Wait>) -> Result<Decision> {
        self.check_capacity(n)?;
        let wait = wait.into();
        if let Wait::For(timeout) = wait {
            check_duration("wait", timeout)?;
        }
        self.run(|this, client| {
            let since = this.client.interrupt_mark(&client);
            async move {
                let (call, started) = (this.start_call(&client), client.clock.now());
                let _waiting = client.counters.rate_limits.start_wait(|| client.clock.now().since(started));
                let result = client.cancellable(&since, this.wait(&client, n, wait)).await;
                call.finish(result.as_ref().map(|decision| decision.allowed).map_err(Error::kind));
                result
            }
        })
        .await
    }

    async fn wait(&self, client: &Arc<ClientState>, n: u64, wait: Wait) -> Result<Decision> {
        let started = client.clock.now();
        let is_zero = self.parts.iter().any(|part| part.rate.limit == 0 && part.weight > 0);
        let busy = || {
            let message = match wait {
                Wait::For(timeout) => {
                    let tokens = if n == 1 { "token is" } else { "tokens are" };
                    format!("rate limit exceeded: {n} {tokens} not available within {} ms", timeout.as_millis())
                }
                Wait::Forever if is_zero => "a limit of 0 grants no tokens".to_owned(),
                Wait::Forever => "rate limit exceeded: no tokens are available within a year".to_owned(),
            };
            Error::new(ErrorKind::Busy, message)
                .with_attempts(1, client.clock.now().since(started))
                .with_outcome(Outcome::NotApplied)
        };
        if n == 0 {
            return Retry::new(client, wait, client.settings.ttl()).run(|| self.take_now(client, 0)).await;
        }
        if is_zero {
            return Err(busy());
        }
        let with_total_time = |error: Error| error.with_elapsed(client.clock.now().since(started));
        let waiter = Arc::new(QueuedCall::new(client, &self.parts, n, wait));
        let (guard, decision) = loop {
            let turn = waiter.wait_turn().await.map_err(with_total_time)?.ok_or_else(busy)?;
            if turn.is_starving {
                let reserved =
                    Box::pin(self.reserve_each(&waiter, n)).await.map_err(with_total_time)?.ok_or_else(busy)?;
                drop(waiter);
                return Ok(reserved.wait(client).await);
            }
            let attempt = || async {
                let sent = Instant::now();
                let result = self.attempt(&waiter, n, &turn).await;
                waiter.record_attempt(result.as_ref().err(), sent);
                result
            };
            let (guard, decision, levels, sent) = match turn.retry.run(attempt).await.map_err(with_total_time)? {
                Attempt::FromBatch(decision) => return Ok(decision),
                Attempt::Reply { guard, decision, levels, sent } => (guard, decision, levels, sent),
            };
            waiter.record_reply(decision.allowed, &levels, sent);
            if self.parts[0].rate.batch.is_some() && turn.horizon == Some(Duration::ZERO) {
                // This request bypassed the batch, whose tokens the other waiters can still get.
                self.record_refund(client, local_state(client).batches.left(&self.parts[0].key));
            }
            if decision.allowed {
                break (guard, decision);
            }
            if decision.retry_after >= turn.retry.time_left() {
                return Err(busy());
            }
            if levels.iter().all(|level| level.retry_after <= turn.max_wait()) {
                // The servers disagree, or a strict limit's log is full. The queue cannot predict that, and would
                // repeat the request immediately.
                client.process.precise_timer.sleep_until(Instant::now() + decision.retry_after).await;
            }
        };
        if let Some(mut guard) = guard {
            guard.reservation.due(client.process).await;
            guard.used = true;
        }
        let full_after = decision.full_after.saturating_sub(decision.retry_after);
        Ok(Decision { retry_after: Duration::ZERO, full_after, ..decision })
    }

    /// Takes `n` tokens that are available now, or as far ahead as the turn allows.
    async fn attempt(&self, waiter: &Arc<QueuedCall>, n: u64, turn: &Turn<'_>) -> Result<Attempt> {
        let client = waiter.client.clone();
        if self.parts[0].rate.batch.is_some() && turn.horizon.is_none() {
            let decision = self.take_now(&client, n).await?;
            if decision.allowed {
                return Ok(Attempt::FromBatch(decision));
            }
        } else if turn.horizon != Some(Duration::ZERO)
            && let Some(decision) = self.take_from_batch(&client, n)
        {
            // The servers count the batch as used, so their denial would fail the whole queue.
            return Ok(Attempt::FromBatch(decision));
        }
        // The request completes even if the caller cancels, because only its reply shows whether there are tokens to return.
        let (limit, waiter, max_wait, sent) = (self.clone(), waiter.clone(), turn.max_wait(), Instant::now());
        let acquiring = Some(AcquireGuard::new(client.clone()));
        runtime::run_to_completion(Box::pin(async move {
            let QuorumReply { decision, levels, positions, .. } = limit.request_tokens(&client, n, n, max_wait).await?;
            let guard = decision.allowed.then(|| {
                let position = if let [only] = &positions[..] { only.get().copied().unwrap_or(0) } else { 0 };
                let schedule = Schedule { due: Instant::now() + decision.retry_after, position };
                let (part, reservations) = (&limit.parts[0], &local_state(&client).reservations);
                let reservation = reservations.insert(&part.key, part.refill_time(1), part.refill_time(n), schedule);
                ReservationGuard { limit, waiter, n, positions, reservation, used: false, acquiring }
            });
            Ok(Attempt::Reply { decision, guard: guard.map(Box::new), levels, sent })
        }))
        .await
    }

    /// Returns `n` tokens in the background, which were reserved at these positions on the servers.
    pub(super) fn return_reserved(
        &self,
        client: &Arc<ClientState>,
        n: u64,
        positions: Vec<Option<i64>>,
        acquiring: Option<AcquireGuard<Arc<ClientState>>>,
    ) {
        let (limit, owned) = (self.clone(), client.clone());
        client.process.spawn(async move {
            let _acquiring = acquiring;
            if let Err(error) = limit.return_tokens(&owned, n, |server| positions[server].map(Origin::Reserved)).await {
                events::debug!(name = limit.name(), %error, "cannot return reserved tokens");
            }
        });
        self.record_refund(client, n);
    }
}

enum Attempt {
    FromBatch(Decision),
    /// If the tokens were granted, they are due after the decision's `retry_after`.
    Reply {
        guard: Option<Box<ReservationGuard>>,
        decision: Decision,
        levels: Vec<Level>,
        sent: Instant,
    },
}

/// Tokens that were taken, perhaps before they are due. Dropping the guard returns them, unless they were `used`.
struct ReservationGuard {
    limit: RateLimit,
    /// Keeps the next waiter from sending its request before the refund.
    waiter: Arc<QueuedCall>,
    n: u64,
    positions: Arc<[OnceLock<i64>]>,
    reservation: Arc<Reservation>,
    used: bool,
    /// Makes `close` wait until the tokens are returned.
    acquiring: Option<AcquireGuard<Arc<ClientState>>>,
}

impl Drop for ReservationGuard {
    fn drop(&mut self) {
        let client = &self.waiter.client;
        let (part, reservations) = (&self.limit.parts[0], &local_state(client).reservations);
        reservations.remove(&part.key, &self.reservation);
        if self.used {
            return;
        }
        let mut positions: Vec<_> = self.positions.iter().map(|position| position.get().copied()).collect();
        if let [Some(position @ 1..)] = &mut positions[..]
            && !part.strict
        {
            *position = reservations.close_gap(&part.key, &self.reservation);
        }
        self.limit.return_reserved(client, self.n, positions, self.acquiring.take());
    }
}
