//! Tentative permits on etcd: the limit holds with all rules, and is exceeded without any one.

use quorlock_model::engine::search;
use quorlock_model::permits::{Permits, Rule, WITHIN_LIMIT};

fn violated(counts: [u8; 3], limit: u8, without: Option<Rule>) -> Option<&'static str> {
    let (invariant, steps) = search(&Permits { counts, limit, faults: 3, without }).violation?;
    steps.iter().for_each(|step| println!("{step}"));
    Some(invariant)
}

#[test]
fn tentative_and_conditional_writes_keep_the_limit() {
    for (counts, limit) in [([1, 1, 1], 2), ([1, 2, 2], 3), ([1, 1, 3], 3)] {
        assert_eq!(violated(counts, limit, None), None);
    }
}

#[test]
fn each_rule_is_needed() {
    for rule in [Rule::WriteCounts, Rule::RetryCounts, Rule::RetryRewrites] {
        assert_eq!(violated([1, 2, 2], 3, Some(rule)), Some(WITHIN_LIMIT));
    }
}
