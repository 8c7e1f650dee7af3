//! What a model consists of: clients, what the server knows, and what may still go wrong.

use crate::rules::Rule;
use std::fmt::{Display, Formatter, Result};

/// How many clients there can be.
pub const MOST: usize = 5;

/// Clients, faults, and rules that are missing.
pub struct Model {
    /// What each client is.
    pub kinds: Vec<Kind>,
    pub(crate) faults: Faults,
    /// The rules that are missing.
    pub without: &'static [Rule],
}

/// What a client does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Kind {
    /// How it shares with others.
    pub wants: Wants,
    /// Once it holds, it does so for ever.
    pub stays: bool,
    /// No message reaches it: it asks now and again.
    pub polls: bool,
    /// Its scripts know neither of several permits at once nor of clients that know of more.
    pub old: bool,
}

/// How a client shares with others.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Wants {
    /// With other readers.
    Read,
    /// With nobody.
    Write,
    /// So many of all permits that it knows.
    Permits {
        /// At once.
        takes: u8,
        /// In all.
        knows: u8,
    },
}

impl Kind {
    /// `r` reads, `w` writes, `2/3` takes two of three permits. Behind that: `!` stays, `?` polls, `~` is old.
    fn parse(text: &str) -> Kind {
        let [stays, polls, old] = ['!', '?', '~'].map(|mark| text.ends_with(mark));
        let wants = match text.trim_end_matches(['!', '?', '~']) {
            "r" => Wants::Read,
            "w" => Wants::Write,
            permits => {
                let numbers = permits.split_once('/').and_then(|(n, all)| Some((n.parse().ok()?, all.parse().ok()?)));
                let (takes, knows) = numbers.unwrap_or_else(|| panic!("{text}: neither r, w nor TAKES/KNOWS"));
                Wants::Permits { takes, knows }
            }
        };
        Kind { wants, stays, polls, old }
    }

    /// How many permits it takes, and how many there are, as it knows.
    pub fn permits(self) -> (u8, u8) {
        match self.wants {
            Wants::Permits { takes, knows } => (takes, knows),
            _ => (1, 0),
        }
    }
}

/// How often each fault may happen.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Faults {
    /// A process dies.
    pub dies: u8,
    /// A process stands still, maybe for ever.
    pub pauses: u8,
    /// A client that is awake takes longer than the server keeps what it has.
    pub slow: u8,
    /// A wait is given up.
    pub cancels: u8,
    /// A connection breaks.
    pub cuts: u8,
    /// A server runs a try after its wait has been given up.
    pub late: u8,
    /// Somebody breaks the lock.
    pub breaks: u8,
}

/// Where a client is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub enum Phase {
    /// It has not begun.
    #[default]
    Idle,
    /// It has been refused, or lost its connection, and subscribes.
    Subscribes,
    /// Its try for a place in the queue is under way.
    Tries,
    /// It stands in the queue, as far as it knows.
    Waits,
    /// Its claim is under way.
    Claims,
    /// It has a lease.
    Holds,
    /// It asks now and again.
    Polls,
    /// It wants nothing any more.
    Done,
    /// Its process is dead.
    Dead,
}

/// A client, and what the server has of it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Client {
    /// Where it is.
    pub phase: Phase,
    /// It stands still.
    pub paused: bool,
    /// The server has its subscription.
    pub hears: bool,
    /// It knows that it is first, and looks every second.
    pub first: bool,
    /// The fences of grants that it has not read yet.
    pub granted: [u8; 2],
    /// The fence that it claims.
    pub claims: u8,
    /// Its lease has begun with the grant, before the claim.
    pub early: bool,
    /// A break has taken what it holds, which it does not know yet.
    pub broken: bool,
    /// Its place in the queue, once the server has said it.
    pub ticket: u8,
    /// The first one that it had.
    pub arrived: u8,
    /// It stands in the server's queue.
    pub queued: bool,
    /// It has stood there ever since, awake and connected.
    pub in_line: bool,
    /// How many permits the server has of it.
    pub taken: u8,
    /// The fence of its last grant.
    pub fence: u8,
}

impl Client {
    /// Neither dead nor standing still.
    pub fn awake(&self) -> bool {
        !self.paused && self.phase != Phase::Dead
    }

    /// Whether its lease says that it is held.
    pub fn holds(&self) -> bool {
        self.phase == Phase::Holds || self.early
    }
}

/// The fields of `metadata_key` in the scripts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Notes {
    /// Who is the first waiter, counted from 1.
    pub first: u8,
    /// That one has not looked for 5 s.
    pub asleep: bool,
    /// The most permits that a waiter knows.
    pub permits: u8,
    /// A writer polls. 2: and was not noted when it asked last.
    pub writer: u8,
}

/// Everything at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    /// Those of the model, then some that never begin.
    pub clients: [Client; MOST],
    /// What the server notes on those that wait.
    pub notes: Notes,
    /// The server's fence.
    pub fence: u8,
    /// The largest fence that a writer's lease has had, or that a break gave.
    pub top: u8,
    /// The second step of a break is to come.
    pub breaking: bool,
    /// The faults that may still happen.
    pub left: Faults,
}

impl Model {
    /// `clients`: what each of them is, as in `Kind::parse`, with spaces between.
    pub fn new(clients: &str, faults: Faults, without: &'static [Rule]) -> Model {
        let kinds: Vec<Kind> = clients.split_whitespace().map(Kind::parse).collect();
        assert!(kinds.len() <= MOST, "more than {MOST} clients: {clients}");
        Model { kinds, faults, without }
    }
}

impl State {
    /// Makes states equal that differ in nothing that matters: of tickets and fences only the order does.
    pub fn tidy(&mut self) {
        for client in &mut self.clients {
            if client.phase == Phase::Dead && !client.queued {
                *client = Client { phase: Phase::Dead, taken: client.taken, ..Client::default() };
            }
            if client.taken == 0 {
                client.fence = 0;
            }
            if client.phase != Phase::Claims {
                client.claims = 0;
            }
        }
        if let Some(first) = usize::from(self.notes.first).checked_sub(1) {
            let client = &self.clients[first];
            // Its token is never used again.
            if !client.queued && matches!(client.phase, Phase::Holds | Phase::Done | Phase::Dead) {
                self.notes.first = 0;
            }
        }
        self.notes.asleep &= self.notes.first > 0;

        let tickets = self.clients.iter().fold(0, |all, client| all | 1 << client.ticket | 1 << client.arrived);
        for client in &mut self.clients {
            client.ticket = rank(client.ticket, tickets);
            client.arrived = rank(client.arrived, tickets);
        }

        let mut fences = 1 << self.fence | 1 << self.top;
        for Client { granted: [one, two], claims, fence, .. } in &self.clients {
            fences |= 1 << one | 1 << two | 1 << claims | 1 << fence;
        }
        for Client { granted: [one, two], claims, fence, .. } in &mut self.clients {
            [one, two, claims, fence].into_iter().for_each(|number| *number = rank(*number, fences));
        }
        self.fence = rank(self.fence, fences);
        self.top = rank(self.top, fences);
    }
}

/// How many of these numbers, a bit for each, are smaller. 0 remains.
fn rank(number: u8, all: u64) -> u8 {
    ((all | 1) & ((1 << number) - 1)).count_ones() as u8
}

impl Display for State {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let begun = self.clients.iter().enumerate().filter(|(_, client)| client.phase != Phase::Idle);
        for (i, client) in begun {
            write!(f, "{i} {:?}", client.phase)?;
            let notes = [
                (client.paused, "paused"),
                (client.queued, "queued"),
                (client.granted[0] > 0, "granted"),
                (client.broken, "broken"),
            ];
            notes.iter().filter(|(is, _)| *is).try_for_each(|(_, note)| write!(f, ", {note}"))?;
            match client.taken {
                0 => write!(f, "; ")?,
                taken => write!(f, ", has {taken}; ")?,
            }
        }
        Ok(())
    }
}
