//! Lines of waiters: the invariants hold with all rules, and a specific one is violated without each rule.

use quorlock_model::engine::{Report, search};
use quorlock_model::invariants::{FIFO, LIVENESS};
use quorlock_model::lines::{
    FORGOTTEN_COST_ONE_WINDOW, Faults, LINE_REJOINS, Lines, NO_WASTED_HANDOFF, ONE_HOLDER, ONE_WINDOW,
    PASSED_OVER_WAKES, Rule,
};

const NONE: Faults = Faults { pauses: 0, cancels: 0, timeouts: 0, expiries: 0, queue_losses: 0, forgotten: 0 };
const PAUSE: Faults = Faults { pauses: 1, ..NONE };
const TIMEOUT: Faults = Faults { timeouts: 1, ..NONE };
const EXPIRY: Faults = Faults { expiries: 1, ..NONE };

fn violated(callers: &'static str, faults: Faults, without: Option<Rule>) -> Option<&'static str> {
    let Report { states, violation } = search(&Lines { callers, faults, without });
    println!("{callers}: {states} states");
    let (invariant, steps) = violation?;
    steps.iter().enumerate().for_each(|(i, step)| println!("{:>3} {step}", i + 1));
    Some(invariant)
}

#[test]
fn lines_survive_a_pause_a_cancellation_an_expiry_and_a_lost_queue() {
    assert_eq!(violated("aaabb", Faults { pauses: 1, cancels: 1, expiries: 1, queue_losses: 1, ..NONE }, None), None);
}

#[test]
fn lines_survive_two_pauses() {
    assert_eq!(violated("aabbc", Faults { pauses: 2, ..NONE }, None), None);
}

#[test]
fn three_clients_survive_a_pause_and_an_expiry() {
    assert_eq!(violated("aabbc", Faults { pauses: 1, expiries: 1, ..NONE }, None), None);
}

#[test]
fn a_client_alone_survives_its_forgotten_entries() {
    assert_eq!(violated("aaaaa", Faults { forgotten: 3, cancels: 1, timeouts: 1, ..PAUSE }, None), None);
}

#[test]
fn forgotten_entries_cost_other_clients_no_position() {
    assert_eq!(violated("aaaab", Faults { forgotten: 2, ..PAUSE }, None), None);
    assert_eq!(violated("aaabb", Faults { forgotten: 3, ..EXPIRY }, None), None);
}

#[test]
fn lines_survive_forgotten_entries_beside_other_faults() {
    let faults = Faults { pauses: 1, cancels: 1, timeouts: 1, expiries: 1, queue_losses: 1, forgotten: 2 };
    assert_eq!(violated("aaab", faults, None), None);
}

#[test]
fn a_lease_must_wait_for_its_claim() {
    assert_eq!(violated("aab", PAUSE, Some(Rule::ClaimFirst)), Some(ONE_HOLDER));
}

#[test]
fn the_timer_must_survive_the_first_waiter() {
    assert_eq!(violated("aaa", EXPIRY, Some(Rule::TimerPassedOn)), Some(LIVENESS));
}

#[test]
fn the_whole_line_must_rejoin() {
    assert_eq!(violated("aab", Faults { queue_losses: 1, ..NONE }, Some(Rule::RejoinTogether)), Some(LINE_REJOINS));
}

#[test]
fn a_client_that_misses_a_handoff_must_be_passed_over() {
    assert_eq!(violated("aabb", PAUSE, Some(Rule::PassOver)), Some(ONE_WINDOW));
}

#[test]
fn a_client_must_pass_over_its_own_entries() {
    let faults = Faults { forgotten: 2, ..NONE };
    assert_eq!(violated("aaaa", faults, Some(Rule::PassOverOwnClient)), Some(FORGOTTEN_COST_ONE_WINDOW));
}

#[test]
fn a_client_must_wake_its_own_waiters_that_it_passes_over() {
    let faults = Faults { forgotten: 1, ..NONE };
    assert_eq!(violated("aaaa", faults, Some(Rule::WakeOwnWaiters)), Some(PASSED_OVER_WAKES));
}

#[test]
fn a_claim_must_delete_the_record() {
    assert_eq!(violated("aabb", EXPIRY, Some(Rule::ClaimDeletesRecord)), Some(FIFO));
}

/// An acquire that finds no queue leaves the record of a missed handoff. That record must not count when the new lease expires.
#[test]
fn the_record_must_name_its_fence() {
    assert_eq!(violated("aabb", Faults { expiries: 1, ..PAUSE }, Some(Rule::RecordHasFence)), Some(FIFO));
}

#[test]
fn lines_survive_timeouts_beside_other_faults() {
    assert_eq!(violated("aabb", Faults { timeouts: 2, expiries: 1, queue_losses: 1, ..PAUSE }, None), None);
    assert_eq!(violated("abbc", Faults { timeouts: 2, ..PAUSE }, None), None);
}

#[test]
fn a_waiter_must_claim_as_it_leaves() {
    assert_eq!(violated("aab", TIMEOUT, Some(Rule::LeaveClaims)), Some(NO_WASTED_HANDOFF));
}

#[test]
fn an_unanswered_last_request_must_be_rolled_back() {
    assert_eq!(violated("aab", TIMEOUT, Some(Rule::UnansweredLeaveRolledBack)), Some(LIVENESS));
}
