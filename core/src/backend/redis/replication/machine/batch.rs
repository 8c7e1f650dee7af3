//! What is known about the batch of writes that is being confirmed.

use super::events::WaitFailure;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Batch {
    pub started: Instant,
    /// When its latest WAIT was sent or skipped.
    pub round_started: Instant,
    /// How many replicas have confirmed it.
    pub confirmed: usize,
    /// Whether the sentinels or the cluster have vouched for the primary since the confirmation became overdue.
    pub is_vouched_for: bool,
    /// The primary's offset after the batch's writes, once it has been read.
    pub offset: Option<u64>,
    /// When the batch's latest list was requested. This process may have been paused since.
    pub listed_at: Instant,
    /// The longest time that the primary itself has taken to answer.
    pub round_trip: Duration,
    /// The primary's former replication ID before the batch's latest list.
    pub former_id: Option<String>,
    pub failures: u32,
    pub last_failure: Option<WaitFailure>,
    /// A replica that is waited for has needed more than one WAIT.
    pub is_slow: bool,
    /// The primary has become a replica, so its own replicas prove nothing any more.
    pub is_demoted: bool,
}

impl Batch {
    pub(super) fn new(now: Instant) -> Batch {
        Batch {
            started: now,
            round_started: now,
            confirmed: 0,
            is_vouched_for: false,
            offset: None,
            listed_at: now,
            round_trip: Duration::ZERO,
            former_id: None,
            failures: 0,
            last_failure: None,
            is_slow: false,
            is_demoted: false,
        }
    }
}
