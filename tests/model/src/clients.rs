//! The clients (the relevant part of `core/src/lease/acquiring/wait_queue`) and their faults. The model has no clock: a timeout may fire whenever it
//! is enabled.

use crate::engine::{Steps, System};
use crate::rules::Rule;
use crate::scripts::{IfBusy, Step};
use crate::state::{Client, Mode, Model, Phase, State};

/// A possible transition, with the index of its client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// An attempt that does not join the queue.
    TryOnce(usize),
    /// The client is already subscribed, so its first attempt joins the queue.
    StartSubscribed(usize),
    /// Its subscription is confirmed.
    Subscribe(usize),
    /// The server runs its request to join the queue.
    Enqueue(usize),
    /// Its timer makes it try again.
    Recheck(usize),
    /// It reads a grant message.
    ReadGrant(usize),
    /// The server runs its claim.
    Claim(usize),
    /// It renews a lease that a break has revoked.
    Renew(usize),
    /// It releases its lease, its queue entry, or a grant that arrived too late.
    Release(usize),
    /// Its wait expires, and the server admits it or removes it from the queue, in one script.
    Leave(usize),
    /// The server runs an attempt that was sent before the client cancelled.
    LateEnqueue(usize),
    /// Its process crashes, and the server does not notice.
    Crash(usize),
    /// The server notices the crash.
    CrashDetected(usize),
    /// Its process is paused.
    Pause(usize),
    /// Its process resumes.
    Resume(usize),
    /// Its connection breaks, and its request is lost.
    LoseRequest(usize),
    /// Its connection breaks, and the reply is lost.
    LoseReply(usize),
    /// Its grant or lease expires on the server.
    Expire(usize),
    /// It is the first waiter, and has not rechecked for 5 s.
    HeadStalls(usize),
    /// The mark of a polling writer expires after 1.5 s.
    WriterMarkExpires(usize),
    /// The first step of a break.
    Outdate,
    /// The second step of a break.
    Break,
    /// The caller of the break crashes before the second step.
    BreakAborts,
}

/// Adds a transition: its event, whether it is a fault, and its effect.
type AddStep<'a> = &'a mut dyn FnMut(Event, bool, &dyn Fn(&mut Step<'_>));

impl System for Model {
    type State = State;
    type Event = Event;

    fn start(&self) -> State {
        let (clients, metadata) = Default::default();
        State { clients, metadata, fence: 0, max_fence: 0, breaking: false, left: self.faults }
    }

    fn has_waiter(&self, state: &State) -> bool {
        self.has_eligible_waiter(state)
    }

    fn steps(&self, state: &State, emit: Steps<'_, Model>) {
        let add_step: AddStep<'_> = &mut |event, fault, apply| {
            let mut step = Step { model: self, state: *state, violation: None };
            apply(&mut step);
            step.state.canonicalize();
            emit(event, step.state, fault, step.violation);
        };
        for i in 0..self.kinds.len() {
            if state.clients[i].is_running() {
                self.normal_steps(state, i, add_step);
                self.fault_steps(state, i, add_step);
            }
            self.timeout_steps(state, i, add_step);
        }
        if state.left.lock_breaks > 0 {
            add_step(Event::Outdate, true, &|step| {
                step.state.left.lock_breaks -= 1;
                step.state.breaking = true;
                step.outdate();
            });
        }
        if state.breaking {
            add_step(Event::Break, false, &|step| {
                step.state.breaking = false;
                step.break_lock();
            });
            add_step(Event::BreakAborts, true, &|step| step.state.breaking = false);
        }
    }
}

impl Model {
    /// Adds the transitions that a running client makes by itself.
    fn normal_steps(&self, state: &State, i: usize, add_step: AddStep<'_>) {
        let (client, kind) = (state.clients[i], self.kinds[i]);
        match client.phase {
            Phase::Idle => {
                // Clients of the same kind are symmetric, so they start in order.
                let same = self.kinds[..i].iter().rposition(|other| *other == kind);
                if same.is_some_and(|other| state.clients[other].phase == Phase::Idle) {
                    return;
                }
                add_step(Event::TryOnce(i), false, &|step| step.try_once(i));
                if !kind.polls {
                    add_step(Event::StartSubscribed(i), false, &|step| {
                        step.client(i).subscribed = true;
                        step.client(i).phase = Phase::Enqueuing;
                    });
                }
            }
            Phase::Polling => add_step(Event::TryOnce(i), false, &|step| step.try_once(i)),
            Phase::Subscribing => add_step(Event::Subscribe(i), false, &|step| {
                step.client(i).subscribed = true;
                step.client(i).phase = Phase::Enqueuing;
            }),
            Phase::Enqueuing => add_step(Event::Enqueue(i), false, &|step| step.enqueue(i)),
            Phase::Waiting => {
                if client.granted[0] > 0 {
                    add_step(Event::ReadGrant(i), false, &|step| step.read_grant(i));
                }
                if client.first || !self.disabled.contains(&Rule::AllRecheck) {
                    add_step(Event::Recheck(i), false, &|step| step.enqueue(i));
                }
            }
            Phase::Claiming => add_step(Event::Claim(i), false, &|step| step.send_claim(i)),
            Phase::Holding if client.broken => add_step(Event::Renew(i), false, &|step| step.renew(i)),
            Phase::Holding if !kind.holds_forever => {
                add_step(Event::Release(i), false, &|step| step.release_or_cancel(i))
            }
            Phase::Done if client.granted[0] > 0 => {
                add_step(Event::Release(i), false, &|step| step.release_or_cancel(i));
            }
            _ => {}
        }
    }

    /// Adds the faults of a running client.
    fn fault_steps(&self, state: &State, i: usize, add_step: AddStep<'_>) {
        let (client, left) = (state.clients[i], state.left);
        if client.phase == Phase::Done && client.ticket > 0 && left.late > 0 {
            add_step(Event::LateEnqueue(i), true, &|step| {
                step.state.left.late -= 1;
                step.attempt(i, IfBusy::Queue);
                step.client(i).queued_throughout = false;
            });
        }
        if matches!(client.phase, Phase::Idle | Phase::Done) {
            return;
        }
        if left.crashes > 0 {
            add_step(Event::Crash(i), true, &|step| {
                step.state.left.crashes -= 1;
                let Client { subscribed, queued, ticket, first_ticket, taken, .. } = client;
                let phase = Phase::Dead;
                *step.client(i) =
                    Client { phase, subscribed, queued, ticket, first_ticket, taken, ..Client::default() };
            });
        }
        if left.pauses > 0 {
            add_step(Event::Pause(i), true, &|step| {
                step.state.left.pauses -= 1;
                step.client(i).paused = true;
                step.client(i).queued_throughout = false;
            });
        }
        if matches!(client.phase, Phase::Holding | Phase::Polling) {
            return;
        }
        if left.slow > 0 && client.taken > 0 {
            add_step(Event::Expire(i), true, &|step| {
                step.state.left.slow -= 1;
                step.expire(i);
            });
        }
        if left.cancels > 0 {
            add_step(Event::Release(i), true, &|step| {
                step.state.left.cancels -= 1;
                step.release_or_cancel(i);
            });
        }
        if left.cancels > 0 && client.phase == Phase::Waiting {
            add_step(Event::Leave(i), true, &|step| {
                step.state.left.cancels -= 1;
                step.leave(i);
            });
        }
        if left.disconnects > 0 && client.phase != Phase::Subscribing {
            add_step(Event::LoseRequest(i), true, &|step| step.reconnect(i));
            add_step(Event::LoseReply(i), true, &|step| {
                if client.phase == Phase::Claiming {
                    let _ = step.claim(i);
                } else {
                    step.attempt(i, IfBusy::Queue);
                }
                step.reconnect(i);
            });
        }
    }

    /// Adds the transitions that the passing of time causes for a client or its data on the server.
    fn timeout_steps(&self, state: &State, i: usize, add_step: AddStep<'_>) {
        let (client, kind) = (state.clients[i], self.kinds[i]);
        let is_running = client.is_running();
        if client.paused {
            add_step(Event::Resume(i), true, &|step| step.client(i).paused = false);
        }
        if client.phase == Phase::Dead && client.subscribed {
            add_step(Event::CrashDetected(i), true, &|step| step.client(i).subscribed = false);
        }
        if client.taken > 0 && (!is_running || client.phase == Phase::Done) {
            add_step(Event::Expire(i), false, &|step| step.expire(i));
        }
        let rechecks = is_running && client.phase != Phase::Done && (client.phase != Phase::Waiting || client.first);
        if usize::from(state.metadata.first) == i + 1 && !state.metadata.stalled && !rechecks {
            add_step(Event::HeadStalls(i), false, &|step| step.state.metadata.stalled = true);
        }
        if state.metadata.writer > 0 && kind.polls && kind.mode == Mode::Write {
            let is_polling = is_running && client.phase == Phase::Polling;
            if !is_polling || state.metadata.writer > 1 {
                add_step(Event::WriterMarkExpires(i), false, &|step| step.state.metadata.writer = 0);
            }
        }
    }
}

impl Step<'_> {
    /// Makes an attempt that does not join the queue.
    fn try_once(&mut self, i: usize) {
        let polls = self.model.kinds[i].polls;
        if let Some(fence) = self.attempt(i, if polls { IfBusy::Poll } else { IfBusy::Return }) {
            self.check_lease_start(i, fence);
            self.become_holder(i);
        } else {
            self.client(i).phase = if polls { Phase::Polling } else { Phase::Subscribing };
        }
    }

    /// Makes an attempt that joins the queue, for the first time or as a recheck.
    fn enqueue(&mut self, i: usize) {
        // A message that arrived before the reply is read after it.
        let notified = self.state.clients[i].phase == Phase::Enqueuing && self.state.clients[i].first;
        if let Some(fence) = self.attempt(i, IfBusy::Queue) {
            self.check_lease_start(i, fence);
            self.become_holder(i);
        } else {
            self.client(i).phase = Phase::Waiting;
            self.client(i).first = notified || self.next(0) == Some(i);
        }
    }

    /// Makes a waiter's last attempt.
    fn leave(&mut self, i: usize) {
        if let Some(fence) = self.attempt(i, IfBusy::Return) {
            self.check_lease_start(i, fence);
            self.become_holder(i);
        } else {
            self.release_or_cancel(i);
        }
    }

    fn read_grant(&mut self, i: usize) {
        let client = self.client(i);
        let [fence, next] = client.granted;
        client.granted = [next, 0];
        client.phase = Phase::Claiming;
        client.claimed_fence = fence;
    }

    fn send_claim(&mut self, i: usize) {
        let reply = self.claim(i);
        let Client { subscribed, claimed_fence, .. } = self.state.clients[i];
        match reply {
            // The message of a later handoff may still be unread.
            Ok(()) => {
                self.check_lease_start(i, claimed_fence);
                self.become_holder(i);
            }
            Err(0) => self.client(i).phase = if subscribed { Phase::Enqueuing } else { Phase::Subscribing },
            Err(larger) => self.client(i).claimed_fence = larger,
        }
    }

    fn become_holder(&mut self, i: usize) {
        let taken = self.state.clients[i].taken;
        *self.client(i) = Client { phase: Phase::Holding, taken, ..Client::default() };
    }

    /// `extend.lua`, after a break: a writer's fence is not the largest any more.
    fn renew(&mut self, i: usize) {
        let lost = self.state.clients[i].taken == 0 || self.model.kinds[i].mode == Mode::Write;
        self.expect(lost, crate::invariants::BREAK_REVOKES);
        self.finish(i);
    }

    /// Releases the lease or the queue entry.
    fn release_or_cancel(&mut self, i: usize) {
        let client = self.client(i);
        client.phase = Phase::Done;
        client.queued_throughout = false;
        self.release(i);
        self.finish(i);
    }

    fn finish(&mut self, i: usize) {
        let Client { subscribed, ticket, first_ticket, .. } = self.state.clients[i];
        let phase = Phase::Done;
        *self.client(i) = match self.state.left.late {
            0 => Client { phase, ..Client::default() },
            _ => Client { phase, subscribed, ticket, first_ticket, ..Client::default() },
        };
    }

    fn reconnect(&mut self, i: usize) {
        self.state.left.disconnects -= 1;
        let Client { queued, ticket, first_ticket, taken, .. } = self.state.clients[i];
        let phase = Phase::Subscribing;
        *self.client(i) = Client { phase, queued, ticket, first_ticket, taken, ..Client::default() };
    }

    /// Expires a client's permits on the server. The client's own deadline has passed by then.
    fn expire(&mut self, i: usize) {
        self.remove_holder(i);
        let client = self.client(i);
        client.queued_throughout = false;
        if client.phase == Phase::Holding {
            self.finish(i);
        }
    }
}
