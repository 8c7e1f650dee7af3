//! [`Turns`] decides which caller of `get_or_run` acquires the lock next, who reads again, and who shares a failure.
//!
//! It has no I/O and no clock: events go in, and the callers to wake come out. There is one for each client and name that has callers.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

/// Identifies a caller. Smaller IDs are older, and go first.
pub(super) type CallerId = u64;

/// Why a caller's wait has ended. `F` describes a failure.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Wake<F> {
    /// It has the turn, so it acquires the lock. It must [leave](Turns::leave) when that fails, or when the lock has ended.
    Turn,
    /// A turn has ended, so its `read` may now find a value.
    Read,
    /// The `make` that it has waited for has failed.
    MakeFailed(F),
    /// The servers have been unavailable for as long as a wait without a timeout tolerates.
    Outage(F),
}

/// What a caller brings each time it joins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Caller {
    pub has_timeout: bool,
    /// How often it was woken to read, and has missed.
    pub misses: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Waiter<F> {
    has_timeout: bool,
    /// How many turns must end before it reads again. This doubles with each miss. Otherwise N callers whose `make` stores nothing would
    /// read N² / 2 times.
    turns_left: u32,
    failure: Option<F>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Turn {
    caller: CallerId,
    has_timeout: bool,
    has_lock: bool,
}

/// At most one caller has the turn. Nobody waits unless somebody has it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Turns<F> {
    turn: Option<Turn>,
    waiters: BTreeMap<CallerId, Waiter<F>>,
}

pub(super) type Wakes<F> = Vec<(CallerId, Wake<F>)>;

impl<F> Default for Turns<F> {
    fn default() -> Self {
        Turns { turn: None, waiters: BTreeMap::new() }
    }
}

impl<F: Clone> Turns<F> {
    pub(super) fn is_idle(&self) -> bool {
        self.turn.is_none()
    }

    /// Adds a caller whose `read` has missed. Returns whether it has the turn; otherwise it waits.
    pub(super) fn join(&mut self, id: CallerId, Caller { has_timeout, misses }: Caller) -> bool {
        if self.is_idle() {
            self.turn = Some(Turn { caller: id, has_timeout, has_lock: false });
            return true;
        }
        let turns_left = 2_u32.saturating_pow(misses.saturating_sub(1));
        self.waiters.insert(id, Waiter { has_timeout, turns_left, failure: None });
        false
    }

    /// Records that the caller has acquired the lock.
    pub(super) fn acquired(&mut self, id: CallerId) {
        if let Some(turn) = self.turn.as_mut().filter(|turn| turn.caller == id) {
            turn.has_lock = true;
        }
    }

    /// Records that the caller's `make` has failed. Returns the waiters that share the failure when its turn ends.
    pub(super) fn make_failed(&mut self, id: CallerId, failure: &F) -> Vec<CallerId> {
        if self.turn_of(id).is_none_or(|turn| !turn.has_lock) {
            return Vec::new();
        }
        self.waiters.values_mut().for_each(|waiter| waiter.failure = Some(failure.clone()));
        self.waiters.keys().copied().collect()
    }

    /// Records that the caller's acquire has found the servers unavailable.
    ///
    /// Without a timeout, that took a whole TTL. The waiters that have no timeout either give up with it, instead of one in each TTL.
    pub(super) fn outage(&mut self, id: CallerId, failure: &F) -> Wakes<F> {
        if self.turn_of(id).is_none_or(|turn| turn.has_timeout) {
            return Vec::new();
        }
        let endless = self.waiters.extract_if(.., |_, waiter| !waiter.has_timeout);
        endless.map(|(id, _)| (id, Wake::Outage(failure.clone()))).collect()
    }

    /// Removes a caller, if it waits or has the turn. The turn passes to the oldest waiter that is not woken to read.
    pub(super) fn leave(&mut self, id: CallerId) -> Wakes<F> {
        let Some(turn) = self.turn_of(id) else {
            self.waiters.remove(&id);
            return Vec::new();
        };
        // A caller that never had the lock has stored nothing.
        let mut wakes = if turn.has_lock { self.wake_readers() } else { Vec::new() };
        let next = self.waiters.pop_first();
        self.turn = next.map(|(caller, waiter)| Turn { caller, has_timeout: waiter.has_timeout, has_lock: false });
        wakes.extend(self.turn.map(|turn| (turn.caller, Wake::Turn)));
        wakes
    }

    fn wake_readers(&mut self) -> Wakes<F> {
        self.waiters.values_mut().for_each(|waiter| waiter.turns_left -= 1);
        let due = self.waiters.extract_if(.., |_, waiter| waiter.turns_left == 0 || waiter.failure.is_some());
        due.map(|(id, waiter)| (id, waiter.failure.map_or(Wake::Read, Wake::MakeFailed))).collect()
    }

    fn turn_of(&self, id: CallerId) -> Option<Turn> {
        self.turn.filter(|turn| turn.caller == id)
    }
}
