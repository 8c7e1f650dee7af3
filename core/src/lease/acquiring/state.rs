//! The state of one acquire call, which the retry loop and the wait queue share.

use crate::backend::{keys::Keys, mode::Mode};
use crate::error::report::Cause;
use crate::lease::client_state::ClientState;
use crate::lease::holding::HeldLock;
use crate::options::{LockSettings, Wait};
use crate::quorum::per_server::PerServer;
use crate::runtime::{clock::Moment, events};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// Why an attempt did not produce a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AttemptFailure {
    /// Others hold the lock. `free_in` is when enough servers may be free, if they reported that.
    Busy { free_in: Option<Duration> },
    /// Rivals keep us from a majority, but none of them was seen to have one.
    SplitVote,
    /// Too few servers gave a usable reply.
    NoQuorum,
    /// When the grant was confirmed, the lease would have been over, or too close to that to be renewed.
    ConfirmedTooLate,
    /// A majority rejected the request permanently.
    Refused,
    /// The wait expired during the attempt.
    WaitExpired,
}

pub(super) struct AcquireState<'a> {
    pub client: &'a Arc<ClientState>,
    pub name: &'a str,
    pub keys: &'a Keys,
    pub settings: &'a LockSettings,
    /// `None` if the wait is unlimited or zero. Overtime moves it.
    pub wait_deadline: Option<Instant>,
    pub started: Moment,
    /// The arrival time in µs, which orders the wait queue. It is 0 until a single server has reported its time.
    pub ticket: i64,
    pub attempts: u32,
    /// Each server's last reply, worded for an error.
    pub causes: PerServer<Option<Cause>>,
    /// Whether a server may still grant the lock, until the rollback reaches it.
    pub outcome_unknown: bool,
    /// The result of the last round that was not cancelled by the end of the wait.
    pub last_failure: AttemptFailure,
    /// Whether one rival was seen on a majority, so that a Busy error would be true.
    pub saw_holder: bool,
    /// Whether the queue was moving when the wait ended. A process that wakes late was then overloaded, not suspended.
    pub saw_queue_move: bool,
    /// Whether notifications cannot reach this client.
    pub polling: bool,
    warned: bool,
}

impl<'a> AcquireState<'a> {
    pub(super) fn new(
        client: &'a Arc<ClientState>,
        name: &'a str,
        keys: &'a Keys,
        settings: &'a LockSettings,
        started: Moment,
    ) -> Self {
        AcquireState {
            client,
            name,
            keys,
            settings,
            wait_deadline: match settings.wait {
                Wait::For(timeout) if !timeout.is_zero() => Some(Instant::now() + timeout),
                _ => None,
            },
            started,
            // All servers of a quorum must order waiters alike, so the client picks the ticket. A single server assigns it.
            ticket: if client.backends.len() == 1 { 0 } else { client.clock.wall_us() as i64 },
            attempts: 0,
            causes: std::iter::repeat_n(None, client.backends.len()).collect(),
            outcome_unknown: false,
            last_failure: AttemptFailure::NoQuorum,
            saw_holder: client.backends.len() == 1,
            saw_queue_move: false,
            polling: false,
            warned: false,
        }
    }

    pub(super) fn count_attempt(&mut self) {
        self.attempts += 1;
        self.client.counters.attempts.add(1);
    }

    pub(super) fn is_non_blocking(&self) -> bool {
        self.settings.wait == Wait::For(Duration::ZERO)
    }

    /// Whether to report an outage that started at `since`.
    pub(super) fn outage_is_too_long(&self, since: Option<Moment>) -> bool {
        self.outage_tolerated_until(since).is_some_and(|end| self.client.clock.now() > end)
    }

    /// A wait without a timeout tolerates an outage for one TTL.
    pub(super) fn outage_tolerated_until(&self, since: Option<Moment>) -> Option<Moment> {
        let since = since.filter(|_| self.wait_deadline.is_none())?;
        // A single server that has restarted lets its holders go first, so the outage counts from the restart.
        let restarted_at =
            if let [single] = &self.client.backends[..] { single.connection().restarted_at() } else { Moment(0) };
        Some(since.max(restarted_at) + self.settings.ttl)
    }

    /// Warns if a drop-in has long been waiting through an outage that started at `since`. The causes must be up to date.
    pub(super) fn warn_of_outage(&self, since: Option<Moment>) {
        if let Some(since) = since.filter(|_| self.settings.is_drop_in()) {
            let servers = self.client.server_reports(|server| self.causes[server].clone());
            self.client.warn_of_retries(self.name, self.client.clock.now().since(since), servers.servers());
        }
    }

    /// Warns once if the wait may never end, because this client holds the lock itself.
    pub(super) fn warn_of_own_lease(&mut self) {
        // A recent lease does not count: the lock may just have been handed to another waiter in this process.
        let is_old = |lock: Arc<HeldLock>| self.is_older_than_ttl(lock.acquired_at());
        if !self.warned && self.is_older_than_ttl(self.started) && self.own_lease().is_some_and(is_old) {
            self.warned = true;
            events::warn!(
                name = self.name,
                label = self.settings.label,
                "waiting for a lock that this process holds itself; if that lease is the caller's, pass it as `within`"
            );
        }
    }

    /// Returns a lease of this client that blocks this call.
    pub(super) fn own_lease(&self) -> Option<Arc<HeldLock>> {
        let is_semaphore = matches!(self.keys.mode, Mode::Permits { .. });
        self.client.leases_with(&self.keys.lock, 1).pop().filter(|_| !is_semaphore)
    }

    fn is_older_than_ttl(&self, moment: Moment) -> bool {
        self.client.clock.now().since(moment) > self.settings.ttl
    }
}
