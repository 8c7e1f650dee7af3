//! What elections, jobs, rate limits and atomic updates promise beyond a lock.

mod atomics;
mod jobs;
mod rates;

use super::{Case, Life, Rules, Verdict, ensure};
use crate::clock::Us;
use crate::data_loss::{PASSWORD_PAUSE, ROLLING_PAUSE};
use crate::faults::{Fault, Kind};
use crate::history::{Call, End, Event, Name, Promise, Wish};
use crate::network::KEEPALIVE;
use crate::options::Own;
use crate::plan::{PERMITS, Use};
use crate::reports::Report;
use std::collections::BTreeMap;

pub const RULES: Rules = &[
    delay,
    delay_after_break,
    hold_time,
    own_permits,
    jobs::once,
    jobs::forget,
    jobs::attempts,
    jobs::somebody_runs,
    rates::bound,
    rates::peeks,
    atomics::audits,
    atomics::counter,
    atomics::fenced_writes,
];

/// After a leader that did not resign, or a worker that died, nobody comes for the delay.
fn delay(case: &Case) -> Verdict {
    let mut last = None;
    for (at, event) in case.events().filter(|_| case.plan.delay > 0) {
        let Event::Valid { call, until, .. } = *event else { continue };
        if let Some((before, ended)) = last.filter(|(before, _)| *before != call && until > at) {
            let life = &case.calls[&before];
            let free = matches!(life.ended, Some((_, End::Released))) || at >= ended + case.plan.delay * 99 / 100;
            ensure!(
                free || case.excused(Promise::Memory, life.asked.min(case.calls[&call].asked), at),
                at,
                "delay: call {call} follows {before} too soon"
            );
        }
        last = Some((call, until)).filter(|_| until > at).or(last);
    }
    Ok(())
}

/// After a break nobody follows the deposed leader for the delay.
fn delay_after_break(case: &Case) -> Verdict {
    for (broken, event) in case.events().filter(|_| case.plan.what == Use::Election) {
        let Event::Broken { began, .. } = *event else { continue };
        let granted = || case.calls.iter().filter(|(_, life)| life.ended.is_some());
        let deposed =
            granted().find(|(_, life)| life.answered < began && life.ended.is_some_and(|(at, _)| at > broken));
        let Some((_, leader)) = deposed else { continue };
        for (call, next) in granted().filter(|(_, life)| life.answered > began) {
            let disturbed = case.faults(leader.asked, next.answered).any(|fault| fault.kind != Kind::Break);
            let in_time = next.answered >= began + case.plan.delay * 99 / 100;
            ensure!(in_time || disturbed, next.answered, "break: call {call} leads too soon after it");
        }
    }
    Ok(())
}

/// No lease outlasts its `max_hold`. Several locks get their whole time from the last grant on.
fn hold_time(case: &Case) -> Verdict {
    let (mut limits, mut deadlines) = (BTreeMap::new(), BTreeMap::<Call, BTreeMap<Name, Us>>::new());
    for (at, event) in case.events() {
        let call = match *event {
            Event::Valid { call, name, until, .. } => {
                deadlines.entry(call).or_default().insert(name, until);
                call
            }
            Event::Reported(Report::Terms { call, max_hold, renews }) => {
                limits.extend(max_hold.map(|limit| (call, at + limit * 101 / 100)));
                let life = &case.calls[&call];
                let whole =
                    Own::of(&case.plan, life.process).ttl.min(max_hold.unwrap_or(Us::MAX)).min(case.plan.max_ttl);
                let left = deadlines[&call].values().min().expect("a lock") - at;
                let fixed = life.tokens.len() > 1 && (max_hold.is_some() || !renews);
                let enough = left >= whole * 98 / 100 - case.plan.moment();
                ensure!(enough || !fixed || !case.quiet(life.asked, at), at, "last grant: call {call} has {left} left");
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
fn own_permits(case: &Case) -> Verdict {
    let permits = |life: &Life| if let Wish::Permits(n) = life.wish { n } else { 0 };
    for (call, life) in case.calls.iter().filter(|(_, life)| life.ended.is_some() && permits(life) > 0) {
        let throughout =
            |other: &&Life| other.answered < life.asked && other.ended.is_some_and(|(at, _)| at > life.answered);
        let held: u32 = case.calls.values().filter(throughout).map(permits).sum();
        let fits = held + permits(life) <= case.permits_known_to(life);
        ensure!(fits || !case.quiet(life.asked, life.answered), life.answered, "permits: call {call} joins {held}");
    }
    Ok(())
}

impl Case<'_> {
    pub(super) fn permits_known_to(&self, life: &Life) -> u32 {
        if self.plan.what == Use::Semaphore { Own::of(&self.plan, life.process).permits } else { PERMITS }
    }

    /// The permits that this call's client does not know of: for it, they are as good as held.
    pub(super) fn unknown_permits(&self, life: &Life) -> Option<Wish> {
        (self.plan.what == Use::Semaphore).then(|| Wish::Permits(PERMITS - self.permits_known_to(life)))
    }

    /// The shortest time for which a call of this process asks for a lock at this moment: its TTL, or its `max_hold`.
    pub(super) fn shortest_ttl(&self, process: usize, at: Us) -> Us {
        let bounds = self.reports().filter_map(|(asked, report)| {
            let Report::Bounded { call, max_hold } = report else { return None };
            let life = &self.calls[&call];
            (life.process == process && asked <= at && at <= life.answered + self.plan.moment()).then_some(max_hold)
        });
        bounds.fold(Own::of(&self.plan, process).ttl, Us::min)
    }

    fn reports(&self) -> impl Iterator<Item = (Us, Report)> {
        self.events()
            .filter_map(|(at, event)| if let Event::Reported(report) = event { Some((at, *report)) } else { None })
    }

    /// The faults that may have an effect at some moment of this time.
    fn faults(&self, from: Us, to: Us) -> impl Iterator<Item = &Fault> {
        let effect = |fault: &Fault| match fault.kind {
            Kind::LostCommand | Kind::LostAnswer | Kind::Kill => KEEPALIVE,
            Kind::Failover => fault.lasts + 2 * self.plan.aftermath(),
            Kind::RollingRestart => (self.plan.ttl / 10 + ROLLING_PAUSE) * self.plan.voters() as Us,
            Kind::PasswordChange => PASSWORD_PAUSE * self.plan.voters() as Us + fault.lasts,
            _ => 2 * fault.lasts,
        };
        let active = self
            .faults
            .iter()
            .filter(move |(at, fault)| *at <= to && from <= at + effect(fault) + self.plan.aftermath());
        active.map(|(_, fault)| fault)
    }

    /// Whether no fault has an effect. Unlike [`Case::calm`], this holds while a program leaves a lock taken.
    fn quiet(&self, from: Us, to: Us) -> bool {
        from > self.plan.young_period() + self.plan.new_deployment.unwrap_or(0)
            && self.faults(from, to).next().is_none()
    }
}
