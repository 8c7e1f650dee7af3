//! The guarantees of a lease.

use super::{Rules, Trace, Verdict, can_coexist, ensure};
use crate::clock::{Clock, MS, SECOND, Us};
use crate::faults::Kind;
use crate::history::{Call, End, Event, Guarantee, Mode, Name, Token};
use crate::options::ClientConfig;
use crate::plan::{CLOCK_LEAD, Workload};
use quorlock::memory_parts::Reply;
use std::collections::{BTreeMap, BTreeSet};

pub const RULES: Rules =
    &[mutual_exclusion, majority_confirmation, fence_order, fences_ignore_a_fast_clock, loss_notification];

/// Conflicting leases never overlap, unless the lock of one was broken or lost, or two primaries granted them.
fn mutual_exclusion(trace: &Trace) -> Verdict {
    let mut valid: BTreeMap<(Name, Call), Us> = BTreeMap::new();
    let mut removed = BTreeSet::new();
    for (at, event) in trace.events() {
        match *event {
            Event::LockLost { token } => drop(removed.insert(token)),
            Event::ScriptRun(ref run) if ["next_fence", "force_release"].contains(&run.script) => {
                let gone = run.before.holders.iter().filter(|(token, _)| run.after.until(*token).is_none());
                removed.extend(gone.map(|(token, _)| *token));
            }
            Event::Valid { call, name, until, .. } => {
                valid.insert((name, call), until);
                valid.retain(|_, until| *until > at);
                let holders: Vec<_> = valid.keys().filter(|(of, _)| *of == name).map(|(_, call)| call).collect();
                let records = holders.iter().map(|call| &trace.calls[call]);
                // A transferred lease may have been affected by a fault before the transfer.
                let since = records
                    .clone()
                    .map(|record| record.requested_at - Us::from(record.mode.is_transfer()) * trace.plan.ttl)
                    .min();
                let intact =
                    records.filter(|record| !record.tokens.get(&name).is_some_and(|token| removed.contains(token)));
                let kept = can_coexist(intact.map(|record| record.mode))
                    || trace.excused(Guarantee::OnePrimary, since.unwrap_or(at), at);
                ensure!(kept, at, "mutual exclusion: calls {holders:?} hold {name} at the same time");
            }
            Event::Ended { call, how } if how != End::Abandoned => valid.retain(|(_, holder), _| *holder != call),
            _ => {}
        }
    }
    Ok(())
}

/// The invariant behind mutual exclusion: for each deadline, a majority that may vote together has held the lock until then, with exactly
/// this fence. With `confirm_replicas`, the replica has. An extension may also count a larger fence that the server has reported to the
/// holder before. This rule finds a bug long before a second client happens to acquire at the right moment.
///
/// A vote on a guarded quorum lasts only until the server could have restarted and passed its guard, less the lock delay. Restarted servers
/// grant a lease only together with all others.
fn majority_confirmation(trace: &Trace) -> Verdict {
    /// A server, until when it had the lock, its fence, and its age.
    type Vote = (usize, Us, u64, Us);
    let (mut votes, mut started) = (BTreeMap::<Token, Vec<Vote>>::new(), BTreeMap::new());
    let (plan, mut deadlines, mut reported) = (trace.plan, BTreeMap::new(), BTreeSet::new());
    let (mut evicting, mut evicted_locks) = (false, BTreeSet::new());
    for (at, event) in trace.events() {
        match *event {
            Event::Started { node } => drop(started.insert(node, at)),
            Event::Fault(fault) => evicting = matches!(fault.kind, Kind::Eviction | Kind::Flush),
            // A lock may be evicted on its way to the replica, which then confirms the eviction.
            Event::LockLost { token } if evicting && plan.confirm_replicas => drop(evicted_locks.insert(token)),
            Event::Replicated(ref lock) => {
                for (token, until) in &lock.holders {
                    votes.entry(*token).or_default().push((0, *until, lock.fence, Us::MAX));
                }
            }
            // A lease may be broken on its way to the replica, which then confirms the break.
            Event::ScriptRun(ref run)
                if plan.confirm_replicas && ["next_fence", "force_release"].contains(&run.script) =>
            {
                for (token, until) in &run.before.holders {
                    votes.entry(*token).or_default().push((0, *until, run.before.fence, Us::MAX));
                }
            }
            Event::ScriptRun(ref run) if !plan.confirm_replicas => {
                let age = started.get(&run.node).map_or(Us::MAX, |started| at - started);
                let differs = matches!(&run.reply, Reply::List(words) if words.first() == Some(&Reply::Int(2)));
                let guard_ends = at + plan.max_ttl - plan.delay.min(plan.max_ttl / 2);
                for (token, until) in &run.after.holders {
                    let until = if plan.guards_quorum() { guard_ends.min(*until) } else { *until };
                    votes.entry(*token).or_default().push((run.node, until, run.after.fence, age));
                    // `lock_all` extends its locks before it returns.
                    let held = deadlines.contains_key(token) || (differs && run.script == "extend");
                    // The reply to an `acquire` has the fence, also if the server had handed the lock off before.
                    let is_own_acquire = run.script == "acquire" && run.token == *token;
                    if held && (differs || is_own_acquire || run.before.until(*token).is_none()) {
                        reported.insert((*token, run.node, run.after.fence));
                    }
                }
            }
            Event::Valid { call, token, until, .. } if until > at => {
                let record = &trace.calls[&call];
                let before = deadlines.insert(token, until);
                ensure!(
                    before.is_none_or(|before| at <= before),
                    at,
                    "unconfirmed lease: call {call} is extended after it expired"
                );
                let count = |counts: &dyn Fn(&Vote) -> bool| {
                    let voters: BTreeSet<_> = votes
                        .get(&token)
                        .into_iter()
                        .flatten()
                        .filter(|vote| counts(vote))
                        .map(|vote| vote.0)
                        .collect();
                    voters.len()
                };
                let has_majority = |counts: &dyn Fn(&Vote) -> bool| 2 * count(counts) > plan.voters();
                let exact = |vote: &Vote| {
                    let accepted = vote.2 > record.fence && reported.contains(&(token, vote.0, vote.2));
                    // The fence may be evicted on its way to the replica.
                    let evicted = vote.2 == 0
                        && plan.confirm_replicas
                        && trace.excused(Guarantee::Durability, record.requested_at, at);
                    // A database keeps the fence with the holder, so a break raises that of the key first.
                    vote.2 == record.fence
                        || plan.database.is_some()
                        || evicted
                        || accepted
                        || !record.mode.is_exclusive()
                };
                // Several locks get their common fence in a round of its own.
                let raised = before.is_none() && record.tokens.len() > 1 && has_majority(&exact);
                let majority = |of_age: &dyn Fn(Us) -> bool| {
                    has_majority(&|vote| vote.1 >= until && (raised || exact(vote)) && of_age(vote.3))
                };
                let unnoticed =
                    || trace.excused(Guarantee::RestartNoticed, record.requested_at - plan.young_period(), at);
                let is_confirmed = match plan.restart_guard {
                    Some(true) if plan.voters() > 1 => {
                        majority(&|age| age > plan.max_ttl) || (unnoticed() && majority(&|_| true))
                    }
                    None if plan.voters() > 1 => {
                        let unanimous = count(&|vote| vote.1 >= until) == plan.voters();
                        let granted = before.is_some()
                            || has_majority(&|vote| vote.3 > plan.max_ttl)
                            || count(&|_| true) == plan.voters();
                        majority(&|age| age > plan.max_ttl)
                            || (granted && majority(&|age| age < plan.young_period()))
                            || ((unanimous || unnoticed()) && majority(&|_| true))
                    }
                    _ => majority(&|_| true),
                };
                let excused =
                    trace.excused(Guarantee::Timing, if started.is_empty() { record.requested_at } else { 0 }, at);
                ensure!(
                    is_confirmed || excused || evicted_locks.contains(&token),
                    at,
                    "unconfirmed lease: no majority has had token {token} of call {call} until {until}"
                );
            }
            // The other workloads send further requests between the grant and the call's return.
            Event::Valid { call, token, .. }
                if matches!(plan.workload, Workload::Lock | Workload::Election | Workload::Semaphore) =>
            {
                ensure!(
                    deadlines.contains_key(&token),
                    at,
                    "unconfirmed lease: call {call} is granted after its deadline"
                );
            }
            _ => {}
        }
    }
    Ok(())
}

/// A later grant has a larger fence. The fence of a break lies between those of the grants before and after it.
pub fn fence_order(trace: &Trace) -> Verdict {
    // The completion time and the fence of each earlier grant.
    let mut earlier: BTreeMap<Name, Vec<(Us, u64)>> = BTreeMap::new();
    let mut first_deadlines = BTreeMap::new();
    for (_, event) in trace.events() {
        if let Event::Valid { call, until, .. } = *event {
            first_deadlines.entry(call).or_insert(until);
        }
    }
    for (at, event) in trace.events() {
        let (began, fence, names, call) = match *event {
            Event::Granted { call, fence } if !trace.calls[&call].mode.is_transfer() => {
                let record = &trace.calls[&call];
                (record.requested_at, fence, record.tokens.keys().copied().collect(), Some(call))
            }
            Event::Broken { name, began, fence } => (began, fence, vec![name], None),
            _ => continue,
        };
        let mode = call.map(|call| trace.calls[&call].mode);
        let reads = mode == Some(Mode::Read);
        // Permits, and writers whose process was paused before the call returned, are ordered only if their calls do not overlap.
        let in_turn = match mode {
            Some(Mode::Exclusive) => !trace.excused(Guarantee::LossNotification, began, at),
            // However long it was paused, a reader that has a valid lease comes after every writer so far.
            Some(Mode::Read) => call.and_then(|call| first_deadlines.get(&call)).is_some_and(|until| *until > at),
            _ => false,
        };
        let in_turn = in_turn && !trace.excused(Guarantee::Exclusion, began, at);
        for name in names {
            let earlier = earlier.entry(name).or_default();
            if trace.excused(Guarantee::Fences, began, at) {
                earlier.clear();
                continue;
            }
            let larger =
                earlier.iter().find(|(done, its)| (in_turn || *done < began) && *its >= fence + u64::from(reads));
            // A reader gets the fence that the server knows.
            let larger =
                larger.filter(|(done, _)| !reads || !trace.excused(Guarantee::Durability, *done - trace.plan.ttl, at));
            ensure!(larger.is_none(), at, "fence order: {name} is granted {fence} after {larger:?}");
            earlier.extend((!reads).then_some((at, fence)));
        }
    }
    Ok(())
}

/// No fence follows the one clock that is ahead. This rule finds a bug long before all servers happen to lose such a fence.
fn fences_ignore_a_fast_clock(trace: &Trace) -> Verdict {
    for (at, event) in trace.events().filter(|_| trace.plan.clock_ahead) {
        match *event {
            // From here on, two clocks may be wrong.
            Event::Fault(fault) if matches!(fault.kind, Kind::ClientClock | Kind::ClockForward | Kind::ClockBack) => {
                break;
            }
            Event::Granted { fence, .. } | Event::Broken { fence, .. } => {
                let lead = Clock { offset: 0, drift_ppm: 0 }.true_time_of(fence as Us) - at;
                ensure!(lead < CLOCK_LEAD / 2, at, "fence order: {fence} follows the clock that is ahead");
            }
            _ => {}
        }
    }
    Ok(())
}

/// A connection that ends at once counts as a failed dial. After six in a row, the backoff can outlast a TTL of up to 3 s.
fn is_backing_off(trace: &Trace, process: usize, at: Us) -> bool {
    let is_reset =
        |event: &Event| matches!(event, Event::Fault(it) if it.kind == Kind::Disconnect && it.process == process);
    ClientConfig::of(&trace.plan, process).ttl <= 3 * SECOND
        && trace.events().filter(|(when, event)| (at - 3 * SECOND..at).contains(when) && is_reset(event)).count() >= 6
}

/// A holder is notified at its deadline at the latest, and loses nothing without a fault.
pub fn loss_notification(trace: &Trace) -> Verdict {
    let mut deadlines = BTreeMap::new();
    for (at, event) in trace.events() {
        match *event {
            Event::Valid { token, until, .. } => drop(deadlines.insert(token, until)),
            Event::Ended { call, how } => {
                let record = &trace.calls[&call];
                let deadline = record.tokens.values().map(|token| deadlines[token]).min().expect("a lock");
                // Timers use the true time.
                let due = deadline.max(record.returned_at) + 2 * MS + Us::from(trace.plan.drift) * trace.plan.ttl / 200;
                let notified = at <= due
                    || how == End::Transferred
                    || trace.excused(Guarantee::LossNotification, record.returned_at, at);
                ensure!(
                    notified,
                    at,
                    "loss notification: call {call} is not notified that its lease ended at {deadline}"
                );
                ensure!(
                    how != End::Lost
                        || trace.excused(Guarantee::Renewal, record.requested_at, at)
                        || is_backing_off(trace, record.process, at),
                    at,
                    "renewal: call {call} loses its lease"
                );
            }
            _ => {}
        }
    }
    Ok(())
}
