//! What programs report about jobs, rate limits and atomic updates. `began` is when the call began; the event's time is when it ended.

use crate::clock::Us;
use crate::history::{Call, Event};
use crate::world::record_event;
use quorlock::{ErrorKind, SkipReason};

#[derive(Debug, Clone, Copy, Hash)]
pub enum Report {
    /// A call that has just begun has this `max_hold`.
    MaxHold {
        call: Call,
        max_hold: Us,
    },
    /// The options of a lease that was just granted.
    LeaseOptions {
        call: Call,
        max_hold: Option<Us>,
        renews: bool,
    },
    /// A call with this `wait` has returned, or was cancelled.
    Waited {
        process: usize,
        began: Us,
        wait: Us,
        error: Option<ErrorKind>,
    },
    /// A call of `close` starts. `Closed` follows when it returns.
    Closing {
        process: usize,
        drain: Us,
    },
    Closed {
        process: usize,
    },
    /// A holder is notified that its lease has outlasted the drain.
    LostByClose {
        call: Call,
    },
    /// A call of `release` has returned.
    Released {
        began: Us,
    },
    /// A lease has expired although it was to be renewed.
    Expired {
        call: Call,
        names_no_replicas: bool,
    },
    /// The job with this fence has done its work. Its result may be stored from now on.
    Finishing {
        fence: u64,
    },
    /// The job's result is stored.
    Finished {
        call: Call,
        began: Us,
        fence: u64,
    },
    /// A caller got the result of the job with this fence.
    Found {
        began: Us,
        fence: u64,
    },
    /// A `forget` starts. `Forgot` follows if it succeeds.
    Forgetting,
    Forgot {
        began: Us,
    },
    /// A scheduler calls its job. If it `waits`, it does not skip its tick while another is running.
    Fired {
        call: Call,
        tick: Us,
        waits: bool,
    },
    /// `last_tick` is the last success in the job's record, or 0.
    RunStarted {
        call: Call,
        tick: Us,
        last_tick: Us,
    },
    Skipped {
        call: Call,
        began: Us,
        tick: Us,
        reason: SkipReason,
        last_tick: Us,
    },
    /// A run's outcome may be stored from now on. `RunEnded` follows if that is confirmed.
    RunEnding {
        call: Call,
        succeeds: bool,
    },
    RunEnded {
        call: Call,
        began: Us,
        succeeds: bool,
    },
    /// The job's record shows the run with this fence as lost, or as running.
    Observed {
        began: Us,
        fence: u64,
        is_lost: bool,
    },
    /// A program got tokens of a rate limit, and uses this many.
    Allowed {
        began: Us,
        tokens: i64,
    },
    /// A call of `take` for one token got none.
    Denied {
        began: Us,
    },
    GivingBack {
        tokens: i64,
    },
    Peeked {
        process: usize,
        began: Us,
        remaining: u64,
        retry_after: Us,
    },
    /// A transaction has added up the accounts.
    Audited {
        began: Us,
        sum: i64,
    },
    /// An increment of the counter begins. It ends with the new value, is known not to have happened, or has an unknown outcome.
    Counting,
    Counted {
        began: Us,
        value: i64,
    },
    NotCounted {
        began: Us,
    },
    /// A fenced write was accepted.
    Written {
        began: Us,
        fence: u64,
    },
}

pub fn report(report: Report) {
    record_event(Event::Reported(report));
}
