//! Visits every reachable state under every event, on a clock with a few readings.
//!
//! The watchdog's schedule decides only what is sent and when. So one walk has all events and treats states that differ only in their
//! schedule as one, and a second has every schedule under the events that affect it.

use super::fixture::{CLIENT, Kind, LOCK_DELAY, TTL, WAKE, at, lease, secs};
use crate::error::LostReason;
use crate::lease::holding::machine::state::Phase;
use crate::lease::holding::machine::{
    Actions, Custody, End, Event, Event::*, Lacking, LastRequest as Last, LeaseState,
};
use crate::runtime::clock::Moment;
use std::collections::HashSet;

/// The grant, the first renewal, and a time between the first and the second deadline.
const TIMES: [Moment; 3] = [at(0), at(10), at(35)];
/// After every deadline that these times can give, but before the expiry of a long TTL.
const LATE: Moment = at(100);
const AT_LEAST_UNTIL: Moment = at(200);

/// A state, with what an observer knows about the events that have led to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Node {
    state: LeaseState,
    now: Moment,
    reported: Option<End>,
    is_left_to_expire: bool,
    /// The holder has released in time, or a job's success is recorded.
    has_resigned: bool,
    /// A completion was reported, and no stored result covers its `at_least_for`.
    is_completed: bool,
}

fn timing_events(now: Moment) -> Vec<Event> {
    vec![
        WAKE,
        Wake { lacking: Lacking::Reachable, recheck_from: at(0) },
        Wake { lacking: Lacking::Unreachable, recheck_from: now },
        RequestEnded { failed: false },
        RequestEnded { failed: true },
        Recheck,
        Extending { ttl: TTL },
        Extending { ttl: secs(5) },
        Extended { sent: now, ttl: TTL },
        Revalidated { sent: now },
    ]
}

fn all_events(now: Moment) -> Vec<Event> {
    let mut events = timing_events(now);
    events.extend([Tick, Confirmed { sent: at(0) }, Missing, Lose(LostReason::Taken), Lose(LostReason::Expired)]);
    events.extend([PartlyExtended, PartlyMissing]);
    events.extend([Last::Done, Last::Missing, Last::TimedOut].map(LastRequest));
    events.extend([Limit { renew: false, max_hold_end: Some(at(20)) }, Close, ApplyLockDelay]);
    events.extend([Completed { until: AT_LEAST_UNTIL }, Recorded { keep: secs(0) }, Recorded { keep: secs(500) }]);
    events.extend([Release, Export, Abandon, LeaveToExpire, Signal, DescriptorsClosed]);
    events.extend([false, true].map(|owner_works| Exit { owner_works }));
    events
}

/// Applies `event`, and checks every invariant.
fn step(before: &Node, event: Event) -> Node {
    let (mut node, now) = (*before, before.now);
    let actions = node.state.handle(&CLIENT, event, now);
    let (old, new) = (&before.state, node.state);
    let check = |holds: bool, rule: &str| assert!(holds, "{rule}\n{before:?}\n{event:?}\n{actions:?}\n{new:?}");
    let was_valid = old.held_until().is_some_and(|deadline| now < deadline);
    let (is_held, is_lost) = (new.held_until().is_some(), new.end().and_then(End::lost_reason).is_some());
    let was_intact = was_valid || matches!(old.phase, Phase::Ended(_, Custody::AsIfHeld));
    match event {
        LeaveToExpire => node.is_left_to_expire = true,
        Release => node.has_resigned |= was_valid,
        Completed { .. } => node.is_completed |= is_held || matches!(new.end(), Some(End::Lost(_))),
        Recorded { keep } if !is_lost => {
            node.has_resigned |= old.is_released();
            node.is_completed &= keep.is_zero();
        }
        _ => {}
    }
    node.reported = before.reported.or(actions.ended);

    check(before.reported.and(actions.ended).is_none(), "an end is signalled, logged and counted only once");
    check(new.end() == node.reported, "every end is reported, and its reason never changes");
    check(actions.stopped == (old.held_until().is_some() && !is_held), "a lease stops being held once");
    check(was_valid || !is_held, "nothing keeps or revives a lease after its deadline");
    let is_confirmation = matches!(event, Extended { .. } | Revalidated { .. });
    check(is_confirmation || new.held_until() <= old.held_until(), "only the servers can move the deadline out");
    if matches!(event, Missing | PartlyMissing | LastRequest(Last::Missing)) && was_valid {
        check(new.end() == Some(End::Lost(LostReason::Taken)), "a missing lock is a loss");
    }
    if let (Phase::Releasing, LastRequest(found)) = (old.phase, event) {
        check(new.end().is_some() && is_lost == (found != Last::Done), "the last request decides the end");
    }

    let is_passed_on = matches!(old.end(), Some(End::Exported | End::Abandoned));
    let may_free = match event {
        Release => !is_passed_on,
        _ if !was_intact => actions.stopped && now >= old.validity().expiry,
        Exit { owner_works } => !owner_works && !node.is_left_to_expire,
        Signal => !node.is_left_to_expire,
        _ => false,
    };
    check(may_free || actions.free.is_none(), "a lock is freed only as docs/deployment.md says");
    check(!was_valid || may_free == actions.free.is_some(), "a held lock is freed whenever that page says so");
    if let Phase::Ended(end, custody) = new.phase {
        let exit_frees = matches!(custody, Custody::AsIfHeld | Custody::HolderOrExit | Custody::Exit);
        check(!exit_frees || !node.is_left_to_expire && end != End::Exported, "the exit spares locks that must expire");
        check(
            event != Release || !matches!(custody, Custody::AsIfHeld | Custody::HolderOrExit | Custody::Holder),
            "a release leaves nothing",
        );
        check(
            !actions.stopped
                || custody != Custody::Freed
                || actions.free.is_some()
                || new.validity().kept_until <= now + secs(1),
            "a lock that nobody frees is about to expire on the servers",
        );
        let is_unchanged = old.phase == new.phase && old.release_delay().at(now) == new.release_delay().at(now);
        check(!exit_frees || is_unchanged || actions.custody == Some(custody), "the exit knows the lock and its delay");
    }

    let delay = new.release_delay().at(now);
    check(node.has_resigned && !is_lost || delay >= LOCK_DELAY, "lock_delay applies to every end except a resignation");
    check(!node.is_completed || now + delay >= AT_LEAST_UNTIL, "at_least_for applies after any completion");

    if is_held {
        check(new.next_timeout().is_some() && new.next_timeout() <= new.held_until(), "a timer fires by the deadline");
        match event {
            Wake { .. } => check(new.next_timeout() > Some(now), "the watchdog does not spin"),
            RequestEnded { .. } => {}
            _ => check(
                actions.wake_watchdog || new.next_timeout() >= old.next_timeout(),
                "the watchdog does not oversleep",
            ),
        }
    } else {
        let Actions { send, wake_watchdog, .. } = actions;
        check(
            new.next_timeout().is_none() && send.is_none() && !wake_watchdog,
            "an ended lease has no timer or request",
        );
    }
    node
}

/// Returns all states. With `merge`, those that differ only in their schedule count as one.
fn walk(events: fn(Moment) -> Vec<Event>, merge: bool) -> HashSet<Node> {
    let start = |kind| Node {
        state: lease(kind),
        now: at(0),
        reported: None,
        is_left_to_expire: false,
        has_resigned: false,
        is_completed: false,
    };
    let mut pending = [Kind::Renewed, Kind::NotRenewed, Kind::Bounded, Kind::LongTtl].map(start).to_vec();
    let (schedule, mut seen) = (pending[0].state.schedule, HashSet::new());
    while let Some(node) = pending.pop() {
        let later = TIMES.into_iter().chain([LATE]).find(|time| *time > node.now).map(|now| Node { now, ..node });
        for next in
            events(node.now).into_iter().map(|event| step(&node, event)).chain(later).filter(|next| *next != node)
        {
            let mut key = next;
            if merge || key.state.held_until().is_none() {
                key.state.schedule = schedule;
            }
            if seen.insert(key) {
                pending.push(next);
            }
        }
    }
    println!("{} states under {} events", seen.len(), events(at(0)).len());
    seen
}

#[test]
fn the_invariants_hold_in_every_state_under_every_event() {
    let ends: HashSet<_> = walk(all_events, true).iter().filter_map(|node| node.reported).collect();
    assert_eq!(ends.len(), 10, "every end is reached: {ends:?}");
}

#[test]
fn the_invariants_hold_for_every_schedule() {
    let timeouts: HashSet<_> = walk(timing_events, false).iter().map(|node| node.state.next_timeout()).collect();
    assert!(timeouts.len() > 10, "{timeouts:?}");
}
