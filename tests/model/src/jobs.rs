//! The lock of `quorlock run` (`core/src/primitives/job_lock.rs`). The three locks that it is made of are taken to be correct, so each request
//! is one step. So is a break. Any waiter may be served next.

use crate::engine::{Steps, System};
use std::fmt;

/// The invariant that a job starts with its locks.
pub const HOLDS_ITS_LOCKS: &str = "a job holds all its locks when it starts";
/// The invariant that jobs exclude each other.
pub const EXCLUSION: &str = "conflicting jobs do not run together, unless a lock of one was removed";
/// The invariant that fences order the jobs.
pub const FENCE_ORDER: &str = "a job's fence is unique, and larger than those of the conflicting jobs before it";

const MAX_JOBS: usize = 4;
const PERMITS: u32 = 2;

/// A lock, or one side of the read-write lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lock {
    /// The lock of `client.lock`.
    Plain,
    /// One of two permits.
    Permit,
    /// The read side.
    Read,
    /// The write side.
    Write,
}

/// One step of a job before it starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Waits for the lock.
    Acquire(Lock),
    /// Releases the lock, if the job still has it.
    Release(Lock),
    /// Releases everything and starts over, unless the job has the locks that it runs with.
    ConfirmAll,
    /// The same for the plain lock only.
    ConfirmPlain,
}

/// The protocol of one job. The job starts together with its last step.
#[derive(Debug, Clone)]
pub struct Job {
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The lock whose fence the job uses.
    pub fence_from: Lock,
    /// The locks that the job keeps while it runs.
    pub needs: &'static [Lock],
    kind: char,
}

impl Job {
    /// Parses `x` (exclusive), `s` (shared), `p` (a permit), `l` (`client.lock`) or `r` (a program's reader).
    pub fn parse(word: &str) -> Job {
        use {Lock::*, Step::*};
        let kind = word.parse().expect("one letter");
        let join = [Acquire(Plain), Acquire(Read), ConfirmPlain, Release(Plain)];
        let mut steps = match kind {
            'x' => vec![Acquire(Plain), Acquire(Write)],
            'r' => vec![Acquire(Read)],
            's' => join.to_vec(),
            'p' => [&[Acquire(Permit)], &join[..]].concat(),
            'l' => vec![Acquire(Plain)],
            _ => panic!("{word} is not a job"),
        };
        steps.extend((!matches!(kind, 'l' | 'r')).then_some(ConfirmAll));
        let needs: &[Lock] = match kind {
            'x' => &[Plain, Write],
            's' | 'r' => &[Read],
            'p' => &[Read, Permit],
            _ => &[Plain],
        };
        Job { steps, fence_from: Plain, needs, kind }
    }
}

/// The model's parameters.
pub struct Jobs {
    /// At most four jobs, each of which runs once.
    pub jobs: Vec<Job>,
    /// How often the name may be broken, or one lease may be removed without its holder's knowledge.
    pub faults: u8,
}

/// The whole state at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct State {
    /// Each job's next step. After the last one it is running, and then done.
    next: [u8; MAX_JOBS],
    fence: [u8; MAX_JOBS],
    /// For each [`Lock`], a bit for each job that the server lists as a holder.
    holders: [u8; 4],
    /// For each [`Lock`], its last fence. Readers get that of the last writer.
    last_fence: [u8; 4],
    faults: u8,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl State {
    fn holds(&self, job: usize, locks: &[Lock]) -> bool {
        locks.iter().all(|lock| self.holders[*lock as usize] & (1 << job) != 0)
    }

    fn has_room(&self, lock: Lock) -> bool {
        let held = |lock: Lock| self.holders[lock as usize].count_ones();
        match lock {
            Lock::Plain => held(lock) == 0,
            Lock::Permit => held(lock) < PERMITS,
            Lock::Read => held(Lock::Write) == 0,
            Lock::Write => held(lock) + held(Lock::Read) == 0,
        }
    }

    fn without(mut self, job: usize, locks: &[Lock]) -> State {
        locks.iter().for_each(|lock| self.holders[*lock as usize] &= !(1 << job));
        self
    }

    fn at(mut self, job: usize, step: usize) -> State {
        self.next[job] = step as u8;
        self
    }
}

const ALL: [Lock; 4] = [Lock::Plain, Lock::Permit, Lock::Read, Lock::Write];

impl Jobs {
    /// Returns the states that can follow the next step of job `i`.
    fn advance(&self, now: State, i: usize) -> Vec<State> {
        let (job, index) = (&self.jobs[i], usize::from(now.next[i]));
        let mut next = now.at(i, index + 1);
        let confirm = |locks| vec![if now.holds(i, locks) { next } else { now.without(i, &ALL).at(i, 0) }];
        match job.steps[index] {
            Step::ConfirmAll => confirm(job.needs),
            Step::ConfirmPlain => confirm(&[Lock::Plain]),
            Step::Release(lock) => vec![next.without(i, &[lock])],
            Step::Acquire(lock) if !now.has_room(lock) => vec![],
            Step::Acquire(lock) => {
                next.holders[lock as usize] |= 1 << i;
                next.last_fence[lock as usize] = match lock {
                    Lock::Read => now.last_fence[Lock::Write as usize],
                    _ => now.last_fence[lock as usize] + 1,
                };
                if lock == job.fence_from {
                    next.fence[i] = next.last_fence[lock as usize];
                }
                vec![next]
            }
        }
    }

    /// Returns the invariant that the start of job `i` violates.
    fn check_start(&self, state: &State, i: usize) -> Option<&'static str> {
        let job = &self.jobs[i];
        if !state.holds(i, job.needs) {
            return Some(HOLDS_ITS_LOCKS);
        }
        let mut started =
            self.jobs.iter().enumerate().filter(|(j, it)| *j != i && usize::from(state.next[*j]) >= it.steps.len());
        started.find_map(|(j, other)| {
            let kinds = [job.kind, other.kind];
            // A program's reader does not pass the turnstile, so it has no job's fence, and only the write lock excludes it.
            if kinds.contains(&'r') {
                return (kinds.contains(&'x') && state.holds(j, other.needs)).then_some(EXCLUSION);
            }
            let conflict = kinds.contains(&'x');
            if conflict && state.holds(j, other.needs) {
                return Some(EXCLUSION);
            }
            let ordered = if conflict { state.fence[j] < state.fence[i] } else { state.fence[j] != state.fence[i] };
            (!ordered).then_some(FENCE_ORDER)
        })
    }
}

impl System for Jobs {
    type State = State;
    type Event = (&'static str, Option<usize>);

    fn start(&self) -> State {
        State { faults: self.faults, ..State::default() }
    }

    fn steps(&self, &now: &State, emit: Steps<'_, Self>) {
        for (i, job) in self.jobs.iter().enumerate() {
            let is_running = |state: &State| usize::from(state.next[i]) == job.steps.len();
            if is_running(&now) {
                emit(("end", Some(i)), now.without(i, &ALL).at(i, job.steps.len() + 1), false, None);
            } else if usize::from(now.next[i]) < job.steps.len() {
                for next in self.advance(now, i) {
                    emit(
                        ("step", Some(i)),
                        next,
                        false,
                        is_running(&next).then(|| self.check_start(&next, i)).flatten(),
                    );
                }
            }
        }
        let Some(faults) = now.faults.checked_sub(1) else { return };
        emit(("break", None), State { holders: [0; 4], faults, ..now }, true, None);
        for i in 0..self.jobs.len() {
            for lock in ALL.into_iter().filter(|lock| now.holds(i, &[*lock])) {
                emit(("loss", Some(i)), State { faults, ..now.without(i, &[lock]) }, true, None);
            }
        }
    }

    fn has_waiter(&self, state: &State) -> bool {
        self.jobs.iter().zip(state.next).any(|(job, next)| usize::from(next) < job.steps.len())
    }
}
