//! Each server's response to a failed call: the words that the caller sees, and the status that code decides by.

use super::backend::{BackendError, Reason};
use std::fmt;

/// One server's response to the last attempt of a failed call. That of a server that failed is the error's
/// [`source`](std::error::Error::source).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerReport {
    /// `host:port`, or the path of a Unix socket. It never contains the password.
    pub address: String,
    /// The response or failure, such as `connection refused`, `no answer within 50 ms` or `held by others`.
    pub cause: String,
}

impl fmt::Display for ServerReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.address, self.cause)
    }
}

impl std::error::Error for ServerReport {}

/// What became of a request to one server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    /// The call has not waited for the reply.
    Pending,
    /// The server has handled the request.
    Answered,
    /// The server has replied that others hold the lock.
    Held,
    Failed(Reason),
}

/// One server's response.
#[derive(Debug, Clone)]
pub(crate) struct Cause {
    pub status: Status,
    pub text: String,
}

impl Cause {
    pub(crate) fn pending() -> Cause {
        Cause { status: Status::Pending, text: "not answered yet".to_owned() }
    }

    pub(crate) fn answered() -> Cause {
        Cause { status: Status::Answered, text: "answered".to_owned() }
    }

    pub(crate) fn granted() -> Cause {
        Cause { status: Status::Answered, text: "granted".to_owned() }
    }

    pub(crate) fn held() -> Cause {
        Cause { status: Status::Held, text: "held by others".to_owned() }
    }

    pub(crate) fn failed(reason: Reason, text: impl Into<String>) -> Cause {
        Cause { status: Status::Failed(reason), text: text.into() }
    }

    /// The cause for a server that cannot count towards a majority, although no request has failed.
    pub(crate) fn unusable(text: &str) -> Cause {
        Cause::failed(Reason::Other, text)
    }
}

impl From<&BackendError> for Cause {
    fn from(error: &BackendError) -> Cause {
        Cause::failed(error.reason, &error.cause)
    }
}

/// The responses of several servers. The statuses are a list of their own, because a new field in [`ServerReport`] would break programs.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reports {
    servers: Vec<ServerReport>,
    statuses: Vec<Status>,
}

impl Reports {
    pub(crate) fn single(address: &str, cause: Cause) -> Reports {
        Reports::from_iter([(address, cause)])
    }

    pub(crate) fn servers(&self) -> &[ServerReport] {
        &self.servers
    }

    pub(super) fn statuses(&self) -> &[Status] {
        &self.statuses
    }

    /// Returns whether too few servers accept writes to form a majority.
    pub(crate) fn rejects_writes(&self) -> bool {
        let rejecting = self.statuses.iter().filter(|it| **it == Status::Failed(Reason::WritesRejected)).count();
        rejecting > 0 && rejecting * 2 >= self.statuses.len()
    }

    /// Returns the first server that has failed, or else the first that has not replied.
    pub(super) fn first_failure(&self) -> Option<&ServerReport> {
        let failed = self.statuses.iter().position(|status| matches!(status, Status::Failed(_)));
        let pending = || self.statuses.iter().position(|status| *status == Status::Pending);
        Some(&self.servers[failed.or_else(pending)?])
    }
}

impl<'a> FromIterator<(&'a str, Cause)> for Reports {
    /// Collects the address and the response of each server.
    fn from_iter<I: IntoIterator<Item = (&'a str, Cause)>>(responses: I) -> Reports {
        let split = |(address, Cause { status, text }): (&str, Cause)| {
            (ServerReport { address: address.to_owned(), cause: text }, status)
        };
        let (servers, statuses) = responses.into_iter().map(split).unzip();
        Reports { servers, statuses }
    }
}
