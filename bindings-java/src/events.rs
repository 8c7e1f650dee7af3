//! The queue of results, log events and requests for credentials, which `Dispatcher.java` reads.

use crate::value::{Value, list};
use futures_util::task::AtomicWaker;
use quorlock::bridge::{self, Completions, camel_case_options};
use quorlock::log::{self, Event, Level};
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::Poll;

/// Bounds what Java must allocate for one batch.
const MAX_BATCH: usize = 256;

static READER: AtomicWaker = AtomicWaker::new();

/// Whether the logger wanted INFO events at the last call of a job.
static LOGS_SKIPS: AtomicBool = AtomicBool::new(true);

/// The encoded events. Each stays until Java has handled it, which can fail while its heap is full.
static QUEUE: LazyLock<Completions<Arc<Vec<u8>>>> = LazyLock::new(|| {
    Completions::with_wake_hook(|_| {
        READER.wake();
        true
    })
});

/// Queues an event: its kind, and then its fields. Any thread may call this.
pub fn push(event: Value) {
    QUEUE.push(Arc::new(event.encode()));
}

/// Returns whether Java has handled every event.
pub fn are_handled() -> bool {
    QUEUE.read_from(0, 1).is_empty()
}

/// Drops the events before number `next`, and returns the following ones.
///
/// While it waits for one, this thread reads the servers' replies, which saves a thread switch per call.
pub fn read(next: u64, wait: bool) -> Value {
    let mut events = QUEUE.read_from(next, MAX_BATCH);
    if wait && events.is_empty() {
        bridge::block_on(poll_fn(|context| {
            READER.register(context.waker());
            events = QUEUE.read_from(next, MAX_BATCH);
            if events.is_empty() { Poll::Pending } else { Poll::Ready(()) }
        }));
    }
    events.into_iter().map(Value::Encoded).collect()
}

/// Queues the core's log events from now on.
pub fn forward_logs(debug: bool) {
    log::set_nonblocking_hook(if debug { Level::Debug } else { Level::Info }, Box::new(push_log));
}

/// Sets whether a job's stored result is logged. That event passes two threads, which costs more than reading the result.
pub fn log_skips(wanted: bool) {
    LOGS_SKIPS.store(wanted, Ordering::Relaxed);
}

fn push_log(event: &Event) {
    if event.id == log::JOB_SKIPPED && !LOGS_SKIPS.load(Ordering::Relaxed) {
        return;
    }
    let level = match event.level {
        Level::Debug => "DEBUG",
        Level::Info => "INFO",
        Level::Warn => "WARNING",
        Level::Error => "ERROR",
    };
    let mut event = Event { message: camel_case_options(&event.message), ..event.clone() };
    for (_, value) in event.fields.iter_mut().filter(|(name, _)| matches!(*name, "cause" | "error")) {
        *value = camel_case_options(value);
    }
    push(list!["log", level, event.to_string()]);
}
