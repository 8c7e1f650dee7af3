//! Servers that restart and forget their locks: `core/src/backend/redis/restart_guard`, and how leases get them back.
//!
//! Time goes in ticks. A client takes the lock once, and may extend it once; what it asks is served at any later time, or never. Its lease is
//! sure from the moment at which it knows of a majority until its deadline.

use crate::engine::{Steps, System};
use std::fmt::{Display, Formatter, Result};

/// Two leases never overlap.
pub const ALONE: &str = "two leases never overlap";
/// After an extension the holder knows it.
pub const UNBROKEN: &str = "nobody has had the lock since, whose lease is extended";

/// For how many ticks a server keeps a lock.
const TTL: u8 = 3;
/// For how long one that came back is asked for no free lock.
const HOLDERS_FIRST: u8 = 2;
const MOST_SERVERS: usize = 3;
const MOST_CLIENTS: usize = 2;

/// A rule that a model may lack.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// A majority is of servers that came back lately, or of others, unless all servers agree.
    Apart,
    /// That holds for extensions, too.
    ExtensionsApart,
    /// After a restart of a single server holders come first.
    HoldersFirst,
    /// It is given no lock back whose fence is too small.
    LargerFence,
}

/// Servers, clients, and what may go wrong.
pub struct Restarts {
    /// How many servers there are.
    pub servers: usize,
    /// How often one may restart, and lose all that it has.
    pub restarts: u8,
    /// How many ticks there are.
    pub time: u8,
    /// The rules that are missing.
    pub without: &'static [Rule],
    /// What is to be kept.
    pub promise: &'static str,
}

/// What may happen next.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// A tick is over.
    Time,
    /// A client asks all servers for the lock.
    Asks(usize),
    /// A server answers that.
    Tries(usize, usize),
    /// The client knows of a majority.
    Takes(usize),
    /// It asks all servers to extend its lease.
    Extends(usize),
    /// A server answers that.
    Prolongs(usize, usize),
    /// The client knows of a majority.
    Goes(usize),
    /// It releases it, on a single server.
    Releases(usize),
    /// A server that lacks the lock gets it back.
    Repairs(usize, usize),
    /// A server restarts, and has forgotten all.
    Restarts(usize),
}

/// What a server has said to a question.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
enum Said {
    #[default]
    Nothing,
    Yes,
    /// Soon after a restart.
    YesLately,
    No,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Server {
    /// Counted from 1.
    owner: u8,
    till: u8,
    fence: u8,
    /// When it came back; 0 if it was never away.
    back: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Client {
    asked: bool,
    holds: bool,
    /// When its last question was asked; its lease ends a TTL later.
    began: u8,
    deadline: u8,
    fence: u8,
    said: [Said; MOST_SERVERS],
    extends: bool,
    extended: bool,
    /// The single server has come back without this lease, and not been asked since.
    forgotten: bool,
}

/// Everything at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct State {
    now: u8,
    servers: [Server; MOST_SERVERS],
    clients: [Client; MOST_CLIENTS],
    /// The largest fence with which a lease has begun.
    top: u8,
    restarts: u8,
}

impl Restarts {
    fn has(&self, rule: Rule) -> bool {
        !self.without.contains(&rule)
    }

    fn elected(&self, said: &[Said], apart: bool) -> bool {
        let count = |kind| said.iter().filter(|said| **said == kind).count();
        let (others, lately) = (count(Said::Yes), count(Said::YesLately));
        let mixed = !apart || others + lately == self.servers;
        (if mixed { others + lately } else { others.max(lately) }) > self.servers / 2
    }

    /// A yes at this moment.
    fn yes(&self, state: &State, server: usize) -> Said {
        let back = state.servers[server].back;
        if back > 0 && state.now < back + TTL { Said::YesLately } else { Said::Yes }
    }

    /// Makes states equal that differ in nothing that matters.
    fn tidy(&self, state: &mut State) {
        let now = state.now;
        for server in &mut state.servers {
            if now >= server.till {
                (server.owner, server.till) = (0, 0);
            }
            if now >= server.back + TTL {
                server.back = 0;
            }
            if self.servers > 1 {
                server.fence = 0;
            }
        }
        for client in &mut state.clients {
            // What it has asked for may still be served.
            if now >= client.deadline && client.asked {
                let late = if client.holds {
                    [Said::No; MOST_SERVERS]
                } else {
                    client.said.map(|said| if said == Said::Nothing { said } else { Said::No })
                };
                *client = Client { asked: true, said: late, ..Client::default() };
            }
            if self.servers > 1 {
                client.fence = 0;
            }
        }
        if self.servers > 1 {
            state.top = 0;
        }
        // Servers are alike.
        let mut order: Vec<usize> = (0..self.servers).collect();
        let whole = |i: usize| {
            let Server { owner, till, fence, back } = state.servers[i];
            (owner, till, fence, back, state.clients.map(|client| client.said[i] as u8))
        };
        order.sort_by_key(|i| whole(*i));
        let before = *state;
        for (to, from) in order.into_iter().enumerate() {
            state.servers[to] = before.servers[from];
            for (client, before) in state.clients.iter_mut().zip(&before.clients) {
                client.said[to] = before.said[from];
            }
        }
    }
}

impl System for Restarts {
    type State = State;
    type Event = Event;

    fn start(&self) -> State {
        // From 1 on, so that 0 is never.
        State { now: 1, restarts: self.restarts, ..State::default() }
    }

    fn waits(&self, _: &State) -> bool {
        false
    }

    fn steps(&self, state: &State, give: Steps<'_, Restarts>) {
        let now = state.now;
        let mut step = |event, fault, change: &dyn Fn(&mut State) -> Option<&'static str>| {
            let mut next = *state;
            let broken = change(&mut next);
            self.tidy(&mut next);
            let sure = |client: &&Client| client.holds && next.now < client.deadline;
            let together = next.clients.iter().filter(sure).count() > 1;
            let broken = broken.or(together.then_some(ALONE)).filter(|broken| *broken == self.promise);
            give(event, next, fault, broken);
        };
        // All notice the end of a connection at once, so a holder that can has asked by then.
        let hurry = state.clients.iter().any(|client| client.forgotten) && now > state.servers[0].back;
        if now < self.time && !hurry {
            step(Event::Time, false, &|next| {
                next.now += 1;
                None
            });
        }
        for (i, client) in state.clients.iter().enumerate() {
            let me = i as u8 + 1;
            if !client.asked {
                step(Event::Asks(i), false, &|next| {
                    next.clients[i] = Client { asked: true, began: now, deadline: now + TTL, ..Client::default() };
                    None
                });
                // They are alike.
                break;
            }
            for (s, server) in state.servers[..self.servers].iter().enumerate() {
                let free = server.owner == 0 || now >= server.till;
                let mine = server.owner == me && !free;
                if client.said[s] != Said::Nothing {
                    // After a restart that need not wait for a majority, and the server is asked again.
                    let early = client.extends && self.servers > 1 && state.restarts < self.restarts;
                    if client.said[s] == Said::No && (client.extended || early) && free && server.fence <= client.fence
                    {
                        step(Event::Repairs(i, s), false, &|next| {
                            let till = now + TTL;
                            next.servers[s] = Server { owner: me, till, fence: client.fence, ..*server };
                            next.clients[i].said[s] = if early { Said::Nothing } else { Said::Yes };
                            None
                        });
                    }
                } else if client.extends {
                    step(Event::Prolongs(i, s), false, &|next| {
                        let small = server.fence > client.fence && self.has(Rule::LargerFence);
                        let back = free && !small && client.forgotten;
                        let has = mine || back;
                        if has {
                            let fence = server.fence.max(client.fence);
                            next.servers[s] = Server { owner: me, till: now + TTL, fence, ..*server };
                        }
                        next.clients[i].said[s] = if has { self.yes(state, s) } else { Said::No };
                        next.clients[i].forgotten = false;
                        None
                    });
                } else if !client.holds {
                    let first = self.servers == 1 && server.back > 0 && now < server.back + HOLDERS_FIRST;
                    if first && self.has(Rule::HoldersFirst) {
                        continue;
                    }
                    step(Event::Tries(i, s), false, &|next| {
                        if free {
                            // The clock sees to it that one is larger than those that were forgotten.
                            let fence = (server.fence + 1).max(2 * now);
                            next.servers[s] = Server { owner: me, till: now + TTL, fence, ..*server };
                            next.clients[i].fence = client.fence.max(fence);
                        }
                        next.clients[i].said[s] = if free || mine { self.yes(state, s) } else { Said::No };
                        None
                    });
                }
            }
            let sure = now < client.deadline;
            if !client.holds && sure && self.elected(&client.said, self.has(Rule::Apart)) {
                step(Event::Takes(i), false, &|next| {
                    next.clients[i].holds = true;
                    next.clients[i].said = Default::default();
                    next.top = next.top.max(client.fence);
                    None
                });
            }
            if self.servers == 1 && client.holds && state.servers[0].owner == me {
                step(Event::Releases(i), false, &|next| {
                    next.servers[0].owner = 0;
                    next.clients[i] = Client { asked: true, said: [Said::No; MOST_SERVERS], ..Client::default() };
                    None
                });
            }
            if client.holds && sure && !client.extends && (!client.extended || client.forgotten) {
                step(Event::Extends(i), false, &|next| {
                    next.clients[i] = Client { extends: true, began: now, said: Default::default(), ..*client };
                    None
                });
            }
            if client.extends && sure && self.elected(&client.said, self.has(Rule::ExtensionsApart)) {
                step(Event::Goes(i), false, &|next| {
                    let deadline = client.began + TTL;
                    next.clients[i] = Client { extends: false, extended: true, deadline, ..*client };
                    (state.top > client.fence).then_some(UNBROKEN)
                });
            }
            if client.extends && self.servers == 1 && client.said[0] == Said::No {
                // It is lost.
                step(Event::Goes(i), false, &|next| {
                    next.clients[i] = Client { asked: true, said: client.said, ..Client::default() };
                    None
                });
            }
        }
        if state.restarts > 0 {
            for s in 0..self.servers {
                step(Event::Restarts(s), true, &|next| {
                    next.restarts -= 1;
                    next.servers[s] = Server { back: now, ..Server::default() };
                    for client in &mut next.clients {
                        let has = client.holds || [Said::Yes, Said::YesLately].contains(&client.said[0]);
                        client.forgotten |= self.servers == 1 && has;
                        if client.forgotten && client.holds {
                            // Its connection has broken, so it asks again.
                            client.said[0] = Said::Nothing;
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
        for (i, client) in self.clients.iter().enumerate().filter(|(_, client)| client.asked) {
            let what = if client.holds { "holds" } else { "asks" };
            write!(f, "; {i} {what} until {} {:?}", client.deadline, client.said)?;
        }
        self.servers.iter().try_for_each(|server| write!(f, "; {} till {}", server.owner, server.till))
    }
}
