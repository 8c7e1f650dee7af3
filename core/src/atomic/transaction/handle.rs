//! The public API of transactions.

use super::commands::to_command;
use super::state::State;
use crate::atomic::handle::{Atomic, check_keys, check_usable};
use crate::backend::value::Value;
use crate::error::{Error, Result};
use crate::limits::{MAX_WATCHED_KEYS, collect_strings};
use crate::options::check_duration;
use crate::runtime::body::check_output;
use crate::runtime::{self, ProcessLocal};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The retry limits of a [transaction](Atomic::transaction).
#[derive(Debug, Clone, Copy, Default)]
pub struct TransactionOptions {
    /// The maximum number of attempts, including the first. At least 1. Default: 100.
    pub max_attempts: Option<u32>,
    /// The time after which no new attempt starts, including the wait for this client's other transactions. Default: 10
    /// s.
    pub wait: Option<Duration>,
}

/// An optimistic transaction, for callers that write the retry loop themselves. Created by [`Atomic::begin`].
///
/// Call [`attempt`](Transaction::attempt), then read and [`queue`](Transaction::queue) writes, then
/// [`commit`](Transaction::commit). If the commit returns false, start again.
///
/// Dropping the transaction and all its clones aborts it, and no queued command runs.
#[derive(Clone)]
pub struct Transaction {
    state: Arc<State>,
}

impl Atomic {
    /// Runs `body` in an optimistic transaction (WATCH, MULTI, EXEC), and retries it on conflict.
    ///
    /// `body` reads values and queues writes, on any number of keys of one server. The writes are applied atomically
    /// unless a watched key has changed since the attempt began, in which case `body` runs again. `keys` are watched
    /// from the start, and any other key from when `body` reads it. Returns the output of the run that was committed.
    ///
    /// The result always reflects one consistent state: after a change, `body` runs again even if it queued nothing or
    /// failed, unless it made a single read. Transactions of one client take turns on their `keys`, in FIFO order.
    ///
    /// # Errors
    /// An error from `body` is returned, and nothing is written. See also [`Atomic`], and:
    /// - [`Conflict`](crate::ErrorKind::Conflict): `max_attempts` or `wait` was exceeded. Nothing was written. The
    ///   error has the number of attempts.
    /// - [`Refused`](crate::ErrorKind::Refused), with the outcome [partly applied](crate::Outcome::Partly): one queued command
    ///   failed, for example on a key of the wrong type, and others ran.
    ///
    /// # Cancel safety
    /// If the future is dropped before the commit, nothing is written.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn demo(atomic: quorlock::Atomic) -> quorlock::Result<()> {
    /// let doubled = atomic.transaction(["n"], Default::default(), |tx| async move {
    ///     let n = tx.get("n").await?.unwrap_or_default();
    ///     tx.queue(&[b"SET", b"n", &n.repeat(2)])?;
    ///     Ok::<_, quorlock::Error>(n)
    /// });
    /// doubled.await?;
    /// # Ok(()) }
    /// ```
    pub async fn transaction<T, E: From<Error>, F: Future<Output = Result<T, E>>>(
        &self,
        keys: impl IntoIterator<Item = impl Into<String>>,
        options: TransactionOptions,
        mut body: impl FnMut(Transaction) -> F,
    ) -> Result<T, E> {
        check_output::<T>();
        let transaction = self.begin(keys, options)?;
        loop {
            transaction.attempt().await?;
            let result = body(transaction.clone()).await;
            match result {
                Ok(output) if transaction.commit().await? => return Ok(output),
                Ok(_) => {}
                Err(_) if transaction.must_retry().await => {}
                Err(error) => {
                    transaction.discard().await;
                    return Err(error);
                }
            }
        }
    }

    /// Creates a transaction on `keys` for a manual retry loop, without a network call.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `keys` is empty or has over 2500 entries; a key is empty, over 64 KiB
    ///   or repeated; or an option is out of range.
    /// - [`Closed`](crate::ErrorKind::Closed): the client is closed.
    pub fn begin(
        &self,
        keys: impl IntoIterator<Item = impl Into<String>>,
        options: TransactionOptions,
    ) -> Result<Transaction> {
        let keys = collect_strings("keys", keys, MAX_WATCHED_KEYS)?;
        check_keys(&keys)?;
        let max_attempts = options.max_attempts.unwrap_or(100);
        if max_attempts == 0 {
            return Err(Error::invalid("max_attempts", max_attempts, "must be at least 1"));
        }
        let wait = options.wait.unwrap_or(Duration::from_secs(10));
        check_duration("wait", wait)?;
        Ok(Transaction { state: Arc::new(State::new(self.context()?, keys, max_attempts, wait)) })
    }
}

impl Transaction {
    /// Starts the next attempt and watches the keys. Attempts after the first start with a backoff.
    ///
    /// Commands queued by an unfinished attempt are discarded.
    ///
    /// # Errors
    /// See [`Atomic`], and:
    /// - [`Conflict`](crate::ErrorKind::Conflict): `max_attempts` or `wait` was exceeded.
    pub async fn attempt(&self) -> Result<()> {
        let state = self.usable_state()?;
        runtime::run(Box::pin(async move { state.attempt().await.inspect_err(|_| state.end_turns()) })).await
    }

    /// Reads the string at `key`. Returns `None` if the key does not exist.
    ///
    /// # Errors
    /// As for [`Transaction::read`].
    pub async fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        Ok(match self.read(&[b"GET", key.as_bytes()]).await? {
            Value::Bytes(bytes) => Some(bytes),
            _ => None,
        })
    }

    /// Runs a read-only command, such as `["HGETALL", key]`, and returns its reply. The command's keys are watched.
    ///
    /// # Errors
    /// See [`Atomic`], and:
    /// - [`Invalid`](crate::ErrorKind::Invalid): the command writes (use [`Transaction::queue`]) or changes the
    ///   connection's state. This check relies on COMMAND INFO; if the server does not provide it, you must avoid such
    ///   commands yourself.
    /// - [`Invalid`](crate::ErrorKind::Invalid): a key is over 64 KiB, or over 2500 keys would be watched.
    pub async fn read(&self, command: &[&[u8]]) -> Result<Value> {
        let (state, command) = (self.usable_state()?, to_command(command)?);
        runtime::run(Box::pin(async move { state.read(&command).await })).await
    }

    /// Queues a command for [`Transaction::commit`], without a network call.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): no attempt is in progress, the command would end the transaction or
    ///   change the connection's state, or over 1,000,000 commands would be queued.
    pub fn queue(&self, command: &[&[u8]]) -> Result<()> {
        self.usable_state()?.queue(to_command(command)?)
    }

    /// Runs the queued commands atomically and returns true, unless a watched key has changed.
    ///
    /// If one has, nothing runs and this returns false; start the next [`attempt`](Transaction::attempt). That applies
    /// even if nothing was queued: the reads are consistent only if this returns true. A single read is consistent by
    /// itself, and is not checked.
    ///
    /// # Errors
    /// As for [`Atomic::transaction`].
    pub async fn commit(&self) -> Result<bool> {
        let state = self.usable_state()?;
        runtime::run(Box::pin(async move {
            let committed = state.commit().await;
            if !matches!(committed, Ok(false)) {
                state.end_turns();
            }
            committed
        }))
        .await
    }

    /// Returns whether a failed body must run again because it may have read an inconsistent state. For bindings.
    ///
    /// If so, [`Transaction::commit`] returns false, or fails if the client is closed. The queued commands are discarded.
    #[doc(hidden)]
    pub async fn must_retry(&self) -> bool {
        if !self.state.context.is_current() {
            return false;
        }
        let state = self.state.clone();
        runtime::run(Box::pin(async move { Ok(state.must_retry().await) })).await.unwrap_or(false)
    }

    /// Aborts the current attempt, and discards its queued commands.
    pub async fn discard(&self) {
        let Ok(state) = self.usable_state() else { return };
        let work = runtime::run(Box::pin(async move {
            state.end_turns();
            state.discard().await;
            Ok(())
        }));
        // This fails only without a runtime, and then there is no connection either.
        let _ = work.await;
    }

    /// Returns the number of attempts started.
    pub fn attempts(&self) -> u32 {
        self.state.attempts.load(Ordering::Relaxed)
    }

    fn usable_state(&self) -> Result<Arc<State>> {
        check_usable(&self.state.context, "the transaction was started").map(|()| self.state.clone())
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").field("keys", &self.state.keys).finish_non_exhaustive()
    }
}
