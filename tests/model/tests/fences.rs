//! The shortest time for which a fence must be retained.

use quorlock_model::engine::search;
use quorlock_model::fences::{FENCES_INCREASE, Fences, UNINTERRUPTED};

fn violated_invariant(model: Fences) -> Option<&'static str> {
    search(&model).violation.map(|(invariant, _)| invariant)
}

#[test]
fn retention_must_cover_a_clock_step_and_the_spread_of_proposals() {
    for (step_back, max_offset) in [(1, 0), (4, 0), (0, 1), (3, 1), (2, 2)] {
        let keep_fence = step_back + 2 * max_offset;
        assert_eq!(violated_invariant(Fences { keep_fence, step_back, max_offset, lost_lease_ticks: 0 }), None);
        assert_eq!(
            violated_invariant(Fences { keep_fence: keep_fence - 1, step_back, max_offset, lost_lease_ticks: 0 }),
            Some(FENCES_INCREASE)
        );
    }
}

#[test]
fn retention_must_outlast_a_lease_that_the_server_has_lost() {
    assert_eq!(violated_invariant(Fences { keep_fence: 6, step_back: 0, max_offset: 0, lost_lease_ticks: 6 }), None);
    assert_eq!(
        violated_invariant(Fences { keep_fence: 4, step_back: 0, max_offset: 0, lost_lease_ticks: 6 }),
        Some(UNINTERRUPTED)
    );
}
