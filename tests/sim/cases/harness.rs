//! The assertions of a case fail when they should.

use quorlock_sim::case::*;

#[test]
#[should_panic(expected = "too late")]
fn an_assertion_in_a_task_that_is_overdue_at_the_end_fails_the_case() {
    case(Single, async || {
        client().await.spawn(takes(5..=5, advance(secs(20))));
        advance(secs(10)).await;
    });
}
