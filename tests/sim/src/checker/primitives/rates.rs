//! What a rate limit promises.

use crate::checker::{Case, Verdict, ensure};
use crate::clock::{MS, Us};
use crate::faults::Kind;
use crate::history::Promise;
use crate::options::{BATCH, Common, Own, RateUse, SECOND_EACH, SECOND_LIMIT};
use crate::reports::Report;

impl Case<'_> {
    /// The options of every client that may have run: new processes join, or replace killed ones.
    fn limits(&self) -> Vec<Own> {
        let new = self
            .faults
            .iter()
            .filter(|(_, fault)| matches!(fault.kind, Kind::Kill | Kind::Join | Kind::PasswordChange))
            .count();
        (0..self.plan.processes + new).map(|process| Own::of(&self.plan, process)).collect()
    }
}

/// The most tokens that one server grants these clients together within `time`.
fn most_within(time: Us, common: Common, limits: &[Own]) -> i64 {
    let largest = |of: &dyn Fn(&Own) -> i64| limits.iter().map(of).max().expect("a client");
    match common.strict {
        true => largest(&|own| own.limit) * largest(&|own| time / own.per + 1),
        false => largest(&|own| own.burst) + largest(&|own| own.limit * time / own.per),
    }
}

/// In no time more tokens are used than the highest limit allows: a strict one only `limit` in each period. On a quorum each server grants
/// that many, and a token needs a majority.
pub fn bound(case: &Case) -> Verdict {
    let (plan, common, limits) = (case.plan, Common::of(&case.plan), case.limits());
    let servers = plan.voters() as i64;
    // Each with the earliest moment at which it can have been granted, in that order.
    let (mut used, mut refunds) = (Vec::<(Us, i64)>::new(), Vec::<(Us, i64)>::new());
    for (at, report) in case.reports() {
        if let Report::GivingBack { tokens } = report {
            refunds.push((at, tokens));
        }
        let Report::Allowed { began, tokens } = report else { continue };
        // Without a fault a waiter wakes when its tokens are due.
        let due = at - 2 * plan.latency - 3 * MS - (at - began) / 100;
        // On a quorum, one server of its majority may have counted a bucket's tokens earlier than that.
        let punctual = case.quiet(began, at) && (common.strict || servers == 1);
        let earliest = if punctual { began.max(due) } else { began };
        used.insert(used.partition_point(|(other, _)| *other < earliest), (earliest, tokens));
        let mut sum = 0;
        for &(since, tokens) in used.iter().rev().take(200) {
            sum += tokens;
            // A waiter's clock may run faster than the server's.
            let time = (at - since) * 101 / 100 + 2 * MS + (at - began) / 100;
            let mut most = most_within(time, common, &limits);
            if common.rate_use == RateUse::Combined {
                most = most.min((SECOND_LIMIT + SECOND_LIMIT * time / plan.ttl) / SECOND_EACH);
            }
            most = most * servers / (servers / 2 + 1);
            if sum <= most {
                continue;
            }
            let from = since - 4 * plan.ttl;
            let returned = || refunds.iter().filter(|(then, _)| *then >= from).map(|(_, tokens)| tokens).sum::<i64>();
            most += match common.rate_use {
                RateUse::Batch => (BATCH - 1) * limits.len() as i64,
                // Returned tokens add to a burst. A strict limit is exact, unless they arrive late.
                RateUse::GiveBack if !common.strict || !case.quiet(from, at) => returned(),
                _ => 0,
            };
            let rule = if common.strict { "strict rate" } else { "rate" };
            ensure!(
                sum <= most || case.excused(Promise::Memory, from, at),
                at,
                "{rule}: {sum} tokens since {since}, of {most}"
            );
        }
    }
    Ok(())
}

/// `remaining` never exceeds the burst, and cancelled waits do not make the line longer than those who really wait.
pub fn peeks(case: &Case) -> Verdict {
    let (plan, common) = (case.plan, Common::of(&case.plan));
    for (at, report) in case.reports() {
        let Report::Peeked { process, began, remaining, retry_after } = report else { continue };
        let own = Own::of(&plan, process);
        ensure!(remaining <= own.burst as u64, at, "remaining: {remaining} of a burst of {}", own.burst);
        if common.rate_use == RateUse::Overload && !common.clients_differ && plan.voters() == 1 {
            // Each worker has one reservation, and one more whose cancellation is on its way.
            let line = 2 * (case.limits().len() * plan.workers) as i64 + 2;
            let longest = own.per * line / own.limit + own.per * if common.strict { 2 } else { 0 };
            let undisturbed = case.faults(began - 4 * plan.ttl - retry_after, at).next().is_none();
            ensure!(
                retry_after <= longest || !undisturbed,
                at,
                "cancelled waits: the limit is closed for {retry_after}"
            );
        }
    }
    Ok(())
}
