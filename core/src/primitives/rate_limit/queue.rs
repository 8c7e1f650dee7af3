//! The local FIFO queues of a client's waiters.
//!
//! Waiters for the same set of limits share a queue. Only its first waiter looks at the limits' gates, so the work per waiter does not
//! grow with the length of the queue. That waiter blocks at the gate that opens last, and later waiters of other queues cannot pass it
//! there. A caller that waits for its tenant's limit therefore does not hold up other tenants on a shared limit.

use super::gate::{Gate, Method, Opens};
use super::handle::Part;
use crate::backend::rate_limiter::Level;
use crate::error::Error;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// After this many setbacks, a waiter for a combined limit reserves its tokens. The first is usually just the news that it has to wait.
const MAX_SETBACKS: u8 = 3;

/// Identifies a waiter. Tickets increase in order of arrival.
pub(super) type Ticket = u64;

/// A limit's key and rate.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct LimitId(Arc<str>, u64, Duration, u64);

impl LimitId {
    fn of(Part { key, rate, .. }: &Part) -> LimitId {
        LimitId(key.as_str().into(), rate.limit, rate.per, rate.capacity())
    }
}

#[derive(Default)]
pub(super) struct Queues {
    next_ticket: Ticket,
    entries: BTreeMap<Ticket, Entry>,
    /// By the sorted limits that their waiters need.
    queues: HashMap<Arc<[LimitId]>, Queue>,
    limits: HashMap<LimitId, LimitState>,
}

struct Entry {
    limits: Arc<[LimitId]>,
    /// What the waiter needs of each of its `limits`.
    costs: Vec<Cost>,
    method: Method,
    deadline: Option<Instant>,
    phase: Phase,
    /// The index of the limit at whose gate the waiter blocks.
    blocked_at: Option<usize>,
    /// The index of the limit whose tokens it has waited for last.
    waited_for: Option<usize>,
    /// How often its request was denied, or it waited for one limit and then found another exhausted.
    setbacks: u8,
    /// It reserves its tokens, and so blocks at no gate.
    reserves: bool,
    waker: Arc<Notify>,
}

struct Cost {
    /// The limit's index in the request and in the reply.
    part: usize,
    tokens: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Queued,
    InFlight,
    Granted,
    /// The tokens cannot be available before the deadline.
    Rejected,
}

struct Queue {
    tickets: BTreeSet<Ticket>,
    /// What these waiters need of each limit in total.
    tokens: Vec<u64>,
    /// The first ticket whose deadline has not been compared with a forecast.
    unchecked: Ticket,
}

struct LimitState {
    gate: Gate,
    /// The number of entries that need this limit. The state is dropped with the last.
    users: usize,
    /// The waiters that block at this gate, and the tokens that each needs.
    blocked: BTreeMap<Ticket, u64>,
}

/// What a queued waiter does next.
pub(super) enum Step {
    /// Send the request, and reserve at most this far ahead.
    Send(Option<Duration>),
    /// Reserve the tokens of a combined limit, and stay first in the queue meanwhile.
    Reserve,
    /// Sleep until woken, or until this time.
    Sleep(Option<Instant>),
    /// Fail with Busy.
    Reject,
}

impl Queues {
    /// Queues a waiter for `n` tokens. The caller must [`remove`](Queues::remove) it.
    pub(super) fn add(&mut self, parts: &[Part], n: u64, deadline: Option<Instant>, waker: Arc<Notify>) -> Ticket {
        let (ticket, now) = (self.next_ticket, Instant::now());
        self.next_ticket += 1;
        let mut needs = Vec::with_capacity(parts.len());
        for (index, part) in parts.iter().enumerate().filter(|(_, part)| part.weight > 0) {
            let id = LimitId::of(part);
            let new = || LimitState { gate: Gate::new(part, now), users: 0, blocked: BTreeMap::new() };
            let limit = self.limits.entry(id.clone()).or_insert_with(new);
            limit.users += 1;
            limit.gate.expire_old_forecast(now);
            self.wake_gate(&id);
            needs.push((id, Cost { part: index, tokens: n * part.weight }));
        }
        needs.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let (limits, costs): (Vec<_>, _) = needs.into_iter().unzip();
        let method = match parts {
            [only] if only.rate.batch.is_some() => Method::Batch,
            [_] => Method::Reserve,
            _ => Method::Poll,
        };
        let entry = Entry {
            limits: limits.into(),
            costs,
            method,
            deadline,
            phase: Phase::Queued,
            blocked_at: None,
            waited_for: None,
            setbacks: 0,
            reserves: false,
            waker,
        };
        self.entries.insert(ticket, entry);
        self.enqueue(ticket);
        ticket
    }

    pub(super) fn remove(&mut self, ticket: Ticket) {
        match self.entries[&ticket].phase {
            Phase::Queued => self.dequeue(ticket, Phase::Rejected),
            Phase::InFlight => self.update_gates(ticket, |gate, cost| gate.record_exit(cost.tokens)),
            Phase::Granted => self.update_gates(ticket, |gate, _| gate.record_exit(0)),
            Phase::Rejected => {}
        }
        let Some(entry) = self.entries.remove(&ticket) else { return };
        for id in entry.limits.iter() {
            let limit = self.limit_mut(id);
            limit.users -= 1;
            if limit.users == 0 {
                self.limits.remove(id);
            }
        }
    }

    pub(super) fn next_step(&mut self, ticket: Ticket, now: Instant) -> Step {
        let Entry { ref limits, method, deadline, phase, .. } = self.entries[&ticket];
        if phase == Phase::Rejected {
            return Step::Reject;
        }
        let (limits, mut wake_at) = (limits.clone(), None);
        if self.is_first(ticket) {
            let Some((index, opens_at)) = self.last_gate_to_open(ticket, now) else {
                let horizon = self.limits[&limits[0]].gate.reservation_horizon(method, now);
                return self.admit(ticket, horizon, now);
            };
            let entry = self.entry_mut(ticket);
            if opens_at.is_some() && entry.waited_for.replace(index).is_some_and(|earlier| earlier != index) {
                entry.setbacks = entry.setbacks.saturating_add(1);
            }
            if method == Method::Poll && entry.setbacks >= MAX_SETBACKS && deadline.is_none_or(|it| now < it) {
                entry.reserves = true;
                self.block_at(ticket, None);
                return Step::Reserve;
            }
            self.block_at(ticket, Some(index));
            wake_at = opens_at;
        }
        self.reject_late_waiters(&limits, now);
        if self.entries[&ticket].phase == Phase::Rejected {
            return Step::Reject;
        }
        if deadline.is_none_or(|deadline| now < deadline) {
            return Step::Sleep(wake_at);
        }
        // If the queue waits only for replies, the tokens may well be available, so a short timeout still gets its one attempt.
        let is_exhausted = |LimitState { gate, blocked, .. }: &LimitState| {
            blocked.first_key_value().is_some_and(|(_, tokens)| !gate.shortest_wait(*tokens, now).is_zero())
        };
        if limits.iter().map(|id| &self.limits[id]).any(is_exhausted) {
            return Step::Reject;
        }
        self.admit(ticket, Some(Duration::ZERO), now)
    }

    /// Records the reply to a waiter's request. After a denial, the waiter has its old place in the queue.
    pub(super) fn record_reply(&mut self, ticket: Ticket, granted: bool, levels: &[Level], sent: Instant) {
        let now = Instant::now();
        self.update_gates(ticket, |gate, cost| gate.record_reply(cost.tokens, granted, levels[cost.part], sent, now));
        if granted {
            self.entry_mut(ticket).phase = Phase::Granted;
        } else {
            let entry = self.entry_mut(ticket);
            entry.setbacks = entry.setbacks.saturating_add(1);
            self.enqueue(ticket);
            // It blocks right away, because the reply has woken the waiters of other queues.
            if self.is_first(ticket) {
                self.block_at(ticket, self.last_gate_to_open(ticket, now).map(|(index, _)| index));
            }
        }
    }

    /// Records that the servers were unavailable for a waiter's request, or with `None`, that they are available again.
    pub(super) fn record_outage(&mut self, ticket: Ticket, error: Option<&Error>, sent: Instant) {
        self.update_gates(ticket, |gate, _| match error {
            Some(error) => gate.record_failure(error, sent),
            None => gate.end_outage(),
        });
    }

    /// Records that `tokens` of a limit were returned to the servers.
    pub(super) fn record_refund(&mut self, part: &Part, tokens: u64) {
        let id = LimitId::of(part);
        if let Some(limit) = self.limits.get_mut(&id) {
            limit.gate.record_refund(tokens, Instant::now());
            self.wake_gate(&id);
        }
    }

    /// Returns since when requests for a waiter's limits have failed, and the latest error.
    pub(super) fn outage(&self, ticket: Ticket, now: Instant) -> Option<&(Instant, Error)> {
        // A shared limit that has had a reply since shows that the outage is over.
        let gates = || self.entries[&ticket].limits.iter().map(|id| &self.limits[id].gate);
        let outages = gates().filter_map(|gate| gate.outage(now));
        outages.min_by_key(|(since, _)| *since).filter(|(since, _)| !gates().any(|gate| gate.has_reply_after(*since)))
    }

    /// Returns the tokens that the queued waiters of a single limit need. The servers do not know of them.
    pub(super) fn backlog(&self, part: &Part) -> u64 {
        self.queues.get(&[LimitId::of(part)][..]).map_or(0, |queue| queue.tokens[0])
    }

    fn is_first(&self, ticket: Ticket) -> bool {
        self.queues[&self.entries[&ticket].limits].tickets.first() == Some(&ticket)
    }

    /// Returns the index of the limit that the waiter must wait for, and when to look again. Returns `None` if all gates are open.
    fn last_gate_to_open(&self, ticket: Ticket, now: Instant) -> Option<(usize, Option<Instant>)> {
        let entry = &self.entries[&ticket];
        let gates = entry.limits.iter().zip(&entry.costs).enumerate().map(|(index, (id, cost))| {
            let LimitState { gate, blocked, .. } = &self.limits[id];
            let is_behind = blocked.first_key_value().is_some_and(|(first, _)| *first < ticket);
            (gate.opens(entry.method, cost.tokens, now), is_behind, index)
        });
        match gates.max()? {
            (Opens::Now, false, _) => None,
            (Opens::At(time), false, index) => Some((index, Some(time))),
            (.., index) => Some((index, None)),
        }
    }

    /// Rejects the new waiters whose tokens cannot be available in time. Each waiter is checked once, as soon as there is a forecast.
    fn reject_late_waiters(&mut self, limits: &[LimitId], now: Instant) {
        let gates: Vec<_> = limits.iter().map(|id| &self.limits[id].gate).collect();
        if !gates.iter().any(|gate| gate.is_predictable()) {
            return;
        }
        let Some(queue) = self.queues.get_mut(limits) else { return };
        let unchecked = queue.tickets.range(std::mem::replace(&mut queue.unchecked, self.next_ticket)..);
        let (mut ahead, mut late) = (queue.tokens.clone(), vec![]);
        for ticket in unchecked.clone() {
            subtract_costs(&mut ahead, &self.entries[ticket].costs);
        }
        for ticket in unchecked {
            let entry = &self.entries[ticket];
            add_costs(&mut ahead, &entry.costs);
            let Some(time_left) = entry.deadline.map(|it| it.saturating_duration_since(now)) else { continue };
            let mut needs = gates.iter().zip(&ahead).filter(|(gate, _)| gate.is_predictable());
            if needs.any(|(gate, tokens)| gate.shortest_wait(*tokens, now) > time_left) {
                subtract_costs(&mut ahead, &entry.costs);
                late.push(*ticket);
            }
        }
        for ticket in late {
            self.dequeue(ticket, Phase::Rejected);
            self.wake(ticket);
        }
    }

    fn admit(&mut self, ticket: Ticket, horizon: Option<Duration>, now: Instant) -> Step {
        self.dequeue(ticket, Phase::InFlight);
        self.update_gates(ticket, |gate, cost| gate.record_request(cost.tokens, now));
        Step::Send(horizon)
    }

    fn enqueue(&mut self, ticket: Ticket) {
        self.entry_mut(ticket).phase = Phase::Queued;
        let Entry { limits, costs, .. } = &self.entries[&ticket];
        let new = || Queue { tickets: BTreeSet::new(), tokens: vec![0; costs.len()], unchecked: ticket };
        let queue = self.queues.entry(limits.clone()).or_insert_with(new);
        let displaced = queue.tickets.first().copied().filter(|first| *first > ticket);
        queue.tickets.insert(ticket);
        add_costs(&mut queue.tokens, costs);
        if let Some(displaced) = displaced {
            self.block_at(displaced, None);
        }
    }

    fn dequeue(&mut self, ticket: Ticket, phase: Phase) {
        self.entry_mut(ticket).phase = phase;
        let Entry { ref limits, ref costs, blocked_at, setbacks, .. } = self.entries[&ticket];
        let queue = self.queues.get_mut(limits).expect("a queued waiter has a queue");
        queue.tickets.remove(&ticket);
        subtract_costs(&mut queue.tokens, costs);
        match queue.tickets.first().copied() {
            None => drop(self.queues.remove(limits)),
            Some(next) if next > ticket => {
                // It blocks right away, so that no later waiter of another queue passes before its task runs.
                self.block_at(next, blocked_at);
                if setbacks >= MAX_SETBACKS {
                    self.entry_mut(next).setbacks = MAX_SETBACKS - 1;
                }
                self.wake(next);
            }
            Some(_) => {}
        }
        self.block_at(ticket, None);
    }

    fn block_at(&mut self, ticket: Ticket, index: Option<usize>) {
        let entry = self.entry_mut(ticket);
        let index = index.filter(|_| !entry.reserves);
        let previous = std::mem::replace(&mut entry.blocked_at, index);
        if previous == index {
            return;
        }
        let limits = entry.limits.clone();
        if let Some(index) = index {
            let tokens = entry.costs[index].tokens;
            self.limit_mut(&limits[index]).blocked.insert(ticket, tokens);
        }
        if let Some(previous) = previous {
            self.limit_mut(&limits[previous]).blocked.remove(&ticket);
            self.wake_gate(&limits[previous]);
        }
    }

    fn update_gates(&mut self, ticket: Ticket, update: impl Fn(&mut Gate, &Cost)) {
        let entry = &self.entries[&ticket];
        for (id, cost) in entry.limits.iter().zip(&entry.costs) {
            update(&mut self.limits.get_mut(id).expect("a limit outlives its waiters").gate, cost);
            self.wake_gate(id);
        }
    }

    /// Wakes the first waiter that blocks at a limit's gate.
    fn wake_gate(&self, id: &LimitId) {
        if let Some((first, _)) = self.limits[id].blocked.first_key_value() {
            self.wake(*first);
        }
    }

    fn wake(&self, ticket: Ticket) {
        self.entries[&ticket].waker.notify_one();
    }

    fn entry_mut(&mut self, ticket: Ticket) -> &mut Entry {
        self.entries.get_mut(&ticket).expect("a waiter has an entry until it is removed")
    }

    fn limit_mut(&mut self, id: &LimitId) -> &mut LimitState {
        self.limits.get_mut(id).expect("a limit outlives its waiters")
    }
}

fn add_costs(totals: &mut [u64], costs: &[Cost]) {
    totals.iter_mut().zip(costs).for_each(|(total, cost)| *total += cost.tokens);
}

fn subtract_costs(totals: &mut [u64], costs: &[Cost]) {
    totals.iter_mut().zip(costs).for_each(|(total, cost)| *total -= cost.tokens);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::rate_limit::rate::Rate;
    use futures_util::FutureExt;
    use proptest::prelude::*;

    /// Returns the limits whose bits are set. The last one is strict.
    fn parts(bits: u8) -> Vec<Part> {
        let rate = Rate { limit: 10, per: Duration::from_hours(1), ..Rate::default() };
        let part = |bit: u8| Part { key: bit.to_string(), rate, strict: bit == 2, weight: 1, account: Arc::default() };
        (0..3).filter(|bit| bits >> bit & 1 == 1).map(part).collect()
    }

    /// Runs the queued waiters that were woken, and adds those that set a timer to `timers`.
    fn run_woken(queues: &mut Queues, timers: &mut BTreeSet<Ticket>, now: Instant) {
        let is_woken = |entry: &Entry| entry.phase == Phase::Queued && entry.waker.notified().now_or_never().is_some();
        while let Some((&ticket, _)) = queues.entries.iter().rev().find(|(_, entry)| is_woken(entry)) {
            match queues.next_step(ticket, now) {
                Step::Sleep(Some(_)) => timers.insert(ticket),
                Step::Reserve => {
                    queues.remove(ticket);
                    timers.remove(&ticket)
                }
                _ => timers.remove(&ticket),
            };
        }
    }

    proptest! {
        #[test]
        fn no_wakeup_is_lost_and_no_state_is_left(events in prop::collection::vec((0..5_u8, 1..8_u8, 0..64_usize), 0..80)) {
            let (mut queues, mut timers, mut now) = (Queues::default(), BTreeSet::new(), Instant::now());
            for (event, bits, choice) in events {
                let chosen = queues.entries.iter().cycle().nth(choice).map(|(ticket, entry)| (*ticket, entry.phase));
                match (event, chosen) {
                    (0, Some((ticket, _))) => queues.remove(ticket),
                    (1.., Some((ticket, Phase::InFlight))) => {
                        let retry_after = |bit: u8| Duration::from_secs(u64::from(bits >> bit & 1) * 60);
                        let levels = [0, 1, 2].map(|bit| Level { retry_after: retry_after(bit), ..Level::default() });
                        queues.record_reply(ticket, event < 3, &levels, now);
                        queues.wake(ticket);
                    }
                    _ => {
                        let ticket = queues.add(&parts(bits), 1 + u64::from(event), None, Arc::default());
                        queues.wake(ticket);
                    }
                }
                run_woken(&mut queues, &mut timers, now);
            }
            while !queues.entries.is_empty() {
                timers.retain(|ticket| queues.entries.contains_key(ticket));
                if let Some((&active, _)) = queues.entries.iter().find(|(_, entry)| entry.phase != Phase::Queued) {
                    queues.remove(active);
                } else {
                    prop_assert!(!timers.is_empty(), "all waiters sleep forever");
                    now += Duration::from_secs(86_400);
                    timers.iter().for_each(|ticket| queues.wake(*ticket));
                }
                run_woken(&mut queues, &mut timers, now);
            }
            prop_assert!(queues.queues.is_empty() && queues.limits.is_empty());
        }
    }
}
