//! Visits every reachable state under every event, for a primary with up to two replicas, on a clock with a few readings.
//!
//! The timers of the background work decide only when a list or a trial starts, so states that differ only in those count as one.

use crate::backend::redis::info::Info;
use crate::backend::redis::replica_list::{Replica, ReplicaList};
use crate::backend::redis::replication::machine::confirmation::MAX_OVERDUE;
use crate::backend::redis::replication::machine::state::Witnesses;
use crate::backend::redis::replication::machine::{
    BatchFailure, BatchStep, Confirmation, Listing, MAX_SILENCE, ReplicaActions, ReplicaEvent, ReplicaEvent::*,
    ReplicaNotice, ReplicaState, WaitFailure,
};
use crate::backend::request::Urgency;
use std::collections::HashSet;
use std::time::Duration;
use tokio::time::Instant;

const TIMES: [Duration; 3] = [Duration::ZERO, MAX_SILENCE, MAX_OVERDUE];
const MAX_STATES: usize = 500_000;
/// The primary's offset.
const WRITTEN: u64 = 9;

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
    let replicas = ReplicaList { online, offset: WRITTEN, connected: replicas.len() };
    Info { role: "master".to_owned(), replicas, ..Info::default() }
}

fn replies() -> Vec<Info> {
    let (current, behind, loading, frozen) = ((WRITTEN, 0), (5, 0), (0, 0), (5, 3));
    let demoted = Info { role: "slave".to_owned(), ..Info::default() };
    let lists: [&[_]; 5] = [&[], &[loading], &[current, current], &[current, behind], &[behind, frozen]];
    lists.into_iter().map(primary).chain([demoted]).collect()
}

fn listing(info: &Info, asked: Instant) -> Listing<'_> {
    Listing { info, asked, syncs: None, known: 0, shows_failover: false }
}

fn events<'a>(visit: &Visit, replies: &'a [Info]) -> Vec<ReplicaEvent<'a>> {
    let listings = replies.iter().map(|info| listing(info, visit.now));
    let mut events = match visit.pending {
        None => listings.map(|it| Listed(Some(it))).chain([BatchStarted, Writing { known: 0 }]).collect(),
        Some(BatchStep::Wait(_)) => {
            let answers = [(0, false), (1, true), (1, false), (2, true), (2, false)];
            let answers = answers.map(|(replicas, is_prompt)| Ok(Confirmation { replicas, is_prompt }));
            let failures = [WaitFailure::Refused, WaitFailure::OtherServer].map(Err);
            answers.into_iter().chain(failures).map(Waited).collect()
        }
        Some(BatchStep::List) => listings.map(Examined).chain([BatchAborted]).collect(),
        Some(BatchStep::Vouch { .. }) => vec![Vouched(true), Vouched(false)],
        Some(_) => vec![Paused],
    };
    if !visit.state.replicas.is_fixed() && visit.pending.is_none() {
        events.extend([TrialEnded(None), TrialEnded(Some(2))]);
    }
    events
}

/// Applies `event`, and checks every invariant.
fn step(before: &Visit, event: ReplicaEvent<'_>) -> (Visit, ReplicaActions) {
    let mut visit = before.clone();
    let actions = visit.state.handle(event, visit.now);
    visit.acknowledged = visit.acknowledged.max(match event {
        Waited(Ok(confirmation)) => confirmation.replicas,
        Examined(listing) => listing.info.replicas.reached(WRITTEN).count(),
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
            ReplicaNotice::TooSlow => check(!new.is_fixed(), "confirm_replicas gives no slow replica up"),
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
            check(replicas.overdue_since().is_none(), "a confirmation ends the wait of updates");
        }
        Some(BatchStep::End(Err(BatchFailure::NotResponding { .. }))) => {
            check(is_too_late && matches!(event, Vouched(false)), "calls fail only if nobody vouches in time");
        }
        Some(BatchStep::Wait(count)) => check(*count == replicas.awaited() && *count > 0, "WAIT asks for all"),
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
fn walk(state: ReplicaState) -> HashSet<String> {
    let (start, replies) = (Instant::now(), replies());
    let mut open = vec![Visit { state, now: start, pending: None, acknowledged: 0 }];
    let (mut seen, mut steps, mut notices) = (HashSet::new(), HashSet::new(), HashSet::new());
    while let Some(visit) = open.pop() {
        let later = TIMES.into_iter().map(|time| start + time).find(|time| *time > visit.now);
        let later = later.map(|now| (Visit { now, ..visit.clone() }, ReplicaActions::default()));
        for (mut next, actions) in events(&visit, &replies).into_iter().map(|event| step(&visit, event)).chain(later) {
            steps.extend(actions.step);
            notices.extend(actions.notices);
            next.state.forget_timers(start);
            assert!(seen.len() < MAX_STATES, "a field has no bound: {next:?}");
            if !seen.contains(&next) {
                seen.insert(next.clone());
                open.push(next);
            }
        }
    }
    println!("{} states", seen.len());
    let all = steps.iter().map(|it| format!("{it:?}")).chain(notices.iter().map(|it| format!("{it:?}")));
    all.map(|text| text.split([' ', '1', '2']).next().unwrap_or_default().to_owned()).collect()
}

#[test]
fn the_invariants_hold_in_every_state_under_every_event() {
    let kinds = [(None, false), (None, true), (Some(1), true)];
    let seen: HashSet<_> =
        kinds.into_iter().flat_map(|(fixed, sentinels)| walk(ReplicaState::new(fixed, sentinels))).collect();
    assert_eq!(seen.len(), 13, "every step, end and notice is reached: {seen:?}");
}
