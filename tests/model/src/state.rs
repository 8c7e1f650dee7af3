//! The state of the shared-lock model: the clients, the server's data, and the faults that may still happen.

use crate::rules::Rule;
use std::fmt::{Display, Formatter, Result};

/// The maximum number of clients.
pub const MAX_CLIENTS: usize = 5;

/// The model's parameters.
pub struct Model {
    /// The behaviour of each client.
    pub kinds: Vec<Kind>,
    pub(crate) faults: Faults,
    /// The rules that are disabled.
    pub disabled: &'static [Rule],
}

/// The behaviour of a client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Kind {
    /// The mode in which it requests the lock.
    pub mode: Mode,
    /// It never releases the lock.
    pub holds_forever: bool,
    /// It receives no messages, and polls instead.
    pub polls: bool,
}

/// The mode in which a client requests the lock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Shared with other readers.
    Read,
    /// Exclusive.
    Write,
    /// Permits of a semaphore.
    Permits {
        /// The number of permits to acquire.
        count: u8,
        /// The semaphore's limit, as this client has configured it.
        limit: u8,
    },
}

impl Kind {
    /// `r` reads, `w` writes, and `2/3` acquires two of three permits. A suffix `!` holds forever, and `?` polls.
    fn parse(text: &str) -> Kind {
        let [holds_forever, polls] = ['!', '?'].map(|mark| text.ends_with(mark));
        let mode = match text.trim_end_matches(['!', '?']) {
            "r" => Mode::Read,
            "w" => Mode::Write,
            permits => {
                let numbers = permits.split_once('/').and_then(|(n, all)| Some((n.parse().ok()?, all.parse().ok()?)));
                let (count, limit) = numbers.unwrap_or_else(|| panic!("{text}: neither r, w nor COUNT/LIMIT"));
                Mode::Permits { count, limit }
            }
        };
        Kind { mode, holds_forever, polls }
    }

    /// Returns the number of permits that it acquires, and its limit.
    pub fn permits(self) -> (u8, u8) {
        match self.mode {
            Mode::Permits { count, limit } => (count, limit),
            _ => (1, 0),
        }
    }
}

/// How often each fault may happen.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Faults {
    /// A process crashes.
    pub crashes: u8,
    /// A process is paused, possibly forever.
    pub pauses: u8,
    /// A running client is so slow that its grant expires.
    pub slow: u8,
    /// An acquire is cancelled.
    pub cancels: u8,
    /// A connection breaks.
    pub disconnects: u8,
    /// The server runs an acquire after it was cancelled.
    pub late: u8,
    /// An administrator breaks the lock.
    pub lock_breaks: u8,
}

/// The phase of a client's acquire.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub enum Phase {
    /// It has not started.
    #[default]
    Idle,
    /// It found the lock busy or lost its connection, and is subscribing.
    Subscribing,
    /// Its request to join the queue is in flight.
    Enqueuing,
    /// It believes that it is in the queue.
    Waiting,
    /// Its claim is in flight.
    Claiming,
    /// It has a lease.
    Holding,
    /// It polls.
    Polling,
    /// It has released the lock or cancelled.
    Done,
    /// Its process has crashed.
    Dead,
}

/// A client's own state, and the server's data about it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Client {
    /// Its phase.
    pub phase: Phase,
    /// Its process is paused.
    pub paused: bool,
    /// The server has its subscription.
    pub subscribed: bool,
    /// It knows that it is first, and rechecks every second.
    pub first: bool,
    /// The fences of grants that it has not read yet.
    pub granted: [u8; 2],
    /// The fence that it claims.
    pub claimed_fence: u8,
    /// A break has revoked its lease, but it has not noticed yet.
    pub broken: bool,
    /// Its ticket in the queue, once the server has assigned one.
    pub ticket: u8,
    /// Its first ticket.
    pub first_ticket: u8,
    /// It is in the server's queue.
    pub queued: bool,
    /// It has been in the queue since its first ticket, running and connected.
    pub queued_throughout: bool,
    /// The number of permits that it holds on the server.
    pub taken: u8,
}

impl Client {
    /// Whether it has neither crashed nor been paused.
    pub fn is_running(&self) -> bool {
        !self.paused && self.phase != Phase::Dead
    }

    /// Whether its lease reports that it is held.
    pub fn holds(&self) -> bool {
        self.phase == Phase::Holding
    }
}

/// The fields of `metadata_key` in the scripts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Metadata {
    /// The first waiter's index plus 1, or 0.
    pub first: u8,
    /// The first waiter has not rechecked for 5 s.
    pub stalled: bool,
    /// The largest limit among the waiters.
    pub permits: u8,
    /// The mark of a polling writer: 0 for none, 1 if its last poll refreshed the mark, and 2 if it did not.
    pub writer: u8,
}

/// The whole state at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    /// The model's clients, followed by unused entries.
    pub clients: [Client; MAX_CLIENTS],
    /// The server's metadata about waiters.
    pub metadata: Metadata,
    /// The server's fence.
    pub fence: u8,
    /// The largest fence that a writer's lease has had, or that a break returned.
    pub max_fence: u8,
    /// A break has run its first step, but not its second.
    pub breaking: bool,
    /// The faults that may still happen.
    pub left: Faults,
}

impl Model {
    /// Creates a model. `clients` is a space-separated list in the notation of `Kind::parse`.
    pub fn new(clients: &str, faults: Faults, disabled: &'static [Rule]) -> Model {
        let kinds: Vec<Kind> = clients.split_whitespace().map(Kind::parse).collect();
        assert!(kinds.len() <= MAX_CLIENTS, "more than {MAX_CLIENTS} clients: {clients}");
        Model { kinds, faults, disabled }
    }
}

impl State {
    /// Merges states that differ only in irrelevant details. Only the order of tickets and fences matters.
    pub fn canonicalize(&mut self) {
        for client in &mut self.clients {
            if client.phase == Phase::Dead && !client.queued {
                *client = Client { phase: Phase::Dead, taken: client.taken, ..Client::default() };
            }
            if client.phase != Phase::Claiming {
                client.claimed_fence = 0;
            }
        }
        if let Some(first) = usize::from(self.metadata.first).checked_sub(1) {
            let client = &self.clients[first];
            // Its token is never used again.
            if !client.queued && matches!(client.phase, Phase::Holding | Phase::Done | Phase::Dead) {
                self.metadata.first = 0;
            }
        }
        self.metadata.stalled &= self.metadata.first > 0;

        let tickets = self.clients.iter().fold(0, |all, client| all | 1 << client.ticket | 1 << client.first_ticket);
        for client in &mut self.clients {
            client.ticket = rank(client.ticket, tickets);
            client.first_ticket = rank(client.first_ticket, tickets);
        }

        let mut fences = 1 << self.fence | 1 << self.max_fence;
        for Client { granted: [one, two], claimed_fence, .. } in &self.clients {
            fences |= 1 << one | 1 << two | 1 << claimed_fence;
        }
        for Client { granted: [one, two], claimed_fence, .. } in &mut self.clients {
            [one, two, claimed_fence].into_iter().for_each(|number| *number = rank(*number, fences));
        }
        self.fence = rank(self.fence, fences);
        self.max_fence = rank(self.max_fence, fences);
    }
}

/// Returns how many numbers in the bit set `all` are smaller than `number`. The rank of 0 is 0.
fn rank(number: u8, all: u64) -> u8 {
    ((all | 1) & ((1 << number) - 1)).count_ones() as u8
}

impl Display for State {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let begun = self.clients.iter().enumerate().filter(|(_, client)| client.phase != Phase::Idle);
        for (i, client) in begun {
            write!(f, "{i} {:?}", client.phase)?;
            let flags = [
                (client.paused, "paused"),
                (client.queued, "queued"),
                (client.granted[0] > 0, "granted"),
                (client.broken, "broken"),
            ];
            flags.iter().filter(|(is, _)| *is).try_for_each(|(_, flag)| write!(f, ", {flag}"))?;
            match client.taken {
                0 => write!(f, "; ")?,
                taken => write!(f, ", has {taken}; ")?,
            }
        }
        Ok(())
    }
}
