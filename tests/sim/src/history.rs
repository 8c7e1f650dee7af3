//! The history of a run, in true time. It is the checker's only input.

use crate::clock::Us;
use crate::faults::Fault;
use crate::reports::Report;
use quorlock::ErrorKind;
use quorlock::memory_parts::Reply;

/// One call of a program, and the lease that it returns.
pub type Call = usize;
/// Owner tokens are numbered as they are first seen.
pub type Token = usize;
/// A lock name is one letter, in upper case with `exact_keys`.
pub type Name = char;

pub type History = Vec<(Us, Event)>;

#[derive(Debug, Hash)]
pub enum Event {
    Requested {
        call: Call,
        process: usize,
        mode: Mode,
    },
    /// The call ended without a lease. If there is no error, it was cancelled or had nothing to do.
    NotGranted {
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
    /// A `break_lock` that started at `began` has succeeded.
    Broken {
        name: Name,
        began: Us,
        fence: u64,
    },
    Reported(Report),
    ScriptRun(Box<ScriptRun>),
    /// A replica has received this state. It is recorded only with `confirm_replicas`.
    Replicated(Lock),
    /// A client has subscribed on a server that serves the name `a`.
    Subscribed {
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
    /// The server still has that lock, although every client has had time to notice the loss.
    StillHolds {
        token: Token,
        since: Us,
    },
    Connected {
        process: usize,
        node: usize,
    },
    /// A server lost this token's lock early, and the restart guard does not cover that.
    LockLost {
        token: Token,
    },
    /// A server received or stores something that it never should. The string is the verdict.
    Violation(String),
    Fault(Fault),
    Excuse {
        of: Guarantee,
        until: Us,
    },
}

#[derive(Debug, Clone, Copy, Hash, PartialEq, Eq)]
pub enum Mode {
    Exclusive,
    Read,
    Permits(u32),
    /// Takes over an existing lease, by adoption or by a downgrade from writer to reader.
    Transfer {
        reads: bool,
    },
}

#[derive(Debug, Clone, Copy, Hash, PartialEq, Eq)]
pub enum End {
    Released,
    /// The lease was lost, and its holder was notified.
    Lost,
    /// The lease expired as planned, and its holder was notified.
    Expired,
    /// The lease has outlasted a drain, and its holder has now stopped working.
    Closed,
    /// The lease was exported or downgraded.
    Transferred,
    /// Its process was killed, or has abandoned the lease.
    Abandoned,
}

/// A guarantee that a fault may suspend, according to the manual.
#[derive(Debug, Clone, Copy, Hash, PartialEq, Eq)]
pub enum Guarantee {
    /// Calls succeed promptly and in FIFO order.
    Availability,
    /// Leases are renewed.
    Renewal,
    /// Holders are notified of a loss when it happens.
    LossNotification,
    /// Job results, rate limits and lock delays are not lost.
    Durability,
    /// Leases do not overlap. To excuse an overlap, an [`Event::LockLost`] or [`Guarantee::OnePrimary`] is needed too.
    Exclusion,
    /// Only one primary grants locks.
    OnePrimary,
    /// Clients can tell a restarted server from a new one.
    RestartNoticed,
    Fences,
    /// A server expires a lock on time.
    Timing,
}

/// One execution of a script, and its effect on one lock.
#[derive(Debug, Hash)]
pub struct ScriptRun {
    pub node: usize,
    pub process: usize,
    pub connection: usize,
    /// The script's file name, without directory and extension.
    pub script: &'static str,
    pub name: Name,
    pub token: Token,
    /// The script's reply.
    pub reply: Reply,
    pub before: Lock,
    pub after: Lock,
    /// The tokens that the script has notified.
    pub notified: Vec<Token>,
    /// Whether the caller is subscribed on this server.
    pub subscribed: bool,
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
