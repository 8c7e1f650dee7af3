//! The server: `core/src/backend/redis/scripts/shared/*.lua`. Functions have the names that they have there.

use crate::invariants::FREE;
use crate::rules::Rule;
use crate::state::{Client, Model, Phase, State, Wants};

/// One step: a state that changes, and the first promise that this breaks.
pub struct Run<'a> {
    /// What is run.
    pub model: &'a Model,
    /// The state, which changes.
    pub state: State,
    /// Whether the scripts are those of an old client.
    pub old: bool,
    /// The promise.
    pub breaks: Option<&'static str>,
}

/// What a try does if others hold, or wait.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Otherwise {
    /// Nothing.
    Leave,
    /// It stands in the queue.
    Queue,
    /// It asks again soon.
    AskAgain,
}

impl Run<'_> {
    /// Whether this rule is in force.
    pub fn has(&self, rule: Rule) -> bool {
        !self.model.without.contains(&rule)
    }

    /// A client, to be changed.
    pub fn client(&mut self, i: usize) -> &mut Client {
        &mut self.state.clients[i]
    }

    /// How many permits there are, as a client knows.
    fn knows(&self, i: usize) -> u8 {
        self.model.kinds[i].permits().1
    }

    /// Who stands in the queue behind this ticket.
    pub fn next(&self, ticket: u8) -> Option<usize> {
        let clients = self.state.clients.iter().enumerate();
        let behind = clients.filter(|(_, client)| client.queued && client.ticket > ticket);
        behind.min_by_key(|(_, client)| client.ticket).map(|(i, _)| i)
    }

    /// The first waiter that is alive; the dead before it are dropped.
    fn first_waiter(&mut self) -> Option<usize> {
        loop {
            let head = self.next(0)?;
            if self.state.clients[head].hears {
                return Some(head);
            }
            self.client(head).queued = false;
        }
    }

    fn notify_first(&mut self, mut head: usize) {
        while !self.state.clients[head].hears {
            self.client(head).queued = false;
            let Some(next) = self.next(0) else { return };
            head = next;
        }
        self.client(head).first = true;
    }

    /// How many permits are taken.
    fn holders(&self) -> u8 {
        self.state.clients.iter().map(|client| client.taken).sum()
    }

    fn held_by_readers(&self) -> bool {
        let mut clients = self.model.kinds.iter().zip(&self.state.clients);
        clients.any(|(kind, client)| kind.wants == Wants::Read && client.taken > 0)
    }

    fn has_room(&self, i: usize) -> bool {
        let holders = self.holders();
        match self.model.kinds[i].wants {
            Wants::Read if self.state.notes.writer > 0 => false,
            _ if holders == 0 => true,
            Wants::Read => self.held_by_readers(),
            Wants::Write => false,
            Wants::Permits { takes, knows } => {
                let all = self.has(Rule::RoomForAll) && self.has(Rule::AllOrNone);
                holders + if all { takes } else { 1 } <= knows
            }
        }
    }

    fn add_holder(&mut self, i: usize) {
        let (takes, knows) = self.model.kinds[i].permits();
        let takes = match self.old {
            true => 1,
            false if self.has(Rule::AllOrNone) => takes,
            false => takes.min(knows - self.holders()),
        };
        let had = self.state.clients[i].taken;
        if had < takes {
            self.client(i).taken = takes;
            self.comes_in(i, had == 0);
        }
    }

    /// Ends its hold; whether it had one.
    pub fn remove_holder(&mut self, i: usize) -> bool {
        std::mem::take(&mut self.client(i).taken) > 0
    }

    /// Whether it holds, and has or can have all its permits: an old client lets it in with one.
    fn validate_grant(&mut self, i: usize) -> bool {
        let (takes, knows) = self.model.kinds[i].permits();
        let taken = self.state.clients[i].taken;
        if (1..takes).contains(&taken) && self.holders() - taken + takes > knows {
            self.remove_holder(i);
            self.client(i).in_line = false;
        }
        self.state.clients[i].taken > 0
    }

    fn fence_for(&mut self, i: usize) -> u8 {
        match self.model.kinds[i].wants {
            Wants::Write if self.has(Rule::LargerFence) => self.state.fence += 1,
            // Nothing depends on those of permits.
            _ => self.state.fence = self.state.fence.max(1),
        }
        self.state.fence
    }

    fn is_stalled(&mut self, head: usize, looks: bool) -> bool {
        if usize::from(self.state.notes.first) == head + 1 && !looks {
            return self.state.notes.asleep && self.has(Rule::SleeperPassed);
        }
        self.state.notes.first = head as u8 + 1;
        self.state.notes.asleep = false;
        if !looks && self.has(Rule::FirstTold) {
            self.notify_first(head);
        }
        false
    }

    fn grant(&mut self, i: usize) {
        let fence = self.fence_for(i);
        self.client(i).queued = false;
        if self.state.clients[i].hears {
            self.add_holder(i);
            let client = self.client(i);
            client.fence = fence;
            client.granted[usize::from(client.granted[0] > 0)] = fence;
        }
    }

    /// Lets in those that know of more permits than the first waiter, which has no room. Whether that one, or one of them, keeps
    /// the newcomer out.
    fn admit_past_head(&mut self, head: usize, newcomer: Option<usize>) -> bool {
        let mut most = self.knows(head);
        let known = self.knows(newcomer.unwrap_or(head));
        if self.old || !self.has(Rule::MorePass) || (known <= most && self.state.notes.permits <= most) {
            return true;
        }
        let mut ticket = self.state.clients[head].ticket;
        let mut noted = false;
        while let Some(i) = self.next(ticket) {
            ticket = self.state.clients[i].ticket;
            let knows = self.knows(i);
            let passes = knows > most && self.state.clients[i].hears;
            noted |= passes || (knows != most && self.has(Rule::AllNoted));
            if passes {
                if self.has_room(i) {
                    self.grant(i);
                } else {
                    most = knows;
                }
            }
        }
        if !noted {
            self.state.notes.permits = 0;
        }
        known <= most
    }

    /// Lets in the first waiters that have room. Gives the first one that has not, if it keeps `me` out, who looks.
    fn admit_waiters(&mut self, me: Option<usize>) -> Option<usize> {
        while let Some(head) = self.first_waiter() {
            if self.has_room(head) {
                self.grant(head);
            } else if self.is_stalled(head, me == Some(head)) {
                self.client(head).queued = false;
            } else {
                return self.admit_past_head(head, me).then_some(head);
            }
        }
        self.state.notes.first = 0;
        if !self.old {
            self.state.notes.permits = 0;
        }
        None
    }

    /// Lets in those that have room, and tells the first that has not.
    fn admit_and_notify(&mut self) {
        if let Some(head) = self.admit_waiters(None) {
            self.notify_first(head);
        }
    }

    /// Notes the largest number of permits that a waiter knows, if not all know the same.
    fn note_permits(&mut self, i: usize) {
        if self.old {
            return;
        }
        let head = self.next(0).unwrap_or(i);
        let other = if head == i { self.next(self.state.clients[i].ticket) } else { Some(head) };
        let (knows, others) = (self.knows(i), self.knows(other.unwrap_or(i)));
        if !self.has(Rule::AllNoted) {
            if knows > self.knows(head) {
                self.state.notes.permits = knows;
            }
        } else if knows != others {
            self.state.notes.permits = self.state.notes.permits.max(knows).max(others);
        }
    }

    /// `try.lua`: gives the fence, if it is let in.
    pub fn attempt(&mut self, i: usize, otherwise: Otherwise) -> Option<u8> {
        let kind = self.model.kinds[i];
        let writes = kind.wants == Wants::Write;
        self.old = kind.old;
        let mut blocked = self.admit_waiters(Some(i)).is_some() && self.has(Rule::NewcomersQueue);
        blocked &= kind.wants != Wants::Read || self.has(Rule::ReadersQueue);
        if writes && otherwise == Otherwise::AskAgain && self.has(Rule::PollerFirst) {
            blocked &= self.holders() > 0;
        }
        let mut mine = self.state.clients[i].taken > 0 && (!self.has(Rule::TryCompletes) || self.validate_grant(i));
        if !mine && (blocked || !self.has_room(i)) {
            if self.state.clients[i].ticket == 0 || (!self.has(Rule::OldTicket) && !self.state.clients[i].queued) {
                let last = self.state.clients.iter().map(|client| client.ticket).max();
                let client = self.client(i);
                client.ticket = last.unwrap_or_default() + 1;
                if client.arrived == 0 {
                    client.arrived = client.ticket;
                }
            }
            match otherwise {
                Otherwise::Leave => {}
                Otherwise::AskAgain if writes && self.held_by_readers() => self.state.notes.writer = 1,
                Otherwise::AskAgain => self.state.notes.writer = self.state.notes.writer.min(1) * 2,
                Otherwise::Queue => {
                    self.client(i).queued = true;
                    self.client(i).in_line = true;
                    self.note_permits(i);
                    if self.next(0) == Some(i) {
                        self.admit_waiters(Some(i));
                    }
                    mine = self.validate_grant(i);
                }
            }
            if !mine {
                let kept_out = self.state.notes.writer > 0 && !(writes && kind.polls);
                self.expect(self.holders() > 0 || kept_out, FREE);
                return None;
            }
        }
        let fence = if mine && writes { self.state.fence } else { self.fence_for(i) };
        self.client(i).queued = false;
        if writes {
            self.state.notes.writer = 0;
        }
        self.add_holder(i);
        Some(fence)
    }

    /// `claim.lua`: `Err` has the larger fence that it is to claim, or 0 if it does not hold.
    pub fn claim(&mut self, i: usize) -> Result<(), u8> {
        self.old = self.model.kinds[i].old;
        if !self.validate_grant(i) && self.has(Rule::ClaimChecks) {
            return Err(0);
        }
        if self.model.kinds[i].wants == Wants::Write && self.state.fence > self.state.clients[i].claims {
            return Err(self.state.fence);
        }
        self.add_holder(i);
        Ok(())
    }

    /// `release.lua`
    pub fn release(&mut self, i: usize) {
        self.old = self.model.kinds[i].old;
        let held = self.remove_holder(i);
        let queued = std::mem::take(&mut self.client(i).queued);
        if held || queued {
            if self.has(if held { Rule::ReleaseAdmits } else { Rule::CancelAdmits }) {
                self.admit_and_notify();
            }
            self.all_let_in();
        }
    }

    /// `outdate.lua`
    pub fn outdate(&mut self) {
        for i in 0..self.model.kinds.len() {
            let client = self.client(i);
            client.broken |= client.phase == Phase::Holds || client.early;
            client.in_line &= client.taken == 0;
            if self.has(Rule::BreakFrees) {
                self.remove_holder(i);
            }
        }
        if !self.has(Rule::BreakKeepsNotes) {
            self.state.notes = Default::default();
        }
        self.state.fence += 1;
        self.state.top = self.state.fence;
    }

    /// `break.lua`
    pub fn break_lock(&mut self) {
        if self.has(Rule::BreakAdmits) {
            self.admit_and_notify();
        }
        self.all_let_in();
    }
}
