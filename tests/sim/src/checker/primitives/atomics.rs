//! The guarantees of atomic updates.

use crate::checker::{Trace, Verdict, ensure};
use crate::clock::Us;
use crate::history::Guarantee;
use crate::reports::Report;

/// Every transaction sees the two accounts add up to 100.
pub fn audits(trace: &Trace) -> Verdict {
    for (at, report) in trace.reports() {
        let Report::Audited { began, sum } = report else { continue };
        // The simulation replaces a server's keys without notifying the transactions that watch them.
        ensure!(
            sum == 100 || trace.excused(Guarantee::Durability, began, at),
            at,
            "torn read: the accounts hold {sum}"
        );
    }
    Ok(())
}

/// No increment is lost, none happens twice, and none that was reported as not applied has happened.
pub fn counter(trace: &Trace) -> Verdict {
    let not_counted = trace.reports().filter_map(|(_, report)| match report {
        Report::NotCounted { began } => Some(began),
        _ => None,
    });
    let (not_counted, mut begun, mut counted): (Vec<_>, _, Vec<(Us, Us, i64)>) = (not_counted.collect(), 0, Vec::new());
    for (at, report) in trace.reports() {
        begun += i64::from(matches!(report, Report::Counting));
        let Report::Counted { began, value } = report else { continue };
        let possible = begun - not_counted.iter().filter(|began| **began < at).count() as i64;
        ensure!(value <= possible, at, "counter: it is {value} after {possible} increments");
        for &(other_began, done, other) in counted.iter().rev().take(50) {
            let in_order = other != value && (done >= began || other < value);
            let excused = || trace.excused(Guarantee::Durability, other_began.min(began), at);
            ensure!(in_order || excused(), at, "lost update: the counter is {value} after {other}");
        }
        counted.push((began, at, value));
    }
    Ok(())
}

/// No write is accepted after one with a larger fencing token.
pub fn fenced_writes(trace: &Trace) -> Verdict {
    let mut written: Vec<(Us, Us, u64)> = Vec::new();
    for (at, report) in trace.reports() {
        let Report::Written { began, fence } = report else { continue };
        for &(other_began, _, other) in written.iter().filter(|(_, done, other)| *done < began && *other > fence) {
            ensure!(
                trace.excused(Guarantee::Durability, other_began, at),
                at,
                "stale write: {fence} is accepted after {other}"
            );
        }
        written.push((began, at, fence));
    }
    Ok(())
}
