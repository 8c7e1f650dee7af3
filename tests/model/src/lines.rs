//! An exclusive lock on one server, whose clients have several waiters each (`core/src/lease/acquiring/line`, and `lib/handoff.lua`).
//!
//! The only notification is the grant, so all other progress depends on the lines' timers. There is no clock: a timer may fire at any time.

use crate::engine::{Steps, System};
use crate::invariants::FIFO;
use std::fmt::{Display, Formatter, Result};

/// Mutual exclusion.
pub const ONE_HOLDER: &str = "at most one caller has a lease";
/// However many waiters it has.
pub const ONE_WINDOW: &str = "a stopped client costs one claim window";
/// Otherwise each would find out only when it is the first.
pub const LINE_REJOINS: &str = "once a line has found an entry missing, none of its callers sleeps without one";
/// Otherwise an overloaded lock passes from one expiring waiter to the next, and nobody uses it.
pub const NO_WASTED_HANDOFF: &str = "a waiter whose last request is answered returns no handoff";

const MAX_CALLERS: usize = 5;
const MAX_CLIENTS: usize = 3;

/// A rule that a test can disable.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// A lease starts only after the server has confirmed its claim.
    ClaimFirst,
    /// The first caller passes its timer on when it leaves.
    TimerPassedOn,
    /// A check that finds its entry missing makes the whole line rejoin.
    RejoinTogether,
    /// All waiters of a client are removed when its handoff expires.
    PassOver,
    /// A claim deletes the record of its handoff.
    ClaimDeletesRecord,
    /// The record counts only if no later fence was issued.
    RecordHasFence,
    /// A handoff to an earlier version is not recorded, because its claim would leave the record.
    RecordOnlyIfDeleted,
    /// A waiter's last request claims the lock if it was handed to that waiter.
    LeaveClaims,
    /// A last request without a reply is followed by a release.
    UnansweredLeaveRolledBack,
}

/// How often each fault may happen.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Faults {
    /// A client stops, possibly forever, and keeps its subscription.
    pub pauses: u8,
    /// An acquire is cancelled.
    pub cancels: u8,
    /// A wait expires while the queue is moving.
    pub timeouts: u8,
    /// The lease of a running client expires.
    pub expiries: u8,
    /// The queue is deleted.
    pub queue_losses: u8,
}

/// The model's parameters.
pub struct Lines {
    /// One letter for each caller, which names its client: `a`, `b` or `c`. A client in upper case runs an earlier version, in which every
    /// waiter checks, and which does not know the record of a handoff.
    pub callers: &'static str,
    /// The faults that may happen.
    pub faults: Faults,
    /// The rule that is disabled.
    pub without: Option<Rule>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
enum Phase {
    #[default]
    Idle,
    /// It is about to ask for its entry again.
    Rejoining,
    Waiting,
    Claiming,
    /// It has stopped waiting for the reply to its last request.
    RollingBack,
    Holding,
    Done,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
struct Caller {
    phase: Phase,
    ticket: u8,
    /// It is in the server's queue.
    queued: bool,
    has_timer: bool,
    /// It has not read the notification of a handoff.
    granted: bool,
    /// A fault may have cost it its place.
    excused: bool,
}

/// The whole state at one moment. Callers and clients are stored as their index plus 1, with 0 for none.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct State {
    callers: [Caller; MAX_CALLERS],
    paused: [bool; MAX_CLIENTS],
    /// Whether each client has let a handoff expire since it stopped.
    has_missed: [bool; MAX_CLIENTS],
    holder: u8,
    is_claimed: bool,
    record: u8,
    /// No fence was issued after the recorded handoff.
    record_is_current: bool,
    left: Faults,
}

impl Display for State {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let phases = self.callers.map(|it| (it.phase, it.queued));
        write!(f, "{phases:?}, holder {}, record {}, paused {:?}", self.holder, self.record, self.paused)
    }
}

/// A transition, with the index of its caller or client.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// The server runs a caller's acquire: its first one, a check or a rejoin.
    Acquire(usize),
    /// It reads the notification of a handoff.
    ReadGrant(usize),
    /// The server runs its claim.
    Claim(usize),
    /// It releases the lock or leaves the queue.
    Release(usize),
    /// Its wait expires, and the server runs its last request.
    Leave(usize),
    /// The same, but the reply comes too late.
    LeaveUnanswered(usize),
    /// Its handoff or its lease expires.
    Expire(usize),
    /// A client stops.
    Pause(usize),
    /// A client resumes.
    Resume(usize),
    /// The queue is deleted.
    LoseQueue,
}

/// One transition in progress.
struct Step<'a> {
    model: &'a Lines,
    state: State,
    violation: Option<&'static str>,
}

impl Lines {
    fn client(&self, caller: usize) -> usize {
        usize::from(self.callers.as_bytes()[caller].to_ascii_lowercase() - b'a')
    }

    fn is_legacy(&self, caller: usize) -> bool {
        self.callers.as_bytes()[caller].is_ascii_uppercase()
    }

    fn all(&self) -> std::ops::Range<usize> {
        0..self.callers.len()
    }
}

impl System for Lines {
    type State = State;
    type Event = Event;

    fn start(&self) -> State {
        State { left: self.faults, ..State::default() }
    }

    fn has_waiter(&self, state: &State) -> bool {
        let waits = |i: usize| matches!(state.callers[i].phase, Phase::Rejoining | Phase::Waiting | Phase::Claiming);
        self.all().any(|i| waits(i) && !state.paused[self.client(i)])
    }

    fn steps(&self, state: &State, emit: Steps<'_, Self>) {
        let mut add = |event, is_fault| {
            let mut step = Step { model: self, state: *state, violation: None };
            step.apply(event);
            emit(event, step.state, is_fault, step.violation);
        };
        for i in self.all() {
            let (caller, is_paused) = (state.callers[i], state.paused[self.client(i)]);
            let is_holder = usize::from(state.holder) == i + 1;
            if is_holder && (is_paused || (caller.phase == Phase::Holding && state.left.expiries > 0)) {
                add(Event::Expire(i), !is_paused);
            }
            if is_paused {
                continue;
            }
            // The callers of one client are symmetric, and rejoin in order.
            let is_next = |phase| !(0..i).any(|j| self.client(j) == self.client(i) && state.callers[j].phase == phase);
            match caller.phase {
                Phase::Idle | Phase::Rejoining if is_next(caller.phase) => add(Event::Acquire(i), false),
                Phase::Waiting if caller.granted => add(Event::ReadGrant(i), false),
                Phase::Waiting if caller.has_timer || self.is_legacy(i) => add(Event::Acquire(i), false),
                Phase::Claiming => add(Event::Claim(i), false),
                Phase::Holding | Phase::RollingBack => add(Event::Release(i), false),
                _ => {}
            }
            if state.left.timeouts > 0 && caller.phase == Phase::Waiting && !self.is_legacy(i) {
                add(Event::Leave(i), true);
                add(Event::LeaveUnanswered(i), true);
            }
            if state.left.cancels > 0 && matches!(caller.phase, Phase::Rejoining | Phase::Waiting | Phase::Claiming) {
                add(Event::Release(i), true);
            }
        }
        for client in (0..MAX_CLIENTS).filter(|client| self.all().any(|i| self.client(i) == *client)) {
            if state.paused[client] {
                add(Event::Resume(client), true);
            } else if state.left.pauses > 0 {
                add(Event::Pause(client), true);
            }
        }
        if state.left.queue_losses > 0 {
            add(Event::LoseQueue, true);
        }
    }
}

impl Step<'_> {
    fn has(&self, rule: Rule) -> bool {
        self.model.without != Some(rule)
    }

    fn expect(&mut self, holds: bool, invariant: &'static str) {
        if !holds {
            self.violation.get_or_insert(invariant);
        }
    }

    fn apply(&mut self, event: Event) {
        let model = self.model;
        match event {
            Event::Acquire(i) => self.acquire(i),
            Event::ReadGrant(i) if self.has(Rule::ClaimFirst) => self.leave_line(i, Phase::Claiming),
            Event::ReadGrant(i) => self.start_lease(i),
            Event::Claim(i) if usize::from(self.state.holder) == i + 1 => self.claim(i),
            Event::Claim(i) => self.state.callers[i].phase = Phase::Rejoining,
            Event::Release(i) => {
                let is_cancel = !matches!(self.state.callers[i].phase, Phase::Holding | Phase::RollingBack);
                self.state.left.cancels -= u8::from(is_cancel);
                self.release(i);
            }
            Event::Leave(i) => {
                let was_granted = usize::from(self.state.holder) == i + 1;
                self.leave(i);
                self.expect(!was_granted || self.state.callers[i].phase == Phase::Holding, NO_WASTED_HANDOFF);
            }
            Event::LeaveUnanswered(i) => {
                self.leave(i);
                let rolls_back = self.has(Rule::UnansweredLeaveRolledBack);
                self.state.callers[i].phase = if rolls_back { Phase::RollingBack } else { Phase::Done };
            }
            Event::Expire(i) => self.expire(i),
            Event::Pause(client) => {
                (self.state.paused[client], self.state.left.pauses) = (true, self.state.left.pauses - 1);
                for (i, caller) in self.state.callers.iter_mut().enumerate().take(model.callers.len()) {
                    caller.excused |= model.client(i) == client && caller.phase != Phase::Idle;
                }
            }
            Event::Resume(client) => (self.state.paused[client], self.state.has_missed[client]) = (false, false),
            Event::LoseQueue => {
                self.state.left.queue_losses -= 1;
                self.state.callers.iter_mut().for_each(|it| (it.excused, it.queued) = (it.excused || it.queued, false));
            }
        }
    }

    fn head(&self) -> Option<usize> {
        self.model.all().filter(|i| self.state.callers[*i].queued).min_by_key(|i| self.state.callers[*i].ticket)
    }

    /// The sleeping callers of the same client as `i`, in order.
    fn line(&self, i: usize) -> Vec<usize> {
        let is_in_line =
            |j: &usize| self.model.client(*j) == self.model.client(i) && self.state.callers[*j].phase == Phase::Waiting;
        let mut line: Vec<_> = self.model.all().filter(is_in_line).collect();
        line.sort_by_key(|j| self.state.callers[*j].ticket);
        line
    }

    /// The first part of `acquire.lua`. Returns whether the caller has the lock.
    fn take(&mut self, i: usize) -> bool {
        if self.state.holder == 0 && !self.model.is_legacy(i) {
            self.pass_over_unclaimed(i);
        }
        if self.state.holder == 0 && self.head().is_none_or(|head| head == i) {
            self.grant(i);
        }
        usize::from(self.state.holder) == i + 1
    }

    /// `acquire.lua` as a waiter's last request.
    fn leave(&mut self, i: usize) {
        self.state.left.timeouts -= 1;
        if self.has(Rule::LeaveClaims) && self.take(i) {
            return self.claim(i);
        }
        self.release(i);
        if self.state.holder == 0 {
            self.hand_over(i);
        }
    }

    /// `acquire.lua`, and the line's reaction to its reply.
    fn acquire(&mut self, i: usize) {
        if self.take(i) {
            return self.claim(i);
        }
        let was_queued = self.state.callers[i].queued;
        let last = self.state.callers.iter().map(|it| it.ticket).max().unwrap_or_default();
        let caller = &mut self.state.callers[i];
        let is_news = caller.phase == Phase::Waiting && !was_queued;
        (caller.ticket, caller.queued) = (if caller.ticket == 0 { last + 1 } else { caller.ticket }, true);
        if self.state.holder == 0 {
            self.hand_over(i);
        }
        if is_news && !self.model.is_legacy(i) {
            for j in self.line(i).into_iter().filter(|j| *j != i) {
                if self.has(Rule::RejoinTogether) {
                    self.state.callers[j] =
                        Caller { phase: Phase::Rejoining, has_timer: false, ..self.state.callers[j] };
                }
                let Caller { phase, queued, granted, .. } = self.state.callers[j];
                self.expect(phase != Phase::Waiting || queued || granted, LINE_REJOINS);
            }
        }
        self.state.callers[i].phase = Phase::Waiting;
        self.state.callers[i].has_timer = self.line(i)[0] == i;
    }

    fn pass_over_unclaimed(&mut self, caller: usize) {
        let Some(client) = usize::from(std::mem::take(&mut self.state.record)).checked_sub(1) else { return };
        let is_current = std::mem::take(&mut self.state.record_is_current) || !self.has(Rule::RecordHasFence);
        if is_current && client != self.model.client(caller) && self.has(Rule::PassOver) {
            self.model.all().for_each(|i| self.state.callers[i].queued &= self.model.client(i) != client);
        }
    }

    /// Issues a fence, and makes `i` the server's holder.
    fn grant(&mut self, i: usize) {
        let ticket = self.state.callers[i].ticket;
        let waits = |it: &Caller| it.phase == Phase::Waiting && !it.excused;
        let overtakes = self
            .state
            .callers
            .iter()
            .enumerate()
            .any(|(j, it)| j != i && waits(it) && (ticket == 0 || it.ticket < ticket));
        self.expect(!overtakes, FIFO);
        (self.state.holder, self.state.is_claimed, self.state.record_is_current) = (i as u8 + 1, false, false);
        self.state.callers[i].queued = false;
    }

    fn hand_over(&mut self, caller: usize) {
        let Some(head) = self.head() else { return };
        self.grant(head);
        self.state.callers[head].granted = true;
        if !self.model.is_legacy(caller) && (!self.model.is_legacy(head) || !self.has(Rule::RecordOnlyIfDeleted)) {
            (self.state.record, self.state.record_is_current) = (self.model.client(head) as u8 + 1, true);
        }
    }

    fn claim(&mut self, i: usize) {
        self.state.is_claimed = true;
        if self.has(Rule::ClaimDeletesRecord) {
            self.delete_record(i);
        }
        self.start_lease(i);
    }

    fn delete_record(&mut self, caller: usize) {
        if !self.model.is_legacy(caller) {
            (self.state.record, self.state.record_is_current) = (0, false);
        }
    }

    fn start_lease(&mut self, i: usize) {
        self.expect(self.state.callers.iter().all(|it| it.phase != Phase::Holding), ONE_HOLDER);
        self.leave_line(i, Phase::Holding);
    }

    fn leave_line(&mut self, i: usize, phase: Phase) {
        let had_timer = self.state.callers[i].has_timer;
        self.state.callers[i] = Caller { phase, has_timer: false, granted: false, ..self.state.callers[i] };
        if let Some(&next) = self.line(i).first().filter(|_| had_timer && self.has(Rule::TimerPassedOn)) {
            self.state.callers[next].has_timer = true;
        }
    }

    /// `release.lua`
    fn release(&mut self, i: usize) {
        self.leave_line(i, Phase::Done);
        self.state.callers[i].queued = false;
        if usize::from(self.state.holder) == i + 1 {
            self.state.holder = 0;
            self.delete_record(i);
            self.hand_over(i);
        }
    }

    fn expire(&mut self, i: usize) {
        let client = self.model.client(i);
        self.state.holder = 0;
        self.state.left.expiries -= u8::from(!self.state.paused[client]);
        if self.state.callers[i].phase == Phase::Holding {
            self.state.callers[i].phase = Phase::Done;
        } else if !self.state.is_claimed {
            // An earlier version passes over nobody.
            let has_legacy = self.model.all().any(|j| self.model.is_legacy(j));
            let has_missed = std::mem::replace(&mut self.state.has_missed[client], true);
            self.expect(!has_missed || has_legacy, ONE_WINDOW);
        }
    }
}
