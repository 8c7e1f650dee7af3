//! Which rules keep fences rising on a quorum with one wrong clock, and what they cost.

use quorlock_model::engine::search;
use quorlock_model::fences::RISING;
use quorlock_model::skew::{AVAILABLE, GUARD, SKEW, Skew, Wrong};

/// Whether fences rise, and whether any two servers can grant a lease.
fn kept(wrong: Wrong, accepted_lead: u8, ceiling: bool, floor: bool) -> [bool; 2] {
    [RISING, AVAILABLE].map(|promise| search(&Skew { wrong, accepted_lead, ceiling, floor, promise }).broken.is_none())
}

#[test]
fn one_wrong_clock_costs_neither_order_nor_availability() {
    for wrong in [Wrong::ServerAhead, Wrong::ServerBehind, Wrong::ClientAhead, Wrong::ClientBehind] {
        assert_eq!(kept(wrong, SKEW, true, true), [true, true], "{wrong:?}");
    }
}

#[test]
fn without_the_ceiling_a_server_that_is_ahead_makes_a_fence_fall() {
    assert_eq!(kept(Wrong::ServerAhead, SKEW, false, true), [false, true]);
}

#[test]
fn without_the_floor_a_client_that_is_behind_makes_a_fence_fall() {
    assert_eq!(kept(Wrong::ClientBehind, SKEW, true, false), [false, true]);
}

#[test]
fn rejecting_fences_beyond_the_guard_keeps_the_order_but_loses_a_server() {
    for wrong in [Wrong::ServerAhead, Wrong::ServerBehind] {
        assert_eq!(kept(wrong, GUARD - 1, false, false), [true, false], "{wrong:?}");
    }
}
