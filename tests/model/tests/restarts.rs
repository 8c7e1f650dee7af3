//! Servers that restart without their locks: the invariants hold with all rules, and are violated without one.

use quorlock_model::engine::{Report, search};
use quorlock_model::restarts::{MUTUAL_EXCLUSION, Restarts, Rule, UNINTERRUPTED};
use std::time::Instant;

/// Returns whether the invariant holds in every state.
fn invariant_holds(invariant: &'static str, servers: usize, time: u8, disabled: &'static [Rule]) -> bool {
    let began = Instant::now();
    let Report { states, violation } = search(&Restarts { servers, restarts: 1, time, disabled, invariant });
    println!("{servers} servers: {states} states, {:.1} s", began.elapsed().as_secs_f64());
    let steps = violation.iter().flat_map(|(_, steps)| steps).enumerate();
    steps.for_each(|(i, step)| println!("{:>3} {step}", i + 1));
    violation.is_none()
}

#[test]
fn leases_do_not_overlap_when_a_minority_restarts() {
    assert!(invariant_holds(MUTUAL_EXCLUSION, 3, 6, &[]));
}

#[test]
fn leases_overlap_without_the_restart_guard() {
    assert!(!invariant_holds(MUTUAL_EXCLUSION, 3, 6, &[Rule::RestartGuard]));
    assert!(!invariant_holds(MUTUAL_EXCLUSION, 3, 6, &[Rule::RestartGuardOnExtend]));
}

#[test]
fn leases_do_not_overlap_when_a_single_server_restarts() {
    assert!(invariant_holds(MUTUAL_EXCLUSION, 1, 9, &[]));
}

#[test]
fn leases_overlap_without_the_grace_period() {
    assert!(!invariant_holds(MUTUAL_EXCLUSION, 1, 9, &[Rule::GracePeriod]));
}

/// A client that is unaware of the restart has held the lock in between.
#[test]
fn lock_is_not_restored_over_a_larger_fence() {
    assert!(invariant_holds(UNINTERRUPTED, 1, 9, &[Rule::GracePeriod]));
    assert!(!invariant_holds(UNINTERRUPTED, 1, 9, &[Rule::GracePeriod, Rule::RestoreChecksFence]));
}
