//! Which rules keep fences increasing on a quorum with one wrong clock, and what they cost.

use quorlock_model::engine::search;
use quorlock_model::fences::FENCES_INCREASE;
use quorlock_model::skew::{AVAILABLE, GUARD, SKEW, Skew, SkewedClock};

/// Whether fences increase, and whether any two servers can grant a lease.
fn invariants_hold(skewed_clock: SkewedClock, accepted_lead: u8, ceiling: bool, floor: bool) -> [bool; 2] {
    [FENCES_INCREASE, AVAILABLE]
        .map(|invariant| search(&Skew { skewed_clock, accepted_lead, ceiling, floor, invariant }).violation.is_none())
}

#[test]
fn fence_order_and_availability_survive_one_skewed_clock() {
    for skewed_clock in
        [SkewedClock::ServerAhead, SkewedClock::ServerBehind, SkewedClock::ClientAhead, SkewedClock::ClientBehind]
    {
        assert_eq!(invariants_hold(skewed_clock, SKEW, true, true), [true, true], "{skewed_clock:?}");
    }
}

#[test]
fn fence_decreases_without_the_ceiling_if_a_server_is_ahead() {
    assert_eq!(invariants_hold(SkewedClock::ServerAhead, SKEW, false, true), [false, true]);
}

#[test]
fn fence_decreases_without_the_floor_if_a_client_is_behind() {
    assert_eq!(invariants_hold(SkewedClock::ClientBehind, SKEW, true, false), [false, true]);
}

#[test]
fn rejecting_fences_beyond_the_guard_keeps_order_but_not_availability() {
    for skewed_clock in [SkewedClock::ServerAhead, SkewedClock::ServerBehind] {
        assert_eq!(invariants_hold(skewed_clock, GUARD - 1, false, false), [true, false], "{skewed_clock:?}");
    }
}
