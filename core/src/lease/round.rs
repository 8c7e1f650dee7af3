//! One attempt on all servers, with a fresh owner token.
//!
//! It reads the clock and sends `try.lua` everywhere at once, which takes the lock where it is free and nobody waits. When a majority has
//! granted it, F is the largest of their fences, and `raise.lua` lifts the others to F. The round is complete when a majority holds exactly F
//! *and* the clock, read at that step, is before the deadline: start of the round + TTL - drift.
//!
//! A round that does not end in a lease is undone on every server that may have granted it, or may yet do so, whatever ended it: this
//! is [`Round`]'s drop, so that a dropped future, a lost vote and an error all take the same way.

use crate::backend::keys::Keys;
use crate::backend::reply::{AcquireReply, Expiry, Ownership};
use crate::backend::request::{Acquire, Grant, IfBusy};
use crate::backend::token;
use crate::error::backend::BackendError;
use crate::lease::acquire::{AttemptFailure, Granted, presence, settle_release};
use crate::lease::client_state::ClientState;
use crate::lease::rivals::Rivals;
use crate::options::LockSettings;
use crate::quorum::in_flight::InFlight;
use crate::quorum::retry::until;
use crate::quorum::votes::{self, Step};
use crate::runtime::clock::Moment;
use crate::runtime::events;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// A round that gave no lease. Dropping it undoes it.
pub(crate) struct Missed {
    pub why: AttemptFailure,
    pub round: Round,
}

/// Why a server's yes does not count.
pub(crate) const LATELY: &str =
    "restarted recently, perhaps without its locks: its vote does not count yet (restart_guard)";

enum Said {
    Acquire(Result<AcquireReply, BackendError>),
    Raise(u64, Result<Ownership, BackendError>),
}

/// One attempt on all servers, with a token of its own.
pub(crate) struct Round {
    shared: Arc<ClientState>,
    keys: Keys,
    ttl: Duration,
    /// How long the servers are to keep the lock.
    kept: Duration,
    confirm_within: Duration,
    token: String,
    began: Moment,
    votes: votes::Round,
    said: Vec<Option<Result<(), BackendError>>>,
    /// Who has the lock on the servers that are busy.
    pub rivals: Rivals,
    /// When a busy server was asked, by its clock, in µs; 0 if none has said so.
    pub asked_at: i64,
    acquires: InFlight<Result<AcquireReply, BackendError>>,
    raises: InFlight<Said>,
    /// Whether dropping it gives up what it may have been granted.
    undo: bool,
}

impl Round {
    pub(crate) fn start(shared: &Arc<ClientState>, keys: &Keys, settings: &LockSettings, otherwise: IfBusy) -> Round {
        let n = shared.links.len();
        let token = token::fresh(&*shared.rng, &shared.uuid, keys);
        let began = shared.clock.now();
        // One server's own clock decides; several need one proposal to agree on in one trip.
        let proposal = if n == 1 { 0 } else { shared.clock.wall_us() };
        let label = settings.label.as_deref().unwrap_or_default();
        let kept = settings.kept(shared.settings.drift);
        let request = Acquire {
            keys,
            token: &token,
            ttl: kept,
            proposal_us: proposal,
            label,
            if_busy: otherwise,
            new_lease_ttl: Some(settings.ttl),
            background: false,
        };
        let mut acquires = InFlight::new();
        for (i, backend) in shared.links.iter().enumerate() {
            acquires.push(i, backend.acquire(&request));
        }
        Round {
            shared: shared.clone(),
            keys: keys.clone(),
            ttl: settings.ttl,
            kept,
            confirm_within: settings.confirm_within(),
            token,
            began,
            votes: votes::Round::new(n),
            said: vec![None; n],
            rivals: Rivals::new(n),
            asked_at: 0,
            acquires,
            raises: InFlight::new(),
            undo: true,
        }
    }

    pub(crate) async fn run(mut self, end: Option<Instant>) -> Result<Granted, Missed> {
        let deadline = self.began + votes::validity(self.ttl, self.shared.settings.drift);
        let why = loop {
            self.raise();
            match self.votes.step() {
                Step::Open if self.shared.clock.now() >= deadline => break AttemptFailure::ConfirmedTooLate,
                Step::Open => {}
                // This reading of the clock is the completion: the lock is ours from here, if it is in time.
                Step::Confirmed { .. } if self.shared.clock.now() >= deadline => {
                    break AttemptFailure::ConfirmedTooLate;
                }
                Step::Confirmed { .. } if self.is_past_max_hold() => break AttemptFailure::ConfirmedTooLate,
                Step::Confirmed { fence } => {
                    self.undo = false;
                    let (token, began) = (self.token.clone(), self.began);
                    let may_hold = (0..self.said.len()).map(|i| self.may_hold(i)).collect();
                    let present = presence(self.said.len(), |i| self.votes.confirms(i));
                    let late = (!self.acquires.is_empty() || !self.raises.is_empty())
                        .then(|| Box::pin(self.finish(present.clone())) as BoxFuture<'static, ()>);
                    return Ok(Granted { late, token, fence, began, deadline, may_hold, present });
                }
                Step::Busy { free_in } => break AttemptFailure::Busy { free_in },
                Step::Short => break AttemptFailure::NoQuorum,
                Step::Refused => break AttemptFailure::Refused,
            }
            match until(end, self.next()).await {
                Some(Some((i, said))) => self.hear(i, said),
                Some(None) => break AttemptFailure::NoQuorum,
                None => break AttemptFailure::WaitExpired,
            }
        };
        Err(Missed { why, round: self })
    }

    /// Returns the next reply with its server, or `None` if no request is left.
    async fn next(&mut self) -> Option<(usize, Said)> {
        tokio::select! {
            biased;
            Some((server, reply)) = self.acquires.next() => Some((server, Said::Acquire(reply))),
            Some(raised) = self.raises.next() => Some(raised),
            else => None,
        }
    }

    fn is_past_max_hold(&self) -> bool {
        self.shared.clock.now() >= self.began + self.confirm_within
    }

    /// Servers that answer after the completion are still raised to the fence of the round.
    async fn finish(mut self, present: Arc<[AtomicBool]>) {
        let fence = self.votes.fence();
        while let Some((i, said)) = self.next().await {
            self.hear(i, said);
            present[i].store(self.votes.confirms(i) && self.votes.fence() == fence, Ordering::Release);
            self.raise();
        }
    }

    /// When the outcome is known: what the others say, within their limits, may help whoever reads the error.
    pub(crate) async fn hear_all(&mut self, end: Option<Instant>) {
        while let Some(Some((i, said))) = until(end, self.next()).await {
            self.hear(i, said);
        }
    }

    /// Whether one rival has a majority. Waits for as many answers as it takes to know.
    pub(crate) async fn finds_holder(&mut self) -> bool {
        while !self.rivals.has_holder()
            && let Some((i, said)) = self.next().await
        {
            self.hear(i, said);
        }
        self.rivals.has_holder()
    }

    fn hear(&mut self, i: usize, said: Said) {
        // A server that has just connected may have evidence about the others.
        for (server, link) in self.shared.links.iter().enumerate() {
            self.votes.votes_with(server, link.vote(self.began));
        }
        match said {
            Said::Acquire(Ok(AcquireReply::Granted { fence })) => {
                self.said[i] = Some(Ok(()));
                self.votes.granted(i, fence);
            }
            Said::Acquire(Ok(AcquireReply::Busy(busy))) => {
                self.said[i] = Some(Ok(()));
                self.rivals.note(i, &busy);
                self.asked_at = busy.server_time_us.unwrap_or_default();
                self.votes.busy(i, if let Expiry::In(left) = busy.expiry { Some(left) } else { None });
            }
            Said::Raise(fence, Ok(reply)) => match reply {
                Ownership::Confirmed => self.votes.granted(i, fence),
                Ownership::FenceTooHigh => {
                    events::warn!(
                        fence,
                        server = self.shared.links[i].address(),
                        "a server returned a fencing token far in the future: its clock is ahead; synchronize the clocks"
                    );
                    self.votes.too_high(i, fence);
                }
                _ => self.failed(i, BackendError::outcome_unknown("the server lost the lock before confirming it")),
            },
            Said::Acquire(Err(failure)) => self.failed(i, failure),
            // It granted before, so it may hold the lock still.
            Said::Raise(_, Err(failure)) => self.failed(i, BackendError { maybe_applied: true, ..failure }),
        }
    }

    fn failed(&mut self, i: usize, failure: BackendError) {
        self.votes.failed(i, failure.permanent);
        self.said[i] = Some(Err(failure));
    }

    fn raise(&mut self) {
        for (i, fence) in self.votes.raises() {
            let answer = self.shared.links[i]
                .raise_fence(Grant { keys: &self.keys, token: &self.token, fence, label: "" }, false);
            self.raises.push(i, Box::pin(async move { Said::Raise(fence, answer.await) }));
        }
    }

    /// Whether a server may yet do what it was asked, until the undoing reaches it.
    pub(crate) fn unanswered(&self) -> bool {
        self.said.iter().any(|said| !matches!(said, Some(Ok(()))) && !matches!(said, Some(Err(f)) if !f.maybe_applied))
    }

    /// Whether this server may hold the lock for us, now or when a late message gets there.
    fn may_hold(&self, server: usize) -> bool {
        let maybe = matches!(&self.said[server], Some(Err(failure)) if failure.maybe_applied);
        self.votes.may_hold(server, maybe)
    }

    /// What this server said, if it has.
    pub(crate) fn cause(&self, server: usize) -> Option<String> {
        Some(match self.said[server].as_ref()? {
            Ok(()) if self.votes.is_busy(server) => "held by others".to_owned(),
            Ok(()) if self.votes.is_ahead(server) => {
                "its fencing token is far ahead of the other servers': synchronize the clocks".to_owned()
            }
            Ok(()) if self.votes.apart(server) => LATELY.to_owned(),
            Ok(()) => "granted".to_owned(),
            Err(failure) => failure.cause.clone(),
        })
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        if self.undo {
            settle_release(&self.shared, &self.keys, &self.token, self.kept, |server| self.may_hold(server));
        }
    }
}
