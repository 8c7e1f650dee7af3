//! Converts a core error to the data from which JavaScript builds a `QuorlockError`.

use napi::bindgen_prelude::Either;
use napi_derive::napi;
use quorlock::bridge::camel_case_options;
use quorlock::{Error, ErrorKind, Result};

/// The parts of an error: plain data, because only JavaScript can make an instance of a JavaScript class.
#[napi(object)]
pub struct Failure {
    /// The stable code: `QUORLOCK_BUSY`, …
    pub code: String,
    /// The kind's name: `busy`, …
    pub kind: String,
    /// The full message: name, cause, attempts and each server's error. The core keeps secrets out of it.
    pub message: String,
    /// The lock's name or the key, if the error is about one.
    pub lock_name: Option<String>,
    /// The label of the caller's lock or lease.
    pub label: Option<String>,
    /// Each server's error in the last attempt.
    pub servers: Vec<ServerCause>,
    /// The number of attempts.
    pub attempts: u32,
    /// Milliseconds that the call took.
    pub elapsed: f64,
    /// For a write that failed: whether it took effect.
    pub outcome: Option<String>,
    /// What became of the lease's latest fenced transaction.
    pub transaction_outcome: Option<String>,
    /// For a stale fence: the largest that was seen.
    pub current_fence: Option<f64>,
}

/// One server's error.
#[napi(object)]
pub struct ServerCause {
    /// `host:port` or the socket's path; never the password.
    pub address: String,
    /// A description of the error.
    pub cause: String,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure {
            code: code(error.kind()).to_owned(),
            kind: error.kind().name().to_owned(),
            message: camel_case_options(
                &error.render(|ttl, renew| format!("ttl: {}, renew: {renew}", ttl.as_millis())),
            ),
            lock_name: error.name().map(str::to_owned),
            label: error.label().map(str::to_owned),
            servers: error
                .servers()
                .iter()
                .map(|s| ServerCause { address: s.address.clone(), cause: camel_case_options(&s.cause) })
                .collect(),
            attempts: error.attempts(),
            elapsed: error.elapsed().as_secs_f64() * 1000.0,
            outcome: error.outcome().map(|o| o.name().to_owned()),
            transaction_outcome: error.transaction_outcome().map(|o| o.name().to_owned()),
            current_fence: error.current_fence().map(|fence| fence as f64),
        }
    }
}

/// Converts the result of a synchronous function. JavaScript throws the failure.
pub fn or_failure<T>(result: Result<T>) -> Either<T, Failure> {
    match result {
        Ok(value) => Either::A(value),
        Err(error) => Either::B(error.into()),
    }
}

/// Maps each kind to its code. There is no wildcard arm, so a new kind does not compile until it has a code.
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
