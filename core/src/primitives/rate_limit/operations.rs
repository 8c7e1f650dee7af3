//! The operations that do not wait: taking, returning, peeking and resetting.

use super::handle::{Part, RateLimit};
use super::local_state::local_state;
use super::rate::{Decision, Rate};
use crate::backend::rate_limiter::{Origin, notes_key};
use crate::error::{Error, Result};
use crate::lease::client_state::ClientState;
use crate::quorum::ballot;
use crate::runtime::{self, events, sync::Locked};
use crate::stats::rate_limits::CallGuard;
use std::sync::Arc;
use std::time::Duration;

impl RateLimit {
    /// Takes `n` tokens if they are available, without waiting. A request for 0 tokens is always allowed.
    ///
    /// This sends one command per server, or none if a [batch](Rate::batch) covers it. On a quorum, the majority
    /// decides, and outvoted servers are corrected in the background. More than the limit can pass there, so keep a
    /// limit that must never be exceeded on one server.
    ///
    /// # Errors
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the server or the quorum did not respond. The tokens may have
    ///   been taken.
    /// - [`Refused`](crate::ErrorKind::Refused): the servers rejected the request permanently.
    /// - [`Invalid`](crate::ErrorKind::Invalid): `n` exceeds the limit's capacity.
    /// - [`Closed`](crate::ErrorKind::Closed): the client is closed.
    ///
    /// # Cancel safety
    /// If the future is dropped, the tokens may have been taken.
    pub async fn take(&self, n: u64) -> Result<Decision> {
        if let Some(decision) = self.take_local(n) {
            return Ok(decision);
        }
        self.check_capacity(n)?;
        self.run(move |this, client| async move {
            let call = this.start_call(&client);
            let result = this.take_now(&client, n).await;
            call.finish(result.as_ref().map(|decision| decision.allowed).map_err(Error::kind));
            Ok(this.with_backlog(&client, result?))
        })
        .await
    }

    /// Takes `n` tokens from this client's current [batch](Rate::batch), without a network call or a wait.
    ///
    /// Returns `None` if the batch has too few left; call [`RateLimit::take`] then.
    #[doc(hidden)]
    pub fn take_local(&self, n: u64) -> Option<Decision> {
        self.parts[0].rate.batch?;
        let client = self.client.state().ok()?;
        let decision = self.take_from_batch(client, n)?;
        self.start_call(client).finish(Ok(true));
        Some(decision)
    }

    /// Records a call of `take` or `acquire`, and warns if it shows that two limits share a name.
    pub(super) fn start_call<'a>(&self, client: &'a ClientState) -> CallGuard<'a> {
        for Part { key, rate, .. } in self.parts.iter().filter(|part| part.rate.limit > 0) {
            let Some(other) = local_state(client).periods.locked().record(key, rate.per) else { continue };
            events::warn!(
                key,
                periods = format!("{:?} and {other:?}", rate.per),
                "two rate limits share a name, so each counts the calls of both: give each its own name, and combine them with plus"
            );
        }
        client.counters.rate_limits.start_call()
    }

    pub(super) fn take_from_batch(&self, client: &ClientState, n: u64) -> Option<Decision> {
        let [Part { key, rate, .. }] = &self.parts[..] else { return None };
        rate.batch.filter(|_| n > 0)?;
        let batch = local_state(client).batches.take(key, n)?;
        let full_after = batch.full_at.since(client.clock.now());
        let remaining = (batch.left + rate.available(full_after)).min(rate.capacity());
        Some(Decision { allowed: true, remaining, retry_after: Duration::ZERO, full_after, limit: rate.limit })
    }

    /// Returns `n` tokens that were taken but not used. Call it promptly, because tokens also refill over time.
    ///
    /// With a strict limit, waiters keep their reserved times, and only tokens that this handle took are returned. The
    /// call does nothing if the handle has kept any token for over a period, because those may be the ones being
    /// returned. So create a handle for each request that may return tokens. A handle that has taken none stands for
    /// the whole client, which tracks its first 1024 strict limits for that purpose.
    ///
    /// # Errors
    /// As for [`RateLimit::take`]. Unavailable is also returned if no majority of the servers confirmed it.
    ///
    /// # Cancel safety
    /// If the future is dropped, the tokens may have been returned.
    pub async fn give_back(&self, n: u64) -> Result<()> {
        self.check_capacity(n)?;
        self.run(move |this, client| async move {
            if this.parts.iter().any(|part| part.rate.limit == 0) {
                return Ok(());
            }
            let (strict, parts): (Vec<_>, Vec<_>) = this.parts.iter().cloned().partition(|part| part.strict);
            let buckets = RateLimit { parts: parts.into(), ..this };
            buckets.return_tokens(&client, n, |_| Some(Origin::Taken)).await?;
            for part in buckets.parts.iter() {
                local_state(&client).reservations.advance_all(&part.key, part.refill_time(n));
            }
            buckets.record_refund(&client, n);
            // A strict limit's waiters wait for particular tokens, which need not be these, so they do not advance.
            for part in strict {
                let tokens = n * part.weight;
                let window = RateLimit { parts: [Part { weight: 1, ..part }].into(), ..buckets.clone() };
                window.return_to_window(&client, tokens).await?;
                window.record_refund(&client, tokens);
            }
            Ok(())
        })
        .await
    }

    /// Returns the decision that [`RateLimit::take`] would make for one token, and the number available. It never
    /// writes.
    ///
    /// # Errors
    /// As for [`RateLimit::take`].
    pub async fn peek(&self) -> Result<Decision> {
        self.run(|this, client| async move {
            let decision = this.request_tokens(&client, 1, 0, Duration::ZERO).await?.decision;
            let left = match &this.parts[..] {
                [Part { key, rate: Rate { batch: Some(_), .. }, .. }] => local_state(&client).batches.left(key),
                _ => 0,
            };
            Ok(match left {
                0 => this.with_backlog(&client, decision),
                _ => Decision { allowed: true, retry_after: Duration::ZERO, ..this.with_batch(decision, left) },
            })
        })
        .await
    }

    /// Refills the limit for all clients. This client discards the rest of its [batch](Rate::batch); other clients keep
    /// theirs.
    ///
    /// # Errors
    /// As for [`RateLimit::take`]. Unavailable is also returned if no majority of the servers confirmed it.
    pub async fn reset(&self) -> Result<()> {
        self.run(|this, client| async move {
            for part in this.parts.iter() {
                local_state(&client).batches.clear(&part.key);
                for key in [&part.key, &notes_key(&part.key)] {
                    ballot::delete(&client, key, "reset").await?;
                }
                local_state(&client).queues.locked().record_refund(part, part.rate.capacity());
            }
            Ok(())
        })
        .await
    }

    /// Returns up to `n` tokens of a single strict limit, if they are certain to be in its window.
    async fn return_to_window(&self, client: &ClientState, n: u64) -> Result<()> {
        let Part { key, rate, account, .. } = &self.parts[0];
        let of_client = local_state(client).accounts.remove(key, rate.per, n);
        let Some((n, oldest)) = account.remove(n).or(of_client) else { return Ok(()) };
        // The servers check the age too, because the call may be delayed.
        let age = client.clock.now().since(oldest.moment);
        if age >= rate.per {
            return Ok(());
        }
        self.return_tokens(client, n, |_| Some(Origin::TakenAt(oldest.time_us?, age))).await
    }

    /// Runs `work` on the runtime, and names the limit in its error.
    pub(super) async fn run<T, F>(&self, work: impl FnOnce(RateLimit, Arc<ClientState>) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.client.run(&self.name, |client| work(self.clone(), client)).await
    }

    /// Takes `n` tokens from the current batch, from a new batch, or directly from the servers.
    pub(super) async fn take_now(&self, client: &Arc<ClientState>, n: u64) -> Result<Decision> {
        if let Some(decision) = self.take_from_batch(client, n) {
            return Ok(decision);
        }
        if let Some(batch) = self.parts[0].rate.batch.filter(|_| n > 0)
            && let Some(left) = local_state(client).batches.begin_fetch(&self.parts[0].key, n, client.clock.now())
        {
            // The fetch completes even if the caller cancels, so that other calls get the rest of the batch.
            let (this, client) = (self.clone(), client.clone());
            return runtime::run_to_completion(Box::pin(
                async move { this.fetch_batch(&client, n, left, batch).await },
            ))
            .await;
        }
        let decision = self.request_tokens(client, n, n, Duration::ZERO).await?.decision;
        // Another call may have fetched a batch in the meantime.
        let local = if decision.allowed { None } else { self.take_from_batch(client, n) };
        Ok(local.unwrap_or(decision))
    }

    /// Fetches a batch, and takes `n` tokens from it and from what was `left` of the previous one.
    async fn fetch_batch(&self, client: &ClientState, n: u64, left: u64, batch: u64) -> Result<Decision> {
        let (started, needed) = (client.clock.now(), n - left);
        let reply = self.request_tokens(client, needed, needed.max(batch), Duration::ZERO).await;
        let left = match &reply {
            Ok(reply) if reply.decision.allowed => reply.taken.saturating_sub(needed),
            _ => left,
        };
        let full_at = reply.as_ref().ok().map(|reply| started + reply.decision.full_after);
        local_state(client).batches.end_fetch(&self.parts[0].key, left, full_at);
        reply.map(|reply| self.with_batch(reply.decision, left))
    }

    /// Notifies this client's waiters that `n` tokens were returned.
    pub(super) fn record_refund(&self, client: &ClientState, n: u64) {
        let mut queues = local_state(client).queues.locked();
        self.parts.iter().for_each(|part| queues.record_refund(part, n * part.weight));
    }

    /// Adds the time for this client's queued waiters to a denial, because they are served first.
    fn with_backlog(&self, client: &ClientState, decision: Decision) -> Decision {
        let ([part], false) = (&self.parts[..], decision.allowed) else { return decision };
        let tokens = local_state(client).queues.locked().backlog(part);
        let delay = if part.strict { part.rate.whole_periods_for(tokens) } else { part.rate.time_for(tokens as f64) };
        Decision { retry_after: decision.retry_after + delay, full_after: decision.full_after + delay, ..decision }
    }

    /// Adds the tokens that are `left` of this client's batch to the servers' decision.
    fn with_batch(&self, decision: Decision, left: u64) -> Decision {
        Decision { remaining: decision.remaining.saturating_add(left).min(self.parts[0].rate.capacity()), ..decision }
    }
}
