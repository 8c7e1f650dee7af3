//! Visits every state that a model can reach, breadth first, so that the first violation has the shortest trace. Then it looks
//! for states from which, without further faults, somebody who could be served never is.

use crate::invariants::SERVED;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt::{Debug, Display};
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// What is searched. Its states consist of single bytes.
pub trait System {
    /// Everything at one moment.
    type State: Copy + Eq + Hash + Display;
    /// What may happen next.
    type Event: Debug;

    /// The state before anything has happened.
    fn start(&self) -> Self::State;
    /// Gives every step that is possible in a state.
    fn steps(&self, state: &Self::State, give: Steps<'_, Self>);
    /// Whether somebody waits who can be served.
    fn waits(&self, state: &Self::State) -> bool;
}

/// Takes the steps of a state: what happens, the state after it, whether it is a fault, and which promise it breaks.
pub type Steps<'a, S> = &'a mut dyn FnMut(<S as System>::Event, <S as System>::State, bool, Option<&'static str>);

/// What a search has found.
pub struct Report {
    /// How many states it has seen.
    pub states: usize,
    /// The promise that is broken, and the steps that lead there.
    pub broken: Option<(&'static str, Vec<String>)>,
}

/// For single bytes.
#[derive(Default, Clone, Copy)]
struct Mix(u64);

impl Hasher for Mix {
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
    let mut mix = Mix::default();
    state.hash(&mut mix);
    mix.finish()
}

/// Searches all states of a model, or until a promise is broken.
pub fn search<S: System>(model: &S) -> Report {
    let mut known: HashMap<u64, u32, BuildHasherDefault<Mix>> = HashMap::default();
    let mut states = vec![model.start()];
    let mut parents = vec![0];
    known.insert(hash(&states[0]), 0);
    // Those without a fault, for the second part.
    let mut edges: Vec<(u32, u32)> = Vec::new();
    let mut place = 0;
    while place < states.len() {
        let (state, from) = (states[place], place as u32);
        let mut broken = None;
        model.steps(&state, &mut |what, next, fault, breaks| {
            if let (Some(promise), None) = (breaks, &broken) {
                broken = Some((promise, format!("{what:?}\n    {next}")));
            }
            let to = match known.entry(hash(&next)) {
                Entry::Occupied(entry) => *entry.get(),
                Entry::Vacant(entry) => {
                    states.push(next);
                    parents.push(from);
                    *entry.insert(states.len() as u32 - 1)
                }
            };
            assert!(states[to as usize] == next, "two states have one hash: mix them otherwise");
            if !fault {
                edges.push((from, to));
            }
        });
        if let Some((promise, last)) = broken {
            let mut steps = trace(model, &states, &parents, from);
            steps.push(last);
            return Report { states: states.len(), broken: Some((promise, steps)) };
        }
        place += 1;
    }
    let broken = never_served(model, &states, edges).map(|state| (SERVED, trace(model, &states, &parents, state)));
    Report { states: states.len(), broken }
}

/// The first state from which none can be reached in which nobody waits.
fn never_served<S: System>(model: &S, states: &[S::State], mut edges: Vec<(u32, u32)>) -> Option<u32> {
    edges.sort_unstable_by_key(|(_, to)| *to);
    let mut served: Vec<bool> = states.iter().map(|state| !model.waits(state)).collect();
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

/// The steps from the start to a state.
fn trace<S: System>(model: &S, states: &[S::State], parents: &[u32], mut state: u32) -> Vec<String> {
    let mut steps = Vec::new();
    while state != 0 {
        let parent = parents[state as usize];
        let mut step = None;
        model.steps(&states[parent as usize], &mut |what, next, _, _| {
            if step.is_none() && next == states[state as usize] {
                step = Some(format!("{what:?}\n    {next}"));
            }
        });
        steps.extend(step);
        state = parent;
    }
    steps.reverse();
    steps
}
