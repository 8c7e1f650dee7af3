//! The arguments of requests to a backend. A `ttl` here is how long the server keeps the key.

use crate::backend::keys::Keys;
use std::time::Duration;
use tokio::time::Instant;

pub(crate) struct Acquire<'a> {
    pub keys: &'a Keys,
    pub token: &'a str,
    pub ttl: Duration,
    /// The fence that a quorum should agree on. With 0, the server's clock decides.
    pub proposal_us: u64,
    pub label: &'a str,
    pub if_busy: IfBusy,
    /// The lock's TTL, which scales the grace period after a restart. `None` for a holder that restores its lock, and so goes first.
    pub new_lease_ttl: Option<Duration>,
    /// A server that is known to admit second holders refuses it. That does not apply to a holder that restores its lock.
    pub needs_safe_server: bool,
    /// When the caller gives up, if it does so during a request.
    pub wait_deadline: Option<Instant>,
    /// The caller waits anyway, so a late reply is better than a retry.
    pub background: bool,
    /// The backend has signalled the waiter's turn, so this request is as urgent as a claim.
    pub is_claim: bool,
}

/// Limits how long a backend may hold a request back, as for a grace period or a missing replica. The default sets no limit.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Urgency {
    /// The TTL of the lease that the request starts or keeps.
    pub lease_ttl: Option<Duration>,
    /// When the caller gives up, or its lease ends.
    pub deadline: Option<Instant>,
    pub is_renewal: bool,
}

impl Urgency {
    /// The urgency of a request that starts a lease.
    pub(crate) fn of_grant(lease_ttl: Duration, deadline: Option<Instant>) -> Urgency {
        Urgency { lease_ttl: Some(lease_ttl), deadline, is_renewal: false }
    }

    /// Shortens `delay` to a quarter of the TTL, and to half of the time that is left.
    pub(crate) fn max_delay(self, delay: Duration, now: Instant) -> Duration {
        let limits =
            [self.lease_ttl.map(|ttl| ttl / 4), self.deadline.map(|end| end.saturating_duration_since(now) / 2)];
        limits.into_iter().flatten().fold(delay, Duration::min)
    }
}

/// What an acquire does if others hold the lock or wait for it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum IfBusy {
    Return,
    /// Joins the queue with this ticket. A ticket of 0 joins at the end.
    Queue(i64),
    /// The same as the token's first request, so the server has nothing of it yet.
    Join(i64),
    /// Returns. The caller cannot receive notifications, and will ask again.
    Poll,
    /// Leaves the queue in the same step. It needs [`Locks::leaves_atomically`](super::interface::Locks::leaves_atomically).
    Leave,
}

/// A lock as its holder knows it.
#[derive(Clone, Copy)]
pub(crate) struct Grant<'a> {
    pub keys: &'a Keys,
    pub token: &'a str,
    pub fence: u64,
    pub label: &'a str,
}

#[derive(Clone, Copy)]
pub(crate) struct Release<'a> {
    pub keys: &'a Keys,
    pub token: &'a [u8],
    /// How long the lock stays taken afterwards.
    pub delay: Duration,
}

#[derive(Clone, Copy)]
pub(crate) struct Rewrite<'a> {
    pub keys: &'a Keys,
    pub old: &'a [u8],
    pub new: &'a [u8],
    /// `None` means no expiry.
    pub ttl: Option<Duration>,
    /// The fence of the grant that is meant, if several grants may have one of the tokens.
    pub fence: Option<u64>,
    /// Whether the caller relies on the new TTL, so that replicas must confirm it like any grant. A step of a release needs no replica.
    pub grants: bool,
}

/// A change of the TTL of a drop-in's lock, in milliseconds. As in redis-py, a result that is not positive changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TtlChange {
    /// Sets the TTL. For every other change, a lock without expiry counts as not held.
    Set(i64),
    /// Replaces the TTL.
    Replace(i64),
    /// Adds to the TTL.
    Add(i64),
    /// Raises the TTL, but never shortens it.
    AtLeast(i64),
}

impl TtlChange {
    /// Only reads the TTL.
    pub(crate) const NONE: TtlChange = TtlChange::Set(0);

    pub(crate) fn ms(self) -> i64 {
        let (TtlChange::Set(ms) | TtlChange::Replace(ms) | TtlChange::Add(ms) | TtlChange::AtLeast(ms)) = self;
        ms
    }
}

#[derive(Clone, Copy)]
pub(crate) struct SetTtl<'a> {
    pub keys: &'a Keys,
    pub token: &'a [u8],
    pub change: TtlChange,
    /// About the TTL that results, which limits the wait for replicas. Zero means that the caller relies on no new TTL.
    pub expected_ttl: Duration,
}

pub(crate) struct Adopt<'a> {
    /// The exported lease. The mode of its keys is that of the new token.
    pub grant: Grant<'a>,
    pub new_token: &'a str,
    pub ttl: Duration,
}

pub(crate) struct AcquireAll<'a> {
    /// Each lock with its token.
    pub locks: &'a [(&'a Keys, &'a str)],
    pub ttl: Duration,
    pub label: &'a str,
    pub new_lease_ttl: Duration,
    pub wait_deadline: Option<Instant>,
}

pub(crate) struct ForceRelease<'a> {
    pub keys: &'a Keys,
    pub fence: u64,
    /// Where the holder may have recorded a lock delay, during which `placeholder` holds the lock.
    pub delay_key: Option<&'a str>,
    pub placeholder: &'a str,
}

pub(crate) struct LockDelay<'a> {
    pub grant: Grant<'a>,
    pub key: &'a str,
    pub ttl: Duration,
    pub delay: Duration,
}

/// The keys of a run-once job, apart from its lock.
#[derive(Debug, Clone)]
pub(crate) struct JobKeys {
    pub result: String,
    pub attempts: String,
    pub tombstone: String,
    /// Has the token of a run that has ended, while a delay keeps its lock taken.
    pub ended_run: String,
}

pub(crate) struct CountAttempt<'a> {
    pub grant: Grant<'a>,
    pub job: &'a JobKeys,
    pub max_attempts: u32,
    /// How long the count is kept once it has reached the maximum.
    pub keep: Duration,
    pub ttl: Duration,
    /// Only renews the TTL of an attempt that was counted before.
    pub refresh: bool,
    /// The count on the other servers of a quorum, in case this one missed an attempt.
    pub known: u64,
}

pub(crate) struct StoreResult<'a> {
    pub grant: Grant<'a>,
    pub job: &'a JobKeys,
    pub value: &'a [u8],
    pub ttl: Duration,
}

pub(crate) struct StoreRecord<'a> {
    pub keys: &'a Keys,
    /// A reader that repairs a quorum passes one that holds no lock.
    pub token: &'a str,
    pub key: &'a str,
    /// Starts with its version: two numbers, separated by a space.
    pub value: &'a str,
    pub ttl: Duration,
}

/// A read repair of a job's record on one server of a quorum.
pub(crate) struct Repair<'a> {
    /// The indexes of the servers that have the latest version.
    pub sources: &'a [usize],
    /// Whether the server has an older version.
    pub overwrites: bool,
    /// The time since the latest version was written.
    pub age: Duration,
}
