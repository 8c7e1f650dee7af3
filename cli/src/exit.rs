//! Exit statuses and error messages. The numbers from 64 to 77 are those of sysexits.h.

use crate::escape;
use quorlock::ErrorKind;
use std::fmt::Display;
use std::io::{self, Write};

pub(crate) const USAGE: u8 = 64;
pub(crate) const UNAVAILABLE: u8 = 69;
pub(crate) const BUG: u8 = 70;
const IO: u8 = 74;
pub(crate) const BUSY: u8 = 75;
pub(crate) const LOST: u8 = 76;
pub(crate) const REFUSED: u8 = 77;
/// As for timeout(1).
pub(crate) const TIMED_OUT: u8 = 124;
/// As in a shell.
pub(crate) const NOT_EXECUTABLE: u8 = 126;
pub(crate) const NOT_FOUND: u8 = 127;

/// An exit status, or a failure that has one.
pub(crate) type Outcome = Result<u8, Failure>;

pub(crate) struct Failure {
    status: u8,
    message: Option<String>,
}

impl Failure {
    pub(crate) fn new(status: u8, message: impl Display) -> Failure {
        Failure { status, message: Some(message.to_string()) }
    }

    /// For when there is nothing more to print.
    pub(crate) fn silent(status: u8) -> Failure {
        Failure { status, message: None }
    }

    /// Prints the message and returns the exit status.
    pub(crate) fn report(self) -> u8 {
        self.message.into_iter().for_each(warn);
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
            // A reader such as `head` has all that it needs.
            io::ErrorKind::BrokenPipe => Failure::silent(0),
            _ => Failure::new(IO, error),
        }
    }
}

/// Prints a line to stderr in one write, so that the command's output cannot split it. Write errors are ignored.
pub(crate) fn warn(line: impl Display) {
    let line = escape::text(&line.to_string());
    let _ = io::stderr().write_all(format!("quorlock: {line}\n").as_bytes());
}
