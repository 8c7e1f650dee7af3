//! Reproducible property tests.

use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner};

/// Runs the same random cases every time. With FUZZ=N, it runs N times as many, from another seed.
pub fn seeded<S: Strategy>(cases: u32, of: S, test: impl Fn(S::Value) -> Result<(), TestCaseError>) {
    let times = std::env::var("FUZZ").map_or(1, |times| times.parse().expect("FUZZ is a number"));
    let (cases, rng_seed) = (cases * times, RngSeed::Fixed(times.into()));
    let config = ProptestConfig { cases, rng_seed, failure_persistence: None, ..ProptestConfig::default() };
    TestRunner::new(config).run(&of, test).unwrap_or_else(|failed| panic!("{failed}"));
}
