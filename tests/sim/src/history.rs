//! What happened, by the true time: all that the judge knows.

use crate::clock::Us;
use crate::faults::Fault;
use crate::reports::Report;
use quorlock::ErrorKind;
use quorlock::memory_parts::Reply;

/// One call of a program, and the lease that it returns.
pub type Call = usize;
/// Owner tokens are numbered as they are first seen.
pub type Token = usize;
/// A name is one letter: a capital with `exact_keys`.
pub type Name = char;

pub type History = Vec<(Us, Event)>;

#[derive(Debug, Hash)]
pub enum Event {
    Asked {
        call: Call,
        process: usize,
        wish: Wish,
    },
    /// Without an error its future was dropped, or there was nothing to do.
    Missed {
        call: Call,
        error: Option<(ErrorKind, String)>,
    },
    Granted {
        call: Call,
        fence: u64,
    },
    /// The holder relies on the lease until `until`. This is recorded at the grant, and at each change.
    Valid {
        call: Call,
        name: Name,
        token: Token,
        until: Us,
    },
    Ended {
        call: Call,
        how: End,
    },
    /// The lock was broken, by a call that began then.
    Broken {
        name: Name,
        began: Us,
        fence: u64,
    },
    Reported(Report),
    Ran(Box<Ran>),
    /// A replica has received this state. It is recorded only with `confirm_replicas`.
    Replicated(Lock),
    /// A client has subscribed on a server that serves the name `a`.
    Listens {
        process: usize,
        connection: usize,
    },
    /// A server has restarted, or was promoted.
    Started {
        node: usize,
    },
    /// A server has loaded its snapshot, and accepts writes.
    Loaded {
        node: usize,
    },
    /// A server that has just lost its recent writes has this token's lock.
    Recovered {
        token: Token,
    },
    /// It still has it, although every client has had time to notice the loss.
    StillHolds {
        token: Token,
        since: Us,
    },
    Connected {
        process: usize,
        node: usize,
    },
    /// A server lost this token's lock early, and the restart guard does not cover that.
    Forgot {
        token: Token,
    },
    /// A server was sent, or keeps, what it never should.
    Wrong(String),
    Fault(Fault),
    Excuse {
        of: Promise,
        until: Us,
    },
}

#[derive(Debug, Clone, Copy, Hash, PartialEq, Eq)]
pub enum Wish {
    Alone,
    Read,
    Permits(u32),
    /// Another's lease: by adoption, or by a writer that becomes a reader.
    Inherit {
        reads: bool,
    },
}

#[derive(Debug, Clone, Copy, Hash, PartialEq, Eq)]
pub enum End {
    Released,
    /// The lease was lost, and its holder was notified.
    Lost,
    /// The lease expired as planned, and its holder was notified.
    RanOut,
    /// The lease was exported or downgraded.
    GivenAway,
    /// Its process was killed, or has abandoned the lease.
    Left,
}

/// What a fault may break, by the manual.
#[derive(Debug, Clone, Copy, Hash, PartialEq, Eq)]
pub enum Promise {
    /// Calls succeed promptly and in FIFO order.
    Service,
    /// Leases are renewed.
    Renewal,
    /// Holders are notified of a loss when it happens.
    Signal,
    /// Results, rate limits and delays last.
    Memory,
    /// Holders follow each other. An overlap also needs an [`Event::Forgot`], or the next excuse.
    Exclusion,
    /// Only one primary grants locks.
    OnePrimary,
    /// Clients can tell a restarted server from a new one.
    RestartNoticed,
    Fences,
    /// A server expires a lock on time.
    Timing,
}

/// A script for one lock.
#[derive(Debug, Hash)]
pub struct Ran {
    pub node: usize,
    pub process: usize,
    pub connection: usize,
    /// Its file, without folder and ending.
    pub script: &'static str,
    pub name: Name,
    pub token: Token,
    /// The script's reply.
    pub said: Reply,
    pub before: Lock,
    pub after: Lock,
    /// The tokens that the script has notified.
    pub told: Vec<Token>,
    /// Whether the caller is subscribed on this server.
    pub listens: bool,
    /// Whether another server has taken this one's place.
    pub deposed: bool,
}

/// The state of one lock on one server.
#[derive(Debug, Hash, Default)]
pub struct Lock {
    /// Each holder with its expiry.
    pub holders: Vec<(Token, Us)>,
    pub fence: u64,
    pub queue: Vec<Token>,
}

impl Lock {
    pub fn until(&self, token: Token) -> Option<Us> {
        self.holders.iter().find(|(holder, _)| *holder == token).map(|(_, until)| *until)
    }
}

pub fn name_of(key: &[u8]) -> Name {
    key.get("lock:{".len()).copied().unwrap_or(key[0].to_ascii_uppercase()).into()
}
