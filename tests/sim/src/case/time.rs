//! The simulated clock, and assertions with a lower and an upper bound.

use crate::clock::{self, MS, Us};
use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::panic::Location;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// A time or a duration in milliseconds.
pub type Millis = u64;

/// The duration of a fault that outlasts its case.
pub const FOREVER: Duration = secs(1_000_000);

/// How long an assertion waits beyond its upper bound, so that it can report the actual time.
const OVERTIME: Millis = 100_000;

/// The bounds of one call of [`Stopwatch::ends_at`].
struct Assertion {
    start: Stopwatch,
    bounds: RangeInclusive<Millis>,
    caller: &'static Location<'static>,
}

impl Assertion {
    fn check(&self) {
        check(self.bounds.clone(), self.start.elapsed(), self.caller);
    }
}

thread_local! {
    /// The assertions of this case. Each is alive until its work ends or is dropped.
    static ASSERTIONS: RefCell<Vec<Weak<Assertion>>> = const { RefCell::new(Vec::new()) };
}

/// Fails if work is still running beyond its upper bound. In a task that nobody awaits, it would outlast the case unnoticed.
pub(super) fn assert_none_overdue() {
    let pending = ASSERTIONS.take().into_iter().filter_map(|it| it.upgrade());
    pending.filter(|it| it.start.elapsed() > *it.bounds.end()).for_each(|it| it.check());
}

/// Returns a duration of `n` milliseconds.
pub const fn ms(n: Millis) -> Duration {
    Duration::from_millis(n)
}

/// Returns a duration of `n` seconds.
pub const fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// Returns the time since the start of the case.
pub fn now() -> Millis {
    millis(clock::now())
}

pub(super) fn millis(time: Us) -> Millis {
    (time / MS) as Millis
}

pub(super) fn micros(time: Duration) -> Us {
    time.as_micros() as Us
}

pub(super) fn from_now(time: Duration) -> Us {
    clock::now() + micros(time)
}

/// Lets `time` pass, while all clients and servers run.
pub async fn advance(time: Duration) {
    clock::sleep(micros(time)).await;
}

/// Waits until `condition` holds, and checks it every millisecond. So it may notice a change 1 ms late.
pub async fn until(mut condition: impl FnMut() -> bool) {
    while !condition() {
        clock::sleep(MS).await;
    }
}

/// Awaits `work`, and asserts that it ends within `bounds` from now: not before, and not after.
#[track_caller]
pub fn takes<T>(bounds: RangeInclusive<Millis>, work: impl Future<Output = T>) -> impl Future<Output = T> {
    Stopwatch::start().ends_at(bounds, work)
}

/// Measures several things from one moment.
#[derive(Clone, Copy)]
pub struct Stopwatch(Millis);

impl Stopwatch {
    /// Starts measuring now.
    pub fn start() -> Stopwatch {
        Stopwatch(now())
    }

    /// Returns the time since the start.
    pub fn elapsed(self) -> Millis {
        now() - self.0
    }

    /// Lets time pass until `time` after the start.
    pub async fn advance_to(self, time: Millis) {
        advance(ms(time.checked_sub(self.elapsed()).expect("that time has not passed yet"))).await;
    }

    /// Like [`takes`], but `bounds` count from the start. Call it before the lower bound, or an early end would go unnoticed.
    #[track_caller]
    pub fn ends_at<T>(self, bounds: RangeInclusive<Millis>, work: impl Future<Output = T>) -> impl Future<Output = T> {
        let (caller, work) = (Location::caller(), Box::pin(work));
        let assertion = Arc::new(Assertion { start: self, bounds: bounds.clone(), caller });
        ASSERTIONS.with_borrow_mut(|all| all.push(Arc::downgrade(&assertion)));
        async move {
            assert!(self.elapsed() <= *bounds.start(), "{caller}: {} ms have passed already", self.elapsed());
            let ended = tokio::time::timeout(ms(bounds.end() + OVERTIME), work).await;
            assertion.check();
            ended.expect("it ended within its bounds")
        }
    }
}

/// Asserts that `time`, rounded down to milliseconds, is within `bounds`.
#[track_caller]
pub fn assert_within(bounds: RangeInclusive<Millis>, time: Duration) {
    check(bounds, millis(micros(time)), Location::caller());
}

/// Asserts that there are at least three `times`, and that every interval between them is within `bounds`.
#[track_caller]
pub fn assert_every(bounds: RangeInclusive<Millis>, times: &[Millis]) {
    println!("times: {times:?}");
    assert!(times.len() >= 3, "it happened only at {times:?}");
    for pair in times.windows(2) {
        check(bounds.clone(), pair[1] - pair[0], Location::caller());
    }
}

fn check(bounds: RangeInclusive<Millis>, time: Millis, caller: &Location) {
    assert!(time >= *bounds.start(), "{caller}: too early: {time} ms instead of {bounds:?}");
    assert!(time <= *bounds.end(), "{caller}: too late: {time} ms instead of {bounds:?}");
}
