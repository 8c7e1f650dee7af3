//! What clients do during planned work on the servers. These rules apply only while no other fault has an effect.

use super::{Case, Rules, Verdict, ensure};
use crate::clock::{MS, SECOND, Us};
use crate::faults::{Fault, Kind};
use crate::history::{Event, Ran, Token};
use crate::network::KEEPALIVE;
use crate::plan::Use;
use crate::reports::Report;
use quorlock::memory_parts::Reply;

pub const RULES: Rules = &[moved_names, undone_releases, write_pauses, causes];

impl Case<'_> {
    /// Returns the only fault that may have an effect at `at`, and when it began, if it is of this kind.
    fn sole_fault(&self, kind: Kind, at: Us) -> Option<(Us, Fault)> {
        let end = |(began, fault): &(Us, Fault)| began + 2 * (fault.lasts + self.plan.aftermath() + KEEPALIVE);
        let (last, earlier) = self.faults[..self.faults.partition_point(|(began, _)| *began <= at)].split_last()?;
        (last.1.kind == kind && at < end(last) && earlier.iter().all(|it| end(it) < last.0)).then_some(*last)
    }

    /// Like [`Case::sole_fault`], while the fault itself lasts.
    fn during(&self, kind: Kind, at: Us) -> Option<(Us, Fault)> {
        self.sole_fault(kind, at).filter(|(began, fault)| at < began + fault.lasts)
    }

    /// The releases of a holder with this token.
    fn releases(&self, token: Token) -> impl Iterator<Item = (Us, &Ran)> {
        self.scripts()
            .filter(move |(_, ran)| ran.script == "release" && ran.token == token && ran.said == Reply::Int(1))
    }
}

/// Every client has left the old primary 30 s after its name has moved.
fn moved_names(case: &Case) -> Verdict {
    for (at, ran) in case.scripts().filter(|(_, ran)| ran.deposed) {
        let is_late = case.during(Kind::MoveName, at).is_some_and(|(began, _)| at > began + 30 * SECOND);
        ensure!(!is_late, at, "moved name: process {} still uses the old primary", ran.process);
    }
    Ok(())
}

/// A released lock that returns is released again, but not before later holders have had the grace period to restore theirs.
fn undone_releases(case: &Case) -> Verdict {
    let plan = case.plan;
    // The strict guard keeps a single server from granting anything for a whole TTL. An adopted lock may outlast its lease's TTL.
    let is_exempt = (plan.restart_guard == Some(true) && plan.voters() == 1) || plan.what == Use::Adoption;
    for (at, event) in case.events().filter(|_| !is_exempt) {
        match *event {
            Event::StillHolds { token, since } if case.sole_fault(Kind::LoseRecentWrites, at).is_some() => {
                let released = case.releases(token).any(|(then, ran)| then < since && ran.after.until(token).is_none());
                ensure!(!released, at, "undone release: token {token} has blocked its lock since {since}");
            }
            Event::Recovered { token } if case.sole_fault(Kind::LoseRecentWrites, at + 2 * SECOND).is_some() => {
                let mut times = case.releases(token).map(|(then, _)| then);
                let was_released = times.next().is_some_and(|first| first < at - plan.moment());
                let early = times.find(|then| was_released && (at..at + 1900 * MS).contains(then));
                ensure!(early.is_none(), at, "early release: token {token} is released again during the grace period");
            }
            _ => {}
        }
    }
    Ok(())
}

/// While writes are paused, a release returns after its timeout, and a client opens a connection only every few seconds.
fn write_pauses(case: &Case) -> Verdict {
    let has_dedicated_connections = case.plan.what == Use::Atomic || case.plan.confirm_replicas;
    for (at, event) in case.events() {
        match *event {
            Event::Reported(Report::Released { began }) if case.sole_fault(Kind::PauseWrites, at).is_some() => {
                ensure!(at - began < 1100 * MS + case.plan.moment(), at, "timeout: a release has run since {began}");
            }
            Event::Connected { process, node } if !has_dedicated_connections => {
                let Some((began, _)) = case.during(Kind::PauseWrites, at) else { continue };
                let is_same =
                    |it: &Event| matches!(*it, Event::Connected { process: p, node: n } if (p, n) == (process, node));
                let count = case.events().filter(|(then, it)| (began..=at).contains(then) && is_same(it)).count();
                // The first connection to a cluster node, and the check of the address, may come on top.
                let is_bounded = node >= case.plan.nodes() || count as Us <= 3 + (at - began) / (3 * SECOND);
                ensure!(is_bounded, at, "connections: process {process} has opened {count} since {began}");
            }
            _ => {}
        }
    }
    Ok(())
}

/// The error of a lease that expires because its renewals are rejected has the server's reason.
fn causes(case: &Case) -> Verdict {
    for (at, event) in case.events() {
        let Event::Reported(Report::Expired { call, names_no_replicas: false }) = *event else { continue };
        // A failed renewal is retried after 200 ms at most.
        let last_renewal = at - 200 * MS - case.plan.moment();
        let rejected = case.during(Kind::NoReplicas, at).is_some_and(|(began, _)| began < last_renewal);
        ensure!(
            !rejected || case.calls[&call].answered > last_renewal,
            at,
            "cause: call {call} is not told why it expired"
        );
    }
    Ok(())
}
