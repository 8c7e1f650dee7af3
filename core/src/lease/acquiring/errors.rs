//! The errors of a failed acquire.

use super::line::Member;
use super::state::{AcquireState, AttemptFailure};
use crate::error::{self, Error, ErrorKind, Outcome, summary};
use crate::{backend::mode::Mode, runtime::events};

/// The usual reason for a Busy error.
pub(crate) const HELD_BY_OTHER: &str = "another client holds it";

impl AcquireState<'_> {
    pub(super) fn error(&self, failure: AttemptFailure) -> Error {
        use AttemptFailure::{Busy, ConfirmedTooLate, NoQuorum, Refused, SplitVote, WaitExpired};
        let servers = self.client.server_reports(|server| self.causes[server].clone());
        let kind = match failure {
            Busy { .. } => ErrorKind::Busy,
            Refused => ErrorKind::Refused,
            NoQuorum | WaitExpired | SplitVote | ConfirmedTooLate => ErrorKind::Unavailable,
        };
        let reason = match failure {
            Busy { .. } if !self.is_non_blocking() && self.own_lease().is_some() => {
                "this client already holds it; if that lease is the caller's, pass it as `within`"
            }
            Busy { .. } if matches!(self.keys.mode, Mode::Permits { .. }) => "not enough permits are free",
            Busy { .. } => HELD_BY_OTHER,
            NoQuorum | WaitExpired | Refused => &summary::describe_servers(kind, &servers),
            SplitVote => "split vote: the lock is taken on some servers, but no holder was found on a majority",
            ConfirmedTooLate => "the grant was confirmed too late to be valid; raise ttl or max_hold",
        };
        let error = self.new_error(kind, reason).with_servers(servers);
        let error = error.with_attempts(self.attempts, self.client.clock.now().since(self.started));
        let outcome = if self.outcome_unknown { Outcome::Unknown } else { Outcome::NotApplied };
        if kind == ErrorKind::Busy { error } else { error.with_outcome(outcome) }
    }

    /// Returns the error for a wait that expired while other callers in this process were polling. It reports what they found.
    pub(super) fn timed_out_behind(&self, line: &Member) -> Error {
        let (kind, reason) = match line.found_busy() {
            true => (ErrorKind::Busy, "another client holds it, and other callers in this process are waiting too"),
            false => (ErrorKind::Unavailable, "timed out behind other callers in this process, who got no answer"),
        };
        self.new_error(kind, reason)
    }

    /// Logs and returns the error for a caller that would wait for itself.
    pub(super) fn deadlock_error(&self) -> Error {
        let reason = "the caller already holds it and would wait for itself; pass the outer lease as `within`";
        events::warn!(name = self.name, label = self.settings.label, "cannot acquire a lock: {reason}");
        let elapsed = self.client.clock.now().since(self.started);
        Error::cannot(ErrorKind::Busy, "acquire", reason).with_attempts(self.attempts, elapsed).with_deadlock()
    }

    /// Words an error as a timeout if the lock stayed busy during a wait, and as `cannot acquire` otherwise.
    fn new_error(&self, kind: ErrorKind, reason: &str) -> Error {
        if kind != ErrorKind::Busy || self.is_non_blocking() {
            return Error::cannot(kind, "acquire", reason);
        }
        let waited = error::format_elapsed(self.client.clock.now().since(self.started));
        Error::about(kind, format!("timed out after {waited} waiting for"), format_args!(": {reason}"))
    }
}
