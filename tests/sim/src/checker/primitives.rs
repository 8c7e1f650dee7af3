//! The guarantees that elections, jobs, rate limits and atomic updates add to those of a lock.

mod atomics;
mod jobs;
mod rates;
pub mod scheduled;

use super::{CallRecord, Rules, Trace, Verdict, ensure};
use crate::clock::Us;
use crate::data_loss::{PASSWORD_PAUSE, ROLLING_PAUSE};
use crate::faults::{Fault, Kind};
use crate::history::{Call, End, Event, Guarantee, Mode, Name};
use crate::network::KEEPALIVE;
use crate::options::ClientConfig;
use crate::plan::{PERMITS, Workload};
use crate::reports::Report;
use std::collections::BTreeMap;

pub const RULES: Rules = &[
    lock_delay,
    delay_after_break,
    max_hold_limit,
    permit_count,
    jobs::runs_once,
    jobs::forget,
    jobs::attempts,
    jobs::is_not_skipped,
    rates::bound,
    rates::throughput,
    rates::peeks,
    atomics::audits,
    atomics::counter,
    atomics::fenced_writes,
];

/// If a leader does not resign, or a worker dies, no lease is granted until the delay has passed.
fn lock_delay(trace: &Trace) -> Verdict {
    let mut last = None;
    for (at, event) in trace.events().filter(|_| trace.plan.delay > 0) {
        let Event::Valid { call, until, .. } = *event else { continue };
        if let Some((before, ended)) = last.filter(|(before, _)| *before != call && until > at) {
            let record = &trace.calls[&before];
            let ended = match record.ended {
                Some((_, End::Closed)) => trace.lost_by_close(before).expect("it was reported").min(ended),
                _ => ended,
            };
            let free = matches!(record.ended, Some((_, End::Released))) || at >= ended + trace.plan.delay * 99 / 100;
            ensure!(
                free || trace.excused(
                    Guarantee::Durability,
                    record.requested_at.min(trace.calls[&call].requested_at),
                    at
                ),
                at,
                "lock delay: call {call} follows {before} too soon"
            );
        }
        last = (until > at).then_some((call, until)).or(last);
    }
    Ok(())
}

/// After a break, no new leader is elected until the delay has passed.
fn delay_after_break(trace: &Trace) -> Verdict {
    for (broken, event) in trace.events().filter(|_| trace.plan.workload == Workload::Election) {
        let Event::Broken { began, .. } = *event else { continue };
        let granted = || trace.calls.iter().filter(|(_, record)| record.ended.is_some());
        let deposed =
            granted().find(|(_, record)| record.returned_at < began && record.ended.is_some_and(|(at, _)| at > broken));
        let Some((_, leader)) = deposed else { continue };
        for (call, next) in granted().filter(|(_, record)| record.returned_at > began) {
            let disturbed = trace.faults(leader.requested_at, next.returned_at).any(|fault| fault.kind != Kind::Break);
            let in_time = next.returned_at >= began + trace.plan.delay * 99 / 100;
            ensure!(
                in_time || disturbed,
                next.returned_at,
                "delay after break: call {call} becomes the leader too soon"
            );
        }
    }
    Ok(())
}

/// No lease outlasts its `max_hold`. A multi-lock gets its full time, counted from its last grant.
fn max_hold_limit(trace: &Trace) -> Verdict {
    let (mut limits, mut deadlines) = (BTreeMap::new(), BTreeMap::<Call, BTreeMap<Name, Us>>::new());
    for (at, event) in trace.events() {
        let call = match *event {
            Event::Valid { call, name, until, .. } => {
                deadlines.entry(call).or_default().insert(name, until);
                call
            }
            Event::Reported(Report::LeaseOptions { call, max_hold, renews }) => {
                limits.extend(max_hold.map(|limit| (call, at + limit * 101 / 100)));
                let record = &trace.calls[&call];
                let whole = ClientConfig::of(&trace.plan, record.process)
                    .ttl
                    .min(max_hold.unwrap_or(Us::MAX))
                    .min(trace.plan.max_ttl);
                let left = deadlines[&call].values().min().expect("a lock") - at;
                let fixed = record.tokens.len() > 1 && (max_hold.is_some() || !renews);
                let enough = left >= whole * 98 / 100 - trace.plan.tolerance();
                ensure!(
                    enough || !fixed || !trace.is_fault_free(record.requested_at, at),
                    at,
                    "multi-lock TTL: call {call} has only {left} left"
                );
                call
            }
            _ => continue,
        };
        let within = limits.get(&call).is_none_or(|limit| deadlines[&call].values().all(|until| until <= limit));
        ensure!(within, at, "max_hold: call {call} relies on its lease for longer");
    }
    Ok(())
}

/// A client that knows of fewer permits gets none while that many are held.
fn permit_count(trace: &Trace) -> Verdict {
    let permits = |record: &CallRecord| if let Mode::Permits(n) = record.mode { n } else { 0 };
    for (call, record) in trace.calls.iter().filter(|(_, record)| record.ended.is_some() && permits(record) > 0) {
        let throughout = |other: &&CallRecord| {
            other.returned_at < record.requested_at && other.ended.is_some_and(|(at, _)| at > record.returned_at)
        };
        let held: u32 = trace.calls.values().filter(throughout).map(permits).sum();
        let fits = held + permits(record) <= trace.permits_known_to(record);
        ensure!(
            fits || !trace.is_fault_free(record.requested_at, record.returned_at),
            record.returned_at,
            "permits: call {call} is granted while {held} are held"
        );
    }
    Ok(())
}

impl Trace<'_> {
    pub(super) fn permits_known_to(&self, record: &CallRecord) -> u32 {
        if self.plan.workload == Workload::Semaphore {
            ClientConfig::of(&self.plan, record.process).permits
        } else {
            PERMITS
        }
    }

    /// The permits that this call's client does not know of: it treats them as held.
    pub(super) fn unknown_permits(&self, record: &CallRecord) -> Option<Mode> {
        (self.plan.workload == Workload::Semaphore).then(|| Mode::Permits(PERMITS - self.permits_known_to(record)))
    }

    /// The shortest time for which a call of this process requests a lock at this moment: its TTL, or its `max_hold`.
    pub(super) fn shortest_ttl(&self, process: usize, at: Us) -> Us {
        let bounds = self.reports().filter_map(|(requested_at, report)| {
            let Report::MaxHold { call, max_hold } = report else { return None };
            let record = &self.calls[&call];
            (record.process == process && requested_at <= at && at <= record.returned_at + self.plan.tolerance())
                .then_some(max_hold)
        });
        bounds.fold(ClientConfig::of(&self.plan, process).ttl, Us::min)
    }

    fn reports(&self) -> impl Iterator<Item = (Us, Report)> {
        self.events()
            .filter_map(|(at, event)| if let Event::Reported(report) = event { Some((at, *report)) } else { None })
    }

    /// The faults that may have an effect between `from` and `to`.
    pub(super) fn faults(&self, from: Us, to: Us) -> impl Iterator<Item = &Fault> {
        let effect = |fault: &Fault| match fault.kind {
            Kind::LostCommand | Kind::LostReply | Kind::Kill => KEEPALIVE,
            Kind::Failover => fault.lasts + 2 * self.plan.recovery_time(),
            Kind::RollingRestart => (self.plan.ttl / 10 + ROLLING_PAUSE) * self.plan.voters() as Us,
            Kind::PasswordChange => PASSWORD_PAUSE * self.plan.voters() as Us + fault.lasts,
            _ => 2 * fault.lasts,
        };
        let active = self
            .faults
            .iter()
            .filter(move |(at, fault)| *at <= to && from <= at + effect(fault) + self.plan.recovery_time());
        active.map(|(_, fault)| fault)
    }

    /// Whether no fault has an effect. Unlike [`Trace::calm`], this holds while a program leaves a lock taken.
    fn is_fault_free(&self, from: Us, to: Us) -> bool {
        from > self.plan.young_period() + self.plan.new_deployment.unwrap_or(0)
            && self.faults(from, to).next().is_none()
    }
}
