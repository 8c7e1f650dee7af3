//! Shared locks: the invariants hold with all rules, and a specific one is violated without each rule. A client is `r`, `w` or COUNT/LIMIT;
//! see `Kind::parse`.

use quorlock_model::engine::{Report, search};
use quorlock_model::invariants::*;
use quorlock_model::rules::Rule;
use quorlock_model::state::{Faults, Model};
use std::time::Instant;

/// No faults. Each test overrides the ones that it allows.
const NONE: Faults = Faults { crashes: 0, pauses: 0, slow: 0, cancels: 0, disconnects: 0, late: 0, lock_breaks: 0 };

/// Checks the model, prints the result with its trace, and returns the violated invariant.
fn run(clients: &str, faults: Faults, disabled: &'static [Rule]) -> Option<&'static str> {
    let began = Instant::now();
    let Report { states, violation } = search(&Model::new(clients, faults, disabled));
    println!("{clients}: {states} states, {:.1} s", began.elapsed().as_secs_f64());
    let (invariant, steps) = violation?;
    steps.iter().enumerate().for_each(|(i, step)| println!("{:>3} {step}", i + 1));
    println!("violated: {invariant}");
    Some(invariant)
}

fn assert_holds(clients: &str, faults: Faults) {
    assert_eq!(run(clients, faults, &[]), None);
}

fn assert_violates(invariant: &str, disabled: &'static [Rule], clients: &str, faults: Faults) {
    assert_eq!(run(clients, faults, disabled), Some(invariant));
}

// --- with all rules ---

#[test]
fn rw_lock_survives_crashes_and_pauses() {
    assert_holds("w w r r", Faults { crashes: 1, pauses: 1, ..NONE });
}

#[test]
fn rw_lock_survives_slow_clients_disconnects_and_cancellations() {
    assert_holds("w w r r", Faults { slow: 1, cancels: 1, disconnects: 1, ..NONE });
}

#[test]
fn rw_lock_survives_cancellations_crashes_and_late_requests() {
    assert_holds("w w r r", Faults { crashes: 1, cancels: 1, late: 1, ..NONE });
}

#[test]
fn rw_lock_survives_a_break() {
    assert_holds("w r r r", Faults { pauses: 1, lock_breaks: 1, ..NONE });
}

#[test]
fn rw_lock_is_correct_with_a_permanent_reader() {
    assert_holds("r! w r r", Faults { crashes: 1, pauses: 1, ..NONE });
}

#[test]
fn rw_lock_is_correct_with_a_polling_writer() {
    assert_holds("w? w r r", Faults { crashes: 1, pauses: 1, ..NONE });
}

#[test]
fn multiple_permits_survive_crashes_and_pauses() {
    assert_holds("3/4 3/4 1/4 1/4", Faults { crashes: 1, pauses: 1, ..NONE });
}

#[test]
fn multiple_permits_survive_slow_clients_disconnects_and_cancellations() {
    assert_holds("3/4 2/4 1/4 1/4", Faults { slow: 1, cancels: 1, disconnects: 1, ..NONE });
}

#[test]
fn semaphore_is_correct_with_a_permanent_holder() {
    assert_holds("1/2! 2/2 1/2 1/2", Faults { crashes: 1, pauses: 1, ..NONE });
}

#[test]
fn mixed_limits_survive_crashes_and_pauses() {
    assert_holds("1/1 1/2 2/2 1/2", Faults { crashes: 1, pauses: 1, ..NONE });
}

#[test]
fn mixed_limits_survive_a_break() {
    assert_holds("1/1 1/2 1/3 2/3", Faults { crashes: 1, lock_breaks: 1, ..NONE });
}

#[test]
fn two_limits_with_multiple_permits_survive_crashes_and_pauses() {
    assert_holds("2/3 1/2 1/3 1/2", Faults { crashes: 1, pauses: 1, ..NONE });
}

/// A known limitation: the server detects a stall only in the first waiter, so a later one with a larger limit can block others.
#[test]
fn paused_waiter_behind_the_head_can_block_others() {
    assert_violates(LIVENESS, &[], "1/2! 1/1 2/2 1/2", Faults { pauses: 1, ..NONE });
}

// --- with one rule disabled ---

#[test]
fn claim_must_check_the_grant() {
    assert_violates(EXCLUSION, &[Rule::ClaimChecks], "w? w? r", Faults { slow: 1, ..NONE });
    assert_violates(PERMIT_LIMIT, &[Rule::ClaimChecks], "1/1 1/1 1/1", Faults { pauses: 1, ..NONE });
}

#[test]
fn reader_must_claim_the_fence_of_the_last_writer() {
    assert_violates(FENCE_ORDER, &[Rule::ReaderClaimsLastFence], "w w r", Faults { pauses: 1, ..NONE });
}

#[test]
fn capacity_check_must_count_all_requested_permits() {
    assert_violates(PERMIT_LIMIT, &[Rule::RoomForAll], "3/4 3/4", NONE);
}

#[test]
fn permits_must_be_granted_atomically() {
    assert_violates(ALL_OR_NONE, &[Rule::AllOrNone], "3/4 3/4", NONE);
}

#[test]
fn new_client_must_queue_behind_waiters() {
    assert_violates(FIFO, &[Rule::NewcomersQueue], "2/2 1/2 1/2", NONE);
}

#[test]
fn reader_must_queue_behind_a_writer() {
    assert_violates(FIFO, &[Rule::ReadersQueue], "w r r", NONE);
}

#[test]
fn release_must_admit_waiters() {
    assert_violates(PROMPT_ADMISSION, &[Rule::ReleaseAdmits], "w r", NONE);
}

#[test]
fn cancellation_must_admit_waiters() {
    assert_violates(PROMPT_ADMISSION, &[Rule::CancelAdmits], "w r r", Faults { cancels: 1, ..NONE });
}

#[test]
fn break_must_admit_waiters() {
    assert_violates(PROMPT_ADMISSION, &[Rule::BreakAdmits], "1/1 1/1", Faults { lock_breaks: 1, ..NONE });
}

#[test]
fn break_must_remove_the_holders() {
    assert_violates(BREAK_REVOKES, &[Rule::BreakFrees], "r r", Faults { lock_breaks: 1, ..NONE });
}

#[test]
fn break_must_keep_the_metadata() {
    assert_violates(
        PROMPT_ADMISSION,
        &[Rule::BreakKeepsMetadata],
        "1/1 1/2 2/2 1/2",
        Faults { lock_breaks: 1, ..NONE },
    );
}

#[test]
fn stalled_head_must_be_skipped() {
    assert_violates(LIVENESS, &[Rule::StalledHeadSkipped], "r! w r", Faults { pauses: 1, ..NONE });
}

#[test]
fn head_must_be_notified() {
    assert_violates(FIFO, &[Rule::HeadNotified], "w r w r", Faults { crashes: 1, ..NONE });
}

#[test]
fn larger_limit_must_overtake() {
    assert_violates(LIVENESS, &[Rule::LargerLimitOvertakes], "1/2! 1/1 1/2", NONE);
}

#[test]
fn differing_limits_must_be_recorded() {
    assert_violates(PROMPT_ADMISSION, &[Rule::LimitsRecorded], "1/1 1/2 1/2 1/2", NONE);
}

#[test]
fn polling_writer_must_not_wait_for_readers_that_it_blocks() {
    assert_violates(NO_FALSE_BUSY, &[Rule::PollerFirst], "w? r r", NONE);
}

#[test]
fn rejoining_waiter_must_keep_its_ticket() {
    assert_violates(FIFO, &[Rule::TicketKept], "w w w", Faults { slow: 1, ..NONE });
}

#[test]
fn each_writer_must_get_a_larger_fence() {
    assert_violates(FENCE_ORDER, &[Rule::LargerFence], "w w", NONE);
}

#[test]
fn every_waiter_must_recheck() {
    assert_violates(LIVENESS, &[Rule::AllRecheck], "w w w", Faults { crashes: 2, ..NONE });
}
