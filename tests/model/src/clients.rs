//! The clients, as far as `core/src/lease/wait_queue` matters here, and what happens to them. Untimed: what a clock decides may happen
//! at any time at which it could.

use crate::engine::{Steps, System};
use crate::rules::Rule;
use crate::scripts::{Otherwise, Run};
use crate::state::{Client, Model, Phase, State, Wants};

/// What may happen next, and to which client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// A round, from which no place in the queue comes.
    Asks(usize),
    /// Its client listens already, so it begins with a place in the queue.
    Begins(usize),
    /// Its subscription is confirmed.
    Subscribes(usize),
    /// The server runs its try for a place in the queue.
    Tries(usize),
    /// Its timer makes it try again.
    Looks(usize),
    /// It reads that it was let in.
    ReadsGrant(usize),
    /// The server runs its claim.
    Claims(usize),
    /// It renews a lease that a break has taken.
    Renews(usize),
    /// It gives up its hold, its place in the queue, or what it was given too late.
    Releases(usize),
    /// The server runs a try that was sent before it gave up.
    TriesLate(usize),
    /// Its process dies, which the server does not notice.
    Dies(usize),
    /// The server notices that it is dead.
    Missed(usize),
    /// Its process stands still.
    Pauses(usize),
    /// And goes on.
    Resumes(usize),
    /// Its connection breaks, and what it asks is lost.
    CutBefore(usize),
    /// Its connection breaks, and the answer is lost.
    CutAfter(usize),
    /// What the server has of it runs out.
    RunsOut(usize),
    /// It is the first waiter, and has not looked for 5 s.
    Sleeps(usize),
    /// A writer that polls was not noted for 1.5 s.
    Forgotten(usize),
    /// The first step of a break.
    Outdate,
    /// The second step of a break.
    Break,
    /// Whoever breaks it dies before the second step.
    BreakEnds,
}

/// Takes a step: what happens, whether it is a fault, and what it does.
type Take<'a> = &'a mut dyn FnMut(Event, bool, &dyn Fn(&mut Run<'_>));

impl System for Model {
    type State = State;
    type Event = Event;

    fn start(&self) -> State {
        let (clients, notes) = Default::default();
        State { clients, notes, fence: 0, top: 0, breaking: false, left: self.faults }
    }

    fn waits(&self, state: &State) -> bool {
        self.somebody_waits(state)
    }

    fn steps(&self, state: &State, give: Steps<'_, Model>) {
        let take: Take<'_> = &mut |what, fault, does| {
            let mut run = Run { model: self, state: *state, old: false, breaks: None };
            does(&mut run);
            run.state.tidy();
            give(what, run.state, fault, run.breaks);
        };
        for i in 0..self.kinds.len() {
            if state.clients[i].awake() {
                self.goes_on(state, i, take);
                self.is_disturbed(state, i, take);
            }
            self.time_passes(state, i, take);
        }
        if state.left.breaks > 0 {
            take(Event::Outdate, true, &|run| {
                run.state.left.breaks -= 1;
                run.state.breaking = true;
                run.outdate();
            });
        }
        if state.breaking {
            take(Event::Break, false, &|run| {
                run.state.breaking = false;
                run.break_lock();
            });
            take(Event::BreakEnds, true, &|run| run.state.breaking = false);
        }
    }
}

impl Model {
    /// What a client does by itself.
    fn goes_on(&self, state: &State, i: usize, take: Take<'_>) {
        let (client, kind) = (state.clients[i], self.kinds[i]);
        match client.phase {
            Phase::Idle => {
                // Those of one kind are alike, so they begin in order.
                let same = self.kinds[..i].iter().rposition(|other| *other == kind);
                if same.is_some_and(|other| state.clients[other].phase == Phase::Idle) {
                    return;
                }
                take(Event::Asks(i), false, &|run| run.asks(i));
                if !kind.polls {
                    take(Event::Begins(i), false, &|run| {
                        run.client(i).hears = true;
                        run.client(i).phase = Phase::Tries;
                    });
                }
            }
            Phase::Polls => take(Event::Asks(i), false, &|run| run.asks(i)),
            Phase::Subscribes => take(Event::Subscribes(i), false, &|run| {
                run.client(i).hears = true;
                run.client(i).phase = Phase::Tries;
            }),
            Phase::Tries => take(Event::Tries(i), false, &|run| run.looks(i)),
            Phase::Waits => {
                if client.granted[0] > 0 {
                    take(Event::ReadsGrant(i), false, &|run| run.reads_grant(i));
                }
                if client.first || !self.without.contains(&Rule::AllLook) {
                    take(Event::Looks(i), false, &|run| run.looks(i));
                }
            }
            Phase::Claims => take(Event::Claims(i), false, &|run| run.claims(i)),
            Phase::Holds if client.broken => take(Event::Renews(i), false, &|run| run.renews(i)),
            Phase::Holds if !kind.stays => take(Event::Releases(i), false, &|run| run.gives_up(i)),
            Phase::Done if client.granted[0] > 0 => {
                take(Event::Releases(i), false, &|run| run.gives_up(i));
            }
            _ => {}
        }
    }

    /// Faults of a client that is awake.
    fn is_disturbed(&self, state: &State, i: usize, take: Take<'_>) {
        let (client, left) = (state.clients[i], state.left);
        if client.phase == Phase::Done && client.ticket > 0 && left.late > 0 {
            take(Event::TriesLate(i), true, &|run| {
                run.state.left.late -= 1;
                run.attempt(i, Otherwise::Queue);
                run.client(i).in_line = false;
            });
        }
        if matches!(client.phase, Phase::Idle | Phase::Done) {
            return;
        }
        if left.dies > 0 {
            take(Event::Dies(i), true, &|run| {
                run.state.left.dies -= 1;
                let Client { hears, queued, ticket, arrived, taken, .. } = client;
                let phase = Phase::Dead;
                *run.client(i) = Client { phase, hears, queued, ticket, arrived, taken, ..Client::default() };
            });
        }
        if left.pauses > 0 {
            take(Event::Pauses(i), true, &|run| {
                run.state.left.pauses -= 1;
                run.client(i).paused = true;
                run.client(i).in_line = false;
            });
        }
        if matches!(client.phase, Phase::Holds | Phase::Polls) {
            return;
        }
        if left.slow > 0 && client.taken > 0 {
            take(Event::RunsOut(i), true, &|run| {
                run.state.left.slow -= 1;
                run.runs_out(i);
            });
        }
        if left.cancels > 0 {
            take(Event::Releases(i), true, &|run| {
                run.state.left.cancels -= 1;
                run.gives_up(i);
            });
        }
        if left.cuts > 0 && client.phase != Phase::Subscribes {
            take(Event::CutBefore(i), true, &|run| run.reconnects(i));
            take(Event::CutAfter(i), true, &|run| {
                if client.phase == Phase::Claims {
                    let _ = run.claim(i);
                } else {
                    run.attempt(i, Otherwise::Queue);
                }
                run.reconnects(i);
            });
        }
    }

    /// What happens to a client, or to what the server has of it, when nobody does anything.
    fn time_passes(&self, state: &State, i: usize, take: Take<'_>) {
        let (client, kind) = (state.clients[i], self.kinds[i]);
        let awake = client.awake();
        if client.paused {
            take(Event::Resumes(i), true, &|run| run.client(i).paused = false);
        }
        if client.phase == Phase::Dead && client.hears {
            take(Event::Missed(i), true, &|run| run.client(i).hears = false);
        }
        if client.taken > 0 && (!awake || client.phase == Phase::Done) {
            take(Event::RunsOut(i), false, &|run| run.runs_out(i));
        }
        let looks = awake && client.phase != Phase::Done && (client.phase != Phase::Waits || client.first);
        if usize::from(state.notes.first) == i + 1 && !state.notes.asleep && !looks {
            take(Event::Sleeps(i), false, &|run| run.state.notes.asleep = true);
        }
        if state.notes.writer > 0 && kind.polls && kind.wants == Wants::Write {
            let asks = awake && client.phase == Phase::Polls;
            if !asks || state.notes.writer > 1 {
                take(Event::Forgotten(i), false, &|run| run.state.notes.writer = 0);
            }
        }
    }
}

impl Run<'_> {
    /// A round, from which no place in the queue comes.
    fn asks(&mut self, i: usize) {
        let polls = self.model.kinds[i].polls;
        if let Some(fence) = self.attempt(i, if polls { Otherwise::AskAgain } else { Otherwise::Leave }) {
            self.begins(i, fence);
            self.has_lease(i);
        } else {
            self.client(i).phase = if polls { Phase::Polls } else { Phase::Subscribes };
        }
    }

    /// A try for a place in the queue, or by its timer.
    fn looks(&mut self, i: usize) {
        // A message that came before the answer is read after it.
        let told = self.state.clients[i].phase == Phase::Tries && self.state.clients[i].first;
        if let Some(fence) = self.attempt(i, Otherwise::Queue) {
            self.begins(i, fence);
            self.has_lease(i);
        } else {
            self.client(i).phase = Phase::Waits;
            self.client(i).first = told || self.next(0) == Some(i);
        }
    }

    fn reads_grant(&mut self, i: usize) {
        let client = self.client(i);
        let [fence, next] = client.granted;
        client.granted = [next, 0];
        client.phase = Phase::Claims;
        client.claims = fence;
        // The message may be old.
        let current = client.taken > 0 && client.fence == fence;
        if current && (self.model.kinds[i].permits().0 == 1 || !self.has(Rule::SeveralClaimed)) {
            self.begins(i, fence);
            self.client(i).early = true;
        }
    }

    fn claims(&mut self, i: usize) {
        let answer = self.claim(i);
        let Client { early, hears, claims, granted, .. } = self.state.clients[i];
        match answer {
            // Messages that came before the answer are read first.
            Ok(()) if !early && granted[0].max(granted[1]) > claims => {
                self.client(i).claims = granted[0].max(granted[1]);
                self.client(i).granted = [0, 0];
            }
            Ok(()) => {
                if !early {
                    self.begins(i, claims);
                }
                self.has_lease(i);
            }
            // A lease that has begun is lost; its program may want another.
            Err(0) => {
                let client = self.client(i);
                client.phase = if hears { Phase::Tries } else { Phase::Subscribes };
                (client.early, client.broken) = (false, false);
            }
            Err(larger) => self.client(i).claims = larger,
        }
    }

    fn has_lease(&mut self, i: usize) {
        let Client { taken, broken, .. } = self.state.clients[i];
        *self.client(i) = Client { phase: Phase::Holds, taken, broken, ..Client::default() };
    }

    /// `extend.lua`, after a break: a writer's fence is not the largest any more.
    fn renews(&mut self, i: usize) {
        let lost = self.state.clients[i].taken == 0 || self.model.kinds[i].wants == Wants::Write;
        self.expect(lost, crate::invariants::BROKEN);
        self.ends(i);
    }

    /// Gives up what it has, or its place.
    fn gives_up(&mut self, i: usize) {
        let client = self.client(i);
        client.phase = Phase::Done;
        (client.early, client.in_line) = (false, false);
        self.release(i);
        self.ends(i);
    }

    fn ends(&mut self, i: usize) {
        let Client { hears, ticket, arrived, .. } = self.state.clients[i];
        let phase = Phase::Done;
        *self.client(i) = match self.state.left.late {
            0 => Client { phase, ..Client::default() },
            _ => Client { phase, hears, ticket, arrived, ..Client::default() },
        };
    }

    fn reconnects(&mut self, i: usize) {
        self.state.left.cuts -= 1;
        let Client { phase, early, claims, queued, ticket, arrived, taken, fence, .. } = self.state.clients[i];
        let kept = Client { queued, ticket, arrived, taken, fence, ..Client::default() };
        // A lease that has begun sends its claim again.
        *self.client(i) = match early {
            true => Client { phase, early, claims, ..kept },
            false => Client { phase: Phase::Subscribes, ..kept },
        };
    }

    /// The server forgets what it has, and its own clock has passed the deadline before.
    fn runs_out(&mut self, i: usize) {
        self.remove_holder(i);
        let client = self.client(i);
        (client.early, client.in_line) = (false, false);
        if client.phase == Phase::Holds {
            self.ends(i);
        }
    }
}
