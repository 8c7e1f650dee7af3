//! Walks every order of events among four callers, and checks a few long runs.

use super::{Caller, CallerId, Turns, Wake, Wakes};
use std::collections::{HashSet, VecDeque};

/// A failure is the ID of the caller that had it.
type Failure = CallerId;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Phase {
    Reading,
    /// With the failure that it must get when the turn ends.
    Waiting(Option<Failure>),
    Acquiring,
    Holding,
    /// Its `make` has failed, and its lock has not ended yet.
    Failing,
    Gone,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    turns: Turns<Failure>,
    callers: [Caller; 4],
    phases: [Phase; 4],
}

impl World {
    fn ids_where(&self, matches: impl Fn(usize, Phase) -> bool) -> Vec<CallerId> {
        (0..self.phases.len()).filter(|&it| matches(it, self.phases[it])).map(|it| it as CallerId).collect()
    }

    fn waiting(&self) -> Vec<CallerId> {
        self.ids_where(|_, phase| matches!(phase, Phase::Waiting(_)))
    }

    fn join(&mut self, index: usize) {
        let has_turn = self.turns.join(index as CallerId, self.callers[index]);
        self.phases[index] = if has_turn { Phase::Acquiring } else { Phase::Waiting(None) };
    }

    fn acquire(&mut self, index: usize) {
        self.turns.acquired(index as CallerId);
        self.phases[index] = Phase::Holding;
    }

    fn fail(&mut self, index: usize) {
        let (id, waiting) = (index as CallerId, self.waiting());
        assert_eq!(self.turns.make_failed(id, &id), waiting);
        waiting.iter().for_each(|&waiter| self.phases[waiter as usize] = Phase::Waiting(Some(id)));
        self.phases[index] = Phase::Failing;
    }

    fn meet_outage(&mut self, index: usize) {
        let is_endless = |it: usize| !self.callers[it].has_timeout;
        let expected =
            self.ids_where(|it, phase| matches!(phase, Phase::Waiting(_)) && is_endless(it) && is_endless(index));
        let id = index as CallerId;
        assert_eq!(self.turns.outage(id, &id), Vec::from_iter(expected.iter().map(|&it| (it, Wake::Outage(id)))));
        expected.iter().for_each(|&it| self.phases[it as usize] = Phase::Gone);
        self.leave(index);
    }

    fn leave(&mut self, index: usize) {
        let had_lock = matches!(self.phases[index], Phase::Holding | Phase::Failing);
        self.phases[index] = Phase::Gone;
        for (id, wake) in self.turns.leave(index as CallerId) {
            let woken = id as usize;
            self.phases[woken] = match (self.phases[woken], wake) {
                (Phase::Waiting(None), Wake::Turn) if self.waiting()[0] == id => Phase::Acquiring,
                (Phase::Waiting(None), Wake::Read) if had_lock => {
                    self.callers[woken].misses += 1;
                    Phase::Reading
                }
                (Phase::Waiting(Some(due)), Wake::MakeFailed(got)) if had_lock && due == got => Phase::Gone,
                unexpected => panic!("caller {id}: {unexpected:?} in {self:?}"),
            };
        }
        for waiter in self.waiting().into_iter().map(|id| id as usize).filter(|_| had_lock) {
            assert_eq!(self.phases[waiter], Phase::Waiting(None), "a failure was not delivered in {self:?}");
            assert!(self.callers[waiter].misses >= 2, "a new caller was not woken to read in {self:?}");
        }
    }

    /// A caller without the lock, such as one whose lease was lost, cannot fail the others.
    fn fail_without_lock(&mut self, index: usize) {
        let before = self.turns.clone();
        assert!(self.turns.make_failed(index as CallerId, &0).is_empty());
        assert_eq!(self.turns, before);
    }

    fn check(&self) {
        let active = self.ids_where(|_, phase| matches!(phase, Phase::Acquiring | Phase::Holding | Phase::Failing));
        assert!(active.len() <= 1, "two callers have the turn in {self:?}");
        assert!(self.waiting().is_empty() || active.len() == 1, "a caller waits for nobody in {self:?}");
        assert_eq!(self.turns.is_idle(), active.is_empty(), "{self:?}");
        assert_eq!(Vec::from_iter(self.turns.waiters.keys().copied()), self.waiting(), "{self:?}");
    }
}

fn events(phase: Phase) -> &'static [fn(&mut World, usize)] {
    match phase {
        Phase::Reading => &[World::join, World::leave, World::fail_without_lock],
        Phase::Waiting(_) | Phase::Gone => &[World::leave, World::fail_without_lock],
        Phase::Acquiring => &[World::acquire, World::meet_outage, World::leave, World::fail_without_lock],
        Phase::Holding => &[World::fail, World::leave],
        Phase::Failing => &[World::leave],
    }
}

#[test]
fn every_order_of_events_keeps_the_rules() {
    let callers = [false, true, false, true].map(|has_timeout| Caller { has_timeout, misses: 0 });
    let start = World { turns: Turns::default(), callers, phases: [Phase::Reading; 4] };
    let (mut seen, mut unvisited) = (HashSet::from([start.clone()]), vec![start]);
    while let Some(world) = unvisited.pop() {
        for (index, phase) in world.phases.into_iter().enumerate() {
            for event in events(phase) {
                let mut next = world.clone();
                event(&mut next, index);
                next.check();
                if seen.insert(next.clone()) {
                    unvisited.push(next);
                }
            }
        }
    }
    assert!(seen.iter().any(|world| world.turns.waiters.values().any(|waiter| waiter.turns_left > 1)));
}

#[test]
fn callers_that_never_find_a_value_run_in_order_and_read_a_few_times_each() {
    const CALLERS: usize = 1000;
    let (mut turns, mut misses) = (Turns::<Failure>::default(), [0; CALLERS]);
    let mut woken: VecDeque<_> = (0..CALLERS as CallerId).map(|id| (id, Wake::Read)).collect();
    let mut ran = Vec::new();
    while let Some((id, wake)) = woken.pop_front() {
        if wake == Wake::Turn {
            turns.acquired(id);
            ran.push(id);
            let wakes: Wakes<Failure> = turns.leave(id);
            wakes.iter().filter(|(_, wake)| *wake == Wake::Read).for_each(|(id, _)| misses[*id as usize] += 1);
            woken.extend(wakes);
        } else if turns.join(id, Caller { has_timeout: false, misses: misses[id as usize] }) {
            woken.push_back((id, Wake::Turn));
        }
    }
    assert_eq!(ran, Vec::from_iter(0..CALLERS as CallerId));
    assert_eq!(misses.iter().max(), Some(&10));
    assert!(turns.is_idle());
}
