//! Turns a waiter's grants into a lease: it claims them if they are a majority, and otherwise yields them to earlier waiters.
//!
//! On a quorum, tickets do not reach all servers simultaneously. So the servers may hand the lock to different waiters, none of which has a
//! majority. Maekawa's algorithm resolves this. When an earlier ticket arrives late, the server *inquires* of the waiter that it has
//! granted meanwhile. If that waiter has no majority, it *yields*, and the server hands the lock to the earliest ticket. The earliest
//! ticket is never asked to yield, so it collects all servers. A waiter that has a majority ignores the inquiry.
//!
//! A yield names the fence that it gives up, so a delayed yield cannot give up a later grant. If it is unknown whether a yield has run, the
//! waiter continues with a fresh token and the same ticket.

use super::entry::{QueueEntry, Request, State};
use super::queued_acquire::{Claim, QueuedAcquire, Reply};
use crate::backend::interface::{Backend, using};
use crate::backend::{
    mode::Mode,
    reply::Ownership,
    request::{Grant, Urgency},
};
use crate::lease::acquiring::round::warn_of_clock_skew;
use crate::quorum::votes::{self, Others};
use crate::runtime::clock::Moment;
use futures_util::TryFutureExt;
use std::sync::Arc;
use tokio::time::Instant;

/// How far a proposed fence may be above the largest one that the servers have granted.
const MAX_PROPOSAL_GAP_US: u64 = 500_000;
/// How far a proposed fence is ahead of the clock, so that a server that hands off just now does not grant a larger one.
const PROPOSAL_LEAD_US: u64 = 10_000;

/// What the wait loop must do next.
pub(super) enum Step {
    Pending,
    /// A majority has confirmed the claim before its deadline.
    Acquired(Claim),
    /// The token must not be used further.
    ReplaceToken,
    /// The same, because the lease would be over or could not be renewed in time.
    ConfirmedTooLate,
    CannotSubscribe,
    Refused,
}

impl QueuedAcquire<'_> {
    /// Completes the claim, or sends the claims or yields that the replies and messages so far call for.
    pub(super) fn step(&mut self) -> Step {
        let (n, need) = (self.entries.len(), votes::majority(self.entries.len()));
        if self.count(QueueEntry::failed_permanently) >= need {
            return Step::Refused;
        }
        let failing = self.count(|entry| !entry.cannot_subscribe() && matches!(entry.last_result, Some(Err(_))));
        let unsubscribed = self.count(QueueEntry::cannot_subscribe);
        if unsubscribed > 0 && unsubscribed + failing > n - need {
            return Step::CannotSubscribe;
        }
        self.outage_since = (failing > n - need).then(|| self.outage_since.unwrap_or_else(|| self.client.clock.now()));
        if self.token_spent {
            return Step::ReplaceToken;
        }
        if let Some(claim @ Claim { fence, started, deadline }) = self.claim
            && self.elected(started, |it| it.state == State::Claimed(fence) && it.in_flight != Some(Request::Yield))
        {
            // This clock reading is the commit point: if it is in time, the lock is ours from here on.
            let too_late =
                self.client.clock.now() >= deadline.min(started + self.settings.confirm_within(&self.client.settings));
            return if too_late { Step::ConfirmedTooLate } else { Step::Acquired(claim) };
        }
        self.send_claims();
        if self.claim.is_none() {
            self.send_yields();
        }
        Step::Pending
    }

    /// Whether the servers that `votes_yes` selects are a majority under the restart guard, for a claim that is sent after `sent`.
    pub(super) fn elected(&self, sent: Moment, votes_yes: impl Fn(&QueueEntry) -> bool) -> bool {
        let is_absent = |(entry, backend): (&QueueEntry, &Arc<dyn Backend>)| match entry.last_result {
            Some(Err(_)) => true,
            Some(Ok(())) => entry.state == State::Ahead || entry.cannot_subscribe(),
            None => entry.cannot_subscribe() || !backend.connection().is_reachable(),
        };
        let servers = self.entries.iter().zip(&self.client.backends);
        let mut rest = servers.clone().filter(|(entry, _)| !votes_yes(entry));
        let others = match rest.clone().next() {
            None => Others::Agree,
            Some(_) if rest.all(is_absent) => Others::Absent,
            Some(_) => Others::Object,
        };
        let votes = servers.filter(|(entry, _)| votes_yes(entry)).map(|(_, backend)| backend.connection().vote(sent));
        votes::elected(self.entries.len(), votes, others)
    }

    /// Starts a claim for the full TTL, counted from `started`.
    pub(super) fn start_claim(&mut self, fence: u64, started: Moment) {
        let deadline = started + votes::validity(self.settings.ttl, self.client.settings.drift);
        self.claim = Some(Claim { fence, started, deadline });
    }

    /// Claims our grants once they are a majority, and those that arrive while that claim is in flight.
    fn send_claims(&mut self) {
        if let Some(Claim { fence, .. }) = self.claim {
            for server in 0..self.entries.len() {
                let entry = &self.entries[server];
                if entry.in_flight.is_none() && matches!(entry.state, State::Granted(granted) if granted <= fence) {
                    self.send_claim(server, fence);
                }
            }
            if self.count(|entry| entry.in_flight == Some(Request::Claim)) == 0 {
                self.claim = None;
            }
        }
        if self.claim.is_some() || !self.elected(self.client.clock.now(), |entry| entry.stable_fence().is_some()) {
            return;
        }
        let highest = self.entries.iter().filter_map(QueueEntry::stable_fence).max().unwrap_or_default();
        let proposal = self.client.clock.wall_us() + PROPOSAL_LEAD_US;
        // Readers propose nothing, because they keep the fence of the last writer, as far as they know it.
        let proposes = self.entries.len() > 1 && self.keys.mode != Mode::Read;
        let min_fence =
            Some(self.client.min_fence(self.client.clock.now())).filter(|min| proposes && *min < self.fence_limit);
        let is_near = proposal > highest && proposal - highest <= MAX_PROPOSAL_GAP_US;
        let fence = if proposes && is_near { proposal } else { highest }.max(min_fence.unwrap_or_default());
        self.start_claim(fence, self.client.clock.now());
        for server in 0..self.entries.len() {
            if let Some(granted) = self.entries[server].stable_fence() {
                // An earlier claim on this server is valid from an earlier time, so it must not count for this one.
                self.entries[server].state = State::Granted(granted);
                self.send_claim(server, fence);
            }
        }
    }

    fn send_claim(&mut self, server: usize, fence: u64) {
        let as_acquire = self.claim_is_guarded().then_some(self.settings.ttl);
        let urgency = Urgency::of_grant(self.settings.ttl.min(self.server_ttl), self.wait_deadline);
        let response = self.client.backends[server].claim(self.grant(fence), self.server_ttl, as_acquire, urgency);
        self.send(server, Request::Claim, response.map_ok(move |ownership| Reply::Claim(fence, ownership)));
    }

    fn grant(&self, fence: u64) -> Grant<'_> {
        Grant { keys: self.keys, token: &self.token, fence, label: self.label() }
    }

    /// Whether the restart guard must treat a claim like an acquire. A single server that has lost its data can hand off a shared lock when
    /// one holder releases it, although it has forgotten another.
    pub(super) fn claim_is_guarded(&self) -> bool {
        let [backend] = &self.client.backends[..] else { return false };
        self.client.settings.restart_guard == Some(true)
            || (self.keys.mode != Mode::Exclusive && backend.connection().restarted_at().0 != 0)
    }

    /// Yields the grants that an earlier ticket is waiting for.
    fn send_yields(&mut self) {
        for (server, backend) in self.client.backends.iter().enumerate() {
            let entry = &self.entries[server];
            let Some(fence) = entry.stable_fence().filter(|_| entry.inquired) else { continue };
            let response = using(backend.reconciliation(), |it| it.yield_grant(self.grant(fence), self.ticket));
            self.send(server, Request::Yield, response.map_ok(|(reply, resent)| Reply::Position(reply, resent)));
        }
    }

    pub(super) fn on_claim_reply(&mut self, server: usize, fence: u64, ownership: Ownership) {
        let entry = &mut self.entries[server];
        match ownership {
            Ownership::Confirmed if fence < self.fence_limit => entry.state = State::Claimed(fence),
            Ownership::Confirmed => entry.state = State::Ahead,
            Ownership::NotHeld => {
                (entry.state, entry.next_check) = (State::Absent, Some(Instant::now()));
                // The server may have taken this client for dead, and removed all its entries.
                self.line.check_now(server);
            }
            Ownership::OtherFence(larger) => self.on_granted(server, larger),
            Ownership::FenceTooHigh => {
                warn_of_clock_skew(&*self.client.backends[server], fence);
                self.fence_limit = self.fence_limit.min(fence.saturating_sub(MAX_PROPOSAL_GAP_US));
                self.claim = self.claim.filter(|claim| claim.fence < self.fence_limit);
                for server in 0..self.entries.len() {
                    if let State::Granted(fence) | State::Claimed(fence) = self.entries[server].state {
                        self.on_granted(server, fence);
                    }
                }
            }
        }
    }

    /// Records that the server has granted us the lock for the claim window.
    pub(super) fn on_granted(&mut self, server: usize, fence: u64) {
        let entry = &mut self.entries[server];
        entry.needs_release = true;
        entry.state = if fence < self.fence_limit { State::Granted(fence) } else { State::Ahead };
        entry.next_check = Some(Instant::now() + self.client.settings.claim_window);
    }
}
