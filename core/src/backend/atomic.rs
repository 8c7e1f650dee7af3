//! The capability of atomic updates, with its requests and replies.

use crate::backend::value::Value;
use crate::error::{Error, ErrorKind, Outcome, Result, report::Cause};
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

/// The future reply to one request. Nothing is sent before it is polled, so it can be created outside the runtime.
pub(crate) type Update<T> = BoxFuture<'static, Result<T, UpdateError>>;
/// The name and arguments of a command that the caller supplied.
pub(crate) type Command = Vec<Vec<u8>>;

/// Updates the caller's own keys on one server. No request is ever resent. Without a `ttl`, a key keeps the TTL that it has.
pub(crate) trait AtomicUpdates {
    /// Replies whether the key had the expected value.
    fn compare_and_set(&self, request: CompareAndSet<'_>) -> Update<bool>;
    /// Moves a counter by `n` towards `bound`. Replies with its new value, or `None` if that would cross the bound.
    fn count(&self, key: &str, n: i64, bound: Bound, start: Option<Start>) -> Update<Option<i64>>;
    /// Replies with both new values, or `None` if `from` has less than `amount`.
    fn transfer(&self, from: &str, to: &str, amount: i64) -> Update<Option<(i64, i64)>>;
    fn fenced_set(&self, key: &str, value: &[u8], fence: u64, ttl: Option<Duration>) -> Update<FencedReply>;
    fn fenced_get(&self, key: &str, fence: u64) -> Update<FencedReply>;
    /// Runs the caller's `script`. A `fence` is first checked and recorded for the first key.
    fn eval(&self, keys: &[&str], fence: Option<u64>, script: &str, args: &[&[u8]]) -> Update<FencedReply>;

    /// Picks a unique shadow key for `key`, without a network call.
    fn new_shadow(&self, key: &str, kind: Kind) -> Shadow;
    /// Appends `parts`, in which a score precedes its member. Replies with the new size, or `None` if the old one was not `size`.
    fn fill_shadow(&self, shadow: &Shadow, size: u64, parts: Vec<Vec<u8>>) -> Update<Option<u64>>;
    /// Replaces the key by its shadow. Replies false if the shadow's size was not `size`.
    fn swap_shadow(&self, shadow: &Shadow, size: u64, ttl: Option<Duration>) -> Update<bool>;
    /// Restarts the TTL of a shadow key, if it exists.
    fn renew_shadow(&self, shadow: &Shadow) -> Update<()>;
    fn delete_shadow_in_background(&self, shadow: &Shadow);

    /// Watches `keys` on a connection for this caller alone. Waits about `timeout` for a free connection, or for keys that are migrating.
    fn begin(&self, keys: Arc<[String]>, timeout: Duration) -> Update<Box<dyn TransactionConnection>>;
}

/// The connection of one attempt of a transaction. Dropping it closes it, which aborts the attempt.
pub(crate) trait TransactionConnection: Send {
    /// Replies false if the command is known to write, block or change the connection's state.
    fn is_read_only<'a>(&'a mut self, command: &'a Command) -> BoxFuture<'a, Result<bool, UpdateError>>;
    fn watch<'a>(&'a mut self, keys: &'a [Vec<u8>]) -> BoxFuture<'a, Result<(), UpdateError>>;
    fn read<'a>(&'a mut self, command: &'a Command) -> BoxFuture<'a, Result<Value, UpdateError>>;
    /// Returns false once a reply has gone missing. The connection must then be dropped.
    fn is_usable(&self) -> bool;
    /// Runs `commands` atomically, unless a watched key has changed.
    fn commit(self: Box<Self>, commands: Vec<Command>) -> Update<CommitReply>;
    /// Ends the attempt without a commit, so that the connection can be reused.
    fn unwatch(self: Box<Self>) -> BoxFuture<'static, ()>;
}

pub(crate) enum UpdateError {
    /// The server rejected the request or did not answer. The caller adds what it was doing.
    Server { kind: ErrorKind, cause: Cause, outcome: Outcome },
    /// An error that needs no more context: the keys cannot be updated together, or the reply is malformed.
    Other(Error),
}

/// A value of `None` means that the key is absent. At least one of the two is set.
pub(crate) struct CompareAndSet<'a> {
    pub key: &'a str,
    pub expected: Option<&'a [u8]>,
    pub new: Option<&'a [u8]>,
    pub ttl: Option<Duration>,
    pub unsupported: Arc<UnsupportedCommands>,
}

/// How many native commands for a conditional set or delete the server has rejected as unsupported. Later calls skip that many.
#[derive(Default)]
pub(crate) struct UnsupportedCommands {
    pub set: AtomicUsize,
    pub delete: AtomicUsize,
}

/// A counter is decremented towards a floor, and incremented towards a ceiling.
#[derive(Clone, Copy)]
pub(crate) enum Bound {
    Floor(i64),
    Ceiling(i64),
}

/// The value and TTL with which a missing counter is created.
pub(crate) type Start = (i64, Option<Duration>);

pub(crate) enum FencedReply {
    /// Has the value that was read, the result of the caller's script, or the error that it returned.
    Admitted(Result<Value, String>),
    /// The server has seen this larger fencing token.
    Stale(u64),
}

/// A temporary key in which the next value of `key` is built. It expires unless it is added to.
pub(crate) struct Shadow {
    pub key: String,
    pub shadow_key: String,
    pub kind: Kind,
}

pub(crate) enum CommitReply {
    Committed,
    /// A watched key has changed, or has moved to another server. Nothing ran.
    Conflict,
    /// The transaction ran, but a command in it failed.
    CommandFailed(UpdateError),
    /// The server refused to start the transaction, and ran its commands one by one as far as it could.
    NotAtomic(UpdateError),
    /// The server rejected the transaction as a whole.
    Rejected(UpdateError),
}

/// The Redis data type of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// A string.
    String,
    /// A hash of fields and values.
    Hash,
    /// An ordered list.
    List,
    /// A set of distinct members.
    Set,
    /// A set whose members are ordered by score.
    SortedSet,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Kind; 5] = [Kind::String, Kind::Hash, Kind::List, Kind::Set, Kind::SortedSet];

    /// Returns `string`, `hash`, `list`, `set` or `sorted_set`.
    pub const fn name(self) -> &'static str {
        match self {
            Kind::String => "string",
            Kind::Hash => "hash",
            Kind::List => "list",
            Kind::Set => "set",
            Kind::SortedSet => "sorted_set",
        }
    }

    /// Parses a name that [`Kind::name`] returns.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `name` is not one of those.
    pub fn from_name(name: &str) -> Result<Kind> {
        let kind = Kind::ALL.into_iter().find(|kind| kind.name() == name);
        kind.ok_or_else(|| {
            Error::invalid("kind", format_args!("{name:?}"), "must be string, hash, list, set or sorted_set")
        })
    }
}
