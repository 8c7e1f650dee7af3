//! The lock of `quorlock run` keeps its invariants, and needs each of its steps for that.

use quorlock_model::engine::search;
use quorlock_model::invariants::LIVENESS;
use quorlock_model::jobs::{EXCLUSION, FENCE_ORDER, HOLDS_ITS_LOCKS, Job, Jobs, Lock, Step};

/// Searches the states of these jobs, after `change` is applied to the first.
fn violated_invariant(words: &str, faults: u8, change: impl Fn(&mut Job)) -> Option<&'static str> {
    let mut jobs: Vec<_> = words.split(' ').map(Job::parse).collect();
    change(&mut jobs[0]);
    let report = search(&Jobs { jobs, faults });
    println!("{words}: {} states", report.states);
    report.violation.inspect(|(_, trace)| println!("{}", trace.join("\n"))).map(|(invariant, _)| invariant)
}

fn without(step: Step) -> impl Fn(&mut Job) {
    move |job| job.steps.retain(|it| *it != step)
}

#[test]
fn invariants_hold_through_breaks_and_losses() {
    for (jobs, faults) in
        [("x x s", 2), ("x s p", 2), ("x p l", 2), ("x p p", 2), ("p p p", 2), ("x x s s", 1), ("x p p p", 0)]
    {
        assert_eq!(violated_invariant(jobs, faults, |_| {}), None, "{jobs}");
    }
}

#[test]
fn invariants_hold_beside_readers() {
    for jobs in ["x r s", "x x r"] {
        assert_eq!(violated_invariant(jobs, 2, |_| {}), None, "{jobs}");
    }
}

#[test]
fn job_must_confirm_its_locks_after_the_last_wait() {
    for jobs in ["x s", "p x"] {
        assert_eq!(violated_invariant(jobs, 1, without(Step::ConfirmAll)), Some(HOLDS_ITS_LOCKS), "{jobs}");
    }
}

#[test]
fn shared_job_must_confirm_the_turnstile() {
    assert_eq!(violated_invariant("s x", 1, without(Step::ConfirmPlain)), Some(FENCE_ORDER));
}

#[test]
fn exclusive_job_must_wait_for_readers() {
    let without_write_lock = |job: &mut Job| {
        without(Step::Acquire(Lock::Write))(job);
        job.needs = &[Lock::Plain];
    };
    assert_eq!(violated_invariant("x s", 0, without_write_lock), Some(EXCLUSION));
}

#[test]
fn fence_must_come_from_the_turnstile() {
    for lock in [Lock::Read, Lock::Permit] {
        assert_eq!(violated_invariant("p x", 0, |job| job.fence_from = lock), Some(FENCE_ORDER), "{lock:?}");
    }
}

#[test]
fn permit_must_come_before_the_turnstile() {
    assert_eq!(violated_invariant("p p p", 0, |job| job.steps.swap(0, 1)), Some(LIVENESS));
}
