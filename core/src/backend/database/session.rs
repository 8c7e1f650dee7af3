//! The [`DatabaseSession`] trait: the operations that each database implements.
//!
//! One **admission rule** decides who holds a lock. Each contender has a weight and a capacity. It is admitted if its capacity covers its
//! own weight, that of all holders, and that of all earlier waiters whose capacity is at least as large. FIFO order, semaphores and
//! read-write locks all follow from this rule.

use super::{Database, DbFuture, Node};
use crate::backend::capability::Capability;
use crate::backend::checks::{Finding, Verdict};
use crate::backend::mode::Mode;
use crate::backend::reply::{AcquireReply, Busy, Expiry, Fingerprint, Upkeep};
use crate::net::risks::Check;
use futures_util::future::{BoxFuture, try_join_all};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Drives a connection's I/O, and completes when the connection ends.
pub(crate) type Driver = BoxFuture<'static, ()>;

/// A holder of the lock at `key`, or a waiter for it.
#[derive(Clone, Copy)]
pub(crate) struct Contender<'a> {
    pub key: &'a str,
    /// Unique to one attempt. It starts with the client's ID and ends with the [`Mode`].
    pub token: &'a str,
}

/// The arguments of [`DatabaseSession::acquire`].
pub(crate) struct Attempt<'a> {
    pub contender: Contender<'a>,
    pub ttl: Duration,
    pub label: &'a [u8],
    /// Where to join the queue if the lock is busy. 0 means at the end, and `None` not at all.
    pub ticket: Option<u64>,
    /// Whether it waits behind another waiter of this client. It then needs only a queue entry, with [`Upkeep::Unwatched`].
    pub follows: bool,
    /// Whether it joins the queue, and no earlier request has had its token.
    pub is_new: bool,
    /// Whether to leave the queue if the lock is busy. It needs [`DatabaseSession::LEAVES_ATOMICALLY`].
    pub leaves: bool,
}

/// A contender's part in the admission rule.
pub(crate) struct Demand {
    pub weight: u64,
    pub capacity: u64,
}

pub(crate) fn demand(token: &str) -> Demand {
    const ALL: u64 = 1 << 32;
    match Mode::from_token(token) {
        Some(Mode::Permits { count, total }) => Demand { weight: count.into(), capacity: total.into() },
        Some(Mode::Read) => Demand { weight: 1, capacity: ALL },
        Some(Mode::Write | Mode::Exclusive) | None => Demand { weight: ALL, capacity: ALL },
    }
}

/// Whether `token` queues behind this earlier waiter. It overtakes one that is configured with fewer permits.
pub(crate) fn queues_behind(token: &str, earlier: &str) -> bool {
    demand(earlier).capacity >= demand(token).capacity
}

/// Applies the admission rule. `others` are the tokens of the holders, and of the waiters that `token` queues behind.
pub(crate) fn admits<'a>(token: &str, others: impl Iterator<Item = &'a str>) -> bool {
    let taken: u64 = others.map(|other| demand(other).weight).sum();
    taken + demand(token).weight <= demand(token).capacity
}

/// How many of its client's waiters a new holder wakes at most. Each of those wakes further ones.
pub(crate) const WOKEN_TOGETHER: usize = 16;

/// Returns the first of the `later` waiters, as far as they fit beside contenders with a total weight of `taken`.
pub(crate) fn also_admitted<'a>(mut taken: u64, later: impl Iterator<Item = &'a str>) -> impl Iterator<Item = &'a str> {
    later.take_while(move |token| {
        taken += demand(token).weight;
        taken <= demand(token).capacity
    })
}

/// The reply to a contender that was not admitted. `rank` is the number of waiters ahead, if it is in the queue. `ticket` orders the
/// queue. The contender should try again after `retry_in`, even without a notification.
pub(crate) fn busy(rank: Option<u64>, ticket: u64, retry_in: Duration) -> Busy {
    let (rank, ticket) = (rank.map(|ahead| ahead.try_into().unwrap_or(u32::MAX)), ticket.cast_signed());
    let expiry = Expiry::In(whole_ms(retry_in));
    Busy { expiry, rank, ticket, server_time_us: Some(ticket), holder: None, was_queued: false, upkeep: Upkeep::Shared }
}

/// Identifies a holder by its fence or its position.
pub(crate) fn fingerprint(id: impl ToString) -> Fingerprint {
    Fingerprint { hash: id.to_string(), is_foreign: false }
}

/// The reply to a contender that [follows](Attempt::follows) another, and has joined the queue without reading it.
pub(crate) fn following(ticket: u64, was_queued: bool) -> AcquireReply {
    AcquireReply::Busy(Busy { was_queued, upkeep: Upkeep::Unwatched, ..busy(Some(1), ticket, Duration::ZERO) })
}

/// Rounds down to whole milliseconds, which is the resolution of all backends.
pub(super) fn whole_ms(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}

pub(crate) struct HolderEntry {
    pub token: String,
    /// 0 for a holder that uses another library.
    pub fence: u64,
    pub remaining: Duration,
    pub label: Vec<u8>,
}

/// The state of one lock.
#[derive(Default)]
pub(crate) struct Snapshot {
    pub holders: Vec<HolderEntry>,
    /// The waiters' tokens in queue order. A database may report only their client part.
    pub waiters: Vec<String>,
    /// `None` if the database does not remember it.
    pub last_fence: Option<u64>,
}

/// One connection to a database. Every operation must be idempotent. An error without a `code` ends the connection.
pub(crate) trait DatabaseSession: Sized + Send + Sync + 'static {
    const CAPABILITIES: &[Capability] = &[Capability::SharedLocks];
    /// How many operations may be in flight, not counting renewals.
    const IN_FLIGHT: usize = 16;
    const RENEWALS_IN_FLIGHT: usize = Self::IN_FLIGHT;
    /// Whether every node takes writes. Otherwise they are tried in the order of the URL.
    const HAS_EQUAL_NODES: bool = false;
    /// If not, a crash can undo a release, so each new connection repeats the latest ones.
    const HAS_DURABLE_RELEASES: bool = true;
    /// Whether one transaction can either admit a waiter or remove it.
    const LEAVES_ATOMICALLY: bool = false;
    /// See [`Locks::is_pipelined`](crate::backend::interface::Locks::is_pipelined).
    const IS_PIPELINED: bool = false;
    /// The checks of [`DatabaseSession::examine`], which are unknown if that fails.
    const CHECKS: &[Check] = &[];
    /// Whether [`DatabaseSession::listen`] tests that notifications arrive.
    const TESTS_NOTIFICATIONS: bool = false;

    /// Logs in at this node if it is writable, and creates or upgrades the schema if the client's role does that.
    fn connect(database: &Arc<Database>, node: Node) -> impl DbFuture<(Self, Driver)>;
    /// Whether the schema was missing at the last read. Reads then find nothing, and writes fail.
    fn lacks_schema(&self) -> bool {
        false
    }
    /// Delivers notifications to waiters while the returned driver runs. After a permanent error, waiters poll instead.
    fn listen(&self) -> impl DbFuture<Driver> {
        async { Ok(Box::pin(std::future::pending()) as Driver) }
    }
    /// Whether the server reports that it is its cluster's only member.
    fn is_alone(&self) -> impl DbFuture<bool> {
        async { Ok(false) }
    }
    /// When a client first found this server in the place of another, which starts the [grace period](super::grace_period). It is known
    /// once an acquire has been answered.
    fn promoted_at(&self) -> Option<Instant> {
        None
    }
    /// Returns what distinguishes this connection's server from any other, including its copies. `None` if all nodes are equal.
    fn server_id(&self) -> impl DbFuture<Option<String>> {
        async { Ok(None) }
    }
    /// The same for a new, optional connection to `node`. Fails if that server is read-only.
    fn server_id_at(&self, _node: Node) -> impl DbFuture<Option<String>> {
        async { Ok(None) }
    }
    /// Whether a login may fail on a changed password, and the server locks this account after some failures.
    fn login_may_lock_account(&self) -> impl DbFuture<bool> {
        async { Ok(false) }
    }
    /// Whether the node answers a request that does not wait for its disk. If so, a slow operation gets [more time](crate::backend::supervisor::health_check).
    fn is_responsive(&self) -> impl Future<Output = bool> + Send {
        async { false }
    }
    /// Reads and judges the settings of this connection's server. A verdict on the test lock is its
    /// [`commit_wait`](crate::backend::checks::Examination::commit_wait).
    fn examine(&self) -> impl DbFuture<Vec<(Check, Verdict)>> {
        async { Ok(Vec::new()) }
    }
    /// Examines each of these nodes on a connection of its own, within seconds.
    fn examine_nodes(_database: &Arc<Database>, _nodes: Vec<Node>) -> impl Future<Output = Vec<Finding>> + Send {
        async { Vec::new() }
    }
    /// Cancels what is still running, before the connection is dropped.
    fn close(&self) -> impl Future<Output = ()> + Send {
        async {}
    }
    /// Whether the client must stay connected without any call, because it has state on the server that only it can remove in time.
    fn needs_connection(_database: &Database) -> bool {
        false
    }
    /// Announces an acquire before it waits for a connection, so that `connect` can prepare for it.
    fn expect_acquire(_database: &Database, _ttl: Duration) {}
    /// Acquires the lock if the admission rule allows it.
    fn acquire(&self, attempt: Attempt) -> impl DbFuture<AcquireReply>;
    /// Keeps the lock for at least `ttl` from now, and raises its fence to at least `fence`. Returns whether `holder` holds it.
    fn extend(&self, holder: Contender, ttl: Duration, fence: u64) -> impl DbFuture<bool>;
    /// Leaves the queue, or releases the lock after `delay`, and wakes the next waiter. Returns whether `contender` held the lock.
    fn release(&self, contender: Contender, delay: Duration) -> impl DbFuture<bool>;
    /// Replaces a holder's token and keeps the lock for at least `ttl`. Wakes the waiters that can share it with the new token.
    fn adopt(&self, old: Contender, new_token: &str, ttl: Duration) -> impl DbFuture<bool>;
    /// Returns a fence above all that this key has had.
    fn next_fence(&self, key: &str) -> impl DbFuture<u64>;
    /// Removes the holders with a smaller fence. Later holders get a larger one.
    fn evict(&self, key: &str, fence: u64) -> impl DbFuture<()>;
    fn inspect(&self, key: &str) -> impl DbFuture<Snapshot>;
    /// Whether a waiter of this client is kept out of the lock. Needed only if [`DatabaseSession::inspect`] may miss such a waiter.
    fn has_own_waiter(&self, _key: &str) -> bool {
        false
    }
    /// Returns a snapshot for each key, in order. The default suits a connection that pipelines its requests.
    fn inspect_all(&self, keys: &[String]) -> impl DbFuture<Vec<Snapshot>> {
        try_join_all(keys.iter().map(|key| self.inspect(key)).collect::<Vec<_>>())
    }
    /// Stores a small value for `ttl`, or deletes it if `ttl` is zero. Returns false if `if_held` does not hold its lock.
    fn write(&self, key: &str, value: &[u8], ttl: Duration, if_held: Option<Contender>) -> impl DbFuture<bool>;
    fn read(&self, key: &str) -> impl DbFuture<Option<Vec<u8>>>;
    /// Like [`DatabaseSession::read`], but also returns the server's clock, in µs since 1970.
    fn read_with_time(&self, key: &str) -> impl DbFuture<(Option<Vec<u8>>, u64)>;
    /// Lists the locks whose key starts with `prefix` and that have contenders.
    fn scan(&self, prefix: &str) -> impl DbFuture<Vec<String>>;
    /// Lists the keys of the values that start with `prefix` and end with `suffix`. It may include expired values.
    fn scan_values(&self, prefix: &str, suffix: &str) -> impl DbFuture<Vec<String>>;
}
