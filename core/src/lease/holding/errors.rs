//! Explains how a lease has ended, in its errors and its warning.
//!
//! The watchdog retries a failed renewal quietly, so this is the only place where the program learns what went wrong.

use super::held_lock::HeldLock;
use super::machine::{End, LeaseState};
use crate::error::{Error, ErrorKind, LostReason, Result, TransactionOutcome, report::Reports, summary};
use crate::runtime::{events, sync::Locked};
use std::{sync::Arc, sync::atomic::Ordering, time::Duration};

impl HeldLock {
    pub(crate) fn ensure_held(self: &Arc<Self>) -> Result<()> {
        if self.held() { Ok(()) } else { Err(self.end_error()) }
    }

    /// The error of an operation on a lease that is no longer held.
    pub(super) fn end_error(self: &Arc<Self>) -> Error {
        match self.read(LeaseState::end) {
            Some(End::Lost(_)) => self.lost_error(),
            Some(End::Exported) => self.lease_error(ErrorKind::Closed, "was exported"),
            _ => self.lease_error(ErrorKind::Closed, "was already released"),
        }
    }

    pub(crate) fn lost_error(self: &Arc<Self>) -> Error {
        self.first_lost().describe_loss(self.lost_reason().unwrap_or(LostReason::Expired))
    }

    /// Adds what the lease knows to a Lost error that a request has found.
    pub(crate) fn as_loss(self: &Arc<Self>, error: Error) -> Error {
        let reason = self.lost_reason().unwrap_or(LostReason::Expired);
        error.with_lost_reason(reason).with_transaction_outcome(self.transaction_outcome())
    }

    fn describe_loss(&self, reason: LostReason) -> Error {
        let validity = self.validity();
        let lost = |what: &str| self.lease_error(ErrorKind::Lost, what).with_lost_reason(reason);
        let seconds = |time: Duration| time.as_millis() as f64 / 1000.0;
        let cause = |lead: &str| self.expiry_cause().map(|cause| format!("{lead}: {cause}")).unwrap_or_default();
        match reason {
            LostReason::MaxHold => lost("was lost: it was held for longer than max_hold"),
            _ if self.released() => lost("was lost: the lock was no longer held at release"),
            LostReason::Taken => lost("was lost: the lock was broken, deleted or taken by another client"),
            LostReason::Closed if self.client.process.descriptors_closed() => {
                lost("was lost: the program has closed all descriptors")
            }
            LostReason::Closed => lost("was lost: the client was closed while it was held"),
            LostReason::Expired if validity.ends_early() => lost(&format!(
                "was lost: no majority confirmed it for {} s, so a restarted server may grant the lock again (max_ttl){}",
                seconds(validity.reliable_ttl(&self.client.settings)),
                cause("")
            )),
            LostReason::Expired => {
                lost(&format!("expired after {} s{}", seconds(validity.ttl), cause(" without a successful renewal")))
                    .with_lease_options(validity.ttl, validity.renew)
                    .with_servers(self.last_failure())
            }
        }
    }

    pub(in crate::lease) fn warn_of_loss(&self, reason: LostReason) {
        events::warn!(
            name = self.lost_name(),
            label = self.label(),
            fence = self.fence(),
            reason = reason.name(),
            cause = self.expiry_cause().filter(|_| reason == LostReason::Expired),
            "lease lost"
        );
    }

    /// Returns why the lease was not extended, or `None` if nobody wanted it to be.
    pub(crate) fn expiry_cause(&self) -> Option<String> {
        let validity = self.validity();
        let reports = self.last_failure();
        let describe = || summary::describe_outage(&reports);
        match reports.servers() {
            [] if !validity.needs_renewal() => None,
            [] if validity.is_unconfirmed || self.released() => Some("no answer before the deadline".to_owned()),
            [] => Some("none was sent in time; the process may have been paused".to_owned()),
            [_] => Some(describe()),
            quorum => Some(quorum.iter().fold(describe(), |text, it| format!("{text}; {}: {}", it.address, it.cause))),
        }
    }

    fn last_failure(&self) -> Reports {
        self.inner.locked().last_failure.as_deref().cloned().unwrap_or_default()
    }

    /// Keeps the result of an extension or of a job's last write, to explain a later expiry.
    pub(crate) fn record_result<T>(&self, result: &Result<T>) {
        match result {
            Ok(_) => self.inner.locked().last_failure = None,
            Err(error) if error.kind() == ErrorKind::Unavailable => {
                self.inner.locked().last_failure = Some(Box::new(error.reports().clone()))
            }
            Err(_) => {}
        }
    }

    /// A lease without a transaction of its own may enclose that of another lock, so `None` means that none has run in this process.
    fn transaction_outcome(&self) -> Option<TransactionOutcome> {
        let other_has_run = self.client.process.transaction_steps.load(Ordering::Relaxed) != self.transaction_steps;
        self.last_transaction.locked().or(other_has_run.then_some(TransactionOutcome::Unknown))
    }

    /// Creates the error `lease on "NAME" WHAT`.
    fn lease_error(&self, kind: ErrorKind, what: &str) -> Error {
        let error = Error::about(kind, "lease on".to_owned(), format_args!(" {what}"));
        self.named_as(if kind == ErrorKind::Lost { self.lost_name() } else { &self.name }, error)
            .with_transaction_outcome(self.transaction_outcome())
    }

    /// Adds the lock's name and label to an error.
    pub(super) fn named(&self, error: Error) -> Error {
        self.named_as(&self.name, error)
    }

    pub(super) fn named_as(&self, name: &str, error: Error) -> Error {
        error.with_name(name).with_label(Some(&self.label))
    }
}

/// Returns the first result, unless another is worse: a loss, and then any other error.
pub(in crate::lease) fn worst<T>(results: Vec<Result<T>>) -> Result<T> {
    let rank = |result: &Result<T>| match result {
        Err(error) if error.kind() == ErrorKind::Lost => 0,
        Err(_) => 1,
        Ok(_) => 2,
    };
    results.into_iter().min_by_key(rank).expect("a lease has at least one name")
}
