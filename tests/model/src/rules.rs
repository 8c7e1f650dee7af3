//! The protocol rules on which the invariants depend.

/// A rule of the scripts or of the waiter. A test disables it, and expects an invariant to be violated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// A claim succeeds only if the client still has the grant.
    ClaimChecks,
    /// A reader's claim succeeds only with the fence of the last writer.
    ReaderClaimsLastFence,
    /// The capacity check counts all requested permits.
    RoomForAll,
    /// A grant has all requested permits or none.
    AllOrNone,
    /// A new client queues behind the existing waiters.
    NewcomersQueue,
    /// A new reader does so too, even while readers hold the lock.
    ReadersQueue,
    /// A release admits waiters.
    ReleaseAdmits,
    /// A cancellation admits waiters.
    CancelAdmits,
    /// A break admits waiters.
    BreakAdmits,
    /// A break removes the holders.
    BreakFrees,
    /// A break keeps the metadata about waiters.
    BreakKeepsMetadata,
    /// A stalled first waiter is skipped.
    StalledHeadSkipped,
    /// A waiter is notified when it becomes the first.
    HeadNotified,
    /// A client with a larger limit may overtake waiters that do not fit.
    LargerLimitOvertakes,
    /// The largest limit among the waiters is recorded whenever their limits differ.
    LimitsRecorded,
    /// Readers that are blocked by a polling writer do not block that writer.
    PollerFirst,
    /// A waiter that rejoins the queue keeps its ticket.
    TicketKept,
    /// Each writer gets a larger fence.
    LargerFence,
    /// Every waiter rechecks on a timer, not only the first.
    AllRecheck,
}
