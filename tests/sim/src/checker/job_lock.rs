//! The guarantees of `quorlock run`. A job uses up to three locks of one name, so most rules for a single lock do not apply to its call.

use super::{CallRecord, Rules, Trace, Verdict, ensure, leases};
use crate::clock::Us;
use crate::faults::Kind;
use crate::history::{Call, End, Event, Guarantee, Mode, Token};
use crate::plan::{JOB_PERMITS, Servers};
use quorlock::ErrorKind;
use std::collections::{BTreeMap, BTreeSet};

pub const RULES: Rules = &[
    exclusion,
    starts_with_its_locks,
    fences,
    refusals,
    server_violations,
    leases::fence_order,
    leases::loss_notification,
];

/// Whether a job in this mode must wait for `others`.
fn conflicts(mode: Mode, others: &[Mode]) -> bool {
    others.contains(&Mode::Exclusive)
        || match mode {
            Mode::Exclusive => !others.is_empty(),
            Mode::Permits(_) => others.iter().filter(|other| **other == mode).count() >= JOB_PERMITS as usize,
            _ => false,
        }
}

/// Conflicting jobs never overlap, unless a lock of one was broken or lost, or two primaries granted them.
fn exclusion(trace: &Trace) -> Verdict {
    let (mut running, mut removed) = (BTreeMap::<Call, BTreeMap<Token, Us>>::new(), BTreeSet::new());
    for (index, (at, event)) in trace.events().enumerate() {
        match *event {
            Event::LockLost { token } => drop(removed.insert(token)),
            Event::ScriptRun(ref run) if ["next_fence", "force_release"].contains(&run.script) => {
                let holders = run.before.holders.iter().map(|(token, _)| *token);
                removed.extend(holders.filter(|token| run.after.until(*token).is_none()));
            }
            Event::Valid { call, token, until, .. } => {
                running.entry(call).or_default().insert(token, until);
                // The job's other lock is in the next event.
                if matches!(trace.history.get(index + 1), Some((then, Event::Valid { call: next, .. })) if (*then, *next) == (at, call))
                {
                    continue;
                }
                let is_intact =
                    |call: &&Call| running[*call].iter().all(|(it, until)| *until > at && !removed.contains(it));
                let jobs: Vec<_> = running.keys().filter(is_intact).collect();
                let others: Vec<_> = jobs.iter().filter(|it| ***it != call).map(|it| trace.calls[*it].mode).collect();
                let since = jobs.iter().map(|it| trace.calls[*it].requested_at).min().unwrap_or(at);
                let kept = !jobs.contains(&&call)
                    || !conflicts(trace.calls[&call].mode, &others)
                    || trace.excused(Guarantee::OnePrimary, since, at);
                ensure!(kept, at, "job exclusion: calls {jobs:?} run at the same time");
            }
            Event::Ended { call, how } if how != End::Abandoned => drop(running.remove(&call)),
            _ => {}
        }
    }
    Ok(())
}

/// No job starts with a lock or a fence that was broken while it was still acquiring. One server orders those events, and each process runs
/// one job at a time.
fn starts_with_its_locks(trace: &Trace) -> Verdict {
    let (mut broken_tokens, mut broken_fences, mut last_acquire) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for (at, event) in trace.events().filter(|_| trace.plan.voters() == 1) {
        match *event {
            // On a database, a break takes effect only with its second step.
            Event::ScriptRun(ref run) if run.script == "force_release" && trace.plan.database.is_some() => {
                let evicted = run.before.holders.iter().filter(|(token, _)| run.after.until(*token).is_none());
                broken_tokens.extend(evicted.map(|(token, _)| (*token, at)));
            }
            Event::ScriptRun(ref run) if run.script == "next_fence" && trace.plan.database.is_none() => {
                for (token, _) in &run.before.holders {
                    broken_tokens.insert(*token, at);
                    broken_fences.insert(run.before.fence, at);
                }
            }
            Event::ScriptRun(ref run) if ["acquire", "claim"].contains(&run.script) => {
                last_acquire.insert(run.process, at);
                // A waiter whose handoff was broken keeps its token, and may be granted the lock again.
                if run.after.until(run.token).is_some() {
                    broken_tokens.remove(&run.token);
                }
            }
            Event::Valid { call, token, .. } if at == trace.calls[&call].returned_at => {
                let job = &trace.calls[&call];
                let mut breaks = broken_tokens.get(&token).into_iter().chain(broken_fences.get(&job.fence));
                // Another fault may undo the break, or delay a request of an earlier call.
                let kept = breaks.all(|broken| *broken >= last_acquire[&job.process])
                    || trace.faults(job.requested_at, at).any(|fault| fault.kind != Kind::Break);
                ensure!(kept, at, "job start: call {call} starts although it was broken while it waited");
            }
            _ => {}
        }
    }
    Ok(())
}

/// Each job has its own fence. It is above that of every exclusive job that started earlier, even one that started during its wait.
fn fences(trace: &Trace) -> Verdict {
    let mut earlier: Vec<&CallRecord> = Vec::new();
    for (at, event) in trace.events() {
        let Event::Granted { call, fence } = *event else { continue };
        let job = &trace.calls[&call];
        let excused = |guarantee| trace.excused(guarantee, job.requested_at, at);
        if excused(Guarantee::Fences) {
            earlier.clear();
            continue;
        }
        let in_turn = !excused(Guarantee::Exclusion) && !excused(Guarantee::LossNotification);
        let kept = earlier
            .iter()
            .all(|it| if in_turn && it.mode == Mode::Exclusive { it.fence < fence } else { it.fence != fence });
        ensure!(kept, at, "fence order: call {call} gets {fence}, which is not new");
        earlier.push(job);
    }
    Ok(())
}

/// Without a fault, a job fails only with Busy, and only because of a conflicting job, however short its wait is.
fn refusals(trace: &Trace) -> Verdict {
    for (at, event) in trace.events() {
        let Event::NotGranted { call, error: Some((kind, message)) } = event else { continue };
        let job = &trace.calls[call];
        let overlaps = |other: &CallRecord| {
            let end = other.ended.map_or(other.returned_at, |(at, _)| at);
            other.requested_at <= at && job.requested_at <= end + trace.plan.tolerance()
        };
        let others: Vec<_> =
            trace.calls.iter().filter(|(id, it)| *id != call && overlaps(it)).map(|(_, it)| it.mode).collect();
        let kept = (*kind == ErrorKind::Busy && conflicts(job.mode, &others))
            || (*kind == ErrorKind::Refused && trace.plan.servers == Servers::Misconfigured)
            || !trace.is_undisturbed(job.requested_at, at);
        ensure!(kept, at, "job refusal: call {call} fails next to {others:?}: {message}");
    }
    Ok(())
}

/// No script fails, and no key is left behind.
pub fn server_violations(trace: &Trace) -> Verdict {
    trace.events().try_for_each(|(at, event)| match event {
        Event::Violation(verdict) => Err((at, verdict.clone())),
        _ => Ok(()),
    })
}
