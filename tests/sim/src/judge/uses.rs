//! What elections, jobs and rate limits promise beyond a lock.

use super::{Case, Rules, Verdict, ensure};
use crate::clock::MS;
use crate::history::{End, Event, Promise};
use crate::plan::RATE;

pub const RULES: Rules = &[delay, once, rate];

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

/// While a job's result is kept it does not run, and all get that result.
fn once(case: &Case) -> Verdict {
    let mut kept = None;
    for (at, event) in case.events() {
        let binding = kept.filter(|(began, _, _)| {
            at < began + case.plan.ttl * 49 / 100 && !case.excused(Promise::Memory, began - 3 * case.plan.ttl, at)
        });
        match (event, binding) {
            (&Event::Finished { began, fence }, _) => kept = Some((began, at, fence)),
            (Event::Granted { call, .. }, Some(_)) => {
                return Err((at, format!("once: call {call} runs a job that has run")));
            }
            (&Event::Found { began, fence }, Some((_, done, last))) => {
                ensure!(
                    fence == last || began <= done,
                    at,
                    "once: the result of {fence} is given after that of {last}"
                );
            }
            _ => {}
        }
    }
    Ok(())
}

/// In no time more tokens are given than the burst and the rate allow. On a quorum each server gives so many, and a token needs a majority.
fn rate(case: &Case) -> Verdict {
    let (mut began, servers) = (Vec::new(), case.plan.voters() as i64);
    for (at, event) in case.events() {
        let Event::Allowed { began: this } = *event else { continue };
        began.insert(began.partition_point(|other| *other < this), this);
        for (since, given) in began.iter().rev().zip(1..) {
            let most =
                (RATE + RATE * ((at - since) * 101 / 100 + 2 * MS) / case.plan.ttl) * servers / (servers / 2 + 1);
            ensure!(
                given <= most || case.excused(Promise::Memory, since - 3 * case.plan.ttl, at),
                at,
                "rate: {given} tokens since {since}, of {most}"
            );
        }
    }
    Ok(())
}
