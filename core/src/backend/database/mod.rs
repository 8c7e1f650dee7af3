//! What the backends other than Redis share: connection management, and the mapping of requests to a small set of operations.
#![cfg_attr(
    not(all(feature = "postgresql", feature = "etcd", feature = "mysql", feature = "zookeeper")),
    allow(dead_code, unused_imports, reason = "no single database needs all of it")
)]

mod adapter;
mod call_timeout;
pub(super) mod cancellation;
mod connector;
mod executor;
pub(super) mod grace_period;
mod login_backoff;
mod login_race;
mod move_watch;
mod nodes;
mod overdue;
mod session;
mod streams;

pub(super) use adapter::Adapter;
pub(super) use call_timeout::CALL_TIMEOUT;
pub(super) use login_backoff::LOGIN_TIMEOUT;
pub(super) use nodes::Node;
pub(super) use session::{
    Attempt, Contender, DatabaseSession, Driver, HolderEntry, Snapshot, WOKEN_TOGETHER, admits, also_admitted, busy,
    demand, fingerprint, following, queues_behind,
};
pub(super) use streams::{Database, Stream, TRY_OTHER_TRANSPORT, no_tls_on_server};

pub(super) type DbResult<T> = Result<T, crate::error::backend::BackendError>;

/// The future of an `async fn` in a trait, which must be `Send`.
pub(crate) trait DbFuture<T>: Future<Output = DbResult<T>> + Send {}
impl<T, F: Future<Output = DbResult<T>> + Send> DbFuture<T> for F {}

/// Replaces an error that the server returned, such as a missing permission, with the default value. A broken connection stays an error.
pub(super) fn ignore_server_error<T: Default>(result: DbResult<T>) -> DbResult<T> {
    result.or_else(|error| if error.code.is_empty() { Err(error) } else { Ok(T::default()) })
}
