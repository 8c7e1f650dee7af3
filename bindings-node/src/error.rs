//! What a core error looks like to JavaScript, which makes a `QuorlockError` of it.

use crate::option_names::in_our_words;
use napi::bindgen_prelude::Either;
use napi_derive::napi;
use quorlock::{Error, ErrorKind, Result};

/// The parts of an error: plain data, because only JavaScript can make an instance of a JavaScript class.
#[napi(object)]
pub struct Failure {
    /// The stable code: `QUORLOCK_BUSY`, …
    pub code: String,
    /// The kind's name: `busy`, …
    pub kind: String,
    /// The whole text: name, cause, effort and what each server said. Core keeps secrets out of it.
    pub message: String,
    /// The lock's name or the key, if the error is about one.
    pub lock_name: Option<String>,
    /// The label of the caller's lock or lease.
    pub label: Option<String>,
    /// What each server said in the last round.
    pub servers: Vec<ServerCause>,
    /// How many rounds were tried.
    pub attempts: u32,
    /// Milliseconds that the call took.
    pub elapsed: f64,
    /// For a write that failed: whether it took effect.
    pub outcome: Option<String>,
    /// For a stale fence: the largest that was seen.
    pub current_fence: Option<f64>,
}

/// What one server said.
#[napi(object)]
pub struct ServerCause {
    /// `host:port` or the socket's path; never the password.
    pub address: String,
    /// The cause, in words.
    pub cause: String,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure {
            code: code(error.kind()).to_owned(),
            kind: error.kind().name().to_owned(),
            message: in_our_words(&error.render(|ttl, renew| format!("ttl: {}, renew: {renew}", ttl.as_millis()))),
            lock_name: error.name().map(str::to_owned),
            label: error.label().map(str::to_owned),
            servers: error
                .servers()
                .iter()
                .map(|s| ServerCause { address: s.address.clone(), cause: in_our_words(&s.cause) })
                .collect(),
            attempts: error.attempts(),
            elapsed: error.elapsed().as_secs_f64() * 1000.0,
            outcome: error.outcome().map(|o| o.name().to_owned()),
            current_fence: error.current_fence().map(|fence| fence as f64),
        }
    }
}

/// What a function gives at once: JavaScript throws the failure.
pub fn or_failure<T>(given: Result<T>) -> Either<T, Failure> {
    match given {
        Ok(given) => Either::A(given),
        Err(error) => Either::B(error.into()),
    }
}

/// The one table of Node's codes. Without a wildcard arm: a new kind does not compile until it has one.
fn code(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::Busy => "QUORLOCK_BUSY",
        ErrorKind::Lost => "QUORLOCK_LOST",
        ErrorKind::Unavailable => "QUORLOCK_UNAVAILABLE",
        ErrorKind::Stale => "QUORLOCK_STALE",
        ErrorKind::Conflict => "QUORLOCK_CONFLICT",
        ErrorKind::Refused => "QUORLOCK_REFUSED",
        ErrorKind::Invalid => "QUORLOCK_INVALID",
        ErrorKind::Closed => "QUORLOCK_CLOSED",
        ErrorKind::Internal => "QUORLOCK_INTERNAL",
        ErrorKind::Cancelled => "ABORT_ERR",
    }
}
