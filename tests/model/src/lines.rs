//! An exclusive lock on one server, whose clients have several waiters each (`core/src/lease/acquiring/line`, and `lib/handoff.lua`).
//!
//! The only notifications are the grant and the wake-up from `pass_over`, so all other progress depends on the lines' timers. There is no
//! clock: a timer may fire at any time.

use crate::engine::{Steps, System};
use crate::invariants::FIFO;
use std::fmt::{Display, Formatter, Result};

/// Mutual exclusion.
pub const ONE_HOLDER: &str = "at most one caller has a lease";
/// However many waiters it has.
pub const ONE_WINDOW: &str = "a stopped client costs one claim window";
/// However many there are, and even if no other client waits.
pub const FORGOTTEN_COST_ONE_WINDOW: &str = "the forgotten entries of a client cost one claim window in total";
/// A timer does not count: the calling token keeps its entry, so its checks do not show that the others are missing.
pub const PASSED_OVER_WAKES: &str = "a waiter that its own client has passed over has an entry or a pending wake-up";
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
    /// That includes the client that runs the script, except for the calling token.
    PassOverOwnClient,
    /// The waiters that their own client removes are notified to check immediately.
    WakeOwnWaiters,
    /// A claim deletes the record of its handoff.
    ClaimDeletesRecord,
    /// The record counts only if no later fence was issued.
    RecordHasFence,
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
    /// A wait ends, but its entry stays. The client keeps running and stays subscribed, but no longer knows the token.
    pub forgotten: u8,
}

/// The model's parameters.
pub struct Lines {
    /// One letter for each caller, which names its client: `a`, `b` or `c`.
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
    /// Its wait has ended, and nobody claims or releases a handoff to it.
    Forgotten,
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
    /// It has not read a notification to check immediately.
    woken: bool,
    /// Its own client has removed its entry, and it has slept ever since.
    passed_over: bool,
    /// It may be overtaken, because its client has missed a handoff or the queue was deleted.
    excused: bool,
    /// It was already forgotten when its client missed a handoff.
    has_cost_a_window: bool,
}

impl Caller {
    fn waits(&self) -> bool {
        matches!(self.phase, Phase::Rejoining | Phase::Waiting | Phase::Claiming)
    }

    /// Returns the caller after it has stopped sleeping.
    fn awake(self, phase: Phase) -> Caller {
        Caller { phase, has_timer: false, woken: false, passed_over: false, ..self }
    }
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
    /// Its wait ends without a request.
    Forget(usize),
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
        usize::from(self.callers.as_bytes()[caller] - b'a')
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
        self.all().any(|i| state.callers[i].waits() && !state.paused[self.client(i)])
    }

    fn steps(&self, state: &State, emit: Steps<'_, Self>) {
        let mut add = |event, is_fault| {
            let mut step = Step { model: self, state: *state, violation: None };
            step.apply(event);
            step.check_sleepers();
            emit(event, step.state, is_fault, step.violation);
        };
        for i in self.all() {
            let (caller, is_paused) = (state.callers[i], state.paused[self.client(i)]);
            let is_holder = usize::from(state.holder) == i + 1;
            let is_abandoned = is_paused || caller.phase == Phase::Forgotten;
            if is_holder && (is_abandoned || (caller.phase == Phase::Holding && state.left.expiries > 0)) {
                add(Event::Expire(i), !is_abandoned);
            }
            if is_paused {
                continue;
            }
            // The callers of one client are symmetric, and rejoin in order.
            let is_next = |phase| !(0..i).any(|j| self.client(j) == self.client(i) && state.callers[j].phase == phase);
            match caller.phase {
                Phase::Idle | Phase::Rejoining if is_next(caller.phase) => add(Event::Acquire(i), false),
                Phase::Waiting if caller.granted => add(Event::ReadGrant(i), false),
                Phase::Waiting if caller.has_timer || caller.woken => add(Event::Acquire(i), false),
                Phase::Claiming => add(Event::Claim(i), false),
                Phase::Holding | Phase::RollingBack => add(Event::Release(i), false),
                _ => {}
            }
            if state.left.timeouts > 0 && caller.phase == Phase::Waiting {
                add(Event::Leave(i), true);
                add(Event::LeaveUnanswered(i), true);
            }
            if state.left.cancels > 0 && caller.waits() {
                add(Event::Release(i), true);
            }
            if state.left.forgotten > 0 && caller.waits() && (caller.queued || is_holder) {
                add(Event::Forget(i), true);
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

    fn check_sleepers(&mut self) {
        let is_stranded = |it: &Caller| it.passed_over && it.phase == Phase::Waiting && !it.woken && !it.granted;
        self.expect(!self.state.callers.iter().any(is_stranded), PASSED_OVER_WAKES);
    }

    fn apply(&mut self, event: Event) {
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
            Event::Forget(i) => {
                self.state.left.forgotten -= 1;
                self.leave_line(i, Phase::Forgotten);
            }
            Event::Expire(i) => self.expire(i),
            Event::Pause(client) => {
                (self.state.paused[client], self.state.left.pauses) = (true, self.state.left.pauses - 1);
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

    /// The first part of `acquire.lua`. Returns whether the caller's lease has started.
    fn take(&mut self, i: usize) -> bool {
        if usize::from(self.state.holder) == i + 1 {
            self.claim(i);
            return true;
        }
        if self.state.holder != 0 {
            return false;
        }
        // Without a queue, the fast path neither reads nor deletes the record.
        if self.head().is_some() {
            self.pass_over_unclaimed(i);
        }
        if self.head().is_some_and(|head| head != i) {
            return false;
        }
        self.grant(i);
        self.state.is_claimed = true;
        self.start_lease(i);
        true
    }

    /// `acquire.lua` as a waiter's last request.
    fn leave(&mut self, i: usize) {
        self.state.left.timeouts -= 1;
        if self.has(Rule::LeaveClaims) && self.take(i) {
            return;
        }
        self.release(i);
        if self.state.holder == 0 {
            self.hand_over();
        }
    }

    /// `acquire.lua`, and the line's reaction to its reply.
    fn acquire(&mut self, i: usize) {
        if self.take(i) {
            return;
        }
        let was_queued = self.state.callers[i].queued;
        let last = self.state.callers.iter().map(|it| it.ticket).max().unwrap_or_default();
        let caller = &mut self.state.callers[i];
        let is_news = caller.phase == Phase::Waiting && !was_queued;
        (caller.ticket, caller.queued) = (if caller.ticket == 0 { last + 1 } else { caller.ticket }, true);
        if self.state.holder == 0 {
            self.hand_over();
        }
        if is_news {
            for j in self.line(i).into_iter().filter(|j| *j != i) {
                if self.has(Rule::RejoinTogether) {
                    self.state.callers[j] = self.state.callers[j].awake(Phase::Rejoining);
                }
                let Caller { phase, queued, granted, .. } = self.state.callers[j];
                self.expect(phase != Phase::Waiting || queued || granted, LINE_REJOINS);
            }
        }
        self.state.callers[i] = self.state.callers[i].awake(Phase::Waiting);
        self.state.callers[i].has_timer = self.line(i)[0] == i;
    }

    fn pass_over_unclaimed(&mut self, caller: usize) {
        let Some(client) = usize::from(std::mem::take(&mut self.state.record)).checked_sub(1) else { return };
        let is_current = std::mem::take(&mut self.state.record_is_current) || !self.has(Rule::RecordHasFence);
        if is_current && self.has(Rule::PassOver) {
            self.pass_over(client, caller);
        }
    }

    fn pass_over(&mut self, client: usize, caller: usize) {
        let (model, wakes) = (self.model, self.has(Rule::WakeOwnWaiters));
        let is_own = client == model.client(caller);
        if is_own && !self.has(Rule::PassOverOwnClient) {
            return;
        }
        for i in model.all().filter(|i| *i != caller && model.client(*i) == client) {
            let waiter = &mut self.state.callers[i];
            // Only a sleeping caller reacts to the notification.
            if std::mem::take(&mut waiter.queued) && is_own && waiter.phase == Phase::Waiting {
                (waiter.passed_over, waiter.woken) = (true, wakes);
            }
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

    fn hand_over(&mut self) {
        let Some(head) = self.head() else { return };
        self.grant(head);
        self.state.callers[head].granted = true;
        (self.state.record, self.state.record_is_current) = (self.model.client(head) as u8 + 1, true);
    }

    fn claim(&mut self, i: usize) {
        self.state.is_claimed = true;
        if self.has(Rule::ClaimDeletesRecord) {
            self.delete_record();
        }
        self.start_lease(i);
    }

    fn delete_record(&mut self) {
        (self.state.record, self.state.record_is_current) = (0, false);
    }

    fn start_lease(&mut self, i: usize) {
        self.expect(self.state.callers.iter().all(|it| it.phase != Phase::Holding), ONE_HOLDER);
        self.leave_line(i, Phase::Holding);
    }

    fn leave_line(&mut self, i: usize, phase: Phase) {
        let had_timer = self.state.callers[i].has_timer;
        self.state.callers[i] = Caller { granted: false, ..self.state.callers[i].awake(phase) };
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
            self.delete_record();
            self.hand_over();
        }
    }

    fn expire(&mut self, i: usize) {
        self.state.holder = 0;
        if self.state.callers[i].phase == Phase::Holding {
            self.state.left.expiries -= u8::from(!self.state.paused[self.model.client(i)]);
            self.state.callers[i].phase = Phase::Done;
        } else if !self.state.is_claimed {
            self.miss_handoff(i);
        }
    }

    /// Accounts for the claim window that the handoff to `i` has wasted.
    fn miss_handoff(&mut self, i: usize) {
        let (model, client) = (self.model, self.model.client(i));
        self.expect(!self.state.has_missed[client], ONE_WINDOW);
        self.expect(!self.state.callers[i].has_cost_a_window, FORGOTTEN_COST_ONE_WINDOW);
        self.state.has_missed[client] = self.state.paused[client];
        for j in model.all().filter(|j| model.client(*j) == client) {
            let caller = &mut self.state.callers[j];
            caller.excused |= caller.waits();
            caller.has_cost_a_window = caller.phase == Phase::Forgotten;
        }
    }
}
