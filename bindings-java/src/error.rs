//! Converts a core error to the fields from which `Errors.java` builds an exception.

use crate::value::{Value, list};
use quorlock::bridge::camel_case_options;
use quorlock::{Error, ErrorKind, Result};

impl From<Result<Value>> for Value {
    fn from(result: Result<Value>) -> Value {
        match result {
            Ok(value) => list![true, value],
            Err(error) => list![false, error],
        }
    }
}

impl From<Error> for Value {
    fn from(error: Error) -> Value {
        let message = error.render(|ttl, renew| format!("ttl={} ms, renew={renew}", ttl.as_millis()));
        let servers = error.servers().iter().map(|it| list![it.address.as_str(), camel_case_options(&it.cause)]);
        list![
            exception(&error),
            camel_case_options(&message),
            error.name(),
            error.label(),
            Value::from_iter(servers),
            error.attempts(),
            error.elapsed(),
            error.outcome().map(|outcome| outcome.name()),
            error.transaction_outcome().map(|outcome| outcome.name()),
            error.lost_reason().map(|reason| reason.name()),
            error.current_fence(),
        ]
    }
}

/// There is no wildcard arm, so a new kind does not compile until it has an exception.
fn exception(error: &Error) -> &'static str {
    match error.kind() {
        ErrorKind::Busy if error.deadlock() => "Deadlock",
        ErrorKind::Busy => "LockBusy",
        ErrorKind::Lost => "LockLost",
        ErrorKind::Unavailable => "Unavailable",
        ErrorKind::Stale => "StaleFence",
        ErrorKind::Refused => "ServerRefused",
        ErrorKind::Invalid => "InvalidArgument",
        ErrorKind::Closed => "Closed",
        ErrorKind::Cancelled => "Cancelled",
        ErrorKind::Conflict => "Conflict",
        ErrorKind::Internal => "Internal",
    }
}
