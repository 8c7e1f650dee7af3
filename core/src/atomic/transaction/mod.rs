//! Optimistic transactions: read, decide, and write all or nothing, again while others change what was read.
//!
//! WATCH, MULTI and EXEC, on a connection that nobody else uses meanwhile: on a shared one another task's EXEC would end
//! the WATCH, and its update would be lost. A transaction that writes nothing also ends with EXEC, which checks what it has read,
//! unless that was a single command.

mod commands;
pub(crate) mod key_queues;

use super::{Atomic, check_key_length, check_keys, failed, link};
use crate::atomic::transaction::key_queues::KeyTurns;
use crate::backend::hash_tag::hash_slot;
use crate::backend::redis::connection::dedicated::DedicatedConnection;
use crate::backend::redis::reply::{ACROSS_SLOTS, classify};
use crate::backend::value::Value;
use crate::error::backend::{BackendError, Redirect};
use crate::error::{Error, ErrorKind, Outcome, Result};
use crate::lease::client_handle::Open;
use crate::limits::{MAX_QUEUED_COMMANDS, MAX_WATCHED_KEYS, check_count, collect_texts};
use crate::options::check_duration;
use crate::runtime::clock::Moment;
use crate::runtime::sync::Locked;
use crate::runtime::{self, Lasting};
use commands::{checked, keys_read};
use redis::{Cmd, Pipeline, Value as Raw};
use std::collections::HashSet;
use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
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

/// Pauses between attempts: a random part of the first, doubled each time, at most the second. Equal ones would let the
/// same callers meet again and again.
const PAUSE: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(64));

/// An optimistic transaction, for callers that write the retry loop themselves. Created by [`Atomic::begin`].
///
/// Call [`attempt`](Transaction::attempt), then read and [`queue`](Transaction::queue) writes, then
/// [`commit`](Transaction::commit). If the commit returns false, start again.
///
/// Dropping the transaction and all its clones aborts it, and no queued command runs.
#[derive(Clone)]
pub struct Transaction {
    inner: Arc<Inner>,
}

struct Inner {
    base: Open,
    keys: Vec<String>,
    max_attempts: u32,
    wait: Duration,
    attempts: AtomicU32,
    progress: Mutex<Progress>,
    /// The connection of the attempt, which watches the keys. Taken out while it is used: what a dropped call leaves
    /// half done is closed with it.
    watching: tokio::sync::Mutex<Option<DedicatedConnection>>,
}

#[derive(Default)]
struct Progress {
    began: Option<Moment>,
    queued: Vec<Cmd>,
    /// The keys that this attempt watches, and how many reads it has made.
    watched: HashSet<Vec<u8>>,
    reads: u32,
    /// [`Transaction::must_retry`] has ended this attempt.
    outdated: bool,
    /// Kept from the first attempt to the end.
    turns: Option<KeyTurns>,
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
    /// - [`Refused`](crate::ErrorKind::Refused), with the outcome [partly applied](Outcome::Partly): one queued command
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
        let transaction = self.begin(keys, options)?;
        loop {
            transaction.attempt().await?;
            let given = body(transaction.clone()).await;
            match given {
                Ok(given) if transaction.commit().await? => return Ok(given),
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
        let keys = collect_texts("keys", keys, MAX_WATCHED_KEYS)?;
        check_keys(&keys)?;
        let max_attempts = options.max_attempts.unwrap_or(100);
        if max_attempts == 0 {
            return Err(Error::invalid("max_attempts", max_attempts, "must be at least 1"));
        }
        let wait = options.wait.unwrap_or(Duration::from_secs(10));
        check_duration("wait", wait)?;
        let base = self.base()?;
        let (attempts, progress, watching) = Default::default();
        Ok(Transaction { inner: Arc::new(Inner { base, keys, max_attempts, wait, attempts, progress, watching }) })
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
        let inner = self.here()?;
        runtime::run(Box::pin(async move { inner.attempt().await.inspect_err(|_| inner.end_turns()) })).await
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
        let inner = self.here()?;
        let words: Vec<Vec<u8>> = command.iter().map(|word| word.to_vec()).collect();
        let command = checked(command)?;
        runtime::run(Box::pin(async move { inner.read(&words, &command).await })).await
    }

    /// Queues a command for [`Transaction::commit`], without a network call.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): no attempt is in progress, the command would end the transaction or
    ///   change the connection's state, or over 1,000,000 commands would be queued.
    pub fn queue(&self, command: &[&[u8]]) -> Result<()> {
        let inner = self.here()?;
        let command = checked(command)?;
        if inner.watching.try_lock().is_ok_and(|watching| watching.is_none()) {
            return Err(no_attempt());
        }
        let queued = &mut inner.progress().queued;
        check_count("queued commands", queued.len() + 1, MAX_QUEUED_COMMANDS)?;
        queued.push(command);
        Ok(())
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
        let inner = self.here()?;
        runtime::run(Box::pin(async move {
            let committed = inner.commit().await;
            if !matches!(committed, Ok(false)) {
                inner.end_turns();
            }
            committed
        }))
        .await
    }

    /// Returns whether a failed body must run again because it may have read an inconsistent state. For bindings.
    ///
    /// If so, [`Transaction::commit`] returns false. The queued commands are discarded.
    #[doc(hidden)]
    pub async fn must_retry(&self) -> bool {
        let Ok(inner) = self.here() else { return false };
        let changed = runtime::run(Box::pin(async move {
            inner.progress().queued.clear();
            // A single read is consistent by itself.
            let several = inner.progress().reads > 1;
            // If the server does not answer, the keys may have changed.
            let changed =
                several && inner.commit().await.map_or_else(|e| e.kind() == ErrorKind::Unavailable, |same| !same);
            inner.progress().outdated = changed;
            Ok(changed)
        }));
        changed.await.unwrap_or(false)
    }

    /// Aborts the current attempt, and discards its queued commands.
    pub async fn discard(&self) {
        let Ok(inner) = self.here() else { return };
        let done = runtime::run(Box::pin(async move {
            inner.end_turns();
            inner.discard().await;
            Ok(())
        }));
        // Without a runtime there is no connection either.
        let _ = done.await;
    }

    /// Returns the number of attempts started.
    pub fn attempts(&self) -> u32 {
        self.inner.attempts.load(Ordering::Relaxed)
    }

    /// The transaction, in the process that began it: its connection is of no use in another.
    fn here(&self) -> Result<Arc<Inner>> {
        self.inner.base.check_process("the transaction was started")?;
        if self.inner.base.is_closed() {
            return Err(Error::new(ErrorKind::Closed, "the client is closed"));
        }
        Ok(self.inner.clone())
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if !self.base.lasts() {
            std::mem::forget(self.watching.get_mut().take());
            std::mem::forget(self.progress.get_mut().map(|progress| progress.turns.take()));
        }
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").field("keys", &self.inner.keys).finish_non_exhaustive()
    }
}

impl Inner {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.locked()
    }

    fn end_turns(&self) {
        self.progress().turns = None;
    }

    async fn attempt(&self) -> Result<()> {
        self.discard().await;
        let now = self.base.clock.now();
        let attempts = self.attempts.load(Ordering::Relaxed);
        let began = *self.progress().began.get_or_insert(now);
        let spent = |elapsed: Duration, why: String| {
            Error::new(ErrorKind::Conflict, format!("transaction conflict: the watched keys kept changing; {why}"))
                .with_name(&self.keys[0])
                .with_effort(attempts, elapsed)
                .with_outcome(Outcome::NotApplied)
        };
        if attempts >= self.max_attempts {
            return Err(spent(now.since(began), format!("gave up after {attempts} attempts (max_attempts)")));
        }
        if attempts > 0 {
            let most = PAUSE.1.min(PAUSE.0 * 2_u32.saturating_pow(attempts));
            let pause = most.mul_f64(self.base.rng.unit());
            if now.since(began) + pause > self.wait {
                return Err(spent(now.since(began), format!("timed out after {} ms (wait)", self.wait.as_millis())));
            }
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.base.closing() => return Err(Error::new(ErrorKind::Closed, "the client is closed")),
            }
        }
        if self.progress().turns.is_none() {
            let left = self.wait.saturating_sub(self.base.clock.now().since(began));
            tokio::select! {
                turns = self.base.atomic_state.get::<super::local_state::LocalState>().key_queues.wait(&self.keys, left) => self.progress().turns = Some(turns),
                () = self.base.closing() => return Err(Error::new(ErrorKind::Closed, "the client is closed")),
            }
        }
        self.attempts.fetch_add(1, Ordering::Relaxed);
        let mut watch = redis::cmd("WATCH");
        watch.arg(&self.keys);
        let (mut anew, mut rest) = (false, PAUSE.0);
        let left = self.wait.saturating_sub(self.base.clock.now().since(began)).max(self.base.settings.server_timeout);
        let connection = loop {
            // All of them may be in use, by transactions that wait for this one.
            let connection = link(&self.base).exclusive(&self.keys[0], anew, left).await;
            let failed =
                |failure| self.failed("begin the transaction on", failure, now).with_outcome(Outcome::NotApplied);
            let mut connection = connection.map_err(failed)?;
            match connection.run(&watch).await {
                Ok(_) => break connection,
                // A connection may have broken while nobody used it; WATCH changes nothing.
                Err(failure) if (failure.maybe_applied || connection.is_broken()) && !anew => anew = true,
                // Another node of a cluster has the keys, or will soon.
                Err(failure) if link(&self.base).sent_elsewhere(&failure) && rest < left => {
                    connection.give_back();
                    tokio::time::sleep(rest).await;
                    rest *= 2;
                }
                Err(failure) => {
                    if !failure.maybe_applied {
                        connection.give_back();
                    }
                    return Err(failed(failure));
                }
            }
        };
        *self.watching.lock().await = Some(connection);
        let mut progress = self.progress();
        (progress.watched, progress.reads) = (self.keys.iter().map(|key| key.clone().into_bytes()).collect(), 0);
        Ok(())
    }

    /// Those of `keys` that this attempt does not watch yet, if they are within the limits.
    fn new_keys(&self, keys: &[Vec<u8>]) -> Result<Vec<Vec<u8>>> {
        let (watched, mut seen, mut new) = (&self.progress().watched, HashSet::new(), Vec::new());
        for key in keys.iter().filter(|key| !watched.contains(*key) && seen.insert(*key)) {
            check_key_length("key", key)?;
            check_count("watched keys", watched.len() + new.len() + 1, MAX_WATCHED_KEYS)?;
            new.push(key.clone());
        }
        Ok(new)
    }

    /// Watches the `new` keys, and then runs a read-only command.
    async fn watch_and_run(
        &self,
        connection: &mut DedicatedConnection,
        new: Vec<Vec<u8>>,
        command: &Cmd,
    ) -> Result<Raw, BackendError> {
        if !new.is_empty() {
            connection.run(redis::cmd("WATCH").arg(&new)).await?;
            self.progress().watched.extend(new);
        }
        self.progress().reads += 1;
        connection.run(command).await
    }

    async fn read(&self, words: &[Vec<u8>], command: &Cmd) -> Result<Value> {
        let began = self.base.clock.now();
        let mut watching = self.watching.lock().await;
        let new = self.new_keys(keys_read(words))?;
        let mut connection = watching.take().ok_or_else(no_attempt)?;
        let sub = words.get(1).map(Vec::as_slice).unwrap_or_default();
        let answer = match connection.only_reads(&words[0], sub).await {
            Ok(true) => self.watch_and_run(&mut connection, new, command).await,
            Ok(false) => {
                *watching = Some(connection);
                let why =
                    "is not a read-only command: a transaction may only read before it commits; use queue for writes";
                return Err(Error::invalid("command", String::from_utf8_lossy(&words[0]), why));
            }
            Err(failure) => Err(failure),
        };
        let failure = match answer.map(Value::read) {
            Ok(Ok(value)) => {
                *watching = Some(connection);
                return Ok(value);
            }
            Ok(Err(error)) => classify(&error),
            Err(failure) => failure,
        };
        if !failure.maybe_applied {
            *watching = Some(connection);
        }
        let permanent = failure.permanent && !link(&self.base).sent_elsewhere(&failure);
        Err(self
            .failed("read in the transaction on", BackendError { permanent, ..failure }, began)
            .with_outcome(Outcome::NotApplied))
    }

    async fn commit(&self) -> Result<bool> {
        let began = self.base.clock.now();
        let queued = std::mem::take(&mut self.progress().queued);
        if std::mem::take(&mut self.progress().outdated) {
            return Ok(false);
        }
        let mut connection = self.watching.lock().await.take().ok_or_else(no_attempt)?;
        if queued.is_empty() && self.progress().reads == 1 {
            // A single read is consistent by itself.
            unwatch(connection).await;
            return Ok(true);
        }
        let mut all = Pipeline::with_capacity(queued.len() + 2);
        all.add_command(redis::cmd("MULTI"));
        for command in &queued {
            all.add_command(command.clone());
        }
        all.add_command(redis::cmd("EXEC"));
        let mut replies = match connection.run_all(&all).await {
            Ok(replies) => replies,
            Err(failure) if queued.is_empty() => {
                return Err(self
                    .failed("validate the transaction on", failure, began)
                    .with_outcome(Outcome::NotApplied));
            }
            Err(failure) => return Err(self.failed("commit the transaction on", failure, began)),
        };
        let executed = replies.pop().unwrap_or(Raw::Nil);
        let error = |raw: &Raw| match raw {
            Raw::ServerError(error) => Some(classify(&error.clone().into())),
            _ => None,
        };
        // After any other answer it may still be in the transaction.
        let over = match &executed {
            Raw::Nil | Raw::Array(_) => true,
            refused => error(refused).is_some_and(|failure| failure.code == "EXECABORT"),
        };
        if over {
            connection.give_back();
        }
        if let Some(failure) = replies.first().and_then(error) {
            // It was allowed when the connection was made. What was queued has run, as far as it could.
            return Err(self.failed("commit the transaction on", failure, began).with_outcome(Outcome::Partly));
        }
        match executed {
            Raw::Nil => Ok(false),
            Raw::Array(results) => {
                let Some((place, failure)) = results.iter().enumerate().find_map(|(i, r)| Some((i, error(r)?))) else {
                    return Ok(true);
                };
                let whole = results.iter().all(|result| error(result).is_some());
                let cause = format!("command {} of {}: {}", place + 1, queued.len(), failure.cause);
                let failure = BackendError { cause, code: "ERR".to_owned(), ..failure };
                let outcome = if whole { Outcome::NotApplied } else { Outcome::Partly };
                Err(self.failed("run the transaction on", failure, began).with_outcome(outcome))
            }
            // It was given up as a whole; the reason stands where it was noticed.
            refused => {
                let noticed = replies.iter().skip(1).enumerate().find_map(|(i, reply)| {
                    let failure = error(reply)?;
                    let cause = format!("command {} of {}: {}", i + 1, queued.len(), failure.cause);
                    Some(BackendError { cause, ..failure })
                });
                let other_slot = |to: &Redirect| to.slot != hash_slot(&self.keys[0]);
                let noticed = match noticed {
                    Some(failure) if failure.redirect.as_deref().is_some_and(other_slot) => {
                        let cause = failure.cause.split(": ").next().unwrap_or_default();
                        let cause = format!("{cause}: {ACROSS_SLOTS}");
                        Some(BackendError { cause, code: "CROSSSLOT".to_owned(), ..failure })
                    }
                    // The keys have gone to another node of a cluster since the attempt began.
                    Some(failure) if link(&self.base).sent_elsewhere(&failure) => return Ok(false),
                    other => other,
                };
                let failure = noticed.or_else(|| error(&refused));
                let failure =
                    failure.unwrap_or_else(|| BackendError::outcome_unknown(format!("unexpected reply {refused:?}")));
                Err(self.failed("commit the transaction on", failure, began))
            }
        }
    }

    async fn discard(&self) {
        self.progress().queued.clear();
        self.progress().outdated = false;
        let Some(connection) = self.watching.lock().await.take() else { return };
        unwatch(connection).await;
    }

    fn failed(&self, what: &str, failure: BackendError, began: Moment) -> Error {
        failed(&self.base, what, &self.keys, began, failure)
    }
}

/// Returns the connection to the pool, or closes it if it may still watch keys.
async fn unwatch(mut connection: DedicatedConnection) {
    if connection.run(&redis::cmd("UNWATCH")).await.is_ok() {
        connection.give_back();
    }
}

fn no_attempt() -> Error {
    Error::new(ErrorKind::Invalid, "the transaction has no attempt in progress")
}
