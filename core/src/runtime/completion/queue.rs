//! The completion queue: one descriptor, one callback or one waiting thread for any number of pending calls.

use crate::error::{Error, ErrorKind, Result};
use crate::runtime::sys::{ReadyFlag, SignalMask};
use crate::runtime::{self, PerProcess, Process, ProcessLocal, callback_threads, resource_error, sync::Locked};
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
    not_empty: Condvar,
    callback_returned: Condvar,
}

#[derive(Default)]
struct State {
    /// Both maps take their keys from this counter, so `completed` is in the order of completion.
    next_key: u64,
    pending: BTreeMap<u64, Entry>,
    completed: BTreeMap<u64, Entry>,
    /// Raised while `completed` has entries. It is created on demand.
    flag: Option<ReadyFlag>,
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
            let (state, not_empty, callback_returned) = Default::default();
            Ok(Arc::new(LocalQueue { process: runtime::process()?, state, not_empty, callback_returned }))
        })
    }

    /// Returns a descriptor, or a socket on Windows, that is readable while the queue has tags. It stays open until the queue is closed.
    ///
    /// # Errors
    /// As for [`ensure_open`](Self::ensure_open).
    pub fn descriptor(&self) -> Result<i32> {
        let mut state = self.local()?.state.locked();
        if let Some(flag) = &state.flag {
            return Ok(flag.descriptor());
        }
        let flag = ReadyFlag::reusable().map_err(|error| resource_error(&error))?;
        if !state.completed.is_empty() {
            flag.raise();
        }
        Ok(state.flag.insert(flag).descriptor())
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
            let entry = state.completed.pop_first();
            state.lower_flag_if_empty();
            let left = timeout.map_or(CHECK_INTERVAL, |timeout| timeout.saturating_sub(started.elapsed()));
            if entry.is_some() || left.is_zero() {
                return Ok(entry.map(|(_, entry)| entry.tag));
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
        if !state.completed.is_empty() {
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
        (state.closed, state.callback, state.flag) = (true, None, None);
        let entries = [std::mem::take(&mut state.pending), std::mem::take(&mut state.completed)];
        queue.wait_for_running_callback(state);
        for call in entries.iter().flat_map(BTreeMap::values).filter_map(|entry| entry.call.upgrade()) {
            call.abort(closed_error());
        }
    }
}

impl LocalQueue {
    /// Adds a pending call, and returns its key.
    pub(super) fn insert(&self, tag: usize, call: Weak<dyn Abort>) -> Result<u64> {
        let mut state = self.state.locked();
        if state.closed {
            return Err(closed_error());
        }
        let key = state.new_key();
        state.pending.insert(key, Entry { tag, call });
        Ok(key)
    }

    /// Moves a pending call to the end of the completed ones, and returns its new key.
    pub(super) fn complete(self: &Arc<Self>, key: u64) -> u64 {
        let mut state = self.state.locked();
        let Some(entry) = state.pending.remove(&key) else { return key };
        if let Some(flag) = state.flag.as_ref().filter(|_| state.completed.is_empty()) {
            flag.raise();
        }
        let key = state.new_key();
        state.completed.insert(key, entry);
        self.schedule_callback(&mut state);
        self.not_empty.notify_one();
        key
    }

    /// Forgets a call, so that its tag is not reported.
    pub(super) fn remove(&self, key: u64) {
        let mut state = self.state.locked();
        if state.pending.remove(&key).is_none() && state.completed.remove(&key).is_some() {
            state.lower_flag_if_empty();
        }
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

impl State {
    fn new_key(&mut self) -> u64 {
        self.next_key += 1;
        self.next_key
    }

    fn lower_flag_if_empty(&self) {
        if let Some(flag) = self.flag.as_ref().filter(|_| self.completed.is_empty()) {
            flag.lower();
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
