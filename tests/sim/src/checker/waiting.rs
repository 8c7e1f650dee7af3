//! Rules for waiting, before a fault and after the recovery from it. Cancellations and timeouts are no excuse.

use super::{CallRecord, Rules, Trace, Verdict, can_coexist, ensure};
use crate::clock::{MS, SECOND, Us};
use crate::faults::Kind;
use crate::history::{Call, End, Event, Guarantee, Mode};
use crate::network::KEEPALIVE;
use crate::plan::{Servers, Workload};
use quorlock::ErrorKind;
use std::collections::{BTreeMap, BTreeSet};

pub const RULES: Rules = &[unexpected_errors, split_vote, fifo_order, frozen_waiters, lost_wakeups, handoff_cost];

/// A call fails only because others hold the lock.
fn unexpected_errors(trace: &Trace) -> Verdict {
    for (at, event) in trace.events().filter(|_| trace.plan.servers != Servers::Misconfigured) {
        if let Event::NotGranted { call, error: Some((kind, why)) } = event {
            let record = &trace.calls[call];
            // A wait may be shorter than a round trip.
            let short = at - record.requested_at < trace.plan.tolerance() && *kind == ErrorKind::Unavailable;
            let is_expected = *kind == ErrorKind::Busy
                || short
                || (*kind == ErrorKind::Closed && trace.is_closing(record.process, at))
                || (*kind == ErrorKind::Lost && record.mode.is_transfer());
            ensure!(
                is_expected || !trace.is_undisturbed(record.requested_at, at),
                at,
                "unexpected error: call {call}: {why}"
            );
        }
    }
    Ok(())
}

/// On a quorum, Busy means that one token was seen on a majority, whatever the faults.
fn split_vote(trace: &Trace) -> Verdict {
    if !matches!(
        (trace.plan.servers, trace.plan.workload),
        (Servers::Quorum(_), Workload::Lock | Workload::RunOnce | Workload::Election)
    ) {
        return Ok(());
    }
    for (index, (at, event)) in trace.events().enumerate() {
        let Event::NotGranted { call, error: Some((ErrorKind::Busy, _)) } = event else { continue };
        let (record, mut seen) = (&trace.calls[call], BTreeMap::<_, BTreeSet<_>>::new());
        for (_, event) in trace.history[..index].iter().rev().take_while(|(then, _)| *then >= record.requested_at) {
            if let Event::ScriptRun(run) = event {
                run.after.holders.iter().for_each(|(token, _)| _ = seen.entry(*token).or_default().insert(run.node));
            }
        }
        let held = seen.values().any(|nodes| 2 * nodes.len() > trace.plan.voters());
        ensure!(held, at, "split vote: call {call} fails with Busy, but no client had a majority");
    }
    Ok(())
}

/// A running waiter soon notices that the lock is free, however many waiters ahead of it are paused.
fn frozen_waiters(trace: &Trace) -> Verdict {
    const LONGEST_SLEEP: Us = 7 * SECOND;
    if (trace.plan.servers, trace.plan.workload, trace.plan.mixed_exact_keys)
        != (Servers::Single, Workload::Lock, false)
    {
        return Ok(());
    }
    let (mut free_since, mut disturbed_until, mut paused_until) = (0, 0, BTreeMap::new());
    for (at, event) in trace.events() {
        let from = at - LONGEST_SLEEP;
        if from > free_since.max(disturbed_until) {
            let runs = |process| paused_until.get(&process).is_none_or(|until| *until < from);
            let asleep =
                trace.calls.iter().find(|(_, it)| it.requested_at < from && it.returned_at >= at && runs(it.process));
            ensure!(
                asleep.is_none(),
                at,
                "frozen waiters: the lock has been free since {free_since}, but a call still waits"
            );
        }
        match event {
            Event::ScriptRun(run) => free_since = run.after.holders.first().map_or(at, |(_, until)| *until),
            Event::Fault(fault) if fault.kind == Kind::Pause => {
                paused_until.insert(fault.process, at + fault.lasts);
            }
            Event::Fault(fault) => {
                disturbed_until = disturbed_until.max(at + 2 * fault.lasts + trace.plan.recovery_time() + KEEPALIVE)
            }
            _ => {}
        }
    }
    Ok(())
}

/// A database reserves nothing for a notified waiter. If that knows of fewer permits, others may fill them before it arrives. So may an
/// earlier waiter that knows of fewer, which it was allowed to overtake.
fn may_be_displaced(trace: &Trace, record: &CallRecord) -> bool {
    let knows_fewer = |it: &CallRecord| trace.unknown_permits(it).is_some_and(|unknown| unknown != Mode::Permits(0));
    let was_served_first = |it: &&CallRecord| {
        it.ended.is_some()
            && it.requested_at <= record.requested_at
            && (record.requested_at..=record.returned_at).contains(&it.returned_at)
    };
    trace.plan.database.is_some()
        && (knows_fewer(record) || trace.calls.values().filter(was_served_first).any(knows_fewer))
}

/// Waiters are served in FIFO order. On a quorum the clients' clocks define the order.
fn fifo_order(trace: &Trace) -> Verdict {
    let (plan, tolerance) = (trace.plan, trace.plan.tolerance());
    if plan.workload == Workload::MultiLock || (plan.voters() > 1 && plan.drift) {
        return Ok(());
    }
    for (call, record) in trace.calls.iter().filter(|(_, record)| record.ended.is_some() && !record.mode.is_transfer())
    {
        for (other, before) in trace.calls.range(..call) {
            // A waiter that knows of fewer permits may be overtaken.
            if trace.permits_known_to(before) < trace.permits_known_to(record) || may_be_displaced(trace, before) {
                continue;
            }
            let same_lock = plan.has_exact_keys(before.process) == plan.has_exact_keys(record.process);
            let overtaken = same_lock
                && before.requested_at + tolerance < record.requested_at
                && before.returned_at > record.returned_at + tolerance;
            ensure!(
                !overtaken || !trace.is_undisturbed(before.requested_at, record.returned_at + tolerance),
                record.returned_at,
                "FIFO order: call {call} overtakes {other}"
            );
        }
    }
    Ok(())
}

/// No waiter sleeps while it could acquire the lock.
fn lost_wakeups(trace: &Trace) -> Verdict {
    let (mut waiting, mut holding, mut since) = (BTreeSet::<Call>::new(), BTreeSet::<Call>::new(), 0);
    let max_delay = 2 * trace.plan.tolerance();
    for (at, event) in trace.events().filter(|_| trace.plan.servers != Servers::Misconfigured) {
        let exact = |call: &Call| trace.plan.has_exact_keys(trace.calls[call].process);
        let fits = |waiter| {
            let rivals = holding.iter().filter(move |call| exact(call) == exact(waiter));
            let modes = rivals.chain([waiter]).map(|call| trace.calls[call].mode);
            can_coexist(modes.chain(trace.unknown_permits(&trace.calls[waiter])))
        };
        if waiting.is_empty() || !waiting.iter().all(fits) {
            since = at;
        }
        ensure!(
            at - since < max_delay || !trace.is_undisturbed(at - max_delay, at),
            at,
            "lost wakeup: calls {waiting:?} have waited for a free lock since {since}"
        );
        match event {
            Event::Requested { call, .. } => drop(waiting.insert(*call)),
            Event::Ended { call, .. } => drop(holding.remove(call)),
            Event::NotGranted { call, .. } | Event::Granted { call, .. } => {
                holding.extend(trace.calls[call].ended.map(|_| call));
                waiting.remove(call);
                since = at;
            }
            _ => {}
        }
    }
    Ok(())
}

/// A handoff costs each server three commands. Long holds add renewals, and each client's periodic check falls to whichever of its waiters
/// is first. A split quorum needs more commands to agree on the waiter or the fence, so there the rule applies to most handoffs, and only
/// while the clocks agree.
fn handoff_cost(trace: &Trace) -> Verdict {
    let (plan, mut sent) = (trace.plan, BTreeMap::<_, Vec<_>>::new());
    for (_, run) in trace.scripts().filter(|(at, _)| trace.is_undisturbed(*at, *at)) {
        sent.entry(run.token).or_default().push(run.script);
    }
    let (mut credit, mut next_check) = (10, BTreeMap::new());
    for record in trace
        .calls
        .values()
        .filter(|record| record.tokens.len() == 1 && plan.workload != Workload::RunOnce && !plan.mixed_exact_keys)
    {
        let Some((ended, End::Released)) = record.ended else { continue };
        if may_be_displaced(trace, record) {
            continue;
        }
        if ended - record.requested_at < 100 * MS && trace.is_undisturbed(record.requested_at, ended + plan.tolerance())
        {
            let sent = &sent[record.tokens.values().next().expect("one")];
            let mut cheap = sent.len() <= 3 * plan.voters();
            let others = sent.iter().filter(|script| **script != "acquire").count();
            if !cheap
                && sent.len() <= 4 * plan.voters()
                && others <= 2 * plan.voters()
                && next_check.get(&record.process).is_none_or(|at| ended >= *at)
            {
                // The check is due after a second, or when the holder's lock may expire.
                next_check.insert(record.process, record.requested_at + SECOND.min(plan.ttl / 2));
                cheap = true;
            }
            credit += if cheap { 1 } else { -1 };
            let split = plan.voters() > 1 && (credit > 0 || plan.drift || trace.excused(Guarantee::Timing, 0, ended));
            ensure!(cheap || split, ended, "handoff cost: {:?} took {sent:?}", record.tokens);
        }
    }
    Ok(())
}
