//! The model checker. It visits every reachable state breadth first, so that the first violation has the shortest trace. Then it checks
//! liveness: it looks for states from which, without further faults, an eligible waiter is never served.

use crate::invariants::LIVENESS;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt::{Debug, Display};
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// A model to check. Its states consist of single bytes.
pub trait System {
    /// The whole state at one moment.
    type State: Copy + Eq + Hash + Display;
    /// A possible transition.
    type Event: Debug;

    /// Returns the initial state.
    fn start(&self) -> Self::State;
    /// Emits every transition that is possible in a state.
    fn steps(&self, state: &Self::State, emit: Steps<'_, Self>);
    /// Whether a client that could be served is waiting.
    fn has_waiter(&self, state: &Self::State) -> bool;
}

/// Receives a transition: its event, the next state, whether it is a fault, and the invariant that it violates.
pub type Steps<'a, S> = &'a mut dyn FnMut(<S as System>::Event, <S as System>::State, bool, Option<&'static str>);

/// The result of a search.
pub struct Report {
    /// The number of states visited.
    pub states: usize,
    /// The violated invariant, and the trace that leads to the violation.
    pub violation: Option<(&'static str, Vec<String>)>,
}

/// A hasher that is fast for single bytes.
#[derive(Default, Clone, Copy)]
struct FastHasher(u64);

impl Hasher for FastHasher {
    fn finish(&self) -> u64 {
        (self.0 ^ (self.0 >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93)
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u8(*byte));
    }

    fn write_u8(&mut self, byte: u8) {
        self.write_u64(u64::from(byte));
    }

    fn write_isize(&mut self, variant: isize) {
        self.write_u64(variant as u64);
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = (self.0.rotate_left(5) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}

fn hash(state: &impl Hash) -> u64 {
    let mut hasher = FastHasher::default();
    state.hash(&mut hasher);
    hasher.finish()
}

/// Searches all states of a model, or until an invariant is violated.
pub fn search<S: System>(model: &S) -> Report {
    let mut known: HashMap<u64, u32, BuildHasherDefault<FastHasher>> = HashMap::default();
    let mut states = vec![model.start()];
    let mut parents = vec![0];
    known.insert(hash(&states[0]), 0);
    // The transitions that are not faults, for the liveness check.
    let mut edges: Vec<(u32, u32)> = Vec::new();
    let mut index = 0;
    while index < states.len() {
        let (state, from) = (states[index], index as u32);
        let mut violation = None;
        model.steps(&state, &mut |event, next, fault, violated| {
            if let (Some(invariant), None) = (violated, &violation) {
                violation = Some((invariant, format!("{event:?}\n    {next}")));
            }
            let to = match known.entry(hash(&next)) {
                Entry::Occupied(entry) => *entry.get(),
                Entry::Vacant(entry) => {
                    states.push(next);
                    parents.push(from);
                    *entry.insert(states.len() as u32 - 1)
                }
            };
            assert!(states[to as usize] == next, "two states have the same hash: change the hash function");
            if !fault {
                edges.push((from, to));
            }
        });
        if let Some((invariant, last)) = violation {
            let mut steps = trace(model, &states, &parents, from);
            steps.push(last);
            return Report { states: states.len(), violation: Some((invariant, steps)) };
        }
        index += 1;
    }
    let violation =
        find_starvation(model, &states, edges).map(|state| (LIVENESS, trace(model, &states, &parents, state)));
    Report { states: states.len(), violation }
}

/// Returns the first state from which every reachable state has a waiter.
fn find_starvation<S: System>(model: &S, states: &[S::State], mut edges: Vec<(u32, u32)>) -> Option<u32> {
    edges.sort_unstable_by_key(|(_, to)| *to);
    let mut served: Vec<bool> = states.iter().map(|state| !model.has_waiter(state)).collect();
    let mut open: Vec<u32> = (0..states.len() as u32).filter(|state| served[*state as usize]).collect();
    while let Some(state) = open.pop() {
        let first = edges.partition_point(|(_, to)| *to < state);
        for (from, _) in edges[first..].iter().take_while(|(_, to)| *to == state) {
            if !std::mem::replace(&mut served[*from as usize], true) {
                open.push(*from);
            }
        }
    }
    served.iter().position(|served| !served).map(|state| state as u32)
}

/// Returns the transitions from the initial state to `state`.
fn trace<S: System>(model: &S, states: &[S::State], parents: &[u32], mut state: u32) -> Vec<String> {
    let mut steps = Vec::new();
    while state != 0 {
        let parent = parents[state as usize];
        let mut step = None;
        model.steps(&states[parent as usize], &mut |event, next, _, _| {
            if step.is_none() && next == states[state as usize] {
                step = Some(format!("{event:?}\n    {next}"));
            }
        });
        steps.extend(step);
        state = parent;
    }
    steps.reverse();
    steps
}
