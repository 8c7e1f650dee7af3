//! [`Gate`]: facts go in, and decisions come out.

use crate::backend::redis::layout::{Layout, cross_shard_error};
use crate::error::backend::{BackendError, Reason};
use std::time::Duration;
use tokio::time::Instant;

/// How long holders get to restore their locks after a restart, a promotion or an eviction.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(2);
/// The longest wait for a recorded grace period, with some time to read its record.
const MAX_RECORD_WAIT: Duration = Duration::from_millis(2500);
/// The longest wait of one request, however many grace periods follow each other.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(5);
const IN_GRACE_PERIOD: &str = "grace period after a restart or failover: previous holders restore their locks first";

/// What a server's INFO says about locks on it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServerTraits {
    /// Why it can admit a second holder without any failure.
    pub flaw: Option<String>,
    /// Whether it evicts keys when it is full.
    pub evicts: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Fact {
    Identified(ServerTraits),
    Classified(Layout),
    /// The server could not be identified for the time being.
    NotIdentified(BackendError),
    /// This client has seen the server restart or replace another. The grace period begins when it accepts a write.
    Restarted,
    /// The server is loading, or is a replica that may be promoted without the latest locks.
    WriteRejected(BackendError),
    Writable,
    /// The sentinels have announced this primary, and other clients may use the old one until then.
    Announced {
        ends: Instant,
    },
    /// `restart_guard` is set, and a lease that the server has forgotten may be valid until then.
    Guarded {
        ends: Instant,
    },
    /// The server's record is being read, because the connection is new or the server may have lost keys.
    RecordInDoubt,
    RecordShowsGrace,
    RecordShowsNoGrace,
    /// The server has rejected the attempt to read the record, for the time being.
    RecordUnreadable,
}

/// A request that has to ask the gate.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GateRequest {
    /// The TTL of the lease that it may start. Without one, it ignores grace periods.
    pub lease_ttl: Option<Duration>,
    pub needs_safe_server: bool,
    /// Its keys may be on different servers of a sharding proxy.
    pub needs_one_machine: bool,
    /// When it first asked.
    pub asked: Instant,
    /// When a server that has still not answered counts as silent.
    pub reply_due: Instant,
    /// When its caller gives up.
    pub deadline: Option<Instant>,
    /// Its caller has something better to do than to wait: it keeps a place in the queue, or counts the other servers of a quorum.
    pub prefers_refusal: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum GateDecision {
    Grant,
    /// Ask again at this time, or after the next fact.
    WaitUntil(Instant),
    Refuse(BackendError),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Restart {
    NoneSeen,
    /// A write is on its way, to show whether the server accepts them.
    Probing,
    Unwritable(BackendError),
    WritableSince(Instant),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Record {
    Reading,
    Grace,
    NoGrace,
    Unreadable,
}

/// What one client knows about whether one server may grant locks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Gate {
    /// False with `restart_guard` off. The client then accepts any server, and ignores its record.
    is_enforced: bool,
    traits: Result<ServerTraits, BackendError>,
    layout: Option<Layout>,
    restart: Restart,
    announcement_ends: Option<Instant>,
    guard_ends: Option<Instant>,
    record: Record,
}

impl Gate {
    pub(crate) fn new(is_enforced: bool) -> Gate {
        Gate {
            is_enforced,
            traits: Err(not_identified()),
            layout: None,
            restart: Restart::NoneSeen,
            announcement_ends: None,
            guard_ends: None,
            record: Record::Reading,
        }
    }

    pub(crate) fn learn(&mut self, fact: Fact, now: Instant) {
        match fact {
            Fact::Identified(traits) => self.traits = Ok(traits),
            Fact::Classified(layout) => self.layout = Some(layout),
            Fact::NotIdentified(error) if self.traits.is_err() => self.traits = Err(not_sent(error)),
            Fact::NotIdentified(_) => {}
            Fact::Restarted => self.restart = Restart::Probing,
            Fact::WriteRejected(error) => self.restart = Restart::Unwritable(not_sent(error)),
            Fact::Writable => self.restart = Restart::WritableSince(now),
            Fact::Announced { ends } => self.announcement_ends = Some(ends),
            Fact::Guarded { ends } => self.guard_ends = Some(ends),
            Fact::RecordInDoubt => self.record = Record::Reading,
            Fact::RecordShowsGrace => self.record = Record::Grace,
            Fact::RecordShowsNoGrace => self.record = Record::NoGrace,
            Fact::RecordUnreadable => self.record = Record::Unreadable,
        }
    }

    pub(crate) fn decide(&self, request: &GateRequest, now: Instant) -> GateDecision {
        if request.needs_one_machine && self.layout == Some(Layout::Proxy) {
            return GateDecision::Refuse(cross_shard_error());
        }
        if let Some(objection) = self.objection(request) {
            let may_change = self.record == Record::Reading && now < request.reply_due;
            return if may_change {
                GateDecision::WaitUntil(request.reply_due)
            } else {
                GateDecision::Refuse(objection)
            };
        }
        let Some(ttl) = request.lease_ttl else { return GateDecision::Grant };
        if let Some(ends) = self.guard_ends.filter(|ends| now < *ends) {
            return GateDecision::Refuse(guarded(ends - now));
        }
        let grace = GRACE_PERIOD.min(ttl / 2);
        let after_restart = match &self.restart {
            Restart::NoneSeen => None,
            Restart::Probing if now < request.reply_due => Some(now + grace),
            Restart::Probing => return GateDecision::Refuse(in_grace_period()),
            Restart::Unwritable(error) => return GateDecision::Refuse(error.clone()),
            Restart::WritableSince(start) => Some(*start + grace),
        };
        match after_restart.max(self.announcement_ends).filter(|ends| now < *ends) {
            Some(ends) if !request.can_wait_until(ends) => GateDecision::Refuse(in_grace_period()),
            Some(ends) if self.restart == Restart::Probing => GateDecision::WaitUntil(ends.min(request.reply_due)),
            Some(ends) => GateDecision::WaitUntil(ends),
            None => self.wait_for_record(request, now).map_or(GateDecision::Grant, GateDecision::WaitUntil),
        }
    }

    /// Returns until when the record holds `request` back. That also applies to a grant whose request was sent before the record came
    /// into doubt, so that a former holder of its lock is notified first.
    pub(crate) fn wait_for_record(&self, request: &GateRequest, now: Instant) -> Option<Instant> {
        if !self.is_enforced || !matches!(self.record, Record::Reading | Record::Grace) {
            return None;
        }
        let time_left = request.deadline.map_or(Duration::MAX, |end| end.saturating_duration_since(request.asked));
        let longest = MAX_RECORD_WAIT.min(request.lease_ttl? / 4).min(time_left / 2);
        Some(request.asked + longest).filter(|end| now < *end)
    }

    /// Whether a new request should have the server read again, because what the last reading found may be over or corrected.
    pub(crate) fn is_outdated_for(&self, request: &GateRequest) -> bool {
        self.record == Record::Unreadable || (self.record != Record::Reading && self.objection(request).is_some())
    }

    /// Why the server cannot take `request` at any time, as far as is known.
    fn objection(&self, request: &GateRequest) -> Option<BackendError> {
        match &self.traits {
            Err(error) if request.needs_one_machine => Some(error.clone()),
            Ok(_) if request.needs_one_machine && self.layout.is_none() => Some(not_identified()),
            _ if !(request.needs_safe_server && self.is_enforced) => None,
            Ok(traits) => traits.flaw.as_ref().map(BackendError::refused),
            Err(error) => Some(error.clone()),
        }
    }

    /// Whether a grace period will begin as soon as the server accepts a write.
    pub(crate) fn awaits_write(&self) -> bool {
        matches!(self.restart, Restart::Probing | Restart::Unwritable(_))
    }

    /// The error with which the server rejects writes.
    pub(crate) fn write_error(&self) -> Option<&BackendError> {
        if let Restart::Unwritable(error) = &self.restart { Some(error) } else { None }
    }

    pub(crate) fn layout(&self) -> Option<Layout> {
        self.layout
    }

    pub(crate) fn evicts(&self) -> bool {
        self.traits.as_ref().is_ok_and(|traits| traits.evicts)
    }

    /// Whether the record must be read behind an acquire, because only that shows an eviction of keys that were in use.
    pub(crate) fn checks_record(&self) -> bool {
        self.evicts() && self.record == Record::NoGrace
    }
}

impl GateRequest {
    fn can_wait_until(&self, end: Instant) -> bool {
        !self.prefers_refusal && end <= self.asked + MAX_WAIT && self.deadline.is_none_or(|deadline| end < deadline)
    }
}

/// The error of another request, for one that it keeps from being sent.
fn not_sent(error: BackendError) -> BackendError {
    BackendError { maybe_applied: false, script_aborted: false, ..error }
}

fn not_identified() -> BackendError {
    BackendError::not_sent("no answer to INFO").because(Reason::NoAnswer)
}

fn in_grace_period() -> BackendError {
    BackendError::not_sent(IN_GRACE_PERIOD).because(Reason::GracePeriod)
}

fn guarded(left: Duration) -> BackendError {
    let seconds = left.as_secs_f64().ceil();
    BackendError::not_sent(format!(
        "restarted recently, perhaps without its locks: it grants locks again in {seconds} s (restart_guard)"
    ))
}
