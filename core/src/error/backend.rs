//! The error of one request to one backend.

use std::time::Duration;

/// Why a request got no usable reply.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct BackendError {
    /// A description for messages, without secrets. Code may match only the server's own words in it, and otherwise uses `reason`.
    pub cause: String,
    pub reason: Reason,
    /// Retrying cannot help: for example missing permissions, a wrong password or a wrong key type.
    pub permanent: bool,
    /// The request was sent but no reply arrived, so it may have taken effect, or still may.
    pub maybe_applied: bool,
    /// The server's error code, such as `ERR` or `OOM`. Empty if the server did not reply.
    pub code: String,
    /// The error aborted a script, which may already have made changes.
    pub script_aborted: bool,
    /// The line on which it did, if the server names it.
    pub script_line: Option<usize>,
    /// A cluster node replied that another node serves the key. Nothing was executed.
    pub redirect: Option<Box<Redirect>>,
}

/// The failures that some code handles, or words, differently from the others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Reason {
    #[default]
    Other,
    /// Nothing listens at the server's own address.
    ConnectionRefused,
    /// The server's own address has not answered a connection attempt.
    ConnectTimedOut,
    /// The server's own host name has no address.
    Unresolved,
    /// The lookup of the host name is still running.
    SlowLookup,
    /// There is no connection for another reason. This proves nothing about the server.
    NotConnected,
    /// A request got no reply in time.
    NoAnswer,
    /// The server has rejected the user or the password, or needs them.
    LoginFailed,
    /// The server is full, is a replica, lacks replicas or cannot save its data.
    WritesRejected,
    /// The server lets holders restore their locks first, for a few seconds.
    GracePeriod,
    /// The server was behind another URL of the quorum until now.
    ChangedUrl,
    /// Another URL of the quorum leads to the same server.
    SameServer,
}

impl Reason {
    /// Whether no connection was established.
    pub(crate) fn is_connect_failure(self) -> bool {
        matches!(self, Reason::ConnectionRefused | Reason::ConnectTimedOut | Reason::Unresolved | Reason::NotConnected)
    }

    /// Returns the reason for a URL that can lead to several hosts, from that of one host. The others may well be running.
    pub(crate) fn for_deployment(self) -> Reason {
        if self.is_connect_failure() { Reason::NotConnected } else { self }
    }

    /// Returns the reason for a URL whose hosts have all failed, each for one of `reasons`.
    pub(crate) fn of_hosts(reasons: impl Iterator<Item = Reason> + Clone) -> Reason {
        let has = |wanted: &Reason| reasons.clone().any(|reason| reason.for_deployment() == *wanted);
        [Reason::LoginFailed, Reason::NotConnected].into_iter().find(has).unwrap_or_default()
    }
}

/// A Redis Cluster `MOVED` or `ASK` redirect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Redirect {
    pub slot: u16,
    /// Empty for the host that sent the redirect.
    pub host: String,
    pub port: u16,
    /// An `ASK` redirect applies only to this request, because the slot is still migrating.
    pub is_ask: bool,
}

impl BackendError {
    pub(crate) fn not_sent(cause: impl Into<String>) -> BackendError {
        BackendError { cause: cause.into(), ..BackendError::default() }
    }

    pub(crate) fn outcome_unknown(cause: impl Into<String>) -> BackendError {
        BackendError { maybe_applied: true, ..BackendError::not_sent(cause) }
    }

    /// A permanent error: the request was not sent, and the server or the URL must be fixed first.
    pub(crate) fn refused(cause: impl Into<String>) -> BackendError {
        BackendError { permanent: true, ..BackendError::not_sent(cause) }
    }

    pub(crate) fn timed_out(timeout: Duration) -> BackendError {
        BackendError::outcome_unknown(format!("no answer within {} ms", timeout.as_millis())).because(Reason::NoAnswer)
    }

    pub(crate) fn because(self, reason: Reason) -> BackendError {
        BackendError { reason, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::Reason::{self, *};

    /// The restart guard takes a refused connection as proof that a member of the quorum has stopped.
    #[test]
    fn a_host_that_is_down_proves_nothing_about_its_deployment() {
        for reason in [ConnectionRefused, ConnectTimedOut, Unresolved] {
            assert_eq!(reason.for_deployment(), NotConnected);
            assert_eq!(Reason::of_hosts([reason, reason].into_iter()), NotConnected);
        }
        assert_eq!(SameServer.for_deployment(), SameServer);
    }

    #[test]
    fn a_failed_login_outranks_the_failures_of_other_hosts() {
        assert_eq!(Reason::of_hosts([ConnectionRefused, LoginFailed, Other].into_iter()), LoginFailed);
        assert_eq!(Reason::of_hosts([NoAnswer, Other].into_iter()), Other);
    }
}
