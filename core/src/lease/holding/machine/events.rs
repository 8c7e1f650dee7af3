//! What can happen to a lease, and what must be done about it.

use super::schedule::{Lacking, Request};
use crate::{error::LostReason, runtime::clock::Moment};
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Event {
    /// Somebody has read the clock. Every other event implies this one.
    Tick,
    /// The watchdog can send a request. A lock that was last checked before `recheck_from` must be checked again.
    Wake { lacking: Lacking, recheck_from: Moment },
    /// The watchdog's request has ended.
    RequestEnded { failed: bool },
    /// A server has reported another fence, which counts after the next confirmed request.
    Recheck,

    /// An extension to `ttl` is about to be sent.
    Extending { ttl: Duration },
    /// A majority has confirmed that extension.
    Extended { sent: Moment, ttl: Duration },
    /// That extension is confirmed for one of several names. [`Event::Extended`] follows once it is for all.
    PartlyExtended,
    /// A majority has confirmed that it keeps the lock until the current expiry.
    Revalidated { sent: Moment },
    /// A majority has confirmed that it has the lock, for an unknown time.
    Confirmed { sent: Moment },
    /// The servers report that the lock is not ours.
    Missing,
    /// The same for one of several names. The server may still have the others.
    PartlyMissing,
    /// The release has ended, or the write of a job's outcome that precedes it.
    LastRequest(LastRequest),
    /// The lease is lost although the servers may still have this lock: another lock of its multi-lock was lost, or a test says so.
    Lose(LostReason),

    /// A multi-lock is complete, so its own options apply from the next extension on.
    Limit { renew: bool, max_hold_end: Option<Moment> },
    /// A release is no resignation from now on: a job has started, or the holder's interpreter has ended.
    ApplyLockDelay,
    /// A job reports that it has completed, and counts as running until `until` (`at_least_for`).
    Completed { until: Moment },
    /// That completion is recorded, and keeps the job from running again for `keep`.
    Recorded { keep: Duration },

    /// The holder's work is over.
    Release,
    /// Whoever knows the token takes over.
    Export,
    /// The handle is gone, but its work may not be over.
    Abandon,
    /// Neither an exit nor a signal may free the lock.
    LeaveToExpire,

    /// The client closes. That frees no lock, because work may be running under it.
    Close,
    /// The process exits normally. `owner_works` is whether the thread or task that acquired the lock may be running.
    Exit { owner_works: bool },
    /// A signal is about to end the process, after `release_on_signal`.
    Signal,
    /// The program has closed all descriptors, so nothing can be sent any more.
    DescriptorsClosed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LastRequest {
    /// Nothing suggests that the lock was lost.
    Done,
    /// The lock was no longer ours.
    Missing,
    /// The outcome could not be stored before the lock expired.
    TimedOut,
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Actions {
    /// The lease is no longer held. This is set once.
    pub stopped: bool,
    /// Count and log this end, and signal it if it is [`End::Lost`]. This is set once.
    pub ended: Option<End>,
    /// Record who frees the lock from now on, and with what delay.
    pub custody: Option<Custody>,
    pub free: Option<Free>,
    pub send: Option<Request>,
    /// The next timeout has moved closer.
    pub wake_watchdog: bool,
}

/// How a lease has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum End {
    Released,
    Exported,
    Abandoned,
    Lost(LostReason),
    /// The work was already over, so the release reports this loss instead of the lost signal.
    LostAtRelease(LostReason),
}

impl End {
    pub(crate) fn lost_reason(self) -> Option<LostReason> {
        match self {
            End::Lost(reason) | End::LostAtRelease(reason) => Some(reason),
            End::Released | End::Exported | End::Abandoned => None,
        }
    }
}

/// Who frees the lock of an ended lease before its TTL does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Custody {
    /// Whoever would free it if the lease were held, and a drain waits for it. It is an intact lock of a multi-lock.
    AsIfHeld,
    /// The holder's release or the exit. The lock still protects work that may be running.
    HolderOrExit,
    /// The holder's release. The lock protects nothing any more, but some servers may have it.
    Holder,
    Exit,
    Nobody,
    /// It has expired, or its release is under way.
    Freed,
}

/// How to free the lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Free {
    /// Wait for the replies, and pass them on as [`Event::LastRequest`].
    Confirmed,
    Background,
    /// Make it expire just after the process has died.
    AfterDeath,
}
