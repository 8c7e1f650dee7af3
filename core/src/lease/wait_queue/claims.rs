//! When the lock is a waiter's own: claiming what servers gave it, and giving back what it cannot complete.
//!
//! **On a quorum** tickets do not reach all servers at once, so they may hand over to different waiters, none of whom has a majority. So a
//! ticket that comes later, but is earlier, asks (inquire) whoever was given the lock meanwhile. A waiter with a later ticket and no majority
//! gives that server back (`yield.lua`), which hands it to the earliest. The earliest ticket is never asked, and so collects all servers:
//! Maekawa's algorithm. An owner that is complete ignores the question. A yield names the fence that it gives back, so that one that comes late
//! cannot give back a later grant; and if it is not known to have run, the waiter goes on under a fresh token, with the same ticket.

use super::entry::{Asked, QueueEntry, State};
use super::{QueuedWaiter, Reply};
use crate::backend::interface::{Backend, using};
use crate::backend::reply::Ownership;
use crate::backend::request::Grant;
use futures_util::TryFutureExt;

use crate::backend::mode::Mode;
use crate::quorum::votes::{self, Others};
use crate::runtime::clock::Moment;
use crate::runtime::events;
use std::sync::Arc;

use tokio::time::Instant;

/// A proposed fence is no further above those that servers gave.
const NEAR_US: u64 = 500_000;
/// How far ahead of the clock it is: servers that hand over only now should not give a larger one.
const AHEAD_US: u64 = 10_000;

/// What makes a lease once a majority has confirmed the fence.
#[derive(Debug, Clone, Copy)]
pub(super) struct Claim {
    pub fence: u64,
    /// Before the message was sent, or the grant read, from which validity counts.
    pub began: Moment,
    pub deadline: Moment,
}

/// What to do next.
pub(super) enum Step {
    Open,
    /// The clock, read now, is before the deadline: the lock is ours from here.
    Taken(Claim),
    /// With another token.
    Renew,
    NoMessages,
    Refused,
}

impl QueuedWaiter {
    /// Claims, completes or yields, as the servers' answers and messages allow.
    pub(super) fn step(&mut self) -> Step {
        let need = votes::majority(self.seats.len());
        let count = |is: fn(&QueueEntry) -> bool| self.seats.iter().filter(|seat| is(seat)).count();
        if count(QueueEntry::refuses) >= need {
            return Step::Refused;
        }
        let too_many = |useless: usize| useless > self.seats.len() - need;
        let failing = count(|seat| !seat.deaf() && matches!(seat.said, Some(Err(_))));
        let deaf = count(QueueEntry::deaf);
        if deaf > 0 && too_many(deaf + failing) {
            return Step::NoMessages;
        }
        let silent = too_many(failing);
        self.silent_since = silent.then(|| self.silent_since.unwrap_or_else(|| self.shared.clock.now()));
        if self.spent {
            return Step::Renew;
        }
        if let Some(claim @ Claim { fence, began, deadline }) = self.claim {
            let claimed =
                |seat: &QueueEntry| seat.state == State::Claimed { fence } && seat.calling != Some(Asked::Yield);
            if self.elected(began, claimed) {
                // This reading of the clock is the completion.
                let late = self.shared.clock.now() >= deadline.min(began + self.confirm_within);
                return if late { Step::Renew } else { Step::Taken(claim) };
            }
        }
        self.send_claims();
        if self.claim.is_none() {
            self.send_yields();
        }
        Step::Open
    }

    /// Whether these servers make a majority for a claim that is sent after `asked`.
    fn elected(&self, asked: Moment, are: impl Fn(&QueueEntry) -> bool) -> bool {
        let absent = |(seat, link): (&QueueEntry, &Arc<dyn Backend>)| match seat.said {
            Some(Err(_)) => true,
            Some(Ok(())) => seat.state == State::Ahead || seat.deaf(),
            None => seat.deaf() || !link.is_reachable(),
        };
        let rest = self.seats.iter().zip(&self.shared.links).filter(|(seat, _)| !are(seat));
        let others = match rest.clone().next() {
            None => Others::Agree,
            Some(_) if rest.clone().all(absent) => Others::Absent,
            Some(_) => Others::Object,
        };
        let votes = self.seats.iter().zip(&self.shared.links).filter(|(seat, _)| are(seat));
        votes::elected(self.seats.len(), votes.map(|(_, link)| link.vote(asked)), others)
    }

    /// A claim for the whole TTL, counted from `began`.
    pub(super) fn claim(&self, fence: u64, began: Moment) -> Claim {
        Claim { fence, began, deadline: began + votes::validity(self.ttl, self.shared.settings.drift) }
    }

    /// Claims what we were given, once it is a majority; and what is given meanwhile.
    fn send_claims(&mut self) {
        let claiming = |seat: &QueueEntry| matches!(seat.calling, Some(Asked::Claim { .. }));
        if let Some(Claim { fence, .. }) = self.claim {
            for server in 0..self.seats.len() {
                let seat = &self.seats[server];
                if seat.calling.is_none() && matches!(seat.state, State::Granted { fence: given } if given <= fence) {
                    self.send_claim(server, fence);
                }
            }
            if !self.seats.iter().any(claiming) {
                self.claim = None;
            }
        }
        let given = |seat: &QueueEntry| match seat.state {
            State::Granted { fence } | State::Claimed { fence } if seat.calling.is_none() => Some(fence),
            _ => None,
        };
        if self.claim.is_some() || !self.elected(self.shared.clock.now(), |seat| given(seat).is_some()) {
            return;
        }
        let highest = self.seats.iter().filter_map(given).max().unwrap_or_default();
        let fence = match self.shared.clock.wall_us() + AHEAD_US {
            // Readers have the fence of the last writer, as far as they know it.
            ahead
                if self.seats.len() > 1
                    && self.keys.mode != Mode::Read
                    && ahead > highest
                    && ahead - highest <= NEAR_US =>
            {
                ahead
            }
            _ => highest,
        };
        self.claim = Some(self.claim(fence, self.shared.clock.now()));
        for server in 0..self.seats.len() {
            if let Some(fence) = given(&self.seats[server]) {
                // What was claimed before counts from before, and does not count here.
                self.seats[server].state = State::Granted { fence };
            }
        }
        for server in 0..self.seats.len() {
            if given(&self.seats[server]).is_some() {
                self.send_claim(server, fence);
            }
        }
    }

    fn send_claim(&mut self, server: usize, fence: u64) {
        let answer =
            self.shared.links[server].claim(self.grant(fence), self.kept, self.claim_is_guarded().then_some(self.ttl));
        self.call(server, Asked::Claim { fence }, answer.map_ok(move |ownership| Reply::Claim(fence, ownership)));
    }

    fn grant(&self, fence: u64) -> Grant<'_> {
        Grant { keys: &self.keys, token: &self.token, fence, label: &self.label }
    }

    /// Whether the restart guard must admit a handoff as it does a try. A single server that has lost its data can hand over a shared lock
    /// when one holder releases it, although it has forgotten another.
    pub(super) fn claim_is_guarded(&self) -> bool {
        let [link] = &self.shared.links[..] else { return false };
        self.shared.settings.restart_guard == Some(true)
            || (self.keys.mode != Mode::Exclusive && link.restarted_at().0 != 0)
    }

    /// Gives back what an earlier ticket waits for.
    fn send_yields(&mut self) {
        for server in 0..self.seats.len() {
            let seat = &self.seats[server];
            let (State::Granted { fence } | State::Claimed { fence }) = seat.state else { continue };
            if !seat.inquired || seat.calling.is_some() {
                continue;
            }
            let answer =
                using(self.shared.links[server].reconciliation(), |it| it.yield_grant(self.grant(fence), self.ticket));
            self.call(server, Asked::Yield, answer.map_ok(|(reply, resent)| Reply::Position(reply, resent)));
        }
    }

    pub(super) fn hear_claim(&mut self, server: usize, fence: u64, ownership: Ownership) {
        match ownership {
            Ownership::Confirmed if fence < self.limit => self.seats[server].state = State::Claimed { fence },
            Ownership::Confirmed => self.seats[server].state = State::Ahead,
            Ownership::OtherFence(larger) => self.given(server, larger),
            Ownership::FenceTooHigh => {
                events::warn!(
                    fence,
                    server = self.shared.links[server].address(),
                    "a server returned a fencing token far in the future: its clock is ahead; synchronize the clocks"
                );
                self.limit = self.limit.min(fence.saturating_sub(NEAR_US));
                self.claim = self.claim.filter(|claim| claim.fence < self.limit);
                for server in 0..self.seats.len() {
                    if let State::Granted { fence } | State::Claimed { fence } = self.seats[server].state {
                        self.given(server, fence);
                    }
                }
            }
            Ownership::NotHeld => {
                self.seats[server].state = State::Out;
                self.seats[server].due = Instant::now();
            }
        }
    }

    /// The server gave us the lock.
    pub(super) fn given(&mut self, server: usize, fence: u64) {
        let seat = &mut self.seats[server];
        seat.state = if fence < self.limit { State::Granted { fence } } else { State::Ahead };
        seat.due = Instant::now() + self.shared.settings.claim_window;
    }
}
