//! Waiting for tokens. `acquire` reserves a position in the servers' queue, and sleeps until the tokens are due.

use super::handle::RateLimit;
use super::local_state::local_state;
use super::rate::Decision;
use super::request::QuorumReply;
use super::reservations::{Reservation, Schedule};
use crate::backend::rate_limiter::Origin;
use crate::error::{Error, ErrorKind, Outcome, Result};
use crate::lease::client_state::{AcquireGuard, ClientState};
use crate::options::{Wait, check_duration};
use crate::quorum::retry::Retry;
use crate::runtime::{self, events};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

impl RateLimit {
    /// Waits until `n` tokens are available, and takes them. Callers in all processes are served in FIFO order.
    ///
    /// The tokens are reserved immediately, and the call sleeps until they are due. It retries through outages.
    ///
    /// # Errors
    /// As for [`RateLimit::take`], except:
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) is returned only when `wait` expires or, without a timeout,
    ///   after an outage as long as the client's TTL.
    /// - [`Busy`](crate::ErrorKind::Busy): the tokens would not be available before `wait` expires. This is returned
    ///   immediately, and nothing is taken.
    ///
    /// # Cancel safety
    /// Dropping the future returns the reservation in the background. After several waits in the middle of the queue
    /// were cancelled, new calls take their places, ahead of earlier calls. No wait ends later than its reserved time.
    pub async fn acquire(&self, n: u64, wait: impl Into<Wait>) -> Result<Decision> {
        self.check_capacity(n)?;
        let wait = wait.into();
        if let Wait::For(timeout) = wait {
            check_duration("wait", timeout)?;
        }
        self.run(|this, client| {
            let since = this.client.interrupt_mark(&client);
            async move { client.cancellable(&since, this.wait(&client, n, wait)).await }
        })
        .await
    }

    async fn wait(&self, client: &Arc<ClientState>, n: u64, wait: Wait) -> Result<Decision> {
        let started = client.clock.now();
        let retry = Retry::new(client, wait, client.settings.ttl());
        let busy = || {
            let message = match wait {
                Wait::For(timeout) => {
                    let tokens = if n == 1 { "token is" } else { "tokens are" };
                    format!("rate limit exceeded: {n} {tokens} not available within {} ms", timeout.as_millis())
                }
                Wait::Forever => "a limit of 0 grants no tokens".to_owned(),
            };
            Error::new(ErrorKind::Busy, message)
                .with_attempts(1, client.clock.now().since(started))
                .with_outcome(Outcome::NotApplied)
        };
        let mut turn = client.contenders.enter(&self.parts[0].key);
        if self.parts[0].rate.batch.is_some() {
            // This client's calls take turns, so that one fetches a batch and the others use the rest of it.
            retry.within_wait(turn.wait_turn()).await.ok_or_else(busy)?;
        }
        let (guard, decision) = loop {
            let (guard, decision) = retry.run(|| self.reserve(client, n, retry.time_left())).await?;
            if decision.allowed {
                break (guard, decision);
            }
            if decision.limit == 0 || decision.retry_after > retry.time_left() {
                return Err(busy());
            }
            // Nothing was reserved: the limit is combined (see `RateLimit::plus`), or the servers disagree (see `reserve`).
            client.process.precise_timer.sleep_until(Instant::now() + decision.retry_after).await;
        };
        if let Some(mut guard) = guard {
            guard.reservation.due(client.process).await;
            guard.used = true;
        }
        let full_after = decision.full_after.saturating_sub(decision.retry_after);
        Ok(Decision { retry_after: Duration::ZERO, full_after, ..decision })
    }

    /// Takes `n` tokens that are available now or within `max_wait`. They are due after the decision's `retry_after`.
    async fn reserve(
        &self,
        client: &Arc<ClientState>,
        n: u64,
        max_wait: Duration,
    ) -> Result<(Option<ReservationGuard>, Decision)> {
        if self.parts[0].rate.batch.is_some() {
            let decision = self.take_now(client, n).await?;
            if decision.allowed {
                return Ok((None, decision));
            }
        }
        let max_wait = if self.parts.len() > 1 { Duration::ZERO } else { max_wait };
        // The request completes even if the caller cancels, because only its reply shows whether there are tokens to return.
        let (limit, client) = (self.clone(), client.clone());
        let acquiring = Some(AcquireGuard::new(client.clone()));
        runtime::run_to_completion(Box::pin(async move {
            let QuorumReply { decision, positions, disagreement, .. } =
                limit.request_tokens(&client, n, n, max_wait).await?;
            // A server that counts the tokens much earlier than they are used grants their window to others. Each server rounds to a
            // 64th of the period by its own clock, so that much is normal.
            let unsound = limit.parts[0].strict && disagreement > limit.parts[0].rate.per / 32;
            let guard = (decision.allowed && n > 0).then(|| {
                let position = if let [only] = &positions[..] { only.get().copied().unwrap_or(0) } else { 0 };
                let schedule = Schedule { due: Instant::now() + decision.retry_after, position };
                let (part, reservations) = (&limit.parts[0], &local_state(&client).reservations);
                let reservation = reservations.insert(&part.key, part.refill_time(1), part.refill_time(n), schedule);
                ReservationGuard { limit, client, n, positions, reservation, used: false, acquiring }
            });
            // Dropping the guard returns the tokens, and the caller asks again when they would have been due.
            Ok(if unsound { (None, Decision { allowed: false, ..decision }) } else { (guard, decision) })
        }))
        .await
    }
}

/// Tokens that were taken, perhaps before they are due. Dropping the guard returns them, unless they were `used`.
struct ReservationGuard {
    limit: RateLimit,
    client: Arc<ClientState>,
    n: u64,
    positions: Arc<[OnceLock<i64>]>,
    reservation: Arc<Reservation>,
    used: bool,
    /// Makes `close` wait until the tokens are returned.
    acquiring: Option<AcquireGuard<Arc<ClientState>>>,
}

impl Drop for ReservationGuard {
    fn drop(&mut self) {
        let (part, reservations) = (&self.limit.parts[0], &local_state(&self.client).reservations);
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
        let (limit, client, n, acquiring) = (self.limit.clone(), self.client.clone(), self.n, self.acquiring.take());
        self.client.process.spawn(async move {
            let _acquiring = acquiring;
            if let Err(error) = limit.return_tokens(&client, n, |server| positions[server].map(Origin::Reserved)).await
            {
                events::debug!(name = limit.name(), %error, "cannot return reserved tokens");
            }
        });
    }
}
