//! The tags of C's completed calls: one descriptor, one callback or one waiting thread for any number of pending calls.

use super::queue::Completions;
use crate::error::{Error, ErrorKind, Result};
use crate::runtime::sys::SignalMask;
use crate::runtime::{self, PerProcess, Process, ProcessLocal, callback_threads, sync::Locked};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

/// How often a waiting thread checks whether the program has closed all descriptors, which wakes nobody.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Callback = Arc<dyn Fn() + Send + Sync>;

/// The tags of completed calls, in the order of their completion. A forked child gets an empty queue, with no descriptor or callback.
pub struct CompletionQueue {
    local: PerProcess<LocalQueue>,
    closed: AtomicBool,
}

/// What a queue needs from a call, whatever the type of its result.
pub(super) trait Abort: Send + Sync {
    /// Cancels the call, and replaces its result with `error`.
    fn abort(&self, error: Error);
}

/// The queue in one process.
pub(super) struct LocalQueue {
    process: &'static Process,
    state: Mutex<State>,
    /// Entries are added only under `state`, so that `not_empty` misses none.
    completed: Completions<Entry>,
    not_empty: Condvar,
    callback_returned: Condvar,
}

#[derive(Default)]
struct State {
    next_key: u64,
    pending: BTreeMap<u64, Entry>,
    callback: Option<Callback>,
    /// Whether a call has completed since the callback last started.
    callback_is_due: bool,
    /// Whether a callback thread has been asked to run the callback, and has not finished. There is never more than one.
    callback_is_scheduled: bool,
    callback_thread: Option<ThreadId>,
    /// How many times the callback has returned.
    callback_runs: u64,
    closed: bool,
}

/// Where a call is in its queue.
#[derive(Clone, Copy)]
pub(super) enum Key {
    Pending(u64),
    Completed(u64),
}

struct Entry {
    tag: usize,
    call: Weak<dyn Abort>,
}

impl Default for CompletionQueue {
    fn default() -> CompletionQueue {
        CompletionQueue { local: PerProcess::new(), closed: AtomicBool::new(false) }
    }
}

impl CompletionQueue {
    /// Checks that the queue accepts calls.
    ///
    /// # Errors
    /// Closed after [`close`](Self::close). Unavailable if the system cannot create a thread or file descriptor.
    pub fn ensure_open(&self) -> Result<()> {
        self.local().map(drop)
    }

    pub(super) fn local(&self) -> Result<&Arc<LocalQueue>> {
        if self.closed.load(Ordering::Acquire) {
            return Err(closed_error());
        }
        self.local.get_or_init(|| {
            let (state, completed, not_empty, callback_returned) = Default::default();
            Ok(Arc::new(LocalQueue { process: runtime::process()?, state, completed, not_empty, callback_returned }))
        })
    }

    /// Returns a descriptor, or a socket on Windows, that is readable while the queue has tags. It stays open until the queue is closed.
    ///
    /// # Errors
    /// As for [`ensure_open`](Self::ensure_open).
    pub fn descriptor(&self) -> Result<i32> {
        self.local()?.completed.descriptor()
    }

    /// Removes and returns the oldest tag, and waits up to `timeout` for one. A `timeout` of `None` waits indefinitely.
    ///
    /// # Errors
    /// As for [`ensure_open`](Self::ensure_open). Invalid if `timeout` is not zero inside a callback.
    pub fn next(&self, timeout: Option<Duration>) -> Result<Option<usize>> {
        if timeout != Some(Duration::ZERO) {
            callback_threads::ensure_may_block()?;
        }
        let (queue, started) = (self.local()?, Instant::now());
        let mut state = queue.state.locked();
        loop {
            let entry = queue.completed.pop();
            let left = timeout.map_or(CHECK_INTERVAL, |timeout| timeout.saturating_sub(started.elapsed()));
            if entry.is_some() || left.is_zero() {
                return Ok(entry.map(|entry| entry.tag));
            }
            let woken = queue.not_empty.wait_timeout(state, left.min(CHECK_INTERVAL));
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
            if !queue.process.is_current() {
                return Err(runtime::descriptors_closed_error());
            }
        }
    }

    /// Runs `callback` on a callback thread after calls have completed, and soon if the queue already has tags. It has the caller's signal
    /// mask, and never runs concurrently with itself. When this returns, the previous callback is no longer running, unless this is called
    /// from inside it.
    ///
    /// # Errors
    /// As for [`ensure_open`](Self::ensure_open).
    pub fn set_callback(&self, callback: Option<Box<dyn Fn() + Send + Sync>>) -> Result<()> {
        let (queue, mask) = (self.local()?, SignalMask::current());
        let callback = callback.map(|callback| -> Callback {
            queue.process.callbacks.prepare();
            Arc::new(move || {
                let previous = mask.apply();
                callback();
                previous.apply();
            })
        });
        let mut state = queue.state.locked();
        state.callback = callback;
        if !queue.completed.is_empty() {
            queue.schedule_callback(&mut state);
        }
        queue.wait_for_running_callback(state);
        Ok(())
    }

    /// Removes the callback, closes the descriptor, and aborts the calls whose tags nobody has taken. Their results are dropped, which
    /// releases the leases in them.
    pub fn close(&self) {
        let locked = self.local.get().map(|queue| (queue, queue.state.locked()));
        // This is set under the mutex, so that no callback starts after a caller has seen the queue closed.
        self.closed.store(true, Ordering::Release);
        let Some((queue, mut state)) = locked else { return };
        (state.closed, state.callback) = (true, None);
        let entries = std::mem::take(&mut state.pending).into_values().chain(queue.completed.close());
        queue.wait_for_running_callback(state);
        for call in entries.filter_map(|entry| entry.call.upgrade()) {
            call.abort(closed_error());
        }
    }
}

impl LocalQueue {
    /// Adds a pending call, and returns its key.
    pub(super) fn insert(&self, tag: usize, call: Weak<dyn Abort>) -> Result<Key> {
        let mut state = self.state.locked();
        if state.closed {
            return Err(closed_error());
        }
        let key = state.next_key;
        state.next_key += 1;
        state.pending.insert(key, Entry { tag, call });
        Ok(Key::Pending(key))
    }

    /// Moves a pending call to the end of the completed ones, and returns its new key.
    pub(super) fn complete(self: &Arc<Self>, key: Key) -> Key {
        let Key::Pending(pending) = key else { return key };
        let mut state = self.state.locked();
        let Some(entry) = state.pending.remove(&pending) else { return key };
        let key = self.completed.push(entry).map_or(key, Key::Completed);
        self.schedule_callback(&mut state);
        self.not_empty.notify_one();
        key
    }

    /// Forgets a call, so that its tag is not reported.
    pub(super) fn remove(&self, key: Key) {
        match key {
            Key::Pending(key) => self.state.locked().pending.remove(&key),
            Key::Completed(number) => self.completed.remove(number),
        };
    }

    fn schedule_callback(self: &Arc<Self>, state: &mut State) {
        state.callback_is_due = state.callback.is_some();
        if state.callback_is_due && !std::mem::replace(&mut state.callback_is_scheduled, true) {
            let queue = self.clone();
            self.process.spawn(self.process.callbacks.run(Box::new(move || queue.run_callback())));
        }
    }

    fn run_callback(&self) {
        let mut state = self.state.locked();
        while let Some(callback) = state.callback.clone().filter(|_| state.callback_is_due) {
            (state.callback_is_due, state.callback_thread) = (false, Some(thread::current().id()));
            drop(state);
            callback();
            state = self.state.locked();
            state.callback_thread = None;
            state.callback_runs += 1;
            self.callback_returned.notify_all();
        }
        state.callback_is_scheduled = false;
    }

    /// Unlocks `state`, and waits for the current run of the callback unless this thread is inside it. Later runs are not awaited.
    fn wait_for_running_callback(&self, state: MutexGuard<'_, State>) {
        if state.callback_thread.is_some_and(|running| running != thread::current().id()) {
            let runs = state.callback_runs;
            drop(self.callback_returned.wait_while(state, |state| state.callback_runs == runs));
        }
    }
}

impl ProcessLocal for LocalQueue {
    fn is_current(&self) -> bool {
        self.process.is_current()
    }
}

fn closed_error() -> Error {
    Error::new(ErrorKind::Closed, "the client was freed, and its completion queue with it")
}
