//! Servers that restart and lose their locks: the restart guard (`core/src/backend/redis/restart_guard`), and how holders restore them.
//!
//! Time advances in ticks. A client acquires the lock once, and may extend it once. A server runs a request at any later time, or never. A
//! lease is valid from the moment that its client has seen a majority until its deadline.

use crate::engine::{Steps, System};
use std::fmt::{Display, Formatter, Result};

/// The invariant that two leases never overlap.
pub const MUTUAL_EXCLUSION: &str = "two leases never overlap";
/// The invariant that a successful extension proves that the lock was held without interruption.
pub const UNINTERRUPTED: &str = "a lease is not extended after another client has held the lock";

/// The lock's TTL, in ticks.
const TTL: u8 = 3;
/// For how many ticks after a restart clients acquire no free lock, so that holders can restore theirs.
const GRACE_PERIOD: u8 = 2;
const MAX_SERVERS: usize = 3;
const MAX_CLIENTS: usize = 2;

/// A rule that a test can disable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// Recently restarted servers and the others do not form a majority together, unless all servers agree.
    RestartGuard,
    /// The same applies to extensions.
    RestartGuardOnExtend,
    /// After a single server restarts, holders get a grace period.
    GracePeriod,
    /// A lock is not restored over a larger fence.
    RestoreChecksFence,
}

/// The model's parameters.
pub struct Restarts {
    /// The number of servers.
    pub servers: usize,
    /// How often a server may restart and lose all its data.
    pub restarts: u8,
    /// The number of ticks.
    pub time: u8,
    /// The rules that are disabled.
    pub disabled: &'static [Rule],
    /// The invariant to check.
    pub invariant: &'static str,
}

/// A possible transition.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// One tick passes.
    Tick,
    /// A client sends an acquire to all servers.
    SendAcquire(usize),
    /// A server runs the acquire.
    ServeAcquire(usize, usize),
    /// The client has seen a majority.
    AcquireSucceeds(usize),
    /// The client sends an extension to all servers.
    SendExtend(usize),
    /// A server runs the extension.
    ServeExtend(usize, usize),
    /// The client has seen a majority, or learns that the lease is lost.
    ExtendReturns(usize),
    /// The client releases the lock. This is modelled only on a single server.
    Release(usize),
    /// The lock is restored on a server that lacks it.
    Restore(usize, usize),
    /// A server restarts without its data.
    Restart(usize),
}

/// A server's reply to the current request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
enum Vote {
    #[default]
    Pending,
    Yes,
    /// A yes from a recently restarted server.
    YesAfterRestart,
    No,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Server {
    /// The holder's index plus 1, or 0 if the lock is free.
    owner: u8,
    expires: u8,
    fence: u8,
    /// When the server restarted, or 0 if it has not.
    restarted_at: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Client {
    started: bool,
    holds: bool,
    /// When its last request was sent. The lease ends one TTL later.
    sent_at: u8,
    deadline: u8,
    fence: u8,
    votes: [Vote; MAX_SERVERS],
    extending: bool,
    extended: bool,
    /// The single server has restarted without this lock, and has had no request from the holder since.
    needs_restore: bool,
}

/// The whole state at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct State {
    now: u8,
    servers: [Server; MAX_SERVERS],
    clients: [Client; MAX_CLIENTS],
    /// The largest fence with which a lease has begun.
    max_fence: u8,
    restarts: u8,
}

impl Restarts {
    fn has(&self, rule: Rule) -> bool {
        !self.disabled.contains(&rule)
    }

    fn has_majority(&self, votes: &[Vote], guarded: bool) -> bool {
        let count = |kind| votes.iter().filter(|vote| **vote == kind).count();
        let (others, restarted) = (count(Vote::Yes), count(Vote::YesAfterRestart));
        let mixed = !guarded || others + restarted == self.servers;
        (if mixed { others + restarted } else { others.max(restarted) }) > self.servers / 2
    }

    /// Returns the server's yes vote, which depends on how recently it restarted.
    fn yes_vote(&self, state: &State, server: usize) -> Vote {
        let restarted_at = state.servers[server].restarted_at;
        if restarted_at > 0 && state.now < restarted_at + TTL { Vote::YesAfterRestart } else { Vote::Yes }
    }

    /// Merges states that differ only in irrelevant details.
    fn canonicalize(&self, state: &mut State) {
        let now = state.now;
        for server in &mut state.servers {
            if now >= server.expires {
                (server.owner, server.expires) = (0, 0);
            }
            if now >= server.restarted_at + TTL {
                server.restarted_at = 0;
            }
            if self.servers > 1 {
                server.fence = 0;
            }
        }
        for client in &mut state.clients {
            // A server may still run its pending requests.
            if now >= client.deadline && client.started {
                let late = if client.holds {
                    [Vote::No; MAX_SERVERS]
                } else {
                    client.votes.map(|vote| if vote == Vote::Pending { vote } else { Vote::No })
                };
                *client = Client { started: true, votes: late, ..Client::default() };
            }
            if self.servers > 1 {
                client.fence = 0;
            }
        }
        if self.servers > 1 {
            state.max_fence = 0;
        }
        // Servers are symmetric.
        let mut order: Vec<usize> = (0..self.servers).collect();
        let whole = |i: usize| {
            let Server { owner, expires, fence, restarted_at } = state.servers[i];
            (owner, expires, fence, restarted_at, state.clients.map(|client| client.votes[i] as u8))
        };
        order.sort_by_key(|i| whole(*i));
        let before = *state;
        for (to, from) in order.into_iter().enumerate() {
            state.servers[to] = before.servers[from];
            for (client, before) in state.clients.iter_mut().zip(&before.clients) {
                client.votes[to] = before.votes[from];
            }
        }
    }
}

impl System for Restarts {
    type State = State;
    type Event = Event;

    fn start(&self) -> State {
        // Time starts at 1, so that 0 can mean never.
        State { now: 1, restarts: self.restarts, ..State::default() }
    }

    fn has_waiter(&self, _: &State) -> bool {
        false
    }

    fn steps(&self, state: &State, emit: Steps<'_, Restarts>) {
        let now = state.now;
        let mut step = |event, fault, change: &dyn Fn(&mut State) -> Option<&'static str>| {
            let mut next = *state;
            let violation = change(&mut next);
            self.canonicalize(&mut next);
            let valid = |client: &&Client| client.holds && next.now < client.deadline;
            let together = next.clients.iter().filter(valid).count() > 1;
            let violation =
                violation.or(together.then_some(MUTUAL_EXCLUSION)).filter(|violation| *violation == self.invariant);
            emit(event, next, fault, violation);
        };
        // Every client notices a closed connection immediately, so a holder has sent its restore within a tick.
        let must_restore_first =
            state.clients.iter().any(|client| client.needs_restore) && now > state.servers[0].restarted_at;
        if now < self.time && !must_restore_first {
            step(Event::Tick, false, &|next| {
                next.now += 1;
                None
            });
        }
        for (i, client) in state.clients.iter().enumerate() {
            let me = i as u8 + 1;
            if !client.started {
                step(Event::SendAcquire(i), false, &|next| {
                    next.clients[i] = Client { started: true, sent_at: now, deadline: now + TTL, ..Client::default() };
                    None
                });
                // Clients are symmetric.
                break;
            }
            for (s, server) in state.servers[..self.servers].iter().enumerate() {
                let free = server.owner == 0 || now >= server.expires;
                let mine = server.owner == me && !free;
                if client.votes[s] != Vote::Pending {
                    // After a restart, a restore need not wait for a majority. The extension is then sent again.
                    let early = client.extending && self.servers > 1 && state.restarts < self.restarts;
                    if client.votes[s] == Vote::No && (client.extended || early) && free && server.fence <= client.fence
                    {
                        step(Event::Restore(i, s), false, &|next| {
                            let expires = now + TTL;
                            next.servers[s] = Server { owner: me, expires, fence: client.fence, ..*server };
                            next.clients[i].votes[s] = if early { Vote::Pending } else { Vote::Yes };
                            None
                        });
                    }
                } else if client.extending {
                    step(Event::ServeExtend(i, s), false, &|next| {
                        let fence_is_stale = server.fence > client.fence && self.has(Rule::RestoreChecksFence);
                        let restores = free && !fence_is_stale && client.needs_restore;
                        let has = mine || restores;
                        if has {
                            let fence = server.fence.max(client.fence);
                            next.servers[s] = Server { owner: me, expires: now + TTL, fence, ..*server };
                        }
                        next.clients[i].votes[s] = if has { self.yes_vote(state, s) } else { Vote::No };
                        next.clients[i].needs_restore = false;
                        None
                    });
                } else if !client.holds {
                    let in_grace_period =
                        self.servers == 1 && server.restarted_at > 0 && now < server.restarted_at + GRACE_PERIOD;
                    if in_grace_period && self.has(Rule::GracePeriod) {
                        continue;
                    }
                    step(Event::ServeAcquire(i, s), false, &|next| {
                        if free {
                            // Fences follow the clock, so this one is larger than any that were lost.
                            let fence = (server.fence + 1).max(2 * now);
                            next.servers[s] = Server { owner: me, expires: now + TTL, fence, ..*server };
                            next.clients[i].fence = client.fence.max(fence);
                        }
                        next.clients[i].votes[s] = if free || mine { self.yes_vote(state, s) } else { Vote::No };
                        None
                    });
                }
            }
            let valid = now < client.deadline;
            if !client.holds && valid && self.has_majority(&client.votes, self.has(Rule::RestartGuard)) {
                step(Event::AcquireSucceeds(i), false, &|next| {
                    next.clients[i].holds = true;
                    next.clients[i].votes = Default::default();
                    next.max_fence = next.max_fence.max(client.fence);
                    None
                });
            }
            if self.servers == 1 && client.holds && state.servers[0].owner == me {
                step(Event::Release(i), false, &|next| {
                    next.servers[0].owner = 0;
                    next.clients[i] = Client { started: true, votes: [Vote::No; MAX_SERVERS], ..Client::default() };
                    None
                });
            }
            if client.holds && valid && !client.extending && (!client.extended || client.needs_restore) {
                step(Event::SendExtend(i), false, &|next| {
                    next.clients[i] = Client { extending: true, sent_at: now, votes: Default::default(), ..*client };
                    None
                });
            }
            if client.extending && valid && self.has_majority(&client.votes, self.has(Rule::RestartGuardOnExtend)) {
                step(Event::ExtendReturns(i), false, &|next| {
                    let deadline = client.sent_at + TTL;
                    next.clients[i] = Client { extending: false, extended: true, deadline, ..*client };
                    (state.max_fence > client.fence).then_some(UNINTERRUPTED)
                });
            }
            if client.extending && self.servers == 1 && client.votes[0] == Vote::No {
                // The lease is lost.
                step(Event::ExtendReturns(i), false, &|next| {
                    next.clients[i] = Client { started: true, votes: client.votes, ..Client::default() };
                    None
                });
            }
        }
        if state.restarts > 0 {
            for s in 0..self.servers {
                step(Event::Restart(s), true, &|next| {
                    next.restarts -= 1;
                    next.servers[s] = Server { restarted_at: now, ..Server::default() };
                    for client in &mut next.clients {
                        let has = client.holds || [Vote::Yes, Vote::YesAfterRestart].contains(&client.votes[0]);
                        client.needs_restore |= self.servers == 1 && has;
                        if client.needs_restore && client.holds {
                            // Its connection has closed, so it resends the request.
                            client.votes[0] = Vote::Pending;
                        }
                    }
                    None
                });
            }
        }
    }
}

impl Display for State {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "at {}", self.now)?;
        for (i, client) in self.clients.iter().enumerate().filter(|(_, client)| client.started) {
            let what = if client.holds { "holds" } else { "acquires" };
            write!(f, "; {i} {what} until {} {:?}", client.deadline, client.votes)?;
        }
        self.servers.iter().try_for_each(|server| write!(f, "; {} until {}", server.owner, server.expires))
    }
}
