//! The guarantees of a rate limit.

use crate::checker::{Trace, Verdict, ensure};
use crate::clock::{MS, Us};
use crate::faults::Kind;
use crate::history::Guarantee;
use crate::options::{BATCH, ClientConfig, RateUse, SECOND_EACH, SECOND_LIMIT, SharedConfig};
use crate::reports::Report;
use std::collections::VecDeque;

impl Trace<'_> {
    /// The options of every client that may have run: new processes join, or replace killed ones.
    fn limits(&self) -> Vec<ClientConfig> {
        let new = self
            .faults
            .iter()
            .filter(|(_, fault)| matches!(fault.kind, Kind::Kill | Kind::Join | Kind::PasswordChange))
            .count();
        (0..self.plan.processes + new).map(|process| ClientConfig::of(&self.plan, process)).collect()
    }
}

/// The maximum number of tokens that one server grants these clients together within `time`.
fn max_tokens_within(time: Us, shared: SharedConfig, limits: &[ClientConfig]) -> i64 {
    let largest = |of: &dyn Fn(&ClientConfig) -> i64| limits.iter().map(of).max().expect("a client");
    match shared.strict {
        true => largest(&|config| config.limit) * largest(&|config| time / config.per + 1),
        false => largest(&|config| config.burst) + largest(&|config| config.limit * time / config.per),
    }
}

/// No interval has more tokens than the highest limit allows; a strict limit allows only `limit` per period. On a quorum, each server
/// grants that many, and a token needs a majority.
pub fn bound(trace: &Trace) -> Verdict {
    let (plan, shared, limits) = (trace.plan, SharedConfig::of(&trace.plan), trace.limits());
    let servers = plan.voters() as i64;
    // The tokens used, sorted by the earliest time at which they can have been granted.
    let (mut used, mut refunds) = (Vec::<(Us, i64)>::new(), Vec::<(Us, i64)>::new());
    for (at, report) in trace.reports() {
        if let Report::GivingBack { tokens } = report {
            refunds.push((at, tokens));
        }
        let Report::Allowed { began, tokens } = report else { continue };
        // Without a fault a waiter wakes when its tokens are due.
        let due = at - 2 * plan.latency - 3 * MS - (at - began) / 100;
        // On a quorum, one server of its majority may have counted a bucket's tokens earlier than that.
        let on_time = trace.is_fault_free(began, at) && (shared.strict || servers == 1);
        let earliest = if on_time { began.max(due) } else { began };
        used.insert(used.partition_point(|(other, _)| *other < earliest), (earliest, tokens));
        let mut sum = 0;
        for &(since, tokens) in used.iter().rev().take(200) {
            sum += tokens;
            // A waiter's clock may run faster than the server's.
            let time = (at - since) * 101 / 100 + 2 * MS + (at - began) / 100;
            let mut allowed = max_tokens_within(time, shared, &limits);
            if shared.rate_use == RateUse::Combined {
                allowed = allowed.min((SECOND_LIMIT + SECOND_LIMIT * time / plan.ttl) / SECOND_EACH);
            }
            allowed = allowed * servers / (servers / 2 + 1);
            if sum <= allowed {
                continue;
            }
            let from = since - 4 * plan.ttl;
            let returned = || refunds.iter().filter(|(then, _)| *then >= from).map(|(_, tokens)| tokens).sum::<i64>();
            allowed += match shared.rate_use {
                RateUse::Batch => (BATCH - 1) * limits.len() as i64,
                // Returned tokens add to a burst. A strict limit is exact, unless they arrive late.
                RateUse::GiveBack if !shared.strict || !trace.is_fault_free(from, at) => returned(),
                _ => 0,
            };
            let rule = if shared.strict { "strict rate" } else { "rate" };
            ensure!(
                sum <= allowed || trace.excused(Guarantee::Durability, from, at),
                at,
                "{rule}: {sum} tokens since {since}, of {allowed}"
            );
        }
    }
    Ok(())
}

/// Between faults, an overloaded limit on a quorum grants 90 to 105% of what one server would grant to the same calls.
pub fn throughput(trace: &Trace) -> Verdict {
    let (shared, config) = (SharedConfig::of(&trace.plan), ClientConfig::of(&trace.plan, 0));
    let RateUse::Flood(_) = shared.rate_use else { return Ok(()) };
    let call = |(at, report)| match report {
        Report::Allowed { began, .. } => Some((began, true, trace.is_fault_free(began, at))),
        Report::Denied { began } => Some((began, false, trace.is_fault_free(began, at))),
        _ => None,
    };
    let mut calls: Vec<(Us, bool, bool)> = trace.reports().filter_map(call).collect();
    calls.sort_unstable();
    for calls in calls.split(|(_, _, is_fault_free)| !is_fault_free).filter(|calls| !calls.is_empty()) {
        let granted = calls.iter().filter(|(_, allowed, _)| *allowed).count();
        let on_one_server = |tokens| granted_by_one_server(calls.iter().map(|call| call.0), tokens, shared, config);
        let (least, most) = (on_one_server(0) * 90 / 100, (on_one_server(config.burst) * 105).div_ceil(100));
        let (from, to) = (calls[0].0, calls[calls.len() - 1].0);
        ensure!(granted >= least, to, "rate too low: {granted} tokens since {from}, of at least {least}");
        ensure!(granted <= most, to, "rate too high: {granted} tokens since {from}, of at most {most}");
    }
    Ok(())
}

/// How many of the calls at these `times` one server grants, if it has `tokens` at the first.
fn granted_by_one_server(
    times: impl Iterator<Item = Us>,
    tokens: i64,
    shared: SharedConfig,
    config: ClientConfig,
) -> usize {
    let (mut times, interval) = (times.peekable(), config.per / config.limit);
    let start = *times.peek().expect("a call");
    if shared.strict {
        let mut due: VecDeque<Us> = (0..config.limit).map(|n| start + Us::from(n >= tokens) * config.per).collect();
        let mut take = |at: Us| {
            let allowed = due[0] <= at;
            if allowed {
                due.pop_front();
                due.push_back(at + config.per);
            }
            allowed
        };
        times.filter(|at| take(*at)).count()
    } else {
        let mut full_at = start + (config.burst - tokens) * interval;
        let mut take = |at: Us| {
            let allowed = full_at - at <= (config.burst - 1) * interval;
            full_at = full_at.max(at) + Us::from(allowed) * interval;
            allowed
        };
        times.filter(|at| take(*at)).count()
    }
}

/// `remaining` never exceeds the burst, and cancelled waits do not lengthen the queue beyond the real waiters.
pub fn peeks(trace: &Trace) -> Verdict {
    let (plan, shared) = (trace.plan, SharedConfig::of(&trace.plan));
    for (at, report) in trace.reports() {
        let Report::Peeked { process, began, remaining, retry_after } = report else { continue };
        let config = ClientConfig::of(&plan, process);
        ensure!(remaining <= config.burst as u64, at, "remaining: {remaining} of a burst of {}", config.burst);
        if shared.rate_use == RateUse::Overload && !shared.clients_differ && plan.voters() == 1 {
            // Each worker has one reservation, and one more whose cancellation is on its way.
            let queue_length = 2 * (trace.limits().len() * plan.workers) as i64 + 2;
            let longest = config.per * queue_length / config.limit + config.per * if shared.strict { 2 } else { 0 };
            let undisturbed = trace.faults(began - 4 * plan.ttl - retry_after, at).next().is_none();
            ensure!(
                retry_after <= longest || !undisturbed,
                at,
                "cancelled waits: the limit is closed for {retry_after}"
            );
        }
    }
    Ok(())
}
