//! Concurrent callers of a semaphore on etcd (`core/src/backend/etcd/acquire.rs`). The queue is left out, because it only refuses more.
//!
//! After its read, each caller may write on condition that no holder has appeared, or tentatively.

use crate::engine::{Steps, System};
use std::fmt::{Display, Formatter, Result};

/// A lease counts even if its key is gone.
pub const WITHIN_LIMIT: &str = "the leases have no more permits than the limit";

const CALLERS: usize = 3;

/// A rule that a test can disable.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// A tentative write counts the holders in the same transaction.
    WriteCounts,
    /// A caller that finds its key after a lost reply counts them again.
    RetryCounts,
    /// It then rewrites the key, so that a delayed withdrawal fails.
    RetryRewrites,
}

/// The model's parameters.
pub struct Permits {
    /// How many permits each caller takes.
    pub counts: [u8; CALLERS],
    /// The semaphore's limit.
    pub limit: u8,
    /// How many requests may get no reply.
    pub faults: u8,
    /// The rule that is disabled.
    pub without: Option<Rule>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
enum Phase {
    #[default]
    Reading,
    Writing,
    Withdrawing,
    Rewriting,
    Holding,
    Done,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
struct Caller {
    phase: Phase,
    has_key: bool,
    /// A bit for each caller whose key was written after this one's read.
    newer: u8,
    late_write: bool,
    /// A withdrawal of the key's current revision is on its way.
    late_withdrawal: bool,
}

/// The callers, and the faults that are left.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct State([Caller; CALLERS], u8);

impl Display for State {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "{:?}", self.0.map(|it| (it.phase, it.has_key)))
    }
}

impl State {
    fn with(mut self, i: usize, change: impl FnOnce(&mut Caller)) -> State {
        change(&mut self.0[i]);
        self
    }

    fn with_key(mut self, i: usize, exists: bool) -> State {
        self.0.iter_mut().for_each(|it| it.newer = (it.newer & !(1 << i)) | (u8::from(exists) << i));
        self.with(i, |it| (it.has_key, it.late_withdrawal) = (exists, false))
    }
}

impl Permits {
    fn fit(&self, selects: impl Fn(usize) -> bool) -> bool {
        (0..CALLERS).filter(|i| selects(*i)).map(|i| self.counts[i]).sum::<u8>() <= self.limit
    }

    fn lacks(&self, rule: Rule) -> bool {
        self.without == Some(rule)
    }
}

impl System for Permits {
    type State = State;
    type Event = (usize, &'static str);

    fn start(&self) -> State {
        State(Default::default(), self.faults)
    }

    fn has_waiter(&self, state: &State) -> bool {
        state.0.iter().any(|it| !matches!(it.phase, Phase::Holding | Phase::Done))
    }

    fn steps(&self, &state: &State, emit: Steps<'_, Self>) {
        use Phase::*;
        for (i, caller) in state.0.into_iter().enumerate() {
            let mut add = |event, mut next: State, phase| {
                next.0[i].phase = phase;
                next.0.iter_mut().filter(|it| it.phase != Writing).for_each(|it| it.newer = 0);
                let violation = (!self.fit(|j| next.0[j].phase == Holding)).then_some(WITHIN_LIMIT);
                emit((i, event), next, next.1 < state.1, violation);
            };
            let fits = self.fit(|j| j == i || state.0[j].has_key);
            let (written, deleted) = (state.with_key(i, true), state.with_key(i, false));
            match caller.phase {
                Reading if caller.has_key && !fits && !self.lacks(Rule::RetryCounts) => {
                    add("finds its key", state, Withdrawing)
                }
                Reading if caller.has_key && self.lacks(Rule::RetryRewrites) => add("finds its key", state, Holding),
                Reading if caller.has_key => add("finds its key", state, Rewriting),
                Reading if fits => add("reads", state, Writing),
                Writing if !caller.has_key => {
                    let keeps = fits || self.lacks(Rule::WriteCounts);
                    add("writes tentatively", written, if keeps { Holding } else { Withdrawing });
                    if caller.newer == 0 { add("writes", written, Holding) } else { add("conflicts", state, Reading) }
                }
                Rewriting if caller.has_key => add("rewrites", written, Holding),
                Writing | Rewriting => add("conflicts", state, Reading),
                Withdrawing => add("withdraws", deleted, Reading),
                // The release revokes the etcd lease of an unanswered write.
                Holding => add("releases", deleted.with(i, |it| it.late_write = false), Done),
                Reading | Done => {}
            }
            match (caller.phase, state.1.checked_sub(1).map(|left| State(state.0, left))) {
                (Writing, Some(next)) => add("times out", next.with(i, |it| it.late_write = true), Reading),
                (Withdrawing, Some(next)) => {
                    add("times out", next.with(i, |it| it.late_withdrawal = it.has_key), Reading)
                }
                _ => {}
            }
            // A key that was written anew has another revision, so a request for the earlier one fails.
            if caller.late_write && !caller.has_key {
                let phase = if caller.phase == Holding { Holding } else { Reading };
                add("late write", written.with(i, |it| it.late_write = false), phase);
            }
            if caller.late_withdrawal {
                add("late withdrawal", deleted, caller.phase);
            }
        }
    }
}
