//! What a store can be asked.
//!
//! **One rule says who goes in.** Each place has a weight, and knows of so much room. It goes in if there is room for it beside all who are in, and
//! all who wait before it and know of as much room. Order, permits, readers and writers follow from that.

use crate::backend::database::nodes::Database;
use crate::backend::mode::Mode;
use crate::error::backend::BackendError;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

pub(crate) type Answer<T> = Result<T, BackendError>;

/// What an `async fn` gives.
pub(crate) trait Later<T>: Future<Output = Answer<T>> + Send {}
impl<T, F: Future<Output = Answer<T>> + Send> Later<T> for F {}

/// Keeps a connection going, and ends when that does.
pub(crate) type Driver = BoxFuture<'static, ()>;

/// Who holds a key, or waits for it.
#[derive(Clone, Copy)]
pub(crate) struct Place<'a> {
    pub key: &'a str,
    /// Fresh for each attempt. It begins with the client, and its end says what its owner may do.
    pub token: &'a str,
}

/// The weight of a token's place, and the room that it knows of.
pub(crate) fn share(token: &str) -> (u64, u64) {
    const ALL: u64 = 1 << 32;
    match Mode::of(token) {
        Some(Mode::Permits { take, of }) => (take.into(), of.into()),
        Some(Mode::Read) => (1, ALL),
        Some(Mode::Write | Mode::Exclusive) | None => (ALL, ALL),
    }
}

pub(crate) enum Taken {
    In {
        fence: u64,
    },
    /// Behind so many waiters. It is to ask again by then, even if nobody wakes it.
    Behind {
        ahead: u64,
        ticket: u64,
        ask_in: Duration,
    },
}

/// One who is in.
pub(crate) struct Inside {
    pub token: String,
    pub fence: u64,
    pub left: Duration,
    pub label: Vec<u8>,
}

#[derive(Default)]
pub(crate) struct Seen {
    pub inside: Vec<Inside>,
    /// Their tokens, or as much of them as names the client, in order.
    pub waiting: Vec<String>,
    /// The last one, if it is remembered.
    pub fence: Option<u64>,
}

/// One connection to what keeps the locks. A verb that arrives twice does nothing new. A failure without a `code` is the end of the connection.
pub(crate) trait Store: Sized + Send + Sync + 'static {
    /// How many calls may be in flight.
    const IN_FLIGHT: usize = 16;
    /// How many renewals may be in flight besides.
    const RENEWALS_IN_FLIGHT: usize = Self::IN_FLIGHT;

    /// Logs in at this node if it is writable, and creates or upgrades the schema.
    fn connect(site: &Arc<Database>, node: usize) -> impl Later<(Self, Driver)>;
    /// Lets waiters be woken for as long as the result runs. Refused for good, they poll.
    fn listen(&self) -> impl Later<Driver> {
        async { Ok(Box::pin(std::future::pending()) as Driver) }
    }
    /// Cancels what is still running, before the connection is dropped.
    fn close(&self) -> impl Future<Output = ()> + Send {
        async {}
    }
    /// Goes in for `ttl`, if the rule allows it. Else, with a ticket to `stay` by, it keeps a place in the queue; 0 is behind all others.
    fn take(&self, place: Place<'_>, ttl: Duration, label: &[u8], stay: Option<u64>) -> impl Later<Taken>;
    /// Stays in for at least `ttl` from now, with at least this fence. False: it is not in.
    fn extend(&self, place: Place<'_>, ttl: Duration, fence: u64) -> impl Later<bool>;
    /// Leaves the queue, or goes out after `rest`, and wakes the next. Whether it was in.
    fn release(&self, place: Place<'_>, rest: Duration) -> impl Later<bool>;
    /// Puts the token `fresh` where `old` is in, for at least `ttl`; wakes who may go in beside it.
    fn adopt(&self, old: Place<'_>, fresh: &str, ttl: Duration) -> impl Later<bool>;
    /// A fence above all that this key has had.
    fn outdate(&self, key: &str) -> impl Later<u64>;
    /// Puts out who is in with a smaller fence. Later ones are larger.
    fn evict(&self, key: &str, fence: u64) -> impl Later<()>;
    fn look(&self, key: &str) -> impl Later<Seen>;
    /// Keeps a small value for `ttl`, if `under` is in; zero deletes it.
    fn keep(&self, key: &str, value: &[u8], ttl: Duration, under: Option<Place<'_>>) -> impl Later<bool>;
    fn read(&self, key: &str) -> impl Later<Option<Vec<u8>>>;
    /// The keys that begin so, and have places.
    fn keys(&self, prefix: &str) -> impl Later<Vec<String>>;
}
