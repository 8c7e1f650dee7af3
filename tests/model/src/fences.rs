//! How soon a server may forget a fence: one name on one server, whose clock may be set back, or which may restart under a holder. Time goes
//! in ticks.

use crate::engine::{Steps, System};
use std::fmt;

/// A promise.
pub const RISING: &str = "a later lease has a larger fence";
/// A promise.
pub const UNBROKEN: &str = "no lock is put back that somebody else has had meanwhile";

/// The clock at the start, and at the end.
const CLOCK: (u8, u8) = (10, 24);

/// One row.
pub struct Fences {
    /// `keep_fence`.
    pub keep: u8,
    /// By how much the clock may be set back, once.
    pub back: u8,
    /// How far a proposed fence may be from the clock.
    pub near: u8,
    /// What is left of a lease whose lock the server has lost at the start; its fence is below the clock.
    pub lost: u8,
}

/// Everything at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    clock: u8,
    set_back: bool,
    /// The fence key, 0 if there is none, and the last tick that it lives.
    stored: u8,
    until: u8,
    /// The last fence that was given.
    given: u8,
    lost: u8,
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
        State { clock: CLOCK.0, set_back: false, stored: 0, until: 0, given: 0, lost: self.lost }
    }

    fn steps(&self, &now: &State, give: Steps<'_, Self>) {
        if now.clock < CLOCK.1 {
            let stored = if now.clock < now.until { now.stored } else { 0 };
            give("tick", State { clock: now.clock + 1, stored, lost: now.lost.saturating_sub(1), ..now }, false, None);
        }
        for back in (1..=self.back).filter(|_| !now.set_back) {
            give("the clock is set back", State { clock: now.clock - back, set_back: true, ..now }, true, None);
        }
        // The worst is a lock whose TTL adds nothing.
        for proposal in (now.clock - self.near..=now.clock + self.near).filter(|_| now.given < CLOCK.1) {
            let fence = proposal.max(now.stored + 1);
            let from = if fence == proposal { now.clock } else { now.clock.max(fence) };
            let next = State { stored: fence, until: from + self.keep, given: fence, ..now };
            give("taken and released", next, false, (fence <= now.given).then_some(RISING));
        }
        if now.lost > 0 && now.stored == 0 {
            give("put back", State { lost: 0, ..now }, false, (now.given > 0).then_some(UNBROKEN));
        }
    }

    fn waits(&self, _: &State) -> bool {
        false
    }
}
