//! How long a server must retain a fence. The model has one name on one server, whose clock may be set back, or which may restart while the
//! lock is held. Time advances in ticks.

use crate::engine::{Steps, System};
use std::fmt;

/// The invariant that fences increase.
pub const FENCES_INCREASE: &str = "a later lease has a larger fence";
/// The invariant that a lock is restored only if nobody else has held it.
pub const UNINTERRUPTED: &str = "a lock is not restored after another client has held it";

/// The clock at the start, and at the end.
const CLOCK: (u8, u8) = (10, 24);

/// The model's parameters.
pub struct Fences {
    /// The `keep_fence` option, in ticks.
    pub keep_fence: u8,
    /// By how much the clock may be set back, once.
    pub step_back: u8,
    /// How far a proposed fence may be from the clock.
    pub max_offset: u8,
    /// The remaining time of a lease whose lock the server has lost at the start. Its fence is below the clock.
    pub lost_lease_ticks: u8,
}

/// The whole state at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    clock: u8,
    stepped_back: bool,
    /// The value of the fence key, or 0 if it does not exist. `expires` is its last tick.
    stored: u8,
    expires: u8,
    /// The last fence that was granted.
    granted: u8,
    lost_lease_ticks: u8,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl System for Fences {
    type State = State;
    type Event = &'static str;

    fn start(&self) -> State {
        State {
            clock: CLOCK.0,
            stepped_back: false,
            stored: 0,
            expires: 0,
            granted: 0,
            lost_lease_ticks: self.lost_lease_ticks,
        }
    }

    fn steps(&self, &now: &State, emit: Steps<'_, Self>) {
        if now.clock < CLOCK.1 {
            let stored = if now.clock < now.expires { now.stored } else { 0 };
            emit(
                "tick",
                State { clock: now.clock + 1, stored, lost_lease_ticks: now.lost_lease_ticks.saturating_sub(1), ..now },
                false,
                None,
            );
        }
        for step_back in (1..=self.step_back).filter(|_| !now.stepped_back) {
            emit(
                "the clock is set back",
                State { clock: now.clock - step_back, stepped_back: true, ..now },
                true,
                None,
            );
        }
        // The worst case is a lock whose TTL adds nothing.
        for proposal in (now.clock - self.max_offset..=now.clock + self.max_offset).filter(|_| now.granted < CLOCK.1) {
            let fence = proposal.max(now.stored + 1);
            let from = if fence == proposal { now.clock } else { now.clock.max(fence) };
            let next = State { stored: fence, expires: from + self.keep_fence, granted: fence, ..now };
            emit("acquire and release", next, false, (fence <= now.granted).then_some(FENCES_INCREASE));
        }
        if now.lost_lease_ticks > 0 && now.stored == 0 {
            emit("restore", State { lost_lease_ticks: 0, ..now }, false, (now.granted > 0).then_some(UNINTERRUPTED));
        }
    }

    fn has_waiter(&self, _: &State) -> bool {
        false
    }
}
