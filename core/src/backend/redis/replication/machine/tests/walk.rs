//! Visits every reachable state under every event, for a primary with up to two replicas, on a clock with a few readings.
//!
//! The timers of the background work decide only when a list or a trial starts, so states that differ only in those count as one.
//! All events together give too many states, so each walk has those of one [`WalkScope`].

use crate::backend::redis::info::Info;
use crate::backend::redis::replica_list::{Replica, ReplicaList};
use crate::backend::redis::replication::machine::confirmation::MAX_OVERDUE;
use crate::backend::redis::replication::machine::state::Witnesses;
use crate::backend::redis::replication::machine::{
    BatchFailure, BatchStep, Confirmation, Listing, MAX_SILENCE, ReplicaActions, ReplicaEvent, ReplicaEvent::*,
    ReplicaNotice, ReplicaState, WaitFailure,
};
use crate::backend::request::Urgency;
use std::collections::{BTreeSet, HashSet};
use std::time::Duration;
use tokio::time::Instant;

const TIMES: [Duration; 3] = [Duration::ZERO, MAX_SILENCE, MAX_OVERDUE];
const MAX_STATES: usize = 500_000;
/// The primary's offset.
const WRITTEN: u64 = 9;

/// What may happen in one walk, beside confirmations and the answers of the witnesses.
#[derive(Clone, Copy, PartialEq)]
enum WalkScope {
    /// A replica stays behind or leaves, and the primary is demoted, at every time.
    Overdue,
    /// Replicas join, load, freeze and return, and one cannot be promoted.
    Membership,
    /// WAIT fails, and is tried again.
    Failures,
}

/// A state, with what an observer knows about the events that have led to it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Visit {
    state: ReplicaState,
    now: Instant,
    /// The step that the running batch has asked for.
    pending: Option<BatchStep>,
    /// The most replicas that are known to have the running batch.
    acknowledged: usize,
}

/// Each replica has an offset and a lag.
fn primary(replicas: &[(u64, u64)]) -> Info {
    let replica = |(n, &(offset, lag_s)): (usize, _)| Replica { address: format!("r{n}"), offset, lag_s };
    let online = replicas.iter().enumerate().map(replica).collect();
    let replicas = ReplicaList { online, offset: WRITTEN, connected: replicas.len(), awaits_snapshot: false };
    Info { role: "master".to_owned(), replicas, ..Info::default() }
}

fn replies(scope: WalkScope) -> Vec<Info> {
    let (current, behind, loading, frozen) = ((WRITTEN, 0), (5, 0), (0, 0), (5, 3));
    let demoted = Info { role: "slave".to_owned(), ..Info::default() };
    let mut before_snapshot = primary(&[]);
    (before_snapshot.replicas.connected, before_snapshot.replicas.awaits_snapshot) = (1, true);
    match scope {
        WalkScope::Overdue => vec![primary(&[]), primary(&[current, behind]), demoted],
        WalkScope::Membership => {
            vec![before_snapshot, primary(&[loading]), primary(&[current, current]), primary(&[behind, frozen])]
        }
        WalkScope::Failures => vec![primary(&[behind]), primary(&[current, current])],
    }
}

fn listing(info: &Info, asked: Instant) -> Listing<'_> {
    Listing { info, asked, syncs: None, known: 0, shows_failover: false }
}

fn events<'a>(
    visit: &Visit,
    scope: WalkScope,
    replies: &'a [Info],
    unpromotable: &'a BTreeSet<String>,
) -> Vec<ReplicaEvent<'a>> {
    let listings = replies.iter().map(|info| listing(info, visit.now));
    let mut events = match visit.pending {
        None if visit.state.is_listing() => return listings.map(|it| Listed(Some(it))).collect(),
        None => vec![BatchStarted, Writing { known: 0 }],
        Some(BatchStep::Wait(_)) => [(0, false), (1, true), (2, true), (2, false)]
            .map(|(replicas, is_prompt)| Waited(Ok(Confirmation { replicas, is_prompt, round_trip: Duration::ZERO })))
            .to_vec(),
        Some(BatchStep::List) => listings.map(Examined).chain([BatchAborted]).collect(),
        Some(BatchStep::Vouch { .. }) => vec![Vouched(true), Vouched(false)],
        Some(_) => vec![Paused],
    };
    match (scope, &visit.pending) {
        (WalkScope::Failures, Some(BatchStep::Wait(_))) => {
            events.extend([WaitFailure::Refused, WaitFailure::OtherServer].map(|failure| Waited(Err(failure))));
        }
        (_, None) if visit.state.replicas.is_fixed() => events.push(CallTimedOut),
        (WalkScope::Failures, None) => events.extend([TrialEnded(None), TrialEnded(Some(2))]),
        (WalkScope::Membership, None) if visit.state.has_witnesses() => events.push(PromotionChecked(unpromotable)),
        _ => {}
    }
    events
}

/// Applies `event`, and checks every invariant.
fn step(before: &Visit, event: ReplicaEvent<'_>) -> (Visit, ReplicaActions) {
    let mut visit = before.clone();
    let actions = visit.state.handle(event, visit.now);
    visit.acknowledged = visit.acknowledged.max(match event {
        Waited(Ok(confirmation)) => confirmation.replicas,
        Examined(listing) => listing.info.replicas.count_reached(WRITTEN, visit.state.replicas.ignored()),
        _ => 0,
    });
    let check = |holds: bool, rule: &str| assert!(holds, "{rule}\n{before:?}\n{event:?}\n{actions:?}\n{visit:?}");
    check_replicas(before, event, &actions, &visit, &check);
    check_batch(before, event, &actions, &visit, &check);
    visit.pending = actions.step.clone().filter(|step| !matches!(step, BatchStep::End(_)));
    if visit.pending.is_none() {
        visit.acknowledged = 0;
    }
    (visit, actions)
}

type Assert<'a> = &'a dyn Fn(bool, &str);

fn check_replicas(before: &Visit, event: ReplicaEvent<'_>, actions: &ReplicaActions, after: &Visit, check: Assert<'_>) {
    let (old, new) = (&before.state.replicas, &after.state.replicas);
    check(new.established() <= new.awaited(), "an established replica is awaited");
    check(new.awaited() == 0 || after.state.needs_batch(), "no write skips an awaited replica");
    check(new.overdue_since().is_none() || after.state.may_refuse(), "no update is sent while one is overdue");
    check(!after.state.may_go_on_alone() || !after.state.has_witnesses(), "no timeout overrides the witnesses");
    check(!actions.list || !before.state.is_listing(), "one list is read at a time");
    if new.is_fixed() {
        check(new.awaited() == old.awaited() && actions.trial.is_none(), "confirm_replicas never changes");
    }
    let warnings = actions.notices.iter().filter(|notice| **notice != ReplicaNotice::AwaitsAnother);
    check(new.awaited() >= old.awaited() || warnings.count() > 0, "no replica is given up silently");
    for notice in &actions.notices {
        match notice {
            ReplicaNotice::GivenUp { .. } => {
                check(
                    matches!(event, Vouched(true)),
                    "a missing replica is given up only if the primary is vouched for",
                );
                check(old.may_give_up(after.now), "a silent replica has had its time");
            }
            ReplicaNotice::TooSlow => {
                check(!after.state.has_witnesses(), "no replica that can be promoted is too slow")
            }
            ReplicaNotice::Unpromotable { given_up } => check(given_up == "r1", "the others can be promoted"),
            ReplicaNotice::StaysSlow => check(new.awaited() >= old.awaited(), "a slow replica stays"),
            ReplicaNotice::CannotWait => check(new.awaited() == 0, "without WAIT, no replica is awaited"),
            ReplicaNotice::AwaitsAnother => check(new.awaited() > old.awaited(), "another replica is awaited"),
        }
    }
}

fn check_batch(before: &Visit, event: ReplicaEvent<'_>, actions: &ReplicaActions, after: &Visit, check: Assert<'_>) {
    let (state, replicas) = (&after.state, &after.state.replicas);
    let is_running = !matches!(actions.step, None | Some(BatchStep::End(_)));
    check(state.batch.is_some() == is_running, "a batch has a next step until it ends");
    check(state.confirmed() <= after.acknowledged, "only a replica's answer counts");
    let is_too_late = before.state.replicas.overdue_since().is_some_and(|since| after.now >= since + MAX_OVERDUE);
    match &actions.step {
        Some(BatchStep::End(Ok(()))) => {
            check(after.acknowledged >= replicas.awaited(), "all awaited replicas have a confirmed batch");
            let has_listed =
                matches!(event, Examined(_)) || before.state.batch.as_ref().is_some_and(|it| it.offset.is_some());
            check(has_listed || !replicas.awaits_snapshot(), "a snapshot that lacks the batch has not begun");
            check(replicas.overdue_since().is_none(), "a confirmation ends the wait of updates");
        }
        Some(BatchStep::End(Err(BatchFailure::NotResponding { .. }))) => {
            check(is_too_late && matches!(event, Vouched(false)), "calls fail only if nobody vouches in time");
        }
        Some(BatchStep::Wait(order)) => {
            check(order.replicas == replicas.awaited() && order.replicas > 0, "WAIT asks for all");
            check(
                replicas.ignored().is_empty() || order.ignored.is_some(),
                "a replica that is given up confirms nothing",
            );
        }
        Some(BatchStep::Vouch { .. }) => check(!replicas.is_fixed(), "nobody can waive confirm_replicas"),
        Some(BatchStep::Pause { until }) => check(until.is_some() || !replicas.is_overdue(), "a batch does not spin"),
        _ => {}
    }
    if matches!(event, Vouched(false)) && state.witnesses != Witnesses::Nobody {
        let has_established = state.confirmed() >= replicas.established();
        check(has_established || !state.may_go_on(Urgency::default(), after.now), "a short wait needs witnesses too");
    }
}

/// Returns the kinds of steps and notices that have occurred.
fn walk(state: ReplicaState, scope: WalkScope) -> HashSet<String> {
    let (start, replies) = (Instant::now(), replies(scope));
    let times = if scope == WalkScope::Overdue { &TIMES[..] } else { &TIMES[1..2] };
    let unpromotable = BTreeSet::from(["r1".to_owned()]);
    let mut open = vec![Visit { state, now: start + times[0], pending: None, acknowledged: 0 }];
    let (mut seen, mut steps, mut notices) = (HashSet::new(), HashSet::new(), HashSet::new());
    while let Some(visit) = open.pop() {
        let later = times.iter().map(|time| start + *time).find(|time| *time > visit.now);
        let later = later.map(|now| (Visit { now, ..visit.clone() }, ReplicaActions::default()));
        let results = events(&visit, scope, &replies, &unpromotable).into_iter().map(|event| step(&visit, event));
        for (mut next, actions) in results.chain(later) {
            steps.extend(actions.step);
            notices.extend(actions.notices);
            next.state.forget_timers(start);
            match (&mut next.pending, &mut next.state.batch) {
                (Some(BatchStep::Vouch { silence }), _) => *silence = None,
                (_, Some(batch)) => batch.listed_at = start,
                _ => {}
            }
            assert!(seen.len() < MAX_STATES, "a field has no bound: {next:?}");
            if !seen.contains(&next) {
                seen.insert(next.clone());
                open.push(next);
            }
        }
    }
    println!("{} states", seen.len());
    let all = steps.iter().map(|it| format!("{it:?}")).chain(notices.iter().map(|it| format!("{it:?}")));
    all.map(|text| text.split(' ').next().unwrap_or_default().to_owned()).collect()
}

#[test]
fn the_invariants_hold_in_every_state_under_every_event() {
    let mut seen = HashSet::new();
    for (confirm_replicas, has_sentinels) in [(None, false), (None, true), (Some(1), true)] {
        for scope in [WalkScope::Overdue, WalkScope::Membership, WalkScope::Failures] {
            seen.extend(walk(ReplicaState::new(confirm_replicas, has_sentinels), scope));
        }
    }
    assert_eq!(seen.len(), 15, "every step, end and notice is reached: {seen:?}");
}
