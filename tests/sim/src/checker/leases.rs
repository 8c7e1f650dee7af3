//! What a lease promises.

use super::{Case, Rules, Verdict, ensure, fit};
use crate::clock::{Clock, MS, Us};
use crate::faults::Kind;
use crate::history::{Call, End, Event, Name, Promise, Token, Wish};
use crate::plan::{CLOCK_LEAD, Use};
use quorlock::memory_parts::Reply;
use std::collections::{BTreeMap, BTreeSet};

pub const RULES: Rules = &[exclusion, backing, fences, fences_on_time, signal];

/// No two rely on what only one can have, unless the lock of one of them was broken or forgotten, or two primaries granted it.
fn exclusion(case: &Case) -> Verdict {
    let mut valid: BTreeMap<(Name, Call), Us> = BTreeMap::new();
    let mut removed = BTreeSet::new();
    for (at, event) in case.events() {
        match *event {
            Event::Forgot { token } => drop(removed.insert(token)),
            Event::Ran(ref ran) if ["outdate", "break"].contains(&ran.script) => {
                let gone = ran.before.holders.iter().filter(|(token, _)| ran.after.until(*token).is_none());
                removed.extend(gone.map(|(token, _)| *token));
            }
            Event::Valid { call, name, until, .. } => {
                valid.insert((name, call), until);
                valid.retain(|_, until| *until > at);
                let holders: Vec<_> = valid.keys().filter(|(of, _)| *of == name).map(|(_, call)| call).collect();
                let lives = holders.iter().map(|call| &case.calls[call]);
                // What is inherited may have been undermined before.
                let since = lives.clone().map(|life| life.asked - Us::from(life.wish.inherits()) * case.plan.ttl).min();
                let backed = lives.filter(|life| !life.tokens.get(&name).is_some_and(|token| removed.contains(token)));
                let kept =
                    fit(backed.map(|life| life.wish)) || case.excused(Promise::OnePrimary, since.unwrap_or(at), at);
                ensure!(kept, at, "exclusion: the calls {holders:?} hold {name} together");
            }
            Event::Ended { call, how } if how != End::Left => valid.retain(|(_, holder), _| *holder != call),
            _ => {}
        }
    }
    Ok(())
}

/// Why they cannot: for each deadline, a majority that may vote together has had the lock until then, with exactly this fence. With `confirm_replicas`
/// the replica has. An extension may also count a larger fence that the server has reported to the holder before. A fault shows here long before a
/// rival happens to come at the right moment.
///
/// A vote on a guarded quorum lasts only until the server could have restarted and passed its guard, less the lock delay. Restarted servers
/// grant a lease only together with all others.
fn backing(case: &Case) -> Verdict {
    /// A server, until when it had the lock, its fence, and its age.
    type Vote = (usize, Us, u64, Us);
    let (mut votes, mut started) = (BTreeMap::<Token, Vec<Vote>>::new(), BTreeMap::new());
    let (plan, mut deadlines, mut reported) = (case.plan, BTreeMap::new(), BTreeSet::new());
    let (mut evicting, mut evicted_locks) = (false, BTreeSet::new());
    for (at, event) in case.events() {
        match *event {
            Event::Started { node } => drop(started.insert(node, at)),
            Event::Fault(fault) => evicting = matches!(fault.kind, Kind::Eviction | Kind::Flush),
            // A lock may be evicted on its way to the replica, which then confirms the eviction.
            Event::Forgot { token } if evicting && plan.confirm_replicas => drop(evicted_locks.insert(token)),
            Event::Replicated(ref lock) => {
                for (token, until) in &lock.holders {
                    votes.entry(*token).or_default().push((0, *until, lock.fence, Us::MAX));
                }
            }
            // A lease may be broken on its way to the replica, which then confirms the break.
            Event::Ran(ref ran) if plan.confirm_replicas && ["outdate", "break"].contains(&ran.script) => {
                for (token, until) in &ran.before.holders {
                    votes.entry(*token).or_default().push((0, *until, ran.before.fence, Us::MAX));
                }
            }
            Event::Ran(ref ran) if !plan.confirm_replicas => {
                let age = started.get(&ran.node).map_or(Us::MAX, |started| at - started);
                let differs = matches!(&ran.said, Reply::List(words) if words.first() == Some(&Reply::Int(2)));
                let guard_ends = at + plan.max_ttl - plan.delay.min(plan.max_ttl / 2);
                for (token, until) in &ran.after.holders {
                    let until = if plan.guards_quorum() { guard_ends.min(*until) } else { *until };
                    votes.entry(*token).or_default().push((ran.node, until, ran.after.fence, age));
                    // `lock_all` extends its locks before it returns.
                    let held = deadlines.contains_key(token) || (differs && ran.script == "extend");
                    // The reply to a `try` has the fence, also if the server had handed the lock off before.
                    let asked = ran.script == "try" && ran.token == *token;
                    if held && (differs || asked || ran.before.until(*token).is_none()) {
                        reported.insert((*token, ran.node, ran.after.fence));
                    }
                }
            }
            Event::Valid { call, token, until, .. } if until > at => {
                let life = &case.calls[&call];
                let before = deadlines.insert(token, until);
                ensure!(
                    before.is_none_or(|before| at <= before),
                    at,
                    "backing: call {call} is prolonged after its end"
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
                let most = |counts: &dyn Fn(&Vote) -> bool| 2 * count(counts) > plan.voters();
                let exact = |vote: &Vote| {
                    let accepted = vote.2 > life.fence && reported.contains(&(token, vote.0, vote.2));
                    // The fence may be evicted on its way to the replica.
                    let evicted = vote.2 == 0 && plan.confirm_replicas && case.excused(Promise::Memory, life.asked, at);
                    vote.2 == life.fence || evicted || accepted || !life.wish.is_alone()
                };
                // Several locks get their common fence in a round of its own.
                let lifted = before.is_none() && life.tokens.len() > 1 && most(&exact);
                let majority = |of_age: &dyn Fn(Us) -> bool| {
                    most(&|vote| vote.1 >= until && (lifted || exact(vote)) && of_age(vote.3))
                };
                let unnoticed = || case.excused(Promise::RestartNoticed, life.asked - plan.young_period(), at);
                let backed = match plan.restart_guard {
                    Some(true) if plan.voters() > 1 => {
                        majority(&|age| age > plan.max_ttl) || (unnoticed() && majority(&|_| true))
                    }
                    None if plan.voters() > 1 => {
                        let unanimous = count(&|vote| vote.1 >= until) == plan.voters();
                        let granted = before.is_some()
                            || most(&|vote| vote.3 > plan.max_ttl)
                            || count(&|_| true) == plan.voters();
                        majority(&|age| age > plan.max_ttl)
                            || (granted && majority(&|age| age < plan.young_period()))
                            || ((unanimous || unnoticed()) && majority(&|_| true))
                    }
                    _ => majority(&|_| true),
                };
                let excused = case.excused(Promise::Timing, if started.is_empty() { life.asked } else { 0 }, at);
                ensure!(
                    backed || excused || evicted_locks.contains(&token),
                    at,
                    "backing: no majority has had token {token} of call {call} until {until}"
                );
            }
            // The others ask the servers again between the grant and the call's return.
            Event::Valid { call, token, .. } if matches!(plan.what, Use::Lock | Use::Election | Use::Semaphore) => {
                ensure!(deadlines.contains_key(&token), at, "backing: call {call} is granted after its deadline");
            }
            _ => {}
        }
    }
    Ok(())
}

/// Of two grants the later has the larger fence; and a break's is between those before and after it.
fn fences(case: &Case) -> Verdict {
    // When each was complete, and its fence.
    let mut earlier: BTreeMap<Name, Vec<(Us, u64)>> = BTreeMap::new();
    for (at, event) in case.events() {
        let (began, fence, names, wish) = match *event {
            Event::Granted { call, fence } if !case.calls[&call].wish.inherits() => {
                let life = &case.calls[&call];
                (life.asked, fence, life.tokens.keys().copied().collect(), Some(life.wish))
            }
            Event::Broken { name, began, fence } => (began, fence, vec![name], None),
            _ => continue,
        };
        // Those that can hold together, or were paused before their call returned, are in order only if their calls are.
        let in_turn = wish == Some(Wish::Alone)
            && ![Promise::Exclusion, Promise::Signal].iter().any(|of| case.excused(*of, began, at));
        let reads = wish == Some(Wish::Read);
        for name in names {
            let earlier = earlier.entry(name).or_default();
            if case.excused(Promise::Fences, began, at) {
                earlier.clear();
                continue;
            }
            let larger =
                earlier.iter().find(|(done, its)| (in_turn || *done < began) && *its >= fence + u64::from(reads));
            // A reader gets the fence that the server knows.
            let larger = larger.filter(|(done, _)| !reads || !case.excused(Promise::Memory, *done - case.plan.ttl, at));
            ensure!(larger.is_none(), at, "fences: {name} is given {fence} after {larger:?}");
            earlier.extend((!reads).then_some((at, fence)));
        }
    }
    Ok(())
}

/// Why they can go on rising: no fence follows the one clock that is ahead. This shows long before all servers happen to forget such a fence.
fn fences_on_time(case: &Case) -> Verdict {
    for (at, event) in case.events().filter(|_| case.plan.clock_ahead) {
        match *event {
            // From here on, two clocks may be wrong.
            Event::Fault(fault) if matches!(fault.kind, Kind::ClientClock | Kind::ClockForward | Kind::ClockBack) => {
                break;
            }
            Event::Granted { fence, .. } | Event::Broken { fence, .. } => {
                let lead = Clock { ahead: 0, gains: 0 }.when(fence as Us) - at;
                ensure!(lead < CLOCK_LEAD / 2, at, "fences: {fence} follows the clock that is ahead");
            }
            _ => {}
        }
    }
    Ok(())
}

/// A holder is notified at its deadline at the latest, and loses nothing without a fault.
fn signal(case: &Case) -> Verdict {
    let mut deadlines = BTreeMap::new();
    for (at, event) in case.events() {
        match *event {
            Event::Valid { token, until, .. } => drop(deadlines.insert(token, until)),
            Event::Ended { call, how } => {
                let life = &case.calls[&call];
                let deadline = life.tokens.values().map(|token| deadlines[token]).min().expect("a lock");
                // Timers go by the true time.
                let due = deadline.max(life.answered) + 2 * MS + Us::from(case.plan.drift) * case.plan.ttl / 200;
                let notified = at <= due || how == End::GivenAway || case.excused(Promise::Signal, life.answered, at);
                ensure!(notified, at, "signal: call {call} is not told that it has ended at {deadline}");
                ensure!(
                    how != End::Lost || case.excused(Promise::Renewal, life.asked, at),
                    at,
                    "renewal: call {call} is lost"
                );
            }
            _ => {}
        }
    }
    Ok(())
}
