//! How many replicas are awaited, in single cases.

use crate::backend::redis::replica_list::{Replica, ReplicaList};
use crate::backend::redis::replication::machine::{MAX_SILENCE, awaited::AwaitedReplicas};
use std::time::Duration;
use tokio::time::Instant;

/// Each replica has an offset and a lag.
fn list(replicas: &[(u64, u64)]) -> ReplicaList {
    let replica = |(n, &(offset, lag_s)): (usize, _)| Replica { address: format!("r{n}"), offset, lag_s };
    ReplicaList {
        online: replicas.iter().enumerate().map(replica).collect(),
        offset: 9,
        connected: replicas.len(),
        awaits_snapshot: false,
    }
}

fn listed(replicas: &[(u64, u64)], known: usize) -> AwaitedReplicas {
    let mut awaited = AwaitedReplicas::new(None);
    awaited.record_list(list(replicas), known, Instant::now());
    awaited
}

#[test]
fn a_new_client_awaits_the_replicas_that_report() {
    for (replicas, known, awaited, is_overdue) in [
        (&[][..], 0, 0, false),
        (&[], 1, 0, true),
        (&[(9, 0), (5, 2)], 1, 2, false),
        (&[(9, 0), (5, 3)], 0, 1, true),
        (&[(0, 0)], 1, 1, false),
    ] {
        let state = listed(replicas, known);
        assert_eq!((state.awaited(), state.is_overdue()), (awaited, is_overdue), "{replicas:?}");
    }
}

#[test]
fn a_replica_is_awaited_once_when_it_joins_has_loaded_reports_again_or_catches_up() {
    let (mut replicas, now) = (listed(&[], 0), Instant::now());
    let awaited = [(0, 0), (0, 0), (5, 0), (5, 0), (5, 3), (5, 0), (9, 0)].map(|replica| {
        replicas.give_up(0, Instant::now());
        replicas.record_list(list(&[replica]), 0, now);
        replicas.awaited()
    });
    assert_eq!(awaited, [1, 0, 1, 0, 0, 1, 1]);
}

#[test]
fn a_replica_that_joins_does_not_bring_back_a_slow_one() {
    let mut replicas = listed(&[(9, 0)], 0);
    replicas.give_up(0, Instant::now());
    replicas.record_list(list(&[(5, 0), (9, 0)]), 0, Instant::now());
    assert_eq!((replicas.awaited(), replicas.established()), (1, 0));
}

#[test]
fn after_wait_has_failed_a_new_replica_needs_a_trial() {
    let (mut replicas, now) = (listed(&[(9, 0)], 0), Instant::now());
    replicas.stop_waiting(now);
    replicas.record_list(list(&[(9, 0), (9, 0)]), 0, now);
    assert_eq!(replicas.awaited(), 0);
    assert!(replicas.end_trial(Some(2), false, now));
    replicas.record_list(list(&[(9, 0), (9, 0), (9, 0)]), 0, now);
    assert_eq!(replicas.awaited(), 3);
}

#[test]
fn one_of_two_replicas_is_not_enough_until_the_other_is_given_up() {
    let (mut replicas, now) = (listed(&[(9, 0), (9, 0)], 0), Instant::now());
    replicas.mark_overdue(now);
    assert!(!replicas.is_satisfied(1) && !replicas.may_give_up(now) && replicas.may_give_up(now + MAX_SILENCE));
    replicas.record_list(list(&[(9, 0)]), 0, now);
    assert_eq!((replicas.may_give_up(now), replicas.silence(now)), (true, None));
    assert_eq!(replicas.describe_missing(9), "replica r1");
    assert!(replicas.give_up(0, Instant::now()) && !replicas.is_satisfied(0) && replicas.is_satisfied(1));
}

#[test]
fn a_slow_replica_must_still_report() {
    let mut replicas = listed(&[(9, 0)], 0);
    let given_up = [false, false, false, false, true, false, false, false, false, false].map(|was_prompt| {
        if was_prompt {
            replicas.record_prompt_batch();
        }
        !was_prompt && replicas.record_slow_batch(Duration::from_millis(70), false).is_some()
    });
    assert_eq!((given_up.iter().position(|it| *it), replicas.needs_batch()), (Some(9), false));
    replicas.record_list(list(&[(9, 5)]), 0, Instant::now());
    assert_eq!((replicas.is_satisfied(0), replicas.silence(Instant::now())), (false, Some(Duration::from_secs(3))));
}

#[test]
fn replicas_that_share_an_address_are_given_up_by_their_number() {
    let (mut twins, now) = (list(&[(9, 0), (5, 0)]), Instant::now());
    twins.online[1].address = "r0".to_owned();
    let mut replicas = AwaitedReplicas::new(None);
    replicas.record_list(twins, 0, now);
    assert!(replicas.give_up(1, now));
    assert_eq!((replicas.awaited(), replicas.batch_order().unwrap().ignored), (1, None));
}

#[test]
fn confirm_replicas_counts_offsets_only_on_a_server_that_lists_replicas() {
    for (listed, counts_offsets) in [(&[(9, 0)][..], true), (&[], false)] {
        let mut replicas = AwaitedReplicas::new(Some(1));
        replicas.record_list(ReplicaList { connected: 2, ..list(listed) }, 0, Instant::now());
        assert_eq!(replicas.batch_order().unwrap().ignored.is_some(), counts_offsets);
    }
}

#[test]
fn with_witnesses_a_slow_replica_is_awaited_again_once_wait_works() {
    let (mut replicas, now) = (listed(&[(9, 0)], 0), Instant::now());
    replicas.stop_waiting(now);
    assert!(replicas.end_trial(Some(0), true, now));
    assert_eq!((replicas.awaited(), replicas.established()), (1, 0));
}
