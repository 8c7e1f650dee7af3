//! Logging macros, and the queue that carries log events from the executor to the program's `tracing` subscriber or log hook.
//!
//! A subscriber is user code and may block, for example on a full pipe. On the executor that would stop every renewal and every lost
//! signal of the process. So the macros here copy an event's fields into a bounded queue, and a thread of its own calls the subscriber.
//! The core logs through these macros only; `clippy.toml` forbids those of `tracing`.

use crate::runtime::sync::Locked;
use crate::runtime::{PerProcess, ProcessLocal, callback_threads, threads};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Level, dispatcher};

/// The capacity of the queue. Debug events may use half of it, so that a burst of them displaces no warning.
const CAPACITY: usize = 16_384;

/// The lowest [`rank`] that the log hook wants; 0 while events go to the program's own subscriber.
pub(crate) static HOOK_RANK: AtomicI32 = AtomicI32::new(0);

/// Whether the hook is a binding's own queue, which never blocks and is therefore called directly.
pub(crate) static HOOK_IS_NONBLOCKING: AtomicBool = AtomicBool::new(false);

/// The ID of the warning about a lease that was dropped without a release.
pub const LEASE_DROPPED: &str = "lease_dropped";
/// The ID of the warning that this client has broken a lock.
pub const LOCK_BROKEN: &str = "lock_broken";
/// The ID of the event for each call of a run-once job that finds a stored result.
pub const JOB_SKIPPED: &str = "job_skipped";

/// Logs an event with the target `quorlock`. Fields are written as for `tracing`: `name`, `%name`, `name = value` or `name = %value`.
///
/// An event that a binding must recognize starts with `@ID`, a constant that becomes the event's name.
///
/// A `%` field is recorded as a string, which a subscriber escapes. It prints the message as it is, so that is escaped here.
macro_rules! event {
    ($level:tt [$($copies:tt)*] [$($fields:tt)*] $name:ident = %$value:expr, $($rest:tt)+) => {
        $crate::runtime::events::event!($level [$($copies)* let copy = $value.to_string();] [$($fields)* $name = copy,] $($rest)+)
    };
    ($level:tt [$($copies:tt)*] [$($fields:tt)*] $name:ident = $value:expr, $($rest:tt)+) => {
        $crate::runtime::events::event!($level [$($copies)* let copy = $value.to_owned();] [$($fields)* $name = copy,] $($rest)+)
    };
    ($level:tt $copies:tt $fields:tt %$name:ident, $($rest:tt)+) => {
        $crate::runtime::events::event!($level $copies $fields $name = %$name, $($rest)+)
    };
    ($level:tt $copies:tt $fields:tt $name:ident, $($rest:tt)+) => {
        $crate::runtime::events::event!($level $copies $fields $name = $name, $($rest)+)
    };
    (($level:ident $($id:path)?) [$($copies:tt)*] [$($fields:tt)*] $message:literal) => {
        if $crate::runtime::events::enabled(tracing::Level::$level) {
            $($copies)*
            let message = $crate::error::text::one_line(&format!($message));
            let emit = move || tracing::event!($(name: $id,)? target: "quorlock", tracing::Level::$level, $($fields)* "{message}");
            $crate::runtime::events::enqueue(tracing::Level::$level, emit);
        }
    };
}

macro_rules! debug { ($($event:tt)+) => { $crate::runtime::events::event!((DEBUG) [] [] $($event)+) } }
macro_rules! info {
    (@$id:path, $($event:tt)+) => { $crate::runtime::events::event!((INFO $id) [] [] $($event)+) };
    ($($event:tt)+) => { $crate::runtime::events::event!((INFO) [] [] $($event)+) };
}
macro_rules! warning {
    (@$id:path, $($event:tt)+) => { $crate::runtime::events::event!((WARN $id) [] [] $($event)+) };
    ($($event:tt)+) => { $crate::runtime::events::event!((WARN) [] [] $($event)+) };
}
macro_rules! error { ($($event:tt)+) => { $crate::runtime::events::event!((ERROR) [] [] $($event)+) } }
pub(crate) use {debug, error, event, info, warning as warn};

/// Returns the number of a level, from 1 for debug to 4 for error.
fn rank(level: Level) -> i32 {
    match level {
        Level::ERROR => 4,
        Level::WARN => 3,
        Level::INFO => 2,
        _ => 1,
    }
}

/// Returns whether events of this level may have a consumer. Calls no user code.
pub(crate) fn enabled(level: Level) -> bool {
    match HOOK_RANK.load(Ordering::Relaxed) {
        // The simulation has no log thread.
        _ if cfg!(quorlock_sim) && !HOOK_IS_NONBLOCKING.load(Ordering::Relaxed) => false,
        // Without a subscriber, `tracing` may still pass events to the `log` crate.
        0 => level <= Level::INFO || level <= LevelFilter::current(),
        lowest => rank(level) >= lowest,
    }
}

/// Queues `emit` for the log thread, or counts it as dropped if the queue is full. Never waits for the subscriber.
pub(crate) fn enqueue(level: Level, emit: impl FnOnce() + Send + 'static) {
    if HOOK_IS_NONBLOCKING.load(Ordering::Relaxed) {
        return emit();
    }
    let queue = QUEUE.get_or_default();
    // The calling thread may have a subscriber of its own.
    let subscriber = dispatcher::get_default(|current| (!current.is::<NoSubscriber>()).then(|| current.clone()));
    let entry = Entry { subscriber, emit: Box::new(emit) };
    let mut state = queue.state.locked();
    if state.entries.len() < if level <= Level::INFO { CAPACITY } else { CAPACITY / 2 } {
        state.entries.push_back(entry);
        state.queued += 1;
    } else {
        state.dropped += 1;
    }
    if !state.has_thread {
        let queue = queue.clone();
        state.has_thread = threads::spawn_thread(move || queue.deliver_forever()).is_ok();
    }
    queue.not_empty.notify_one();
}

/// Waits until the events that are queued now have been delivered, at most for `timeout`. Does not wait twice for the same blocked event.
pub(crate) fn flush(timeout: Duration) {
    if let Some(queue) = QUEUE.get() {
        let state = queue.state.locked();
        if state.stuck_at == Some(state.delivered) {
            return;
        }
        let queued = state.queued;
        let waited = queue.progress.wait_timeout_while(state, timeout, |state| state.delivered < queued);
        let (mut state, waited) = waited.unwrap_or_else(PoisonError::into_inner);
        state.stuck_at = waited.timed_out().then_some(state.delivered);
    }
}

/// A forked child has a queue and a thread of its own.
static QUEUE: PerProcess<Queue> = PerProcess::new();

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    not_empty: Condvar,
    progress: Condvar,
}

#[derive(Default)]
struct State {
    entries: VecDeque<Entry>,
    queued: u64,
    delivered: u64,
    /// What `delivered` was when a flush last timed out.
    stuck_at: Option<u64>,
    /// Events that found the queue full, and have not been reported yet.
    dropped: u64,
    has_thread: bool,
}

struct Entry {
    subscriber: Option<Dispatch>,
    emit: Box<dyn FnOnce() + Send>,
}

impl ProcessLocal for Queue {}

impl Queue {
    /// The main loop of the log thread.
    fn deliver_forever(&self) {
        loop {
            let waited = self.not_empty.wait_while(self.state.locked(), |state| state.entries.is_empty());
            let mut state = waited.unwrap_or_else(PoisonError::into_inner);
            let Some(Entry { subscriber, emit }) = state.entries.pop_front() else { continue };
            let count = std::mem::take(&mut state.dropped);
            drop(state);
            let emit = move || {
                emit();
                if count > 0 {
                    tracing::event!(target: "quorlock", Level::WARN, count, "log events were dropped: the log handler is too slow");
                }
            };
            callback_threads::run_user_code(|| match subscriber {
                Some(subscriber) => dispatcher::with_default(&subscriber, emit),
                None => emit(),
            });
            self.state.locked().delivered += 1;
            self.progress.notify_all();
        }
    }
}
