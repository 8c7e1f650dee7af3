//! What a job that runs once promises.

use crate::checker::{Case, Life, Verdict, ensure};
use crate::clock::{SECOND, Us};
use crate::faults::{Fault, Kind};
use crate::history::{Event, Promise};
use crate::network::KEEPALIVE;
use crate::options::Common;
use crate::plan::{Servers, Use};
use crate::reports::Report;
use quorlock::ErrorKind;
use std::collections::{BTreeMap, BTreeSet};

fn loses_data(fault: &Fault) -> bool {
    use Kind::*;
    matches!(
        fault.kind,
        RestartEmpty | RestartWithoutLastSecond | RestartAndLoad | Replace | Flush | Eviction | ClockForward
    )
}

impl Case<'_> {
    /// Whether a call from `asked` to `at` may miss what was written at `written`. On a quorum a minority that loses its data is no
    /// excuse, unless another fault keeps the call from reaching the other servers.
    fn may_miss(&self, written: Us, asked: Us, at: Us) -> bool {
        let since = written - 3 * self.plan.ttl;
        if !self.excused(Promise::Memory, since, at) {
            return false;
        }
        let Servers::Quorum(servers) = self.plan.servers else { return true };
        let lost: BTreeSet<_> =
            self.faults(since, at).filter(|fault| loses_data(fault)).map(|fault| fault.node).collect();
        let all_lost =
            self.faults(since, at).any(|fault| matches!(fault.kind, Kind::RollingRestart | Kind::PasswordChange));
        all_lost || 2 * lost.len() > servers || self.faults(asked, at).any(|fault| !loses_data(fault))
    }

    /// Each `forget`, from its start to the last moment at which it may take effect.
    fn forgets(&self) -> Vec<(Us, Us)> {
        let mut forgets = Vec::new();
        for (at, report) in self.reports() {
            match report {
                Report::Forgetting => forgets.push((at, at + 4 * self.plan.ttl + KEEPALIVE)),
                Report::Forgot { began } => {
                    forgets.iter_mut().rfind(|(start, _)| *start == began).expect("begun").1 = at
                }
                _ => {}
            }
        }
        forgets
    }
}

/// While a job's result is kept it does not run, and all get that result. Nor does it run while it counts as running.
pub fn once(case: &Case) -> Verdict {
    let (Common { keep, at_least_for, .. }, forgets) = (Common::of(&case.plan), case.forgets());
    let mut kept = None;
    for (at, event) in case.events() {
        if let Event::Reported(Report::Finished { call, began, fence }) = *event {
            kept = Some((&case.calls[&call], began, at, fence));
        }
        let Some((run, began, done, last)) = kept else { continue };
        let forgotten = || forgets.iter().any(|(start, end)| *start <= at && began <= *end);
        let binding = |asked| at < began + keep * 98 / 100 && !forgotten() && !case.may_miss(began, asked, at);
        match *event {
            Event::Granted { call, .. } => {
                let asked = case.calls[&call].asked;
                let overlapped = asked <= done && case.excused(Promise::Exclusion, asked.min(run.asked), at);
                ensure!(overlapped || !binding(asked), at, "once: call {call} runs a job that has run");
                let running = at < run.answered - case.plan.moment() + at_least_for * 98 / 100;
                ensure!(
                    !running || forgotten() || !case.quiet(run.asked, at),
                    at,
                    "at_least_for: call {call} is early"
                );
            }
            Event::Reported(Report::Found { began: asked, fence }) if asked > done && fence != last => {
                ensure!(!binding(asked), at, "once: the result of {fence} is given after that of {last}");
            }
            _ => {}
        }
    }
    Ok(())
}

/// A result that was forgotten stays forgotten.
pub fn forget(case: &Case) -> Verdict {
    let (mut finished, mut forgotten) = (Vec::new(), BTreeMap::new());
    for (at, report) in case.reports() {
        match report {
            Report::Finished { began, fence, .. } => finished.push((began, at, fence)),
            Report::Forgot { began } => {
                for (written, _, fence) in finished.extract_if(.., |(_, done, _)| *done < began) {
                    forgotten.insert(fence, (written, at));
                }
            }
            Report::Found { began, fence } => {
                let Some(&(written, _)) = forgotten.get(&fence).filter(|(_, done)| *done < began) else { continue };
                // `forget` has to find the result, and the reader has to find the tombstone.
                let excused = case.may_miss(written, written, at) || case.excused(Promise::Timing, written, at);
                ensure!(excused, at, "forget: the result of {fence} is back");
            }
            _ => {}
        }
    }
    Ok(())
}

/// After `max_attempts` failures in a row the job does not run again for `keep`.
pub fn attempts(case: &Case) -> Verdict {
    let (Common { keep, max_attempts, .. }, forgets) = (Common::of(&case.plan), case.forgets());
    let Some(most) = max_attempts.filter(|_| case.plan.what == Use::RunOnce) else { return Ok(()) };
    let mut failed = Vec::new();
    for (at, event) in case.events() {
        match *event {
            Event::Reported(Report::Finishing { .. }) => failed.clear(),
            Event::Granted { call, .. } => {
                let life = &case.calls[&call];
                let ended = |life: &&Life| life.ended.map_or(life.answered, |(at, _)| at);
                if failed.last().is_some_and(|last| at > ended(last) + keep * 98 / 100) {
                    failed.clear();
                }
                if let Some(first) = failed.iter().rev().nth(most as usize - 1) {
                    let forgotten = forgets.iter().any(|(start, end)| *start <= at && first.asked <= *end);
                    let excused = forgotten || !case.quiet(first.asked, at);
                    ensure!(excused, at, "max_attempts: call {call} runs after {most} failures");
                }
                failed.push(life);
            }
            _ => {}
        }
    }
    Ok(())
}

/// A caller skips a job only if somebody has run it within `keep`, or somebody else gets further with it.
pub fn somebody_runs(case: &Case) -> Verdict {
    if case.plan.what != Use::RunOnce || case.plan.servers == Servers::Listed {
        return Ok(());
    }
    let busy = case.events().filter_map(|(_, event)| match event {
        Event::Missed { call, error: Some((ErrorKind::Busy, _)) } => Some(*call),
        _ => None,
    });
    let (busy, moment): (BTreeSet<_>, _) = (busy.collect(), case.plan.moment());
    for (call, life) in busy.iter().map(|call| (call, &case.calls[call])) {
        let mut others = case.calls.iter().filter(|(other, it)| !busy.contains(other) && it.asked <= life.answered);
        let somebody = others.any(|(_, it)| it.ended.map_or(it.answered, |(at, _)| at) + moment >= life.asked);
        ensure!(
            somebody || !case.calm(life.asked, life.answered),
            life.answered,
            "nobody runs: call {call} is told Busy"
        );
    }
    let (mut finishing, keep) = (BTreeMap::new(), Common::of(&case.plan).keep);
    for (at, report) in case.reports() {
        match report {
            Report::Finishing { fence } => drop(finishing.insert(fence, at)),
            Report::Found { began, fence } => {
                let Some(&ran) = finishing.get(&fence) else {
                    return Err((at, format!("nobody runs: no job has given the result {fence}")));
                };
                let fresh = began < ran + keep * 102 / 100 + SECOND / 2;
                ensure!(fresh || !case.quiet(ran, at), at, "nobody runs: the result of {fence} outlives its keep");
            }
            _ => {}
        }
    }
    Ok(())
}
