//! What holders may expect of a single server that has lost their locks.

use super::{Case, Rules, Verdict, ensure, fit};
use crate::clock::SECOND;
use crate::history::{Event, Promise, Wish};
use crate::plan::{Servers, Use};
use quorlock::memory_parts::Reply;
use std::collections::{BTreeMap, BTreeSet};

pub const RULES: Rules = &[holders_first, restores];

/// A client that knew the server before its restart takes no lock during the grace period, which begins when the server accepts writes.
fn holders_first(case: &Case) -> Verdict {
    let (mut started, mut knew) = (BTreeMap::new(), BTreeSet::new());
    for (at, event) in case.events().filter(|_| case.plan.servers == Servers::One) {
        match event {
            Event::Started { node } | Event::Loaded { node } => drop(started.insert(node, at)),
            Event::Ran(ran) if !case.excused(Promise::Renewal, at, at) && case.calm(at, at) => {
                knew.insert(ran.process);
            }
            Event::Ran(ran) if ran.script == "try" && knew.contains(&ran.process) => {
                let first = || (case.shortest_ttl(ran.process, at) / 2).min(2 * SECOND) * 9 / 10;
                let waited =
                    started.get(&ran.node).is_none_or(|started| at - started > 2 * SECOND || at - started > first());
                ensure!(waited, at, "restart: process {} does not let holders come first", ran.process);
            }
            _ => {}
        }
    }
    Ok(())
}

/// A restore succeeds unless the server knows of a later grant: an older holder from a snapshot does not count. Permits return in any order while
/// there is room, unless they were broken.
fn restores(case: &Case) -> Verdict {
    let mut broken = false;
    for (at, ran) in case.scripts().filter(|(_, ran)| case.plan.voters() == 1 && !matches!(ran.said, Reply::Error(_))) {
        broken |= ran.script == "outdate";
        let Some(life) = (ran.script == "repair").then(|| case.owner(ran.token)).flatten() else { continue };
        let wish = |token| case.owner(token).map_or(Wish::Alone, |life| life.wish);
        let unknown = case.unknown_permits(life);
        let room = fit(ran.before.holders.iter().map(|(token, _)| wish(*token)).chain([life.wish]).chain(unknown));
        let latest = (1..life.fence).contains(&ran.before.fence) && case.plan.what != Use::Several;
        let due = latest || (case.plan.what == Use::Semaphore && room && !broken);
        let restored = ran.after.until(ran.token).is_some();
        ensure!(restored || !due, at, "restore: token {} does not get its lock back", ran.token);
    }
    Ok(())
}
