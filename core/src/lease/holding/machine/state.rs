//! The transitions of a lease.
//!
//! Only the local clock decides how long it is held: once the deadline has passed, the lease is lost, whatever the servers reply or fail
//! to reply.

use super::events::{Actions, Custody, End, Event, Free, LastRequest};
use super::schedule::Schedule;
use super::validity::{Validity, whole_ms};
use crate::options::{ClientSettings, LockSettings};
use crate::{error::LostReason, runtime::clock::Moment};
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::lease) struct LeaseState {
    pub(super) phase: Phase,
    pub(super) validity: Validity,
    pub(super) schedule: Schedule,
    /// Whether the release is a resignation or a job's success. `lock_delay` applies to every other end.
    resigns: bool,
    /// The lock stays taken until then, however the lease ends (`at_least_for`).
    taken_until: Moment,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Phase {
    Held(Usage),
    /// The work is over, and the last request will show whether the lock lasted until then.
    Releasing,
    Ended(End, Custody),
}

/// What is known about the work under a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Usage {
    /// Work may be running until the release, or until the process ends.
    InUse,
    /// Work may outlast the process.
    Unbounded,
}

impl LeaseState {
    /// For a grant that was requested at `sent`, and expires at `expiry`.
    pub(in crate::lease) fn new(
        client: &ClientSettings,
        lock: &LockSettings,
        sent: Moment,
        expiry: Moment,
        now: Moment,
    ) -> Self {
        let validity = Validity::new(client, lock, sent, expiry);
        let valid_for = expiry.min(sent + lock.validity(client)).since(now);
        let schedule = Schedule::new(valid_for, validity.reliable_ttl(client), now);
        LeaseState { phase: Phase::Held(Usage::InUse), validity, schedule, resigns: true, taken_until: Moment(0) }
    }

    pub(in crate::lease) fn handle(&mut self, client: &ClientSettings, event: Event, now: Moment) -> Actions {
        let mut actions = Actions::default();
        if let Phase::Held(usage) = self.phase
            && now >= self.validity.deadline
            && event != Event::DescriptorsClosed
        {
            self.expire(client, usage, now, &mut actions);
        }
        match self.phase {
            Phase::Held(usage) => {
                let timeout = self.next_timeout();
                self.while_held(client, usage, event, now, &mut actions);
                let is_awake = matches!(event, Event::Wake { .. } | Event::RequestEnded { .. });
                actions.wake_watchdog = !is_awake && !actions.stopped && self.next_timeout() < timeout;
            }
            Phase::Releasing => self.while_releasing(event, now, &mut actions),
            Phase::Ended(end, custody) => self.after_end(end, custody, event, now, &mut actions),
        }
        actions
    }

    fn expire(&mut self, client: &ClientSettings, usage: Usage, now: Moment, actions: &mut Actions) {
        let reason = self.validity.lost_reason(now);
        let custody = match reason {
            LostReason::MaxHold => Custody::Holder,
            // The servers still have the lock, and the program may count on that.
            _ if self.validity.is_partly_extended => usage.custody(Custody::HolderOrExit),
            _ if self.validity.ends_early() || self.validity.is_shortened(client) => {
                usage.custody(Custody::HolderOrExit)
            }
            _ => Custody::Freed,
        };
        // The servers may have extended the lock without our knowledge.
        actions.free = (custody == Custody::Freed && self.validity.is_unconfirmed).then_some(Free::Background);
        self.end_as(End::Lost(reason), custody, actions);
    }

    fn while_held(&mut self, client: &ClientSettings, usage: Usage, event: Event, now: Moment, actions: &mut Actions) {
        let (validity, schedule) = (&mut self.validity, &mut self.schedule);
        match event {
            Event::Wake { lacking, recheck_from } => actions.send = schedule.poll(validity, lacking, recheck_from, now),
            Event::RequestEnded { failed } => schedule.request_ended(failed, validity.reliable_ttl(client), now),
            Event::Recheck => schedule.check_now(now),
            Event::Extending { ttl } => {
                let deadline = validity.deadline;
                validity.begin_extension(client, ttl, now);
                if validity.deadline < deadline {
                    schedule.renew_within(now, validity.deadline.since(now));
                }
            }
            Event::PartlyExtended => validity.is_partly_extended = true,
            Event::Extended { sent, ttl } => {
                validity.extend(client, ttl, sent);
                schedule.renew_within(sent, validity.reliable_ttl(client));
            }
            Event::Revalidated { sent } => {
                validity.revalidate(client, sent);
                schedule.renew_within(sent, validity.reliable_ttl(client));
            }
            Event::Confirmed { sent } => validity.confirm(sent),
            Event::Limit { renew, max_hold_end } => validity.limit(renew, max_hold_end),

            Event::LeaveToExpire => self.phase = Phase::Held(Usage::Unbounded),
            Event::ApplyLockDelay => self.resigns = false,
            Event::Completed { until } => self.taken_until = until,
            Event::Recorded { keep } => self.record_success(keep, now),

            Event::Release => self.begin_release(actions),
            Event::Exit { owner_works: false } if usage != Usage::Unbounded => {
                self.resigns = false;
                self.begin_release(actions);
            }
            // Until the process dies, the program runs on and notices nothing.
            Event::Signal if usage != Usage::Unbounded => {
                validity.limit(false, None);
                actions.free = Some(Free::AfterDeath);
            }
            Event::Export => self.end_as(End::Exported, Custody::Nobody, actions),
            Event::Abandon => self.end_as(End::Abandoned, usage.custody(Custody::Exit), actions),
            Event::Close => self.end_as(End::Lost(LostReason::Closed), usage.custody(Custody::HolderOrExit), actions),
            Event::Missing | Event::LastRequest(LastRequest::Missing) => {
                self.end_as(End::Lost(LostReason::Taken), Custody::Holder, actions);
            }
            Event::PartlyMissing | Event::Lose(LostReason::Taken) => {
                self.end_as(End::Lost(LostReason::Taken), usage.custody(Custody::AsIfHeld), actions);
            }
            Event::Lose(reason) => self.end_as(End::Lost(reason), usage.custody(Custody::HolderOrExit), actions),
            Event::DescriptorsClosed => self.end_as(End::Lost(LostReason::Closed), Custody::Nobody, actions),
            Event::Tick | Event::LastRequest(_) | Event::Exit { .. } | Event::Signal => {}
        }
    }

    /// [`Event::Missing`] means nothing here, because that request may have followed the release.
    fn while_releasing(&mut self, event: Event, now: Moment, actions: &mut Actions) {
        let lost_at = |now| End::LostAtRelease(self.validity.lost_reason(now));
        let end = match event {
            Event::LastRequest(LastRequest::Done) => End::Released,
            Event::LastRequest(LastRequest::Missing) => lost_at(now),
            Event::LastRequest(LastRequest::TimedOut) => lost_at(now.max(self.validity.deadline)),
            Event::Lose(reason) => End::LostAtRelease(reason),
            Event::Recorded { keep } => return self.record_success(keep, now),
            _ => return,
        };
        self.end_as(end, Custody::Freed, actions);
    }

    fn after_end(&mut self, end: End, custody: Custody, event: Event, now: Moment, actions: &mut Actions) {
        let custody = match (event, custody) {
            (Event::Release, Custody::AsIfHeld | Custody::HolderOrExit | Custody::Holder) => {
                // The process may end right after the release, without its exit handler. After an expiry the servers are probably down.
                let waits = custody != Custody::Holder && end != End::Lost(LostReason::Expired);
                actions.free = Some(if waits { Free::Confirmed } else { Free::Background });
                Custody::Freed
            }
            (Event::Close | Event::Exit { .. }, Custody::AsIfHeld) => Custody::HolderOrExit,
            (Event::Abandon, Custody::AsIfHeld | Custody::HolderOrExit) => Custody::Exit,
            (Event::Abandon, Custody::Holder) => Custody::Nobody,
            (Event::LeaveToExpire, Custody::AsIfHeld | Custody::HolderOrExit | Custody::Holder | Custody::Exit) => {
                Custody::Nobody
            }
            (Event::Completed { until }, _) if matches!(end, End::Lost(_)) && until > now => {
                self.taken_until = until;
                // The servers may still have the lock, for example during its lock delay.
                if custody == Custody::Freed { Custody::Holder } else { custody }
            }
            (Event::Recorded { keep }, _) if end == End::Released => return self.record_success(keep, now),
            _ => return,
        };
        (self.phase, actions.custody) = (Phase::Ended(end, custody), Some(custody));
    }

    fn record_success(&mut self, keep: Duration, now: Moment) {
        self.resigns = true;
        // The job cannot run again while its result is stored. If that covers `at_least_for`, waiters may get the lock immediately.
        if self.taken_until <= now + keep {
            self.taken_until = Moment(0);
        }
    }

    fn begin_release(&mut self, actions: &mut Actions) {
        (self.phase, actions.stopped, actions.free) = (Phase::Releasing, true, Some(Free::Confirmed));
    }

    fn end_as(&mut self, end: End, custody: Custody, actions: &mut Actions) {
        (actions.stopped, actions.ended) = (self.held_until().is_some(), Some(end));
        actions.custody = actions.stopped.then_some(custody);
        self.resigns &= end == End::Released;
        self.phase = Phase::Ended(end, custody);
    }

    /// When the watchdog must pass the next [`Event::Wake`]. A lease that is no longer held needs no timer.
    pub(in crate::lease) fn next_timeout(&self) -> Option<Moment> {
        let deadline = self.held_until()?;
        Some(self.schedule.next_request(&self.validity).map_or(deadline, |at| at.min(deadline)))
    }

    /// The deadline, if the lease was held at the last event.
    pub(in crate::lease) fn held_until(&self) -> Option<Moment> {
        matches!(self.phase, Phase::Held(_)).then_some(self.validity.deadline)
    }

    pub(in crate::lease) fn end(&self) -> Option<End> {
        if let Phase::Ended(end, _) = self.phase { Some(end) } else { None }
    }

    /// Whether the holder released or exported the lease before any loss was known.
    pub(in crate::lease) fn is_released(&self) -> bool {
        matches!(self.phase, Phase::Releasing | Phase::Ended(End::Released | End::Exported | End::LostAtRelease(_), _))
    }

    pub(in crate::lease) fn validity(&self) -> Validity {
        self.validity
    }

    /// How long the lock stays taken after it is freed.
    pub(in crate::lease) fn release_delay(&self) -> ReleaseDelay {
        // Only a signal frees the lock of a lease that is still held.
        let resigns = self.resigns && self.held_until().is_none();
        ReleaseDelay {
            at_least: if resigns { Duration::ZERO } else { self.validity.lock_delay },
            until: self.taken_until,
        }
    }
}

impl Usage {
    /// Returns `custody`, unless the end of the process must not free the lock.
    fn custody(self, custody: Custody) -> Custody {
        if self == Usage::Unbounded { Custody::Nobody } else { custody }
    }
}

#[derive(Clone, Copy)]
pub(in crate::lease) struct ReleaseDelay {
    at_least: Duration,
    until: Moment,
}

impl ReleaseDelay {
    /// The delay of a release that is sent at `now`.
    pub(in crate::lease) fn at(self, now: Moment) -> Duration {
        whole_ms(self.at_least.max(self.until.since(now)))
    }
}
