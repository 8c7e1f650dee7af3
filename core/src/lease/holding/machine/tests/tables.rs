//! The manual's tables, as rows of events.

use super::fixture::{CLIENT, Kind, Kind::*, TTL, WAKE, at, lease, secs};
use crate::error::LostReason::{Closed, Expired, MaxHold, Taken};
use crate::lease::holding::machine::{Custody, End, End::*, Event, Event::*, Lacking, LastRequest as Last, Request};
use crate::runtime::clock::Moment;

const EXIT: Event = Exit { owner_works: false };
const DONE: Event = LastRequest(Last::Done);

#[derive(Debug, PartialEq)]
enum Lock {
    Held,
    /// With this delay in seconds.
    FreedAfter(u64),
    Left(Custody),
}
use Lock::*;

/// Plays `events` at their times in seconds, and checks the lease's end and what has become of its lock.
#[track_caller]
fn row(kind: Kind, events: &[(u64, Event)], end: impl Into<Option<End>>, expected: Lock) {
    let (mut state, mut lock) = (lease(kind), Held);
    for &(time, event) in events {
        let actions = state.handle(&CLIENT, event, at(time));
        if actions.free.is_some() || matches!(lock, FreedAfter(_)) {
            lock = FreedAfter(state.release_delay().at(at(time)).as_secs());
        } else if let Some(custody) = actions.custody {
            lock = Left(custody);
        }
    }
    assert_eq!((state.end(), lock), (end.into(), expected));
}

/// docs/deployment.md
#[test]
fn a_lease_that_outlasts_the_drain() {
    row(Renewed, &[(2, Close)], Lost(Closed), Left(Custody::HolderOrExit));
    row(Renewed, &[(2, Close), (3, Close)], Lost(Closed), Left(Custody::HolderOrExit));
    row(Renewed, &[(2, Close), (3, Release)], Lost(Closed), FreedAfter(5));
    row(Renewed, &[(2, Close), (3, Abandon), (3, Release)], Lost(Closed), Left(Custody::Exit));
    row(Renewed, &[(1, Lose(Taken)), (2, Close)], Lost(Taken), Left(Custody::HolderOrExit));
}

/// docs/deployment.md
#[test]
fn what_happens_at_exit_and_on_a_signal() {
    row(Renewed, &[(1, EXIT), (1, DONE)], Released, FreedAfter(5));
    row(Renewed, &[(1, Exit { owner_works: true })], None, Held);
    row(Renewed, &[(1, Signal)], None, FreedAfter(5));
    row(Renewed, &[(1, Abandon), (1, Release)], Abandoned, Left(Custody::Exit));
    row(Renewed, &[(1, Export), (1, Release), (2, EXIT)], Exported, Left(Custody::Nobody));
    row(Renewed, &[(1, LeaveToExpire), (2, EXIT), (2, Signal)], None, Held);
    row(Renewed, &[(1, LeaveToExpire), (1, Abandon)], Abandoned, Left(Custody::Nobody));
    row(Renewed, &[(1, DescriptorsClosed), (1, Release)], Lost(Closed), Left(Custody::Nobody));
}

/// docs/locks.md
#[test]
fn why_a_lease_is_lost() {
    row(NotRenewed, &[(29, Tick)], None, Held);
    row(NotRenewed, &[(30, Release)], Lost(Expired), Left(Custody::Freed));
    row(Renewed, &[(10, Extending { ttl: TTL }), (29, Extended { sent: at(10), ttl: TTL }), (39, Tick)], None, Held);
    row(
        Renewed,
        &[(10, Extending { ttl: TTL }), (30, Extended { sent: at(10), ttl: TTL })],
        Lost(Expired),
        FreedAfter(5),
    );
    row(Renewed, &[(1, Extending { ttl: secs(2) }), (3, Tick)], Lost(Expired), FreedAfter(5));
    let (shorten, shortened) = ((1, Extending { ttl: secs(2) }), (1, Extended { sent: at(1), ttl: secs(2) }));
    row(NotRenewed, &[shorten, shortened, (3, Tick)], Lost(Expired), Left(Custody::HolderOrExit));
    row(NotRenewed, &[shorten, shortened, (3, Release)], Lost(Expired), FreedAfter(5));
    row(Renewed, &[(29, Missing)], Lost(Taken), Left(Custody::Holder));
    row(Renewed, &[(29, Missing), (40, Release)], Lost(Taken), FreedAfter(5));
    row(Renewed, &[(30, Missing)], Lost(Expired), Left(Custody::Freed));
    row(Bounded, &[(10, Extended { sent: at(10), ttl: TTL }), (20, Missing)], Lost(MaxHold), Left(Custody::Holder));
    row(LongTtl, &[(55, Tick)], Lost(Expired), Left(Custody::HolderOrExit));
    row(LongTtl, &[(50, Revalidated { sent: at(50) }), (100, Tick)], None, Held);
    row(Renewed, &[(1, Lose(Taken)), (40, Tick)], Lost(Taken), Left(Custody::AsIfHeld));
}

#[test]
fn a_loss_that_the_last_request_finds_has_the_same_reasons() {
    for (kind, time, found, reason) in [
        (Renewed, 29, Last::Missing, Taken),
        (Renewed, 30, Last::Missing, Expired),
        (Renewed, 29, Last::TimedOut, Expired),
        (Bounded, 20, Last::Missing, MaxHold),
        (Bounded, 20, Last::TimedOut, MaxHold),
    ] {
        row(kind, &[(1, Release), (time, LastRequest(found))], LostAtRelease(reason), FreedAfter(5));
    }
    row(Renewed, &[(1, Release), (1, Lose(Taken)), (1, DONE)], LostAtRelease(Taken), FreedAfter(5));
    row(Renewed, &[(1, Release), (1, Missing), (40, DONE)], Released, FreedAfter(0));
}

/// docs/run-once.md. The lock delay is the job's `retry_after`.
#[test]
fn how_long_a_job_keeps_its_lock() {
    let (start, completed) = ((0, ApplyLockDelay), (2, Completed { until: at(60) }));
    let recorded = |keep| (2, Recorded { keep: secs(keep) });
    row(Renewed, &[start, (2, Release), (2, DONE)], Released, FreedAfter(5));
    row(Renewed, &[start, (2, Release), (2, DONE), recorded(10)], Released, FreedAfter(0));
    row(Renewed, &[start, completed, (2, Release), (2, DONE), recorded(57)], Released, FreedAfter(58));
    row(Renewed, &[start, completed, (2, Release), (2, DONE), recorded(58)], Released, FreedAfter(0));
    row(Renewed, &[start, (1, Close), completed, (2, Release)], Lost(Closed), FreedAfter(58));
    row(NotRenewed, &[start, (31, completed.1), (31, Release)], Lost(Expired), FreedAfter(29));
}

/// Returns the times of the watchdog's first requests in ms. Each one ends immediately.
fn requests(kind: Kind, wake: Event, failed: bool) -> Vec<u64> {
    let (mut state, mut times, mut next) = (lease(kind), Vec::new(), Some(at(0)));
    while let Some(now) = next.filter(|_| times.len() < 4) {
        if let Some(request) = state.handle(&CLIENT, wake, now).send {
            times.push(now.0 / 1_000_000);
            let reply = match request {
                _ if failed => Tick,
                Request::Renew if state.validity().renew => Extended { sent: now, ttl: TTL },
                Request::Renew => Revalidated { sent: now },
                Request::Check => Confirmed { sent: now },
            };
            state.handle(&CLIENT, reply, now);
            state.handle(&CLIENT, RequestEnded { failed }, now);
        }
        next = state.next_timeout();
    }
    times
}

#[test]
fn when_the_watchdog_sends() {
    let lacks = |lacking| Wake { lacking, recheck_from: Moment(0) };
    assert_eq!(requests(Renewed, WAKE, false), [9698, 19_698, 29_698, 39_698]);
    assert_eq!(requests(Renewed, WAKE, true), [9698, 9898, 10_098, 10_298]);
    assert_eq!(requests(LongTtl, WAKE, false), [17_781, 36_114, 54_448, 72_781]);
    assert_eq!(requests(NotRenewed, lacks(Lacking::Reachable), false), [250, 750, 1750, 3750]);
    assert!(requests(NotRenewed, lacks(Lacking::Unreachable), false).is_empty());
    assert!(requests(NotRenewed, WAKE, false).is_empty());
}
