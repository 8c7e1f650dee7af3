//! The queue of results, log events and requests for credentials, which `Dispatcher.java` reads.

use crate::handles::locked;
use crate::value::{Value, list};
use quorlock::bridge::{self, camel_case_options};
use quorlock::log::{self, Event, Level};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::{Poll, Waker};

/// Bounds what Java must allocate for one batch.
const MAX_BATCH: usize = 256;

struct Queue {
    /// The encoded events, from number `first` on. Each stays until Java has handled it, which can fail while its heap is full.
    events: VecDeque<Vec<u8>>,
    first: u64,
    reader: Option<Waker>,
}

static QUEUE: Mutex<Queue> = Mutex::new(Queue { events: VecDeque::new(), first: 0, reader: None });

/// Queues an event: its kind, and then its fields. Any thread may call this.
pub fn push(event: Value) {
    let (event, mut queue) = (event.encode(), locked(&QUEUE));
    queue.events.push_back(event);
    let reader = queue.reader.take();
    drop(queue);
    reader.into_iter().for_each(Waker::wake);
}

/// Drops the events before number `next`, and returns the following ones.
///
/// While it waits for one, this thread reads the servers' replies, which saves a thread switch per call.
pub fn read(next: u64, wait: bool) -> Value {
    let batch = |reader: Option<&Waker>| {
        let mut queue = locked(&QUEUE);
        while queue.first < next && queue.events.pop_front().is_some() {
            queue.first += 1;
        }
        if queue.events.is_empty() {
            queue.reader = reader.cloned();
            return None;
        }
        Some(queue.events.iter().take(MAX_BATCH).cloned().map(Value::Bytes).collect())
    };
    match batch(None) {
        Some(events) => events,
        None if wait => {
            bridge::block_on(poll_fn(|context| batch(Some(context.waker())).map_or(Poll::Pending, Poll::Ready)))
        }
        None => Value::List(Vec::new()),
    }
}

/// Queues the core's log events from now on.
pub fn forward_logs(debug: bool) {
    log::set_nonblocking_hook(if debug { Level::Debug } else { Level::Info }, Box::new(push_log));
}

fn push_log(event: &Event) {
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
