//! One call's place in its client's local queue.

use super::handle::Part;
use super::local_state::local_state;
use super::queue::{Queues, Step, Ticket};
use crate::backend::rate_limiter::Level;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::client_state::ClientState;
use crate::options::Wait;
use crate::quorum::retry::Retry;
use crate::runtime::sync::Locked;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A queued waiter without a timeout looks for an outage once per TTL, but not more often than this.
const MIN_OUTAGE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Dropping it leaves the queue, and makes room for the next waiter.
pub(super) struct QueuedCall {
    pub client: Arc<ClientState>,
    ticket: Ticket,
    waker: Arc<Notify>,
    arrived: Instant,
    deadline: Option<Instant>,
}

/// The permission to send a request.
pub(super) struct Turn<'a> {
    /// How far ahead the request may reserve tokens. `None` at the front of the queue, where only the timeout bounds it.
    pub horizon: Option<Duration>,
    pub retry: Retry<'a>,
    /// Others keep taking the tokens of this combined limit first, so the waiter must [reserve](super::combined) them.
    pub is_starving: bool,
}

impl Turn<'_> {
    pub(super) fn max_wait(&self) -> Duration {
        self.retry.time_left().min(self.horizon.unwrap_or(Duration::MAX))
    }
}

impl QueuedCall {
    pub(super) fn new(client: &Arc<ClientState>, parts: &[Part], n: u64, wait: Wait) -> QueuedCall {
        let (arrived, waker) = (Instant::now(), Arc::new(Notify::new()));
        let deadline = if let Wait::For(timeout) = wait { Some(arrived + timeout) } else { None };
        let ticket = local_state(client).queues.locked().add(parts, n, deadline, waker.clone());
        QueuedCall { client: client.clone(), ticket, waker, arrived, deadline }
    }

    /// Waits until this waiter may send its request. Returns `None` if its tokens cannot be available in time.
    ///
    /// During an outage, it fails with the error of the waiters ahead, at the time at which its own retries would have ended.
    pub(super) async fn wait_turn(&self) -> Result<Option<Turn<'_>>> {
        loop {
            let (now, ttl) = (Instant::now(), self.client.settings.ttl());
            let outage = self.queues().outage(self.ticket, now).cloned();
            let outage_start = outage.as_ref().map_or(now, |(since, _)| self.arrived.max(*since));
            let give_up_at = self.deadline.unwrap_or(outage_start + ttl);
            // A wait of zero makes its own attempt.
            let next_check = match outage {
                Some((_, error)) if now >= give_up_at && give_up_at > self.arrived => return Err(error),
                None if self.deadline.is_none() => give_up_at.max(now + MIN_OUTAGE_CHECK_INTERVAL),
                _ => give_up_at,
            };
            let step = self.queues().next_step(self.ticket, now);
            let opens_at = match step {
                Step::Send(horizon) => {
                    return Ok(Some(Turn { horizon, retry: self.retry(give_up_at - now), is_starving: false }));
                }
                Step::Reserve => return Ok(Some(Turn { horizon: None, retry: self.new_retry(), is_starving: true })),
                Step::Reject => return Ok(None),
                Step::Sleep(opens_at) => opens_at,
            };
            tokio::select! {
                biased;
                () = self.waker.notified() => {}
                () = self.client.process.precise_timer.sleep_until(opens_at.unwrap_or(now)), if opens_at.is_some() => {}
                () = tokio::time::sleep_until(next_check) => {}
            }
        }
    }

    /// The retries of a request that starts now.
    pub(super) fn new_retry(&self) -> Retry<'_> {
        let time_left = self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        self.retry(time_left.unwrap_or(self.client.settings.ttl()))
    }

    fn retry(&self, time_left: Duration) -> Retry<'_> {
        let wait = match self.deadline {
            None => Wait::Forever,
            // An expired timeout must not become a wait of zero, which would wait for a stalled server.
            Some(deadline) if deadline > self.arrived => Wait::For(time_left.max(Duration::from_nanos(1))),
            Some(_) => Wait::For(Duration::ZERO),
        };
        Retry::new(&self.client, wait, time_left)
    }

    /// Shares the result of an attempt with the waiters behind.
    pub(super) fn record_attempt(&self, error: Option<&Error>, sent: Instant) {
        self.queues().record_outage(self.ticket, error.filter(|error| error.kind() == ErrorKind::Unavailable), sent);
    }

    /// Ends the turn. After a denial, the waiter is queued again in its old place.
    pub(super) fn record_reply(&self, granted: bool, levels: &[Level], sent: Instant) {
        self.queues().record_reply(self.ticket, granted, levels, sent);
    }

    fn queues(&self) -> MutexGuard<'_, Queues> {
        local_state(&self.client).queues.locked()
    }
}

impl Drop for QueuedCall {
    fn drop(&mut self) {
        self.queues().remove(self.ticket);
    }
}
