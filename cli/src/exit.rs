//! How the command ends. The numbers are those of sysexits.h.

use quorlock::ErrorKind;
use std::fmt::Display;
use std::io::{self, Write};

pub(crate) const USAGE: u8 = 64;
pub(crate) const UNAVAILABLE: u8 = 69;
pub(crate) const BUG: u8 = 70;
const IO: u8 = 74;
const BUSY: u8 = 75;
pub(crate) const LOST: u8 = 76;
const REFUSED: u8 = 77;

/// An exit status, with or without something to say.
pub(crate) type Ended = Result<u8, Failure>;

pub(crate) struct Failure {
    status: u8,
    why: Option<String>,
}

impl Failure {
    pub(crate) fn new(status: u8, why: impl Display) -> Failure {
        Failure { status, why: Some(why.to_string()) }
    }

    /// Says why, and gives the exit status.
    pub(crate) fn tell(self) -> u8 {
        self.why.into_iter().for_each(say);
        self.status
    }
}

impl From<quorlock::Error> for Failure {
    fn from(error: quorlock::Error) -> Failure {
        let status = match error.kind() {
            ErrorKind::Invalid => USAGE,
            ErrorKind::Busy => BUSY,
            ErrorKind::Lost => LOST,
            ErrorKind::Refused => REFUSED,
            ErrorKind::Internal => BUG,
            _ => UNAVAILABLE,
        };
        Failure::new(status, error)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            // `| head` has read what it wanted.
            io::ErrorKind::BrokenPipe => Failure { status: 0, why: None },
            _ => Failure::new(IO, error),
        }
    }
}

/// A line for the user. That nobody reads it changes nothing.
pub(crate) fn say(line: impl Display) {
    let _ = writeln!(io::stderr(), "quorlock: {line}");
}
