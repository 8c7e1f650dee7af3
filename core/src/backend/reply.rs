//! The replies of a backend, and the notifications that it sends to waiters.

use crate::error::backend::BackendError;
use futures_util::future::BoxFuture;
use std::time::Duration;

/// The largest fencing token that every language, JSON and SQL represent exactly.
pub(crate) const MAX_FENCE: u64 = (1 << 53) - 1;
/// How far the scripts let a fence differ from the clock.
pub(crate) const FENCE_TOLERANCE_US: u64 = 500_000;

/// The future reply to one request.
pub(crate) type Response<T> = BoxFuture<'static, Result<T, BackendError>>;

pub(crate) enum AcquireReply {
    /// The request was `held_back` for this long by the lease's clock, so the lease starts that much later.
    Granted {
        fence: u64,
        held_back: Duration,
    },
    Busy(Busy),
}

impl AcquireReply {
    #[cfg_attr(not(feature = "_stores"), allow(dead_code))]
    pub(crate) fn granted(fence: u64) -> AcquireReply {
        AcquireReply::Granted { fence, held_back: Duration::ZERO }
    }
}

/// Others hold the lock, or are ahead in its queue.
pub(crate) struct Busy {
    pub expiry: Expiry,
    /// The number of waiters ahead, if the caller is in the queue.
    pub rank: Option<u32>,
    pub ticket: i64,
    pub server_time_us: Option<i64>,
    /// Reported on a quorum, where it tells a held lock from a split vote. etcd, ZooKeeper and MySQL report the newest holder.
    pub holder: Option<Fingerprint>,
    /// Whether the caller's queue entry existed before this request.
    pub was_queued: bool,
    pub upkeep: Upkeep,
}

/// What a queue entry needs from its waiter, while that is behind another waiter of the same client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(all(feature = "postgresql", feature = "etcd")), allow(dead_code, reason = "Redis needs only one"))]
pub(crate) enum Upkeep {
    /// Nothing. The other waiter's checks keep the entry, and a notification will arrive.
    Shared,
    /// A check as soon as it is the client's first waiter. Until then, no notification may arrive.
    Unwatched,
    /// Regular checks, or the entry expires.
    Own,
}

/// When a lock expires unless it is renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// Nobody holds it.
    Free,
    Never,
    In(Duration),
}

/// Identifies an owner token without revealing it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    pub hash: String,
    /// Whether another library made the token.
    pub is_foreign: bool,
}

/// The result of replacing a lock's token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rewritten {
    Now,
    /// The new token was there already, and the TTL is unchanged.
    Earlier,
    /// One of the tokens holds the lock, but with another fence. A request that was resent gets `NotHeld` instead.
    OtherFence,
    NotHeld,
}

/// Whether a token holds a lock with the expected fence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ownership {
    Confirmed,
    /// It holds the lock, but the server has this fence.
    OtherFence(u64),
    /// It holds the lock, but the expected fence is too far ahead of the server's clock.
    FenceTooHigh,
    NotHeld,
}

impl Ownership {
    pub(crate) fn of(held: bool) -> Ownership {
        if held { Ownership::Confirmed } else { Ownership::NotHeld }
    }

    pub(crate) fn is_confirmed(&self) -> bool {
        *self == Ownership::Confirmed
    }
}

pub(crate) enum AcquireAllReply {
    /// See [`AcquireReply::Granted`].
    Granted { fence: u64, held_back: Duration },
    /// The lock at `index` is held or has waiters. If the request was `resent`, its first copy may yet acquire all.
    Busy { index: usize, is_held: bool, resent: bool },
}

#[derive(Clone, Copy)]
pub(crate) struct NewFence {
    /// 0 if nobody has held a shared lock recently.
    pub fence: u64,
    /// The largest fence that the server would accept from others.
    pub max_accepted: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct LockState {
    pub owner: Option<Owner>,
    /// The last fence, if the server remembers one.
    pub fence: Option<u64>,
    pub waiters: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct Owner {
    pub fingerprint: String,
    /// The client part of the token, unless another library made it.
    pub client: Option<String>,
    pub remaining: Duration,
    pub label: Option<String>,
}

#[derive(Default)]
pub(crate) struct Holders {
    pub permits_taken: u64,
    /// The client part of each holder's token, with its label.
    pub holders: Vec<(String, Option<String>)>,
}

#[derive(Default)]
pub(crate) struct Waiters {
    pub count: u64,
    /// The client parts of the first tokens.
    pub clients: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Scanned {
    /// A key may appear twice.
    pub keys: Vec<String>,
    pub commands: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttemptReply {
    Counted,
    NotHeld,
    /// The job has reached its maximum of attempts.
    Exhausted,
}

/// A job's state on one server. The fence of a missing entry is 0.
#[derive(Default, Clone)]
pub(crate) struct JobState {
    pub result: Vec<u8>,
    pub result_left: Duration,
    pub attempts: u64,
    pub attempts_fence: u64,
    pub attempts_left: Duration,
    /// The fences up to which results and attempt counts are forgotten.
    pub forgotten: (u64, u64),
    pub tombstone_left: Duration,
}

pub(crate) struct RecordReply {
    pub value: Option<String>,
    /// The server's clock in µs since 1970, or the client's if the server does not reveal it.
    pub time_us: u64,
}

pub(crate) struct Pong {
    pub round_trip: Duration,
    /// As the server reports it: `master` or `slave`. Empty if it reports none.
    pub role: String,
    /// The time left in the restart guard.
    pub guarded: Option<Duration>,
}

/// A message to one waiter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Notification {
    /// The lock was handed to the waiter for the claim window.
    Granted { fence: u64 },
    /// The waiter is first in the queue, and should check the lock after this time.
    CheckIn(Duration),
    /// The waiter was granted the lock, but a waiter with this ticket has come to the head of the queue.
    Inquire { ticket: i64 },
}
