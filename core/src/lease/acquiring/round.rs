//! A round: one attempt to acquire a lock on all servers, with a fresh owner token.
//!
//! The round reads the clock and sends the acquire to all servers concurrently. Each grants the lock if it is free and nobody waits. The
//! round succeeds when a majority agrees on one fence (see [`FenceAgreement`]) *and* the clock, read at that point, is before the
//! deadline: the start of the round + TTL - drift.
//!
//! A round that does not produce a lease is rolled back on every server that may have granted the lock, or may still do so. [`Round`]'s
//! `Drop` does that, so cancellation, a lost vote and an error all take the same path.

use super::rivals::Rivals;
use super::state::AttemptFailure;
use crate::backend::reply::{AcquireReply, Expiry, Ownership};
use crate::backend::request::{Acquire, Grant, IfBusy, Urgency};
use crate::backend::{interface::Backend, keys::Keys, mode::Mode, token};
use crate::error::report::Cause;
use crate::lease::client_state::ClientState;
use crate::lease::grant::{Granted, presence_flags};
use crate::lease::rollback::roll_back;
use crate::quorum::fence_agreement::{FenceAgreement, Step};
use crate::quorum::{in_flight::InFlight, per_server::PerServer, retry::timeout_at, votes};
use crate::runtime::{clock::Moment, events};
use crate::{
    error::backend::{BackendError, Reason},
    options::LockSettings,
};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

// Reasons why a server's grant does not count, for error messages.
pub(super) const RESTARTED: &str =
    "restarted recently, perhaps without its locks: its vote does not count yet (restart_guard)";
pub(super) const FENCE_AHEAD: &str = "its fencing token is far ahead of the other servers': synchronize the clocks";

/// A round that produced no lease. Dropping it rolls the round back.
pub(super) struct FailedRound {
    pub reason: AttemptFailure,
    pub round: Round,
}

enum Reply {
    Acquire(Result<AcquireReply, BackendError>),
    /// The reply to raising the server to this fence.
    Raise(u64, Result<Ownership, BackendError>),
}

pub(super) struct Round {
    client: Arc<ClientState>,
    keys: Keys,
    ttl: Duration,
    server_ttl: Duration,
    confirm_within: Duration,
    token: String,
    started: Moment,
    agreement: FenceAgreement,
    /// Each server's last result, or `None` before its first.
    results: PerServer<Option<Result<(), BackendError>>>,
    pub rivals: Rivals,
    /// When a busy server handled the request, by its own clock. It is 0 if none has reported that.
    pub server_time_us: i64,
    acquires: InFlight<Result<AcquireReply, BackendError>>,
    raises: InFlight<Reply>,
    needs_rollback: bool,
}

impl Round {
    pub(super) fn start(
        client: &Arc<ClientState>,
        keys: &Keys,
        settings: &LockSettings,
        if_busy: IfBusy,
        wait_deadline: Option<Instant>,
    ) -> Round {
        let n = client.backends.len();
        let token = token::generate(&*client.rng, &client.uuid, keys);
        let (started, server_ttl) = (client.clock.now(), settings.server_ttl(client.settings.drift));
        let request = Acquire {
            keys,
            token: &token,
            ttl: server_ttl,
            // A single server takes the fence from its own clock. A quorum needs a common proposal to agree in one round trip.
            proposal_us: if n == 1 { 0 } else { client.clock.wall_us() },
            label: settings.label.as_deref().unwrap_or_default(),
            if_busy,
            new_lease_ttl: Some(settings.ttl),
            needs_safe_server: true,
            wait_deadline,
            background: false,
            is_claim: false,
        };
        let mut acquires = InFlight::new();
        for (server, backend) in client.backends.iter().enumerate() {
            acquires.push(server, backend.acquire(&request));
        }
        Round {
            client: client.clone(),
            keys: keys.clone(),
            ttl: settings.ttl,
            server_ttl,
            confirm_within: settings.confirm_within(&client.settings),
            token,
            started,
            agreement: FenceAgreement::new(n),
            results: std::iter::repeat_n(None, n).collect(),
            rivals: Rivals::new(n),
            server_time_us: 0,
            acquires,
            raises: InFlight::new(),
            needs_rollback: true,
        }
    }

    /// Handles replies until the outcome is decided, or until `wait_deadline`.
    #[expect(clippy::result_large_err, reason = "a busy lock is common, and a box would cost it an allocation")]
    pub(super) async fn run(mut self, wait_deadline: Option<Instant>) -> Result<Granted, FailedRound> {
        let validity = votes::validity(self.ttl, self.client.settings.drift);
        let reason = loop {
            let deadline = self.started + validity;
            self.send_raises();
            let is_past = |moment| self.client.clock.now() >= moment;
            match self.agreement.step() {
                Step::Pending if is_past(deadline) => break AttemptFailure::ConfirmedTooLate,
                Step::Pending => {}
                // This clock reading is the commit point: if it is in time, the lock is ours from here on.
                Step::Confirmed { .. } if is_past(deadline) || is_past(self.started + self.confirm_within) => {
                    break AttemptFailure::ConfirmedTooLate;
                }
                Step::Confirmed { fence } => return Ok(self.into_grant(fence, deadline)),
                Step::Busy { free_in } => break AttemptFailure::Busy { free_in },
                Step::NoQuorum => break AttemptFailure::NoQuorum,
                Step::Refused => break AttemptFailure::Refused,
            }
            match timeout_at(wait_deadline, self.next()).await {
                Some(Some(_)) => {}
                Some(None) => break AttemptFailure::NoQuorum,
                None => break AttemptFailure::WaitExpired,
            }
        };
        Err(FailedRound { reason, round: self })
    }

    fn into_grant(mut self, fence: u64, deadline: Moment) -> Granted {
        self.needs_rollback = false;
        let (started, n) = (self.started, self.results.len());
        let may_hold = (0..n).map(|server| self.may_hold(server)).collect();
        let present = presence_flags(n, |server| self.agreement.confirms(server));
        let pending = !self.acquires.is_empty() || !self.raises.is_empty();
        let token = if pending { self.token.clone() } else { std::mem::take(&mut self.token) };
        let pending_replies = pending.then(|| Box::pin(self.finish(present.clone())) as _);
        Granted { pending_replies, token, fence, started, deadline, may_hold, present }
    }

    /// Raises the servers that reply after the round has succeeded to its fence too.
    async fn finish(mut self, present: Arc<[AtomicBool]>) {
        let fence = self.agreement.fence();
        while let Some(server) = self.next().await {
            let confirmed = self.agreement.confirms(server) && self.agreement.fence() == fence;
            present[server].store(confirmed, Ordering::Release);
            self.send_raises();
        }
    }

    /// Waits for the remaining replies of a failed round, because they make its error more useful.
    pub(super) async fn collect_replies(&mut self, deadline: Instant) {
        while let Ok(Some(_)) = tokio::time::timeout_at(deadline, self.next()).await {}
    }

    /// Returns whether one rival has a majority, and waits for as many replies as it takes to know.
    pub(super) async fn finds_holder(&mut self) -> bool {
        while !self.rivals.has_holder() && self.next().await.is_some() {}
        self.rivals.has_holder()
    }

    /// Waits for the next reply and records it. Returns its server, or `None` if no request is left.
    async fn next(&mut self) -> Option<usize> {
        let (server, reply) = tokio::select! {
            biased;
            Some((server, result)) = self.acquires.next() => (server, Reply::Acquire(result)),
            Some(raised) = self.raises.next() => raised,
            else => return None,
        };
        self.on_reply(server, reply);
        Some(server)
    }

    fn on_reply(&mut self, server: usize, reply: Reply) {
        // Refresh every vote, because a server that has just connected may have evidence about the others.
        for (i, backend) in self.client.backends.iter().enumerate() {
            self.agreement.set_vote(i, backend.connection().vote(self.started));
        }
        // A reader keeps the fence of the last writer.
        if self.keys.mode != Mode::Read && self.agreement.fence().is_none() {
            self.agreement.set_min_fence(self.client.min_fence(self.started));
        }
        match reply {
            Reply::Acquire(Ok(AcquireReply::Granted { fence, held_back })) => {
                self.started = self.started + held_back;
                self.results[server] = Some(Ok(()));
                self.agreement.granted(server, fence);
            }
            Reply::Acquire(Ok(AcquireReply::Busy(busy))) => {
                self.results[server] = Some(Ok(()));
                self.rivals.record(server, &busy);
                self.server_time_us = busy.server_time_us.unwrap_or_default();
                self.agreement.busy(server, if let Expiry::In(left) = busy.expiry { Some(left) } else { None });
            }
            Reply::Acquire(Err(error)) => self.on_error(server, error),
            Reply::Raise(fence, Ok(Ownership::Confirmed)) => self.agreement.granted(server, fence),
            Reply::Raise(fence, Ok(Ownership::FenceTooHigh)) => {
                warn_of_clock_skew(&*self.client.backends[server], fence);
                self.agreement.too_high(server, fence);
            }
            Reply::Raise(_, Ok(_)) => {
                self.on_error(server, BackendError::outcome_unknown("the server lost the lock before confirming it"));
            }
            // The server granted the lock earlier, so it may still hold it.
            Reply::Raise(_, Err(error)) => self.on_error(server, BackendError { maybe_applied: true, ..error }),
        }
    }

    fn on_error(&mut self, server: usize, error: BackendError) {
        self.agreement.failed(server, error.permanent);
        self.results[server] = Some(Err(error));
    }

    fn send_raises(&mut self) {
        for (server, fence) in self.agreement.take_raises() {
            let grant = Grant { keys: &self.keys, token: &self.token, fence, label: "" };
            let response = self.client.backends[server].raise_fence(grant, false, Urgency::default());
            self.raises.push(server, Box::pin(async move { Reply::Raise(fence, response.await) }));
        }
    }

    /// Whether a quorum has failed only because of grace periods. Its servers do not wait for theirs, since the others may suffice.
    pub(super) fn lacks_only_servers_in_grace(&self) -> bool {
        let mut errors = self.results.iter().flatten().filter_map(|result| result.as_ref().err()).peekable();
        self.results.len() > 1 && errors.peek().is_some() && errors.all(|error| error.reason == Reason::GracePeriod)
    }

    /// Whether a server may still apply its request, until the rollback reaches it.
    pub(super) fn outcome_unknown(&self) -> bool {
        self.results.iter().any(|result| matches!(result, None | Some(Err(BackendError { maybe_applied: true, .. }))))
    }

    /// Whether the server may hold our lock, now or once a delayed request arrives.
    fn may_hold(&self, server: usize) -> bool {
        self.agreement.may_hold(server, matches!(&self.results[server], Some(Err(error)) if error.maybe_applied))
    }

    /// Words the server's reply for an error, if there was one.
    pub(super) fn cause(&self, server: usize) -> Option<Cause> {
        Some(match self.results[server].as_ref()? {
            Ok(()) if self.agreement.is_busy(server) => Cause::held(),
            Ok(()) if self.agreement.is_ahead(server) => Cause::unusable(FENCE_AHEAD),
            Ok(()) if self.agreement.is_guarded(server) => Cause::unusable(RESTARTED),
            Ok(()) => Cause::granted(),
            Err(error) => error.into(),
        })
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        if self.needs_rollback {
            roll_back(&self.client, &self.keys, &self.token, self.server_ttl, |server| self.may_hold(server));
        }
    }
}

/// Logs that `backend` has refused `fence` as too high.
pub(super) fn warn_of_clock_skew(backend: &dyn Backend, fence: u64) {
    events::warn!(
        fence,
        server = backend.address(),
        "a server returned a fencing token far in the future: its clock is ahead; synchronize the clocks"
    );
}
