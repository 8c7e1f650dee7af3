//! The server: `core/src/backend/redis/scripts/shared/*.lua`. Functions have the names that they have there.

use crate::invariants::NO_FALSE_BUSY;
use crate::rules::Rule;
use crate::state::{Client, Mode, Model, State};

/// One transition in progress: the state that it changes, and the first invariant that it violates.
pub struct Step<'a> {
    /// The model's parameters.
    pub model: &'a Model,
    /// The state that is being changed.
    pub state: State,
    /// The first invariant that was violated.
    pub violation: Option<&'static str>,
}

/// What an attempt does if the lock is held, or others are waiting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfBusy {
    /// It returns.
    Return,
    /// It joins the queue.
    Queue,
    /// It returns, and polls again soon.
    Poll,
}

impl Step<'_> {
    /// Whether this rule is in force.
    pub fn has(&self, rule: Rule) -> bool {
        !self.model.disabled.contains(&rule)
    }

    /// Returns a client's state for modification.
    pub fn client(&mut self, i: usize) -> &mut Client {
        &mut self.state.clients[i]
    }

    /// Returns the limit that a client has configured.
    fn limit(&self, i: usize) -> u8 {
        self.model.kinds[i].permits().1
    }

    /// Returns the next waiter after this ticket.
    pub fn next(&self, ticket: u8) -> Option<usize> {
        let clients = self.state.clients.iter().enumerate();
        let behind = clients.filter(|(_, client)| client.queued && client.ticket > ticket);
        behind.min_by_key(|(_, client)| client.ticket).map(|(i, _)| i)
    }

    /// Returns the first subscribed waiter, and removes the waiters ahead of it.
    fn first_waiter(&mut self) -> Option<usize> {
        loop {
            let head = self.next(0)?;
            if self.state.clients[head].subscribed {
                return Some(head);
            }
            self.client(head).queued = false;
        }
    }

    fn notify_first(&mut self, mut head: usize) {
        while !self.state.clients[head].subscribed {
            self.client(head).queued = false;
            let Some(next) = self.next(0) else { return };
            head = next;
        }
        self.client(head).first = true;
    }

    /// Returns the number of permits that are held.
    fn holders(&self) -> u8 {
        self.state.clients.iter().map(|client| client.taken).sum()
    }

    fn held_by_readers(&self) -> bool {
        let mut clients = self.model.kinds.iter().zip(&self.state.clients);
        clients.any(|(kind, client)| kind.mode == Mode::Read && client.taken > 0)
    }

    fn has_room(&self, i: usize) -> bool {
        let holders = self.holders();
        match self.model.kinds[i].mode {
            Mode::Read if self.state.metadata.writer > 0 => false,
            _ if holders == 0 => true,
            Mode::Read => self.held_by_readers(),
            Mode::Write => false,
            Mode::Permits { count, limit } => {
                let all = self.has(Rule::RoomForAll) && self.has(Rule::AllOrNone);
                holders + if all { count } else { 1 } <= limit
            }
        }
    }

    fn add_holder(&mut self, i: usize) {
        if self.is_holder(i) {
            return;
        }
        let (count, limit) = self.model.kinds[i].permits();
        self.client(i).taken = if self.has(Rule::AllOrNone) { count } else { count.min(limit - self.holders()) };
        self.check_admission(i);
    }

    /// Removes a holder, and returns whether it was one.
    pub fn remove_holder(&mut self, i: usize) -> bool {
        std::mem::take(&mut self.client(i).taken) > 0
    }

    fn is_holder(&self, i: usize) -> bool {
        self.state.clients[i].taken > 0
    }

    fn fence_for(&mut self, i: usize) -> u8 {
        match self.model.kinds[i].mode {
            Mode::Write if self.has(Rule::LargerFence) => self.state.fence += 1,
            // No invariant depends on the fences of permits.
            _ => self.state.fence = self.state.fence.max(1),
        }
        self.state.fence
    }

    fn is_stalled(&mut self, head: usize, is_caller: bool) -> bool {
        if usize::from(self.state.metadata.first) == head + 1 && !is_caller {
            return self.state.metadata.stalled && self.has(Rule::StalledHeadSkipped);
        }
        self.state.metadata.first = head as u8 + 1;
        self.state.metadata.stalled = false;
        if !is_caller && self.has(Rule::HeadNotified) {
            self.notify_first(head);
        }
        false
    }

    fn grant(&mut self, i: usize) {
        let fence = self.fence_for(i);
        self.client(i).queued = false;
        if self.state.clients[i].subscribed {
            self.add_holder(i);
            let client = self.client(i);
            client.granted[usize::from(client.granted[0] > 0)] = fence;
        }
    }

    /// Admits waiters with a larger limit than the first waiter, which does not fit. Returns whether any waiter blocks the newcomer.
    fn admit_past_head(&mut self, head: usize, newcomer: Option<usize>) -> bool {
        let mut largest_limit = self.limit(head);
        let known = self.limit(newcomer.unwrap_or(head));
        if !self.has(Rule::LargerLimitOvertakes)
            || (known <= largest_limit && self.state.metadata.permits <= largest_limit)
        {
            return true;
        }
        let mut ticket = self.state.clients[head].ticket;
        let mut recorded = false;
        while let Some(i) = self.next(ticket) {
            ticket = self.state.clients[i].ticket;
            let limit = self.limit(i);
            let passes = limit > largest_limit && self.state.clients[i].subscribed;
            recorded |= passes || (limit != largest_limit && self.has(Rule::LimitsRecorded));
            if passes {
                if self.has_room(i) {
                    self.grant(i);
                } else {
                    largest_limit = limit;
                }
            }
        }
        if !recorded {
            self.state.metadata.permits = 0;
        }
        known <= largest_limit
    }

    /// Admits waiters from the head of the queue while they fit. Returns the first that does not, if it blocks the caller `me`.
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
        self.state.metadata.first = 0;
        self.state.metadata.permits = 0;
        None
    }

    /// Admits the waiters that fit, and notifies the first that does not.
    fn admit_and_notify(&mut self) {
        if let Some(head) = self.admit_waiters(None) {
            self.notify_first(head);
        }
    }

    /// Records the largest limit among the waiters, if their limits differ.
    fn note_permits(&mut self, i: usize) {
        let head = self.next(0).unwrap_or(i);
        let other = if head == i { self.next(self.state.clients[i].ticket) } else { Some(head) };
        let (limit, others) = (self.limit(i), self.limit(other.unwrap_or(i)));
        if !self.has(Rule::LimitsRecorded) {
            if limit > self.limit(head) {
                self.state.metadata.permits = limit;
            }
        } else if limit != others {
            self.state.metadata.permits = self.state.metadata.permits.max(limit).max(others);
        }
    }

    /// `acquire.lua`: returns the fence if the client is admitted.
    pub fn attempt(&mut self, i: usize, if_busy: IfBusy) -> Option<u8> {
        let kind = self.model.kinds[i];
        let writes = kind.mode == Mode::Write;
        let mut blocked = self.admit_waiters(Some(i)).is_some() && self.has(Rule::NewcomersQueue);
        blocked &= kind.mode != Mode::Read || self.has(Rule::ReadersQueue);
        if writes && if_busy == IfBusy::Poll && self.has(Rule::PollerFirst) {
            blocked &= self.holders() > 0;
        }
        let mut mine = self.is_holder(i);
        if !mine && (blocked || !self.has_room(i)) {
            if self.state.clients[i].ticket == 0 || (!self.has(Rule::TicketKept) && !self.state.clients[i].queued) {
                let last = self.state.clients.iter().map(|client| client.ticket).max();
                let client = self.client(i);
                client.ticket = last.unwrap_or_default() + 1;
                if client.first_ticket == 0 {
                    client.first_ticket = client.ticket;
                }
            }
            match if_busy {
                IfBusy::Return => {}
                IfBusy::Poll if writes && self.held_by_readers() => self.state.metadata.writer = 1,
                IfBusy::Poll => self.state.metadata.writer = self.state.metadata.writer.min(1) * 2,
                IfBusy::Queue => {
                    self.client(i).queued = true;
                    self.client(i).queued_throughout = true;
                    self.note_permits(i);
                    if self.next(0) == Some(i) {
                        self.admit_waiters(Some(i));
                    }
                    mine = self.is_holder(i);
                }
            }
            if !mine {
                let is_blocked = self.state.metadata.writer > 0 && !(writes && kind.polls);
                self.expect(self.holders() > 0 || is_blocked, NO_FALSE_BUSY);
                return None;
            }
        }
        let fence = if mine && writes { self.state.fence } else { self.fence_for(i) };
        self.client(i).queued = false;
        if writes {
            self.state.metadata.writer = 0;
        }
        self.add_holder(i);
        Some(fence)
    }

    /// `claim.lua`: the error is the larger fence that the client must claim instead, or 0 if it has no grant.
    pub fn claim(&mut self, i: usize) -> Result<(), u8> {
        if !self.is_holder(i) && self.has(Rule::ClaimChecks) {
            return Err(0);
        }
        let (mode, is_outdated) = (self.model.kinds[i].mode, self.state.fence > self.state.clients[i].claimed_fence);
        if is_outdated && mode == Mode::Write {
            return Err(self.state.fence);
        }
        self.add_holder(i);
        if is_outdated && mode == Mode::Read && self.has(Rule::ReaderClaimsLastFence) {
            return Err(self.state.fence);
        }
        Ok(())
    }

    /// `release.lua`
    pub fn release(&mut self, i: usize) {
        let held = self.remove_holder(i);
        let queued = std::mem::take(&mut self.client(i).queued);
        if held || queued {
            if self.has(if held { Rule::ReleaseAdmits } else { Rule::CancelAdmits }) {
                self.admit_and_notify();
            }
            self.check_all_admitted();
        }
    }

    /// `next_fence.lua`
    pub fn outdate(&mut self) {
        for i in 0..self.model.kinds.len() {
            let client = self.client(i);
            client.broken |= client.holds();
            client.queued_throughout &= client.taken == 0;
            if self.has(Rule::BreakFrees) {
                self.remove_holder(i);
            }
        }
        if !self.has(Rule::BreakKeepsMetadata) {
            self.state.metadata = Default::default();
        }
        self.state.fence += 1;
        self.state.max_fence = self.state.fence;
    }

    /// `force_release.lua`
    pub fn break_lock(&mut self) {
        if self.has(Rule::BreakAdmits) {
            self.admit_and_notify();
        }
        self.check_all_admitted();
    }
}
