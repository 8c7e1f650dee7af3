//! Which clients and faults keep every promise, and which promise breaks without a rule. A client is `r`, `w` or TAKES/KNOWS, as
//! `Kind::parse` reads it.

use quorlock_model::engine::{Report, search};
use quorlock_model::invariants::*;
use quorlock_model::rules::Rule;
use quorlock_model::state::{Faults, Model};
use std::time::Instant;

/// To be changed by what may happen, and how often.
const NONE: Faults = Faults { dies: 0, pauses: 0, slow: 0, cancels: 0, cuts: 0, late: 0, breaks: 0 };

/// Searches, and prints what is found, with the trace.
fn run(clients: &str, faults: Faults, without: &'static [Rule]) -> Option<&'static str> {
    let began = Instant::now();
    let Report { states, broken } = search(&Model::new(clients, faults, without));
    println!("{clients}: {states} states, {:.1} s", began.elapsed().as_secs_f64());
    let (promise, steps) = broken?;
    steps.iter().enumerate().for_each(|(i, step)| println!("{:>3} {step}", i + 1));
    println!("broken: {promise}");
    Some(promise)
}

fn holds(clients: &str, faults: Faults) {
    assert_eq!(run(clients, faults, &[]), None);
}

fn breaks(promise: &str, without: &'static [Rule], clients: &str, faults: Faults) {
    assert_eq!(run(clients, faults, without), Some(promise));
}

// --- with all rules ---

#[test]
fn readers_and_writers_die_and_stand_still() {
    holds("w w r r", Faults { dies: 1, pauses: 1, ..NONE });
}

#[test]
fn readers_and_writers_are_slow_cut_off_and_give_up() {
    holds("w w r r", Faults { slow: 1, cancels: 1, cuts: 1, ..NONE });
}

#[test]
fn readers_and_writers_give_up_and_die_and_a_try_comes_late() {
    holds("w w r r", Faults { dies: 1, cancels: 1, late: 1, ..NONE });
}

#[test]
fn readers_and_writers_are_broken() {
    holds("w r r r", Faults { pauses: 1, breaks: 1, ..NONE });
}

#[test]
fn a_reader_stays() {
    holds("r! w r r", Faults { dies: 1, pauses: 1, ..NONE });
}

#[test]
fn a_writer_polls() {
    holds("w? w r r", Faults { dies: 1, pauses: 1, ..NONE });
}

#[test]
fn several_permits_are_taken_by_some_that_die_and_stand_still() {
    holds("3/4 3/4 1/4 1/4", Faults { dies: 1, pauses: 1, ..NONE });
}

#[test]
fn several_permits_are_taken_by_some_that_are_slow_cut_off_and_give_up() {
    holds("3/4 2/4 1/4 1/4", Faults { slow: 1, cancels: 1, cuts: 1, ..NONE });
}

#[test]
fn a_permit_is_taken_for_good() {
    holds("1/2! 2/2 1/2 1/2", Faults { dies: 1, pauses: 1, ..NONE });
}

#[test]
fn some_know_of_more_permits() {
    holds("1/1 1/2 2/2 1/2", Faults { dies: 1, pauses: 1, ..NONE });
}

#[test]
fn some_know_of_more_permits_and_all_are_broken() {
    holds("1/1 1/2 1/3 2/3", Faults { dies: 1, breaks: 1, ..NONE });
}

#[test]
fn some_are_old() {
    holds("2/3 1/2~ 1/3 1/2~", Faults { dies: 1, pauses: 1, ..NONE });
}

/// A limit: only the first waiter is known to sleep, so another that knows of more permits than it keeps others out.
#[test]
fn one_that_sleeps_behind_the_first_is_not_passed() {
    breaks(SERVED, &[], "1/2! 1/1 2/2 1/2", Faults { pauses: 1, ..NONE });
}

// --- without one ---

#[test]
fn a_claim_is_checked() {
    breaks(TOGETHER, &[Rule::ClaimChecks], "w? w? r", Faults { slow: 1, ..NONE });
    breaks(PERMITS, &[Rule::ClaimChecks], "1/1 1/1 1/1", Faults { pauses: 1, ..NONE });
}

#[test]
fn there_is_room_for_all_permits() {
    breaks(PERMITS, &[Rule::RoomForAll], "3/4 3/4", NONE);
}

#[test]
fn permits_are_taken_all_or_none() {
    breaks(WHOLE, &[Rule::AllOrNone], "3/4 3/4", NONE);
}

#[test]
fn newcomers_stand_in_the_queue() {
    breaks(ORDER, &[Rule::NewcomersQueue], "2/2 1/2 1/2", NONE);
}

#[test]
fn readers_stand_behind_a_writer() {
    breaks(ORDER, &[Rule::ReadersQueue], "w r r", NONE);
}

#[test]
fn a_release_lets_others_in() {
    breaks(AT_ONCE, &[Rule::ReleaseAdmits], "w r", NONE);
}

#[test]
fn a_wait_that_is_given_up_lets_others_in() {
    breaks(AT_ONCE, &[Rule::CancelAdmits], "w r r", Faults { cancels: 1, ..NONE });
}

#[test]
fn a_break_lets_others_in() {
    breaks(AT_ONCE, &[Rule::BreakAdmits], "1/1 1/1", Faults { breaks: 1, ..NONE });
}

#[test]
fn a_break_takes_it_from_the_holders() {
    breaks(BROKEN, &[Rule::BreakFrees], "r r", Faults { breaks: 1, ..NONE });
}

#[test]
fn a_break_leaves_the_notes() {
    breaks(AT_ONCE, &[Rule::BreakKeepsNotes], "1/1 1/2 2/2 1/2", Faults { breaks: 1, ..NONE });
}

#[test]
fn a_first_waiter_that_sleeps_is_passed() {
    breaks(SERVED, &[Rule::SleeperPassed], "r! w r", Faults { pauses: 1, ..NONE });
}

#[test]
fn the_first_waiter_is_told() {
    breaks(ORDER, &[Rule::FirstTold], "w r w r", Faults { dies: 1, ..NONE });
}

#[test]
fn those_that_know_of_more_permits_pass() {
    breaks(SERVED, &[Rule::MorePass], "1/2! 1/1 1/2", NONE);
}

#[test]
fn it_is_noted_that_some_know_of_more_permits() {
    breaks(AT_ONCE, &[Rule::AllNoted], "1/1 1/2 1/2 1/2", NONE);
}

#[test]
fn a_writer_that_polls_is_not_kept_out_by_readers_that_it_keeps_out() {
    breaks(FREE, &[Rule::PollerFirst], "w? r r", NONE);
}

#[test]
fn permits_that_an_old_client_did_not_give_need_room() {
    breaks(PERMITS, &[Rule::TryCompletes], "2/2 1/2~ 1/2~", NONE);
}

#[test]
fn who_comes_back_has_its_ticket() {
    breaks(ORDER, &[Rule::OldTicket], "w w w", Faults { slow: 1, ..NONE });
}

#[test]
fn each_writer_has_a_larger_fence() {
    breaks(FENCE, &[Rule::LargerFence], "w w", NONE);
}

#[test]
fn each_waiter_looks() {
    breaks(SERVED, &[Rule::AllLook], "w w w", Faults { dies: 2, ..NONE });
}

#[test]
fn several_permits_are_claimed_before_the_lease_begins() {
    breaks(WHOLE, &[Rule::SeveralClaimed], "2/2 1/2~ 1/2~", NONE);
}
