//! What waiting is like before a fault, and again when its aftermath is over. Dropped futures and waits that end are no excuse.

use super::{Case, Rules, Verdict, ensure, fit};
use crate::clock::{MS, SECOND, Us};
use crate::faults::Kind;
use crate::history::{Call, End, Event, Promise};
use crate::network::KEEPALIVE;
use crate::plan::{Servers, Use};
use quorlock::ErrorKind;
use std::collections::{BTreeMap, BTreeSet};

pub const RULES: Rules = &[errors, busy, order, frozen_waiters, wakefulness, commands];

/// A call fails only because others hold the lock.
fn errors(case: &Case) -> Verdict {
    for (at, event) in case.events().filter(|_| case.plan.servers != Servers::Listed) {
        if let Event::Missed { call, error: Some((kind, why)) } = event {
            let life = &case.calls[call];
            // A wait may be shorter than a round trip.
            let short = at - life.asked < case.plan.moment() && *kind == ErrorKind::Unavailable;
            let right = *kind == ErrorKind::Busy || short || (*kind == ErrorKind::Lost && life.wish.inherits());
            ensure!(right || !case.calm(life.asked, at), at, "errors: call {call}: {why}");
        }
    }
    Ok(())
}

/// On a quorum, Busy means that one token was seen on a majority, whatever the faults.
fn busy(case: &Case) -> Verdict {
    if !matches!((case.plan.servers, case.plan.what), (Servers::Quorum(_), Use::Lock | Use::RunOnce | Use::Election)) {
        return Ok(());
    }
    for (place, (at, event)) in case.events().enumerate() {
        let Event::Missed { call, error: Some((ErrorKind::Busy, _)) } = event else { continue };
        let (life, mut seen) = (&case.calls[call], BTreeMap::<_, BTreeSet<_>>::new());
        for (_, event) in case.history[..place].iter().rev().take_while(|(then, _)| *then >= life.asked) {
            if let Event::Ran(ran) = event {
                ran.after.holders.iter().for_each(|(token, _)| _ = seen.entry(*token).or_default().insert(ran.node));
            }
        }
        let held = seen.values().any(|nodes| 2 * nodes.len() > case.plan.voters());
        ensure!(held, at, "split vote: call {call} is told Busy, and nobody had a majority");
    }
    Ok(())
}

/// However many waiters before it are paused, one that runs soon notices that the lock is free.
fn frozen_waiters(case: &Case) -> Verdict {
    const LONGEST_SLEEP: Us = 7 * SECOND;
    if (case.plan.servers, case.plan.what, case.plan.twins) != (Servers::One, Use::Lock, false) {
        return Ok(());
    }
    let (mut free_since, mut disturbed_until, mut paused_until) = (0, 0, BTreeMap::new());
    for (at, event) in case.events() {
        let from = at - LONGEST_SLEEP;
        if from > free_since.max(disturbed_until) {
            let runs = |process| paused_until.get(&process).is_none_or(|until| *until < from);
            let asleep = case.calls.iter().find(|(_, it)| it.asked < from && it.answered >= at && runs(it.process));
            ensure!(asleep.is_none(), at, "frozen waiters: the lock is free since {free_since}, and a call sleeps");
        }
        match event {
            Event::Ran(ran) => free_since = ran.after.holders.first().map_or(at, |(_, until)| *until),
            Event::Fault(fault) if fault.kind == Kind::Pause => {
                paused_until.insert(fault.process, at + fault.lasts);
            }
            Event::Fault(fault) => {
                disturbed_until = disturbed_until.max(at + 2 * fault.lasts + case.plan.aftermath() + KEEPALIVE)
            }
            _ => {}
        }
    }
    Ok(())
}

/// Waiters are served in FIFO order. On a quorum that is by the clients' clocks.
fn order(case: &Case) -> Verdict {
    let (plan, moment) = (case.plan, case.plan.moment());
    if plan.what == Use::Several || (plan.voters() > 1 && plan.drift) {
        return Ok(());
    }
    for (call, life) in case.calls.iter().filter(|(_, life)| life.ended.is_some() && !life.wish.inherits()) {
        for (other, before) in case.calls.range(..call) {
            // A waiter that knows of fewer permits may be passed.
            if case.permits_known_to(before) < case.permits_known_to(life) {
                continue;
            }
            let same_lock = plan.has_exact_keys(before.process) == plan.has_exact_keys(life.process);
            let overtaken = same_lock && before.asked + moment < life.asked && before.answered > life.answered + moment;
            ensure!(
                !overtaken || !case.calm(before.asked, life.answered + moment),
                life.answered,
                "order: call {call} overtakes {other}"
            );
        }
    }
    Ok(())
}

/// No waiter sleeps while it could acquire the lock.
fn wakefulness(case: &Case) -> Verdict {
    let (mut waiting, mut holding, mut since) = (BTreeSet::<Call>::new(), BTreeSet::<Call>::new(), 0);
    let max_delay = 2 * case.plan.moment();
    for (at, event) in case.events().filter(|_| case.plan.servers != Servers::Listed) {
        let exact = |call: &Call| case.plan.has_exact_keys(case.calls[call].process);
        let fits = |waiter| {
            let rivals = holding.iter().filter(move |call| exact(call) == exact(waiter));
            let wishes = rivals.chain([waiter]).map(|call| case.calls[call].wish);
            fit(wishes.chain(case.unknown_permits(&case.calls[waiter])))
        };
        if waiting.is_empty() || !waiting.iter().all(fits) {
            since = at;
        }
        ensure!(
            at - since < max_delay || !case.calm(at - max_delay, at),
            at,
            "asleep: {waiting:?}, beside a free lock since {since}"
        );
        match event {
            Event::Asked { call, .. } => drop(waiting.insert(*call)),
            Event::Ended { call, .. } => drop(holding.remove(call)),
            Event::Missed { call, .. } | Event::Granted { call, .. } => {
                holding.extend(case.calls[call].ended.map(|_| call));
                waiting.remove(call);
                since = at;
            }
            _ => {}
        }
    }
    Ok(())
}

/// A handoff costs a server three commands. Long waits add checks, and long holds add renewals. A quorum that is split has to agree, on the
/// waiter or on the fence: there it holds for most of them, while clocks agree.
fn commands(case: &Case) -> Verdict {
    let (plan, mut sent) = (case.plan, BTreeMap::<_, Vec<_>>::new());
    for (_, ran) in case.scripts().filter(|(at, _)| case.calm(*at, *at)) {
        sent.entry(ran.token).or_default().push(ran.script);
    }
    let mut credit = 10;
    for life in case.calls.values().filter(|life| life.tokens.len() == 1 && plan.what != Use::RunOnce && !plan.twins) {
        let Some((ended, End::Released)) = life.ended else { continue };
        if ended - life.asked < 100 * MS && case.calm(life.asked, ended + plan.moment()) {
            let sent = &sent[life.tokens.values().next().expect("one")];
            let cheap = sent.len() <= 3 * plan.voters();
            credit += if cheap { 1 } else { -1 };
            let split = plan.voters() > 1 && (credit > 0 || plan.drift || case.excused(Promise::Timing, 0, ended));
            ensure!(cheap || split, ended, "commands: {:?} took {sent:?}", life.tokens);
        }
    }
    Ok(())
}
