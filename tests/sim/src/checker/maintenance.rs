//! Rules for planned maintenance of the servers. They apply only while no other fault has an effect.

use super::{Rules, Trace, Verdict, ensure};
use crate::clock::{MS, SECOND, Us};
use crate::database::Database;
use crate::faults::{Fault, Kind};
use crate::history::{Event, ScriptRun, Token};
use crate::network::KEEPALIVE;
use crate::plan::Workload;
use crate::reports::Report;
use quorlock::memory_parts::Reply;

pub const RULES: Rules = &[moved_names, undone_releases, write_pauses, expiry_cause];

impl Trace<'_> {
    /// Returns the only fault that may have an effect at `at`, and when it began, if it is of this kind.
    fn sole_fault(&self, kind: Kind, at: Us) -> Option<(Us, Fault)> {
        let end = |(began, fault): &(Us, Fault)| began + 2 * (fault.lasts + self.plan.recovery_time() + KEEPALIVE);
        let (last, earlier) = self.faults[..self.faults.partition_point(|(began, _)| *began <= at)].split_last()?;
        (last.1.kind == kind && at < end(last) && earlier.iter().all(|it| end(it) < last.0)).then_some(*last)
    }

    /// Like [`Trace::sole_fault`], while the fault itself lasts.
    fn during(&self, kind: Kind, at: Us) -> Option<(Us, Fault)> {
        self.sole_fault(kind, at).filter(|(began, fault)| at < began + fault.lasts)
    }

    /// Whether a process must have noticed a restart at `since` well before `at`. A database's client connects only for a call.
    fn has_noticed(&self, process: usize, since: Us, at: Us) -> bool {
        let has_called = |(then, run): (Us, &ScriptRun)| run.process == process && (since..at - SECOND).contains(&then);
        self.plan.database.is_none() || self.scripts().any(has_called)
    }

    /// The releases of a holder with this token.
    fn releases(&self, token: Token) -> impl Iterator<Item = (Us, &ScriptRun)> {
        self.scripts()
            .filter(move |(_, run)| run.script == "release" && run.token == token && run.reply == Reply::Int(1))
    }
}

/// Every client has left the old primary 30 s after its name has moved.
fn moved_names(trace: &Trace) -> Verdict {
    for (at, run) in trace.scripts().filter(|(_, run)| run.deposed) {
        let is_late = trace.during(Kind::MoveName, at).is_some_and(|(began, _)| at > began + 30 * SECOND);
        ensure!(!is_late, at, "moved name: process {} still uses the old primary", run.process);
    }
    Ok(())
}

/// A released lock that reappears is released again, but not before later holders have had the grace period to restore theirs.
fn undone_releases(trace: &Trace) -> Verdict {
    let plan = trace.plan;
    // The strict guard keeps a single server from granting anything for a whole TTL. An adopted lock may outlast its lease's TTL.
    let is_exempt = (plan.restart_guard == Some(true) && plan.voters() == 1) || plan.workload == Workload::Adoption;
    for (at, event) in trace.events().filter(|_| !is_exempt) {
        match *event {
            Event::StillHolds { token, since } if trace.sole_fault(Kind::LoseRecentWrites, at).is_some() => {
                let released = trace.releases(token).any(|(then, run)| {
                    then < since
                        && run.after.until(token).is_none()
                        && !trace.is_closing(run.process, at)
                        && trace.has_noticed(run.process, since, at)
                });
                ensure!(!released, at, "undone release: token {token} has blocked its lock since {since}");
            }
            // Nobody restores a lock on a database.
            Event::Recovered { token }
                if plan.database.is_none() && trace.sole_fault(Kind::LoseRecentWrites, at + 2 * SECOND).is_some() =>
            {
                let mut times = trace.releases(token).map(|(then, _)| then);
                let was_released = times.next().is_some_and(|first| first < at - plan.tolerance());
                let early = times.find(|then| was_released && (at..at + 1900 * MS).contains(then));
                ensure!(early.is_none(), at, "early release: token {token} is released again during the grace period");
            }
            _ => {}
        }
    }
    Ok(())
}

/// While writes are paused, a release returns after its timeout, and a client opens a connection only every few seconds.
fn write_pauses(trace: &Trace) -> Verdict {
    // The simulated etcd needs a connection for each probe. The real one has streams.
    let has_probes = trace.plan.database == Some(Database::Consensus);
    let has_dedicated_connections =
        trace.plan.workload == Workload::Atomic || trace.plan.waits_for_replicas() || has_probes;
    for (at, event) in trace.events() {
        match *event {
            Event::Reported(Report::Released { began }) if trace.sole_fault(Kind::PauseWrites, at).is_some() => {
                ensure!(
                    at - began < trace.longest_timeout() + 100 * MS + trace.plan.tolerance(),
                    at,
                    "release timeout: a release has run since {began}"
                );
            }
            Event::Connected { process, node } if !has_dedicated_connections => {
                let Some((began, _)) = trace.during(Kind::PauseWrites, at) else { continue };
                let is_same =
                    |it: &Event| matches!(*it, Event::Connected { process: p, node: n } if (p, n) == (process, node));
                let count = trace.events().filter(|(then, it)| (began..=at).contains(then) && is_same(it)).count();
                // The first connection to a cluster node, and the check of the address, may come on top.
                let is_bounded = node >= trace.plan.nodes() || count as Us <= 3 + (at - began) / (3 * SECOND);
                ensure!(is_bounded, at, "connection count: process {process} has opened {count} since {began}");
            }
            _ => {}
        }
    }
    Ok(())
}

/// The error of a lease that expires because its renewals are rejected has the server's reason.
fn expiry_cause(trace: &Trace) -> Verdict {
    for (at, event) in trace.events() {
        let Event::Reported(Report::Expired { call, names_no_replicas: false }) = *event else { continue };
        // A failed renewal is retried after 200 ms at most.
        let last_renewal = at - 200 * MS - trace.plan.tolerance();
        let rejected = trace.during(Kind::NoReplicas, at).is_some_and(|(began, _)| began < last_renewal);
        ensure!(
            !rejected || trace.calls[&call].returned_at > last_renewal,
            at,
            "expiry cause: the error of call {call} lacks the server's reason"
        );
    }
    Ok(())
}
