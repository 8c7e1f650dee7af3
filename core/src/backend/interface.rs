//! The [`Backend`] trait, which has one part for each job, and the interfaces that only some backends offer.

use crate::backend::atomic::AtomicUpdates;
use crate::backend::checks::Examination;
use crate::backend::keys::Keys;
use crate::backend::rate_limiter::RateLimiter;
use crate::backend::reply::{
    AcquireAllReply, AcquireReply, AttemptReply, Holders, JobState, LockState, NewFence, Notification, Ownership, Pong,
    RecordReply, Response, Rewritten, Scanned, Waiters,
};
use crate::backend::request::{
    Acquire, AcquireAll, Adopt, CountAttempt, ForceRelease, Grant, JobKeys, LockDelay, Release, Repair, Rewrite,
    SetTtl, StoreRecord, StoreResult, Urgency,
};
use crate::backend::subscriptions::Subscription;
use crate::backend::traffic::Traffic;
use crate::backend::vote::Vote;
use crate::error::backend::BackendError;
use crate::runtime::clock::Moment;
use futures_util::future::BoxFuture;
use std::time::Duration;

/// What is behind one URL: a Redis server or cluster, or a database.
///
/// Requests with the same owner token take effect in the order in which they are first polled, so a release stays behind the acquire that
/// it undoes. Every request may arrive twice, and must be idempotent. Every request has a timeout. The requests of holders,
/// and claims, do not wait behind a burst of other calls.
pub(crate) trait Backend: Locks + Inspection + Demand + Values + Send + Sync {
    fn connection(&self) -> &dyn Connection;
    /// The address for messages, without credentials.
    fn address(&self) -> &str {
        &self.connection().traffic().address
    }
    fn reconciliation(&self) -> Option<&dyn Reconciliation> {
        None
    }
    /// Offered if one request can cover all of `keys`.
    fn multi_lock(&self, _keys: &[&str]) -> Option<&dyn MultiLock> {
        None
    }
    fn exact_keys(&self) -> Option<&dyn ExactKeys> {
        None
    }
    fn rate_limiter(&self) -> Option<&dyn RateLimiter> {
        None
    }
    fn atomic_updates(&self) -> Option<&dyn AtomicUpdates> {
        None
    }
}

/// Changes who holds a lock.
pub(crate) trait Locks {
    /// Takes the lock if it is free and no live waiter is ahead.
    fn acquire(&self, request: &Acquire<'_>) -> Response<AcquireReply>;
    /// Whether an acquire supports [`IfBusy::Leave`](super::request::IfBusy::Leave).
    fn leaves_atomically(&self) -> bool;
    /// Whether a request is one message on one connection, so that it need not wait for the reply to an earlier one to run after it.
    fn is_pipelined(&self) -> bool;
    /// Keeps a lock that was handed off for `ttl`. `as_acquire` is the lock's TTL if the restart guard must treat this like an acquire.
    fn claim(
        &self,
        grant: Grant<'_>,
        ttl: Duration,
        as_acquire: Option<Duration>,
        urgency: Urgency,
    ) -> Response<Ownership>;
    /// Keeps the lock for at least `ttl`. A `background` request tolerates a late reply.
    fn extend(&self, grant: Grant<'_>, ttl: Duration, background: bool, urgency: Urgency) -> Response<Ownership>;
    /// Checks that the lock is still held with this token and fence.
    fn check(&self, grant: Grant<'_>) -> Response<Ownership>;
    /// Raises the lock's fence to that of `grant`. If a majority has `confirmed` it, it is never refused as too high.
    fn raise_fence(&self, grant: Grant<'_>, confirmed: bool, urgency: Urgency) -> Response<Ownership>;
    /// Releases the lock and hands it off, or leaves its queue. Replies false if the token is known not to have held it. After a failure,
    /// the request is retried in the background for about `retry_for`.
    fn release(&self, request: Release<'_>, retry_for: Option<Duration>) -> Response<bool>;
    /// Sends a release, and retries it for about `retry_for`.
    fn release_in_background(&self, request: Release<'_>, retry_for: Duration);
    /// The same for a token that has no lease. There may be thousands at a time, so it gives way to the requests of holders.
    fn roll_back(&self, request: Release<'_>, retry_for: Duration);
    /// Makes the backend repeat this release if a restart or a failover may have undone it within `ttl`. The token must never be used again.
    fn remember_release(&self, _request: Release<'_>, _ttl: Duration) {}
    /// Whether this process remembers a release of `token`, and its delay is over. Only a backend that hands locks off is asked.
    fn has_released(&self, _token: &str) -> bool {
        false
    }
    /// Replaces the holder's token. Replies whether the old token held the lock.
    fn adopt(&self, request: &Adopt<'_>) -> Response<bool>;
    /// Issues a new fence, which makes the current holder's fence stale. With a `proposal_us` of 0, the server's clock decides.
    fn next_fence(&self, keys: &Keys, proposal_us: u64) -> Response<NewFence>;
    /// Removes the holders whose fence is below the request's, and hands the lock off.
    fn force_release(&self, request: &ForceRelease<'_>) -> Response<bool>;
}

/// Reads locks, for monitoring.
pub(crate) trait Inspection {
    /// Reads the state of an exclusive lock.
    fn inspect(&self, keys: &Keys) -> Response<LockState>;
    /// Like [`Inspection::inspect`] for each lock. A backend may combine the requests.
    fn inspect_all(&self, locks: &[Keys]) -> Vec<Response<LockState>> {
        locks.iter().map(|keys| self.inspect(keys)).collect()
    }
    /// Lists the holders of a semaphore or read-write lock.
    fn holders(&self, keys: &Keys) -> Response<Holders>;
    /// Counts the waiters, and lists the first `limit`.
    fn waiters(&self, keys: &Keys, limit: usize) -> Response<Waiters>;
    /// Lists the keys that start with `prefix`.
    fn scan(&self, prefix: String) -> Response<Scanned>;
    /// Lists the keys of the values that start with `prefix` and end with `suffix`. The reply may have other keys too.
    fn scan_values(&self, prefix: String, _suffix: String) -> Response<Scanned> {
        self.scan(prefix)
    }
}

/// Tells a holder whether somebody waits for its lock.
pub(crate) trait Demand {
    /// Whether a waiter other than the holder itself is kept out. One that is known to be dead does not count.
    fn has_waiter(&self, keys: &Keys, holder_token: &str) -> Response<bool>;
    /// The channel whose messages reach [`Observer::waiter_arrived`], if the backend announces waiters.
    fn arrivals_channel<'a>(&self, _keys: &'a Keys) -> Option<&'a str> {
        None
    }
}

/// Stores the small values that accompany locks.
pub(crate) trait Values {
    /// Reads a client's registration, a recorded lock delay or a job's result.
    fn read(&self, key: &str) -> Response<Option<Vec<u8>>>;
    /// Records a holder's lock delay as `TOKEN MS`, for [`Locks::force_release`] or `forget`. Replies whether the token holds the lock.
    fn record_lock_delay(&self, request: &LockDelay<'_>) -> Response<bool>;
    /// Counts that a job has started.
    fn count_attempt(&self, request: &CountAttempt<'_>) -> Response<AttemptReply>;
    /// Stores a job's result and deletes its attempt count. Replies whether the token holds the lock.
    fn store_result(&self, request: &StoreResult<'_>) -> Response<bool>;
    /// Reads a scheduled job's record, and the server's clock.
    fn read_record(&self, key: &str) -> Response<RecordReply>;
    /// Stores a scheduled job's record if the token holds the lock, and replies whether it does. A server of a quorum stores it in any
    /// case, unless it has a later version.
    fn store_record(&self, request: &StoreRecord<'_>) -> Response<bool>;
    /// Fails permanently if the server would evict `key` before `lifetime` has passed, unless it is used. `None` is a key without a TTL.
    fn check_retention(&self, _key: &str, _lifetime: Option<Duration>) -> Response<()> {
        Box::pin(async { Ok(()) })
    }
    /// Deletes a key that is not a lock.
    fn delete(&self, key: &str) -> Response<()>;
}

/// The connections behind one URL, and what they have revealed about their servers.
pub(crate) trait Connection: Send + Sync {
    /// Subscribes to notifications about the lock at `key`, until the result is dropped. They go to the client's [`Observer`].
    fn subscribe(&self, key: &str) -> Subscription;
    /// Like [`Connection::subscribe`], but only if the server has already confirmed the client's subscription.
    fn join_subscription(&self, key: &str) -> Option<Subscription>;
    /// Returns a replacement for `subscription`, if another node now serves `key`.
    fn move_subscription(&self, _subscription: &Subscription, _key: &str) -> Option<Subscription> {
        None
    }

    fn traffic(&self) -> &Traffic;
    /// How long a request takes at most while the server is healthy. A client's only server may be allowed longer.
    fn timeout(&self) -> Duration;
    /// Checks the server's health, connecting if necessary.
    fn ping(&self, timeout: Duration) -> Response<Pong>;
    /// Reads and judges the servers' settings, within seconds. It changes nothing, and names no key but those of `test_lock`.
    fn examine(&self, test_lock: &Keys) -> BoxFuture<'static, Examination>;
    /// The addresses of a cluster's primaries, once a ping has discovered them. Empty if one server has all keys.
    fn primaries(&self) -> Vec<String> {
        Vec::new()
    }
    /// Which of the [`Connection::primaries`] has `key`.
    fn primary_of(&self, _key: &str) -> Option<String> {
        None
    }
    /// Deletes the client's registration permanently. On an unreachable server, it expires instead.
    fn unregister(&self) -> BoxFuture<'static, ()>;
    /// Closes the connection once everything that was sent has been answered.
    fn close(&self);

    /// Whether a `background` request is past its timeout, and still waits for a late reply.
    fn awaits_late_reply(&self) -> bool {
        false
    }
    /// When a restart, failover or flush that may have lost locks was last noticed; 0 for never.
    fn restarted_at(&self) -> Moment {
        Moment(0)
    }
    /// The same for a flush alone.
    fn flushed_at(&self) -> Moment {
        Moment(0)
    }
    /// When the server may last have lost an extension; 0 for never. Unlike [`Connection::restarted_at`], it restores no lock.
    fn may_have_lost_writes_at(&self) -> Moment {
        self.restarted_at()
    }
    /// How much longer other clients may be acquiring locks on the primary that this one has replaced.
    fn old_primary_in_use_for(&self) -> Duration {
        Duration::ZERO
    }
    /// How much its reply counts in a quorum, for a request that was sent after `sent`.
    fn vote(&self, _sent: Moment) -> Vote {
        Vote::Full
    }
    /// Whether this server belongs to the same deployment as a source of the copy, as far as a client with doubtful URLs can tell.
    fn may_receive(&self, _copy: &Repair) -> bool {
        true
    }
    /// Whether the client has found no schema, and its [role](crate::options::Role) does not install one.
    fn lacks_schema(&self) -> bool {
        false
    }
    /// The time by most clocks of a guarded quorum, in µs since the epoch. No server issues a fence far ahead of it.
    fn quorum_time_us(&self) -> Option<u64> {
        None
    }
    /// Whether a request would be sent now. Only a member of a quorum is ever skipped.
    fn is_reachable(&self) -> bool {
        true
    }
}

/// Repairs a server that has lost data, or that disagrees with the rest of its quorum.
pub(crate) trait Reconciliation {
    /// Passes a grant on to a waiter with an earlier ticket. Also replies whether the request was resent, and so may run again later.
    fn yield_grant(&self, grant: Grant<'_>, ticket: i64) -> Response<(AcquireReply, bool)>;
    /// Restores a lost lock, unless there is a larger fence or another holder. After a restart, a holder with a smaller fence is replaced.
    fn restore(&self, grant: Grant<'_>, ttl: Duration, restarted: bool) -> Response<bool>;
    /// Restores a waiter's queue entry in the background.
    fn requeue(&self, keys: &Keys, token: &str, ticket: i64, keep: Duration);
    /// Creates the lock's keys again as they are, in the background, which marks them as recently used.
    fn recreate(&self, grant: Grant<'_>);
    /// Replies `None` if the job's state is malformed.
    fn read_job(&self, keys: &JobKeys) -> Response<Option<JobState>>;
    /// Merges the tombstone of `state`, and its result if that has time left.
    fn sync_job(&self, keys: &JobKeys, state: &JobState) -> Response<bool>;
}

/// Acquires or releases several locks atomically.
pub(crate) trait MultiLock: Sync {
    fn acquire_all(&self, request: &AcquireAll<'_>) -> Response<AcquireAllReply>;
    /// Like [`Locks::release`] for each exclusive lock, without a delay. Returns the indexes of the locks that their tokens did not hold.
    fn release_all(&self, requests: &[Release<'_>], retry_for: Duration) -> Response<Vec<usize>>;
}

/// Holds locks in the format of other libraries, with any token and TTL.
pub(crate) trait ExactKeys {
    /// Replaces the token and the TTL.
    fn rewrite(&self, request: Rewrite<'_>) -> Response<Rewritten>;
    /// Returns the resulting TTL, at most a year, or `None` if the token does not hold the lock.
    fn set_ttl(&self, request: SetTtl<'_>) -> Response<Option<Duration>>;
}

/// Sends a request through a capability, or refuses it if the backend has none.
pub(crate) fn using<C, T: Send + 'static>(capability: Option<C>, send: impl FnOnce(C) -> Response<T>) -> Response<T> {
    capability.map_or_else(|| Box::pin(async { Err(BackendError::refused("this operation needs Redis")) }) as _, send)
}

/// The client, as its backends see it. The methods run where a connection is read, so they must be quick.
pub(crate) trait Observer: Send + Sync {
    /// Delivers a notification from the backend at index `server`. `key` is the lock, if the backend names it.
    fn notify(&self, server: usize, token: &str, key: Option<&str>, notification: Notification);
    /// A waiter has joined the queue of a lock at `key`, whose last fence is `fence`. The lock may be in another database.
    fn waiter_arrived(&self, key: &str, fence: u64);
    /// A server has restarted, was replaced or has dropped keys that were in use, and may have lost locks.
    fn server_changed(&self);
    /// A server is evicting keys, or soon will. The result checks every lock, at a steady rate. It also
    /// [recreates](Reconciliation::recreate) them on the backend at the index `recreate_on`.
    fn keep_locks_in_use(&self, recreate_on: Option<usize>) -> BoxFuture<'static, ()>;
    fn holds_leases(&self) -> bool;
    /// Counts the leases, including those that are being released, and the running blocks of drop-ins.
    fn lease_count(&self) -> u32;
    /// Whether a caller waits in a queue with this token. A waiter sends nothing while it sleeps.
    #[cfg_attr(not(any(feature = "etcd", feature = "zookeeper")), allow(dead_code))]
    fn is_waiting(&self, token: &str) -> bool;
    /// Whether this waiter campaigns in an election.
    #[cfg_attr(not(feature = "mysql"), allow(dead_code))]
    fn is_standby(&self, token: &str) -> bool;
    /// Whether this waiter is behind another one of this client, which checks the lock for both.
    #[cfg_attr(not(feature = "_stores"), allow(dead_code))]
    fn follows(&self, server: usize, token: &str) -> bool;
}
