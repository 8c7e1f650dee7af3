//! Who checks the lock, and who is woken.

use super::{Lines, Member};
use crate::backend::keys::{self, Keys};
use crate::backend::mode::Mode;
use crate::backend::reply::{Busy, Expiry, Upkeep};
use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use futures_util::FutureExt;
use std::time::Duration;
use tokio::time::Instant;

fn keys_in(mode: Mode) -> Keys {
    keys::for_mode("a", &crate::ClientOptions::default().resolve().unwrap(), mode).unwrap()
}

fn entry(ticket: i64) -> Busy {
    let (expiry, upkeep) = (Expiry::Never, Upkeep::Shared);
    Busy { expiry, rank: Some(1), ticket, server_time_us: None, holder: None, was_queued: true, upkeep }
}

fn in_seconds(seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(seconds)
}

fn waiter<'a>(lines: &'a Lines, keys: &'a Keys, reply: Busy, check_at: Instant) -> Member<'a> {
    let member = lines.enter(keys);
    member.start_waiting(1);
    member.record_entry(0, &reply, check_at);
    member
}

fn is_woken(member: &Member) -> bool {
    member.changed().now_or_never().is_some()
}

#[test]
fn only_the_first_has_a_timer_and_passes_it_on() {
    let (lines, keys, at) = (Lines::default(), keys_in(Mode::Exclusive), in_seconds(5));
    let [first, second, third] =
        [1, 2, 3].map(|ticket| waiter(&lines, &keys, entry(ticket), at + Duration::from_secs(ticket as u64 - 1)));
    assert_eq!([&first, &second, &third].map(|it| it.standing(0).check_at), [Some(at), None, None]);
    assert_eq!([&first, &second].map(|it| it.place().follows(0, Mode::Exclusive)), [false, true]);
    drop(second);
    assert!(!is_woken(&third));
    drop(first);
    assert!(is_woken(&third));
    assert_eq!(third.standing(0).check_at, Some(at));
    drop(third);
    assert!(lines.0.locked().is_empty());
}

#[test]
fn the_servers_order_and_the_upkeep_of_an_entry_decide_who_checks() {
    let (lines, keys, at) = (Lines::default(), keys_in(Mode::Exclusive), in_seconds(5));
    let unwatched = waiter(&lines, &keys, entry(2), at);
    let first = waiter(&lines, &keys, entry(1), at);
    unwatched.record_entry(0, &Busy { upkeep: Upkeep::Unwatched, ..entry(2) }, at);
    let expiring = waiter(&lines, &keys, Busy { upkeep: Upkeep::Own, ..entry(3) }, at);
    assert_eq!([&first, &unwatched, &expiring].map(|it| it.standing(0).check_at), [Some(at), None, Some(at)]);
    drop(first);
    assert!(unwatched.standing(0).check_at.unwrap() <= Instant::now());
}

#[test]
fn each_limit_of_a_semaphore_has_a_line() {
    let (lines, at) = (Lines::default(), in_seconds(5));
    let [small, large] = [2, 3].map(|total| keys_in(Mode::Permits { count: 1, total }));
    let waiters = [waiter(&lines, &small, entry(1), at), waiter(&lines, &large, entry(2), at)];
    assert!(waiters.iter().all(|it| it.standing(0).check_at == Some(at) && it.wait_turn().now_or_never().is_some()));
    drop(waiters);
    assert!(lines.0.locked().is_empty());
}

#[test]
fn a_missing_entry_makes_all_rejoin_once() {
    let (lines, keys, at) = (Lines::default(), keys_in(Mode::Exclusive), in_seconds(5));
    let [first, second, third] = [1, 2, 3].map(|ticket| waiter(&lines, &keys, entry(ticket), at));
    first.record_entry(0, &Busy { was_queued: false, ..entry(1) }, at);
    assert!([&second, &third].iter().all(|it| is_woken(it) && !it.standing(0).has_entry));
    second.record_entry(0, &Busy { was_queued: false, ..entry(2) }, at);
    assert!(first.standing(0).has_entry && second.standing(0).has_entry && !is_woken(&third));
}

#[test]
fn only_a_failure_of_the_first_is_an_outage_of_the_line() {
    let (lines, keys, error) = (Lines::default(), keys_in(Mode::Exclusive), BackendError::not_sent("down"));
    let [first, second] = [1, 2].map(|ticket| waiter(&lines, &keys, entry(ticket), in_seconds(5)));
    second.record_result(0, Some(&error));
    assert!(is_woken(&first) && first.standing(0).last_result.is_none());
    assert!(first.standing(0).check_at.unwrap() <= Instant::now());
    for (error, wakes) in [(Some(&error), true), (Some(&error), false), (None, true), (None, false)] {
        first.record_result(0, error);
        assert_eq!((is_woken(&second), second.standing(0).last_result.unwrap().is_err()), (wakes, error.is_some()));
    }
}

#[test]
fn polling_callers_take_turns_in_order() {
    let (lines, keys) = (Lines::default(), keys_in(Mode::Exclusive));
    let [first, second, third] = std::array::from_fn(|_| lines.enter(&keys));
    [&first, &second, &third].iter().for_each(|it| it.start_waiting(1));
    assert!(first.wait_turn().now_or_never().is_some() && second.wait_turn().now_or_never().is_none());
    drop(first);
    assert!(is_woken(&second) && second.wait_turn().now_or_never().is_some());
    assert!(third.wait_turn().now_or_never().is_none());
}

#[test]
fn later_callers_wait_until_the_first_attempt_ends_or_is_cancelled() {
    let (lines, keys) = (Lines::default(), keys_in(Mode::Exclusive));
    for is_cancelled in [false, true] {
        let [first, second] = std::array::from_fn(|_| lines.enter(&keys));
        assert!(first.wait_for_first_attempt().now_or_never().is_some());
        let mut waiting = Box::pin(second.wait_for_first_attempt());
        assert!(waiting.as_mut().now_or_never().is_none());
        match is_cancelled {
            true => drop(first),
            false => first.end_first_attempt(),
        }
        assert!(lines.enter(&keys).wait_for_first_attempt().now_or_never().is_none(), "the second comes first");
        assert!(waiting.now_or_never().is_some());
        assert!(lines.enter(&keys).wait_for_first_attempt().now_or_never().is_some());
    }
}
