//! The shortest time for which a fence must be remembered.

use quorlock_model::engine::search;
use quorlock_model::fences::{Fences, RISING, UNBROKEN};

fn broken(row: Fences) -> Option<&'static str> {
    search(&row).broken.map(|(promise, _)| promise)
}

#[test]
fn as_long_as_a_clock_is_set_back_and_two_proposals_differ() {
    for (back, near) in [(1, 0), (4, 0), (0, 1), (3, 1), (2, 2)] {
        let keep = back + 2 * near;
        assert_eq!(broken(Fences { keep, back, near, lost: 0 }), None);
        assert_eq!(broken(Fences { keep: keep - 1, back, near, lost: 0 }), Some(RISING));
    }
}

#[test]
fn as_long_as_a_lease_may_last_that_the_server_has_lost() {
    assert_eq!(broken(Fences { keep: 6, back: 0, near: 0, lost: 6 }), None);
    assert_eq!(broken(Fences { keep: 4, back: 0, near: 0, lost: 6 }), Some(UNBROKEN));
}
