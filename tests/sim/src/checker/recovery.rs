//! Rules for a single Redis server that has lost its locks.

use super::{Rules, Trace, Verdict, can_coexist, ensure};
use crate::clock::SECOND;
use crate::history::{Event, Guarantee, Mode};
use crate::plan::{Servers, Workload};
use quorlock::memory_parts::Reply;
use std::collections::{BTreeMap, BTreeSet};

pub const RULES: Rules = &[grace_period, restores];

/// A client that knew the server before its restart takes no lock during the grace period, which begins when the server accepts writes.
fn grace_period(trace: &Trace) -> Verdict {
    let (mut started, mut knew) = (BTreeMap::new(), BTreeSet::new());
    for (at, event) in trace.events().filter(|_| trace.plan.servers == Servers::Single && trace.plan.database.is_none())
    {
        match event {
            Event::Started { node } | Event::Loaded { node } => drop(started.insert(node, at)),
            Event::ScriptRun(run) if !trace.excused(Guarantee::Renewal, at, at) && trace.is_undisturbed(at, at) => {
                knew.insert(run.process);
            }
            Event::ScriptRun(run) if run.script == "acquire" && knew.contains(&run.process) => {
                let first = || (trace.shortest_ttl(run.process, at) / 2).min(2 * SECOND) * 9 / 10;
                let waited =
                    started.get(&run.node).is_none_or(|started| at - started > 2 * SECOND || at - started > first());
                ensure!(
                    waited,
                    at,
                    "grace period: process {} acquires before holders can restore their locks",
                    run.process
                );
            }
            _ => {}
        }
    }
    Ok(())
}

/// A restore succeeds unless the server knows of a later grant: an older holder from a snapshot does not count. Permits are restored in any order while
/// there is room, unless they were broken.
fn restores(trace: &Trace) -> Verdict {
    let mut broken = false;
    for (at, run) in
        trace.scripts().filter(|(_, run)| trace.plan.voters() == 1 && !matches!(run.reply, Reply::Error(_)))
    {
        broken |= run.script == "next_fence";
        let Some(record) = (run.script == "restore").then(|| trace.owner(run.token)).flatten() else { continue };
        let mode = |token| trace.owner(token).map_or(Mode::Exclusive, |record| record.mode);
        let unknown = trace.unknown_permits(record);
        let room =
            can_coexist(run.before.holders.iter().map(|(token, _)| mode(*token)).chain([record.mode]).chain(unknown));
        let latest = (1..record.fence).contains(&run.before.fence) && trace.plan.workload != Workload::MultiLock;
        let must_succeed = latest || (trace.plan.workload == Workload::Semaphore && room && !broken);
        let restored = run.after.until(run.token).is_some();
        ensure!(restored || !must_succeed, at, "restore: the lock of token {} is not restored", run.token);
    }
    Ok(())
}
