//! The guarantees of a run-once job.

use crate::checker::{CallRecord, Trace, Verdict, ensure};
use crate::clock::{SECOND, Us};
use crate::faults::{Fault, Kind};
use crate::history::{Event, Guarantee};
use crate::network::KEEPALIVE;
use crate::options::SharedConfig;
use crate::plan::{Servers, Workload};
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

impl Trace<'_> {
    /// Whether a call from `requested_at` to `at` may miss what was written at `written`. On a quorum a minority that loses its data is no
    /// excuse, unless another fault keeps the call from reaching the other servers.
    pub(super) fn may_miss(&self, written: Us, requested_at: Us, at: Us) -> bool {
        let since = written - 3 * self.plan.ttl;
        if !self.excused(Guarantee::Durability, since, at) {
            return false;
        }
        let Servers::Quorum(servers) = self.plan.servers else { return true };
        let lost: BTreeSet<_> =
            self.faults(since, at).filter(|fault| loses_data(fault)).map(|fault| fault.node).collect();
        let all_lost =
            self.faults(since, at).any(|fault| matches!(fault.kind, Kind::RollingRestart | Kind::PasswordChange));
        all_lost || 2 * lost.len() > servers || self.faults(requested_at, at).any(|fault| !loses_data(fault))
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

/// While a job's result is stored, the job does not run and every caller gets that result. Nor does it run within `at_least_for`.
pub fn runs_once(trace: &Trace) -> Verdict {
    let (SharedConfig { keep, at_least_for, .. }, forgets) = (SharedConfig::of(&trace.plan), trace.forgets());
    let mut kept = None;
    for (at, event) in trace.events() {
        if let Event::Reported(Report::Finished { call, began, fence }) = *event {
            kept = Some((&trace.calls[&call], began, at, fence));
        }
        let Some((run, began, done, last)) = kept else { continue };
        let forgotten = || forgets.iter().any(|(start, end)| *start <= at && began <= *end);
        let binding =
            |requested_at| at < began + keep * 98 / 100 && !forgotten() && !trace.may_miss(began, requested_at, at);
        match *event {
            Event::Granted { call, .. } => {
                let requested_at = trace.calls[&call].requested_at;
                let overlapped =
                    requested_at <= done && trace.excused(Guarantee::Exclusion, requested_at.min(run.requested_at), at);
                ensure!(overlapped || !binding(requested_at), at, "duplicate run: call {call} runs a job that has run");
                let running = at < run.returned_at - trace.plan.tolerance() + at_least_for * 98 / 100;
                ensure!(
                    !running || forgotten() || !trace.is_fault_free(run.requested_at, at),
                    at,
                    "at_least_for: call {call} is early"
                );
            }
            Event::Reported(Report::Found { began: requested_at, fence }) if requested_at > done && fence != last => {
                ensure!(
                    !binding(requested_at),
                    at,
                    "duplicate run: the result of {fence} is returned after that of {last}"
                );
            }
            _ => {}
        }
    }
    Ok(())
}

/// A result that was forgotten stays forgotten.
pub fn forget(trace: &Trace) -> Verdict {
    let (mut finished, mut forgotten) = (Vec::new(), BTreeMap::new());
    for (at, report) in trace.reports() {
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
                let excused = trace.may_miss(written, written, at) || trace.excused(Guarantee::Timing, written, at);
                ensure!(excused, at, "forget: the result of {fence} has reappeared");
            }
            _ => {}
        }
    }
    Ok(())
}

/// After `max_attempts` failures in a row the job does not run again for `keep`.
pub fn attempts(trace: &Trace) -> Verdict {
    let (SharedConfig { keep, max_attempts, .. }, forgets) = (SharedConfig::of(&trace.plan), trace.forgets());
    let Some(limit) = max_attempts.filter(|_| trace.plan.workload == Workload::RunOnce) else { return Ok(()) };
    let mut failed = Vec::new();
    for (at, event) in trace.events() {
        match *event {
            Event::Reported(Report::Finishing { .. }) => failed.clear(),
            Event::Granted { call, .. } => {
                let record = &trace.calls[&call];
                let ended = |record: &&CallRecord| record.ended.map_or(record.returned_at, |(at, _)| at);
                if failed.last().is_some_and(|last| at > ended(last) + keep * 98 / 100) {
                    failed.clear();
                }
                if let Some(first) = failed.iter().rev().nth(limit as usize - 1) {
                    let forgotten = forgets.iter().any(|(start, end)| *start <= at && first.requested_at <= *end);
                    let excused = forgotten || !trace.is_fault_free(first.requested_at, at);
                    ensure!(excused, at, "max_attempts: call {call} runs after {limit} failures");
                }
                failed.push(record);
            }
            _ => {}
        }
    }
    Ok(())
}

/// A caller skips a job only if it has run within `keep`, or another caller is running it.
pub fn is_not_skipped(trace: &Trace) -> Verdict {
    if trace.plan.workload != Workload::RunOnce || trace.plan.servers == Servers::Misconfigured {
        return Ok(());
    }
    let busy = trace.events().filter_map(|(_, event)| match event {
        Event::NotGranted { call, error: Some((ErrorKind::Busy, _)) } => Some(*call),
        _ => None,
    });
    let (busy, tolerance): (BTreeSet<_>, _) = (busy.collect(), trace.plan.tolerance());
    for (call, record) in busy.iter().map(|call| (call, &trace.calls[call])) {
        let mut others =
            trace.calls.iter().filter(|(other, it)| !busy.contains(other) && it.requested_at <= record.returned_at);
        let is_running =
            others.any(|(_, it)| it.ended.map_or(it.returned_at, |(at, _)| at) + tolerance >= record.requested_at);
        ensure!(
            is_running || !trace.is_undisturbed(record.requested_at, record.returned_at),
            record.returned_at,
            "skipped job: call {call} fails with Busy"
        );
    }
    let (mut finishing, keep) = (BTreeMap::new(), SharedConfig::of(&trace.plan).keep);
    for (at, report) in trace.reports() {
        match report {
            Report::Finishing { fence } => drop(finishing.insert(fence, at)),
            Report::Found { began, fence } => {
                let Some(&ran_at) = finishing.get(&fence) else {
                    return Err((at, format!("skipped job: no run has produced the result {fence}")));
                };
                let fresh = began < ran_at + keep * 102 / 100 + SECOND / 2;
                ensure!(
                    fresh || !trace.is_fault_free(ran_at, at),
                    at,
                    "skipped job: the result of {fence} outlives its keep"
                );
            }
            _ => {}
        }
    }
    Ok(())
}
