//! The attempts of a transaction: their backoff, the keys that they watch, and their commit.

use super::key_queues::KeyTurns;
use crate::atomic::handle::{LocalState, backend, to_error};
use crate::backend::atomic::{Command, CommitReply, TransactionConnection, UpdateError};
use crate::backend::command_keys::keys_read;
use crate::backend::value::Value;
use crate::error::{Error, ErrorKind, Outcome, Result};
use crate::lease::client_handle::ContextRef;
use crate::limits::{MAX_KEY_BYTES, MAX_QUEUED_COMMANDS, MAX_WATCHED_KEYS, check_count, check_length};
use crate::quorum::context::closed_error;
use crate::runtime::{ProcessLocal, clock::Moment, sync::Locked};
use std::collections::HashSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The backoff doubles with each attempt. Only a random fraction of it is slept, or the same callers would keep colliding.
const BASE_BACKOFF: Duration = Duration::from_millis(1);
const MAX_BACKOFF: Duration = Duration::from_millis(64);

/// What an attempt holds.
type Watching = (KeyTurns, Box<dyn TransactionConnection>);

/// What the clones of a transaction share. Its requests run on the runtime.
pub(super) struct State {
    pub context: ContextRef,
    pub keys: Arc<[String]>,
    max_attempts: u32,
    wait: Duration,
    pub attempts: AtomicU32,
    progress: Mutex<Progress>,
    /// The current attempt's connection. A call takes it out, so that cancelling the call closes it rather than leaving it half used.
    connection: tokio::sync::Mutex<Option<Box<dyn TransactionConnection>>>,
}

#[derive(Default)]
struct Progress {
    started: Option<Moment>,
    queued: Vec<Command>,
    /// The keys that this attempt watches, and how many reads it has made.
    watched: HashSet<Vec<u8>>,
    reads: u32,
    /// Whether [`State::must_retry`] has ended this attempt.
    conflicted: bool,
    /// Held from the first attempt until the transaction ends. A call that starts or commits an attempt takes them out, so that its
    /// failure or cancellation frees them.
    turns: Option<KeyTurns>,
    /// The number of the attempt whose body is running.
    body: Option<u32>,
    /// Set by [`State::abort`]. A cancelled call may still be running on another thread, and must put nothing back.
    aborted: bool,
}

impl Progress {
    /// Fails if a handle belongs to a `body` that has ended.
    fn check_body(&self, body: Option<u32>) -> Result<()> {
        let Some(number) = body.filter(|_| body != self.body) else { return Ok(()) };
        let message = format!("this handle has no attempt in progress: the body of attempt {number} has ended");
        Err(Error::new(ErrorKind::Invalid, message))
    }
}

impl State {
    pub(super) fn new(context: ContextRef, keys: Vec<String>, max_attempts: u32, wait: Duration) -> State {
        let (attempts, progress, connection) = Default::default();
        State { context, keys: keys.into(), max_attempts, wait, attempts, progress, connection }
    }

    pub(super) fn take_turns(&self) -> Option<KeyTurns> {
        self.progress.locked().turns.take()
    }

    pub(super) fn keep_turns(&self, turns: Option<KeyTurns>) {
        let mut progress = self.progress.locked();
        progress.turns = turns.filter(|_| !progress.aborted);
    }

    pub(super) fn check_body(&self, body: Option<u32>) -> Result<()> {
        self.progress.locked().check_body(body)
    }

    pub(super) fn end_body(&self) {
        self.progress.locked().body = None;
    }

    /// Waits for the turns, unless the last attempt has left them, and watches the keys. Pass the result to [`State::open`].
    pub(super) async fn attempt(&self, turns: Option<KeyTurns>) -> Result<Watching> {
        self.discard().await;
        let context = &self.context;
        let (now, attempts) = (context.clock.now(), self.attempts.load(Ordering::Relaxed));
        let started = *self.progress.locked().started.get_or_insert(now);
        let time_left = || self.wait.saturating_sub(context.clock.now().since(started));
        let conflict = |reason: String| {
            Error::new(ErrorKind::Conflict, format!("transaction conflict: the watched keys kept changing; {reason}"))
                .with_name(&self.keys[0])
                .with_attempts(attempts, now.since(started))
                .with_outcome(Outcome::NotApplied)
        };
        if attempts >= self.max_attempts {
            return Err(conflict(format!("gave up after {attempts} attempts (max_attempts)")));
        }
        if attempts > 0 {
            let backoff =
                MAX_BACKOFF.min(BASE_BACKOFF * 2_u32.saturating_pow(attempts)).mul_f64(context.rng.fraction());
            if now.since(started) + backoff > self.wait {
                return Err(conflict(format!("timed out after {} ms (wait)", self.wait.as_millis())));
            }
            tokio::select! {
                () = tokio::time::sleep(backoff) => {}
                () = context.wait_closed() => return Err(closed_error()),
            }
        }
        let queues = &context.atomic_state.get::<LocalState>().key_queues;
        let turns = match turns {
            Some(turns) => turns,
            None => tokio::select! {
                turns = queues.wait(&self.keys, time_left()) => turns,
                () = context.wait_closed() => return Err(closed_error()),
            },
        };
        self.attempts.fetch_add(1, Ordering::Relaxed);
        let begin = backend(context).begin(self.keys.clone(), time_left().max(context.settings.server_timeout));
        Ok((turns, begin.await.map_err(|error| self.not_applied("begin the transaction on", error, now))?))
    }

    /// Lets the new attempt read and queue commands. If a `body` has started it, that body keeps its handle.
    pub(super) async fn open(&self, body: Option<u32>, (turns, connection): Watching) -> Result<()> {
        let mut slot = self.connection.lock().await;
        let mut progress = self.progress.locked();
        if progress.aborted {
            return Err(no_attempt());
        }
        (*slot, progress.turns) = (Some(connection), Some(turns));
        progress.body = body.or(Some(self.attempts.load(Ordering::Relaxed)));
        (progress.watched, progress.reads) = (self.keys.iter().map(|key| key.clone().into_bytes()).collect(), 0);
        Ok(())
    }

    pub(super) async fn read(&self, attempt: u32, command: &Command) -> Result<Value> {
        let started = self.context.clock.now();
        let mut slot = self.connection.lock().await;
        if attempt != self.attempts.load(Ordering::Relaxed) {
            return Err(no_attempt());
        }
        let new_keys = self.unwatched(keys_read(command))?;
        let mut connection = slot.take().ok_or_else(no_attempt)?;
        let read = async {
            if !connection.is_read_only(command).await? {
                return Ok(None);
            }
            if !new_keys.is_empty() {
                connection.watch(&new_keys).await?;
                self.progress.locked().watched.extend(new_keys);
            }
            self.progress.locked().reads += 1;
            connection.read(command).await.map(Some)
        };
        let reply = read.await.map_err(|error| self.not_applied("read in the transaction on", error, started));
        *slot = connection.is_usable().then_some(connection);
        let reason = "is not a read-only command: a transaction may only read before it commits; use queue for writes";
        reply?.ok_or_else(|| Error::invalid("command", String::from_utf8_lossy(&command[0]), reason))
    }

    /// Returns the `keys` that this attempt does not watch yet. Fails if they would exceed a size limit.
    fn unwatched(&self, keys: &[Vec<u8>]) -> Result<Vec<Vec<u8>>> {
        let (watched, mut seen, mut new) = (&self.progress.locked().watched, HashSet::new(), Vec::new());
        for key in keys.iter().filter(|key| !watched.contains(*key) && seen.insert(*key)) {
            check_length("key", key, MAX_KEY_BYTES)?;
            check_count("watched keys", watched.len() + new.len() + 1, MAX_WATCHED_KEYS)?;
            new.push(key.clone());
        }
        Ok(new)
    }

    pub(super) fn queue(&self, body: Option<u32>, command: Command) -> Result<()> {
        if self.lacks_connection() {
            return Err(no_attempt());
        }
        // The body may end on another thread, so the check and the push are one step.
        let mut progress = self.progress.locked();
        progress.check_body(body)?;
        check_count("queued commands", progress.queued.len() + 1, MAX_QUEUED_COMMANDS)?;
        progress.queued.push(command);
        Ok(())
    }

    fn lacks_connection(&self) -> bool {
        self.connection.try_lock().is_ok_and(|connection| connection.is_none())
    }

    pub(super) async fn commit(&self) -> Result<bool> {
        let started = self.context.clock.now();
        let queued = std::mem::take(&mut self.progress.locked().queued);
        if std::mem::take(&mut self.progress.locked().conflicted) {
            return Ok(false);
        }
        let connection = self.connection.lock().await.take().ok_or_else(no_attempt)?;
        let read_only = queued.is_empty();
        if read_only && self.progress.locked().reads == 1 {
            // A single read is consistent by itself.
            connection.unwatch().await;
            return Ok(true);
        }
        let commit_error = |error| self.error("commit the transaction on", error, started);
        match connection.commit(queued).await {
            Ok(CommitReply::Committed) => Ok(true),
            Ok(CommitReply::Conflict) => Ok(false),
            Ok(CommitReply::CommandFailed(error)) => Err(self.error("run the transaction on", error, started)),
            Ok(CommitReply::NotAtomic(error)) => Err(commit_error(error).with_outcome(Outcome::Partly)),
            Err(error) if read_only => Err(self.not_applied("validate the transaction on", error, started)),
            Ok(CommitReply::Rejected(error)) | Err(error) => Err(commit_error(error)),
        }
    }

    /// Discards the queued commands, and returns whether the attempt's reads may be inconsistent.
    pub(super) async fn must_retry(&self) -> bool {
        self.progress.locked().queued.clear();
        // A single read is consistent by itself.
        let several_reads = self.progress.locked().reads > 1;
        // If the server does not answer or cannot be asked, the keys may have changed.
        let unanswered = |error: Error| matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Closed);
        let conflicted =
            several_reads && (self.context.is_closed() || self.commit().await.map_or_else(unanswered, |valid| !valid));
        self.progress.locked().conflicted = conflicted;
        conflicted
    }

    pub(super) async fn discard(&self) {
        self.progress.locked().queued.clear();
        self.progress.locked().conflicted = false;
        let Some(connection) = self.connection.lock().await.take() else { return };
        if !self.context.is_closed() {
            connection.unwatch().await;
        }
    }

    /// Ends the transaction without waiting.
    pub(super) fn abort(self: &Arc<State>) {
        let ended = std::mem::replace(&mut *self.progress.locked(), Progress { aborted: true, ..Progress::default() });
        if !ended.aborted && !self.lacks_connection() {
            let state = self.clone();
            self.context.process.spawn(async move { state.discard().await });
        }
    }

    fn error(&self, operation: &str, error: UpdateError, started: Moment) -> Error {
        to_error(&self.context, operation, &self.keys[0], started, error)
    }

    fn not_applied(&self, operation: &str, error: UpdateError, started: Moment) -> Error {
        self.error(operation, error, started).with_outcome(Outcome::NotApplied)
    }
}

impl Drop for State {
    fn drop(&mut self) {
        // A forked child must not touch its parent's connection or queues.
        if !self.context.is_current() {
            std::mem::forget(self.connection.get_mut().take());
            std::mem::forget(self.progress.get_mut().map(|progress| progress.turns.take()));
        }
    }
}

fn no_attempt() -> Error {
    Error::new(ErrorKind::Invalid, "the transaction has no attempt in progress")
}
