//! Fences on a quorum of three with one wrong clock, whose servers restart and lose them. Time advances in ticks.
//!
//! A lease takes no time, and any two servers may grant it. A restart waits until no server is guarded.

use crate::engine::{Steps, System};
use crate::fences::FENCES_INCREASE;
use std::fmt;

/// The invariant that a majority is enough for a lease.
pub const AVAILABLE: &str = "any two servers that are not guarded can grant a lease";

/// For how many ticks a restarted server does not vote.
pub const GUARD: u8 = 2;
/// By how many ticks the wrong clock is off.
pub const SKEW: u8 = 8;
const END: u8 = 20;
/// A tick is this many fences long. It is more than there are leases, as a microsecond is shorter than a round trip.
const FENCES_PER_TICK: u8 = 4;
const LEASES: u8 = 3;

/// Whose clock is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SkewedClock {
    /// The first server's clock is ahead.
    ServerAhead,
    /// The first server's clock is behind.
    ServerBehind,
    /// One client's clock is ahead.
    ClientAhead,
    /// One client's clock is behind.
    ClientBehind,
}

/// The model's parameters.
pub struct Skew {
    /// Whose clock is wrong.
    pub skewed_clock: SkewedClock,
    /// By how many ticks a fence from another server may be ahead of a server's clock.
    pub accepted_lead: u8,
    /// Whether a server issues no fence ahead of the time in the request, which at worst is the client's own.
    pub ceiling: bool,
    /// Whether the client raises a fence to the median of the clocks that it knows.
    pub floor: bool,
    /// The invariant to check.
    pub invariant: &'static str,
}

/// The whole state at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    now: u8,
    stored: [u8; 3],
    /// The ticks that are left of each server's guard.
    guarded: [u8; 3],
    /// The last fence that was granted.
    granted: u8,
    leases: u8,
}

/// A possible transition.
#[derive(Debug)]
pub enum Event {
    /// One tick passes.
    Tick,
    /// A server restarts without its data.
    Restart(usize),
    /// A client with this clock asks these two servers. The third gets the request too, if the flag is set, but replies too late.
    Acquire(u8, [usize; 2], bool),
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl Skew {
    fn server_clock(&self, now: u8, server: usize) -> u8 {
        match (self.skewed_clock, server) {
            (SkewedClock::ServerAhead, 0) => now + SKEW,
            (SkewedClock::ServerBehind, 0) => now - SKEW,
            _ => now,
        }
    }

    /// Returns the state after an acquire, and the invariant that it violates.
    fn acquire(
        &self,
        mut state: State,
        client: u8,
        pair: [usize; 2],
        reaches_all: bool,
    ) -> (State, Option<&'static str>) {
        let clock = |server| self.server_clock(state.now, server);
        for server in (0..3).filter(|server| reaches_all || pair.contains(server)) {
            let time = if self.ceiling { clock(server).min(client) } else { clock(server) };
            state.stored[server] = (time * FENCES_PER_TICK).max(state.stored[server] + 1);
        }
        let mut clocks = [clock(pair[0]), clock(pair[1]), client];
        clocks.sort_unstable();
        let floor = if self.floor { clocks[1] * FENCES_PER_TICK } else { 0 };
        let fence = state.stored[pair[0]].max(state.stored[pair[1]]).max(floor);
        state.leases += 1;
        if pair.iter().any(|&it| state.stored[it] < fence && fence / FENCES_PER_TICK > clock(it) + self.accepted_lead) {
            return (state, Some(AVAILABLE));
        }
        pair.into_iter().for_each(|server| state.stored[server] = fence);
        (State { granted: fence, ..state }, (fence <= state.granted).then_some(FENCES_INCREASE))
    }
}

impl System for Skew {
    type State = State;
    type Event = Event;

    fn start(&self) -> State {
        State { now: SKEW + 1, stored: [0; 3], guarded: [0; 3], granted: 0, leases: 0 }
    }

    fn steps(&self, &state: &State, emit: Steps<'_, Self>) {
        if state.now < END {
            let guarded = state.guarded.map(|left| left.saturating_sub(1));
            emit(Event::Tick, State { now: state.now + 1, guarded, ..state }, false, None);
        }
        for server in (0..3).filter(|_| state.guarded == [0; 3]) {
            let mut next = state;
            (next.stored[server], next.guarded[server]) = (0, GUARD);
            emit(Event::Restart(server), next, true, None);
        }
        let skewed_client = match self.skewed_clock {
            SkewedClock::ClientAhead => Some(state.now + SKEW),
            SkewedClock::ClientBehind => Some(state.now - SKEW),
            SkewedClock::ServerAhead | SkewedClock::ServerBehind => None,
        };
        let votes = |pair: &[usize; 2]| state.leases < LEASES && pair.iter().all(|server| state.guarded[*server] == 0);
        for pair in [[0, 1], [0, 2], [1, 2]].into_iter().filter(votes) {
            for (client, reaches_all) in
                skewed_client.into_iter().chain([state.now]).flat_map(|it| [(it, false), (it, true)])
            {
                let (next, violation) = self.acquire(state, client, pair, reaches_all);
                emit(
                    Event::Acquire(client, pair, reaches_all),
                    next,
                    false,
                    violation.filter(|it| *it == self.invariant),
                );
            }
        }
    }

    fn has_waiter(&self, _: &State) -> bool {
        false
    }
}
