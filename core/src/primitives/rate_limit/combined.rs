//! Reserves the tokens of a combined limit, for a waiter that would otherwise starve.
//!
//! A reservation holds up everybody else until it is due. So a limit with a short queue must not be reserved for the time at which a
//! slow one has tokens. Reserving each limit for its own time would not do either, because tokens that are used late exceed the rate. The
//! waiter therefore reserves the slowest limit first, and each other one for the same time, but only shortly before it.

use super::handle::{Part, RateLimit};
use super::queued_call::QueuedCall;
use super::rate::Decision;
use super::request::QuorumReply;
use crate::error::Result;
use crate::lease::client_state::{AcquireGuard, ClientState};
use crate::runtime;
use std::cmp::Reverse;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// The least time by which a limit is reserved ahead, in addition to twice its queue.
const MIN_LEAD_TIME: Duration = Duration::from_millis(100);

/// Tokens that one of the limits has reserved. Dropping it returns them, unless they were used.
pub(super) struct Share {
    limit: RateLimit,
    client: Arc<ClientState>,
    tokens: u64,
    positions: Arc<[OnceLock<i64>]>,
    /// Makes `close` wait until the tokens are returned. `None` once they are used.
    acquiring: Option<AcquireGuard<Arc<ClientState>>>,
}

/// All shares of one call, and when they are due.
pub(super) struct Reserved {
    shares: Vec<Share>,
    due: Instant,
    limit: u64,
    full_at: Instant,
}

impl RateLimit {
    /// Returns `None` if the tokens cannot be available before the waiter's deadline.
    pub(super) async fn reserve_each(&self, waiter: &QueuedCall, n: u64) -> Result<Option<Reserved>> {
        let (client, mut misses) = (&waiter.client, 0u32);
        'attempt: loop {
            let peek = || self.request_tokens(client, n, 0, Duration::ZERO);
            let QuorumReply { levels, decision, .. } = waiter.new_retry().run(peek).await?;
            let mut parts: Vec<_> = self.parts.iter().zip(levels).filter(|(part, _)| part.weight > 0).collect();
            parts.sort_by_key(|(_, level)| Reverse(level.retry_after));
            let now = Instant::now();
            let mut reserved = Reserved { shares: Vec::new(), due: now, limit: decision.limit, full_at: now };
            for (part, level) in parts {
                let time_left = waiter.new_retry().time_left();
                let (earliest, latest) = if reserved.shares.is_empty() {
                    // After a miss, this leaves room for the other queues to grow.
                    ((level.retry_after + MIN_LEAD_TIME * misses).min(time_left), time_left)
                } else {
                    let lead = (2 * level.retry_after + MIN_LEAD_TIME).saturating_mul(misses + 1);
                    tokio::time::sleep(reserved.due.saturating_duration_since(Instant::now()).saturating_sub(lead))
                        .await;
                    let due_in = reserved.due.saturating_duration_since(Instant::now());
                    (due_in, due_in)
                };
                let reserve = || self.reserve_share(client, part, n * part.weight, earliest, latest);
                let (share, decision) = waiter.new_retry().run(reserve).await?;
                let Some(share) = share else {
                    if decision.retry_after >= waiter.new_retry().time_left() {
                        return Ok(None);
                    }
                    misses += 1;
                    drop(reserved);
                    tokio::time::sleep(client.rng.jitter(MIN_LEAD_TIME).min(decision.retry_after)).await;
                    continue 'attempt;
                };
                reserved.shares.push(share);
                reserved.due = reserved.due.max(Instant::now() + decision.retry_after);
                reserved.full_at = reserved.full_at.max(Instant::now() + decision.full_after);
            }
            return Ok(Some(reserved));
        }
    }

    /// Reserves `tokens` of one limit, for a time from `earliest` to `latest` ahead.
    async fn reserve_share(
        &self,
        client: &Arc<ClientState>,
        part: &Part,
        tokens: u64,
        earliest: Duration,
        latest: Duration,
    ) -> Result<(Option<Share>, Decision)> {
        let limit = RateLimit { parts: [Part { weight: 1, ..part.clone() }].into(), ..self.clone() };
        let (client, acquiring) = (client.clone(), Some(AcquireGuard::new(client.clone())));
        // The request completes even if the caller cancels, because only its reply shows whether there are tokens to return.
        runtime::run_to_completion(Box::pin(async move {
            let QuorumReply { decision, positions, .. } =
                limit.request_tokens_between(&client, tokens, tokens, earliest..=latest).await?;
            let share = decision.allowed.then(|| Share { limit, client, tokens, positions, acquiring });
            Ok((share, decision))
        }))
        .await
    }
}

impl Reserved {
    /// Waits until the tokens are due, and uses them.
    pub(super) async fn wait(mut self, client: &ClientState) -> Decision {
        client.process.precise_timer.sleep_until(self.due).await;
        self.shares.iter_mut().for_each(|share| share.acquiring = None);
        let full_after = self.full_at.saturating_duration_since(self.due);
        Decision { allowed: true, remaining: 0, retry_after: Duration::ZERO, full_after, limit: self.limit }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.acquiring.is_some() {
            let positions = self.positions.iter().map(|position| position.get().copied()).collect();
            self.limit.return_reserved(&self.client, self.tokens, positions, self.acquiring.take());
        }
    }
}
