//! The errors of a failed acquire.

use super::line::Member;
use super::state::{AcquireState, AttemptFailure};
use crate::error::{self, Error, ErrorKind, Outcome};
use crate::{backend::mode::Mode, runtime::events};

/// The usual reason for a Busy error.
pub(crate) const HELD_BY_OTHER: &str = "another client holds it";
const SPLIT_VOTE: &str = "split vote: the lock is taken on some servers, but no holder was found on a majority";
const CONFIRMED_TOO_LATE: &str = "the grant was confirmed too late to be valid; raise ttl or max_hold";

impl AcquireState<'_> {
    pub(super) fn error(&self, failure: AttemptFailure) -> Error {
        use AttemptFailure::{Busy, ConfirmedTooLate, NoQuorum, Refused, SplitVote, WaitExpired};
        let servers = self.client.server_reports(|server| self.causes[server].clone());
        let kind = match failure {
            Busy { .. } => ErrorKind::Busy,
            Refused => ErrorKind::Refused,
            NoQuorum | WaitExpired | SplitVote | ConfirmedTooLate => ErrorKind::Unavailable,
        };
        let error = match failure {
            Busy { .. } => self.busy_error().with_servers(servers),
            NoQuorum | WaitExpired | Refused => Error::from_servers(kind, "acquire", servers),
            SplitVote => self.new_error(kind, SPLIT_VOTE).with_servers(servers),
            ConfirmedTooLate => self.new_error(kind, CONFIRMED_TOO_LATE).with_servers(servers),
        };
        let error = error.with_attempts(self.attempts, self.client.clock.now().since(self.started));
        let outcome = if self.outcome_unknown { Outcome::Unknown } else { Outcome::NotApplied };
        if kind == ErrorKind::Busy { error } else { error.with_outcome(outcome) }
    }

    fn busy_error(&self) -> Error {
        if !self.is_non_blocking() && self.own_lease().is_some() {
            let reason = "this client already holds it; if that lease is the caller's, pass it as `within`";
            self.new_error(ErrorKind::Busy, reason)
        } else if matches!(self.keys.mode, Mode::Permits { .. }) {
            self.new_error(ErrorKind::Busy, "not enough permits are free")
        } else {
            self.new_error(ErrorKind::Busy, HELD_BY_OTHER).with_general_reason(HELD_BY_OTHER)
        }
    }

    /// Returns the error for a wait that expired while other callers in this process were polling. It reports what they found.
    pub(super) fn timed_out_behind(&self, line: &Member) -> Error {
        if line.found_busy() {
            let reason = "another client holds it, and other callers in this process are waiting too";
            self.new_error(ErrorKind::Busy, reason).with_general_reason(reason)
        } else {
            self.new_error(ErrorKind::Unavailable, "timed out behind other callers in this process, who got no answer")
        }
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
