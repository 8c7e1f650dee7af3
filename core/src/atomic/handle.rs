//! The [`Atomic`] handle, and what all its operations share: checking arguments, sending a request and reporting its error.

use super::transaction::KeyQueues;
use crate::backend::atomic::{AtomicUpdates, UnsupportedCommands, Update, UpdateError};
use crate::backend::capability::Capability;
use crate::error::{Error, Result, report::Reports, truncate_middle};
use crate::lease::client_handle::{ClientHandle, ContextRef};
use crate::limits::{MAX_KEY_BYTES, MAX_KEYS, check_count, check_length};
use crate::options::check_duration;
use crate::quorum::context::{ClientContext, closed_error};
use crate::runtime::{self, clock::Moment};
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Atomic updates of values on a single server. Created by [`Client::atomic`](crate::Client::atomic); cheap to clone.
///
/// Keys are used as given, without the client's prefix. Values are bytes. See [`limits`](crate::limits) for the size
/// limits.
///
/// A release can overtake a write that is still in progress, so await a write before you release its lock.
///
/// # Errors
/// Every method can return:
/// - [`Unavailable`](crate::ErrorKind::Unavailable): the server gave no usable reply within `server_timeout`. The
///   error's outcome is [not applied](crate::Outcome::NotApplied) or [unknown](crate::Outcome::Unknown).
/// - [`Refused`](crate::ErrorKind::Refused): permissions are missing, or the key has another type. Nothing was changed.
/// - [`Invalid`](crate::ErrorKind::Invalid): an argument is invalid, or the client is a quorum, whose independent
///   servers cannot be updated atomically. Nothing was changed.
/// - [`Closed`](crate::ErrorKind::Closed): the client is closed.
///
/// # Cancel safety
/// If a future is dropped, the update may or may not have been applied, unless the method documents otherwise.
#[derive(Clone)]
pub struct Atomic {
    client: ClientHandle,
}

impl ClientHandle {
    pub(crate) fn atomic(&self) -> Atomic {
        Atomic { client: self.clone() }
    }
}

impl fmt::Debug for Atomic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Atomic").field(&self.client).finish()
    }
}

/// The state of a client's atomic updates in one process.
#[derive(Default)]
pub(super) struct LocalState {
    pub unsupported: Arc<UnsupportedCommands>,
    pub key_queues: KeyQueues,
}

impl Atomic {
    /// Returns the client's state in this process, unless the client is a quorum or does not use Redis.
    pub(super) fn context(&self) -> Result<ContextRef> {
        self.client.require(Capability::AtomicUpdates, "an atomic update")?;
        let servers = self.client.server_count();
        if servers > 1 {
            let reason = "atomic updates need a single-server client: the servers of a quorum do not share data";
            return Err(Error::invalid("servers", servers, reason));
        }
        self.client.context()
    }

    /// Sends a request from the runtime. Its error reads `cannot OPERATION "KEY"`.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        operation: &'static str,
        key: &str,
        request: impl FnOnce(&ClientContext) -> Update<T>,
    ) -> Result<T> {
        let context = self.context()?;
        let (update, key) = (request(&context), key.to_owned());
        runtime::run(Box::pin(async move { send(&context, operation, &key, update).await })).await
    }
}

pub(super) fn backend(context: &ClientContext) -> &dyn AtomicUpdates {
    context.backends[0].atomic_updates().expect("the client uses Redis")
}

/// Like [`Atomic::run`], for a caller that is on the runtime already.
pub(super) async fn send<T>(context: &ClientContext, operation: &str, key: &str, update: Update<T>) -> Result<T> {
    let started = context.clock.now();
    update.await.map_err(|error| to_error(context, operation, key, started, error))
}

pub(super) fn to_error(
    context: &ClientContext,
    operation: &str,
    key: &str,
    started: Moment,
    error: UpdateError,
) -> Error {
    let (kind, cause, outcome) = match error {
        UpdateError::Server { kind, cause, outcome } => (kind, cause, outcome),
        UpdateError::Other(error) => return error,
    };
    let mut cause = context.settings.explain(cause);
    // The server's message may quote a long key or argument.
    cause.text = truncate_middle(cause.text);
    Error::from_servers(kind, operation, Reports::single(context.backends[0].address(), cause))
        .with_name(key)
        .with_attempts(1, context.clock.now().since(started))
        .with_outcome(outcome)
}

/// Fails if the client is closed, or if `event` happened in another process, whose connections are useless here.
pub(super) fn check_usable(context: &ClientContext, event: &str) -> Result<()> {
    context.check_process(event)?;
    if context.is_closed() { Err(closed_error()) } else { Ok(()) }
}

pub(super) fn check_key(parameter: &str, key: &str) -> Result<()> {
    if key.is_empty() {
        return Err(Error::invalid(parameter, "\"\"", "must not be empty"));
    }
    check_length(parameter, key, MAX_KEY_BYTES)
}

/// Checks that there is at least one key, and that all are valid and distinct.
pub(super) fn check_keys(keys: &[impl AsRef<str>]) -> Result<()> {
    if keys.is_empty() {
        return Err(Error::invalid("keys", "[]", "must contain at least one key"));
    }
    check_count("keys", keys.len(), MAX_KEYS)?;
    let mut seen = HashSet::with_capacity(keys.len());
    for key in keys.iter().map(AsRef::as_ref) {
        check_key("keys", key)?;
        if !seen.insert(key) {
            return Err(Error::invalid("keys", format_args!("{key:?}"), "is given twice"));
        }
    }
    Ok(())
}

/// Checks that a TTL is in range. Servers take it in whole milliseconds.
pub(super) fn check_ttl(ttl: Option<Duration>) -> Result<()> {
    match ttl {
        Some(ttl) if ttl.as_millis() == 0 => {
            Err(Error::invalid("ttl", format_args!("{} ms", ttl.as_secs_f64() * 1000.0), "must be at least 1 ms"))
        }
        _ => ttl.map_or(Ok(()), |ttl| check_duration("ttl", ttl)),
    }
}
