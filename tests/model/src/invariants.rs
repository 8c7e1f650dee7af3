//! The invariants of shared locks, stated independently of the scripts.

use crate::scripts::Step;
use crate::state::{Client, Mode, Model, Phase, State};

/// Mutual exclusion of a read-write lock.
pub const EXCLUSION: &str = "a writer excludes all others, and a reader excludes writers";
/// The limit of a semaphore.
pub const PERMIT_LIMIT: &str = "the permits held do not exceed the limit of the client admitted last";
/// Two clients that each want three of four permits never get two each.
pub const ALL_OR_NONE: &str = "multiple permits are acquired atomically";
/// Fairness. A client with a larger limit may overtake.
pub const FIFO: &str = "no client overtakes an earlier waiter that has been running";
/// Checked after a release, a cancellation and a break.
pub const PROMPT_ADMISSION: &str = "every waiter that fits is admitted immediately";
/// A free lock is granted, unless it is reserved for another client.
pub const NO_FALSE_BUSY: &str = "a free lock is not reported as busy";
/// This lets the protected resource reject stale writes.
pub const FENCE_ORDER: &str = "a writer's fence is above all earlier ones, and a reader's is not below them";
/// The next renewal ends a broken lease.
pub const BREAK_REVOKES: &str = "no lease survives a break";
/// Checked once all states are known.
pub const LIVENESS: &str = "every running waiter that fits is eventually admitted";

impl Model {
    /// Whether client `i` can hold the lock while each other client has the permits that `have` returns.
    fn fits(&self, i: usize, state: &State, have: impl Fn(usize, &Client) -> u8) -> bool {
        let others = (0..self.kinds.len()).filter(|&j| j != i).map(|j| (j, have(j, &state.clients[j])));
        let mut others = others.filter(|(_, has)| *has > 0);
        match self.kinds[i].mode {
            Mode::Read => others.all(|(j, _)| self.kinds[j].mode == Mode::Read),
            Mode::Write => others.next().is_none(),
            Mode::Permits { count, limit } => others.map(|(_, has)| has).sum::<u8>() + count <= limit,
        }
    }

    /// Whether a running client waits that fits beside the permanent holders, and is not blocked by a waiter that never fits.
    pub(crate) fn has_eligible_waiter(&self, state: &State) -> bool {
        let holds_forever =
            |i: usize, client: &Client| match client.holds() && !client.broken && self.kinds[i].holds_forever {
                true => client.taken,
                false => 0,
            };
        let limit = |i: usize| self.kinds[i].permits().1;
        let ended = |client: &Client| matches!(client.phase, Phase::Idle | Phase::Holding | Phase::Done);
        let contends = |i: &usize| state.clients[*i].is_running() && !ended(&state.clients[*i]);
        let all = || (0..self.kinds.len()).filter(contends);
        let is_blocked = |i| all().any(|j| !self.fits(j, state, holds_forever) && limit(j) >= limit(i));
        all().any(|i| !is_blocked(i))
    }
}

impl Step<'_> {
    /// Records a violation of `invariant` unless it `holds`.
    pub fn expect(&mut self, holds: bool, invariant: &'static str) {
        if !holds {
            self.violation.get_or_insert(invariant);
        }
    }

    /// Checks the admission of client `i`.
    pub fn check_admission(&mut self, i: usize) {
        let (model, state) = (self.model, self.state);
        let kind = model.kinds[i];
        let limit = |i: usize| model.kinds[i].permits().1;
        let have = |j: usize, client: &Client| match client.holds() && !client.broken {
            true => model.kinds[j].permits().0,
            false => client.taken,
        };
        self.expect(state.clients[i].taken == kind.permits().0, ALL_OR_NONE);
        self.expect(model.fits(i, &state, have), if limit(i) > 0 { PERMIT_LIMIT } else { EXCLUSION });
        let first_ticket = state.clients[i].first_ticket;
        let overtakes = state.clients[..model.kinds.len()].iter().enumerate().any(|(j, other)| {
            let is_earlier = first_ticket == 0 || other.first_ticket < first_ticket;
            j != i && other.queued_throughout && other.taken == 0 && is_earlier && limit(j) >= limit(i)
        });
        // Polling clients have no position in the queue.
        self.expect(!overtakes || kind.polls, FIFO);
    }

    /// Checks that every queued waiter either does not fit, or is blocked by an earlier one that does not.
    pub fn check_all_admitted(&mut self) {
        let (model, state) = (self.model, self.state);
        // A polling writer blocks readers.
        if state.metadata.writer > 0 {
            return;
        }
        let limit = |i: usize| model.kinds[i].permits().1;
        let fits = |i| model.fits(i, &state, |_, client| client.taken);
        let waiters = || (0..model.kinds.len()).filter(|&i| state.clients[i].queued && state.clients[i].subscribed);
        let earlier = |i: usize| waiters().filter(move |&j| state.clients[j].ticket < state.clients[i].ticket);
        let is_overlooked = waiters().any(|i| fits(i) && earlier(i).all(|j| fits(j) || limit(j) < limit(i)));
        self.expect(!is_overlooked, PROMPT_ADMISSION);
    }

    /// Checks the start of client `i`'s lease with this fence.
    pub fn check_lease_start(&mut self, i: usize, fence: u8) {
        let kind = self.model.kinds[i];
        self.expect(self.state.clients[i].taken == kind.permits().0, ALL_OR_NONE);
        match kind.mode {
            Mode::Write => {
                self.expect(fence > self.state.max_fence, FENCE_ORDER);
                self.state.max_fence = fence;
            }
            Mode::Read => self.expect(fence >= self.state.max_fence, FENCE_ORDER),
            Mode::Permits { .. } => {}
        }
    }
}
