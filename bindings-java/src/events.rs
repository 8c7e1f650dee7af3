//! The queue of results, log events and requests for credentials, which `Dispatcher.java` empties.

use crate::handles::locked;
use crate::value::{Value, list};
use quorlock::bridge::{self, camel_case_options};
use quorlock::log::{self, Event, Level};
use std::sync::Mutex;
use std::task::{Poll, Waker};

static QUEUE: Mutex<(Vec<Value>, Option<Waker>)> = Mutex::new((Vec::new(), None));

/// Queues an event: its kind, and then its fields. Any thread may call this.
pub fn push(event: Value) {
    let mut queue = locked(&QUEUE);
    queue.0.push(event);
    let waker = queue.1.take();
    drop(queue);
    waker.into_iter().for_each(Waker::wake);
}

/// Takes all events. While it waits for one, this thread reads the servers' replies, which saves a thread switch per call.
pub fn take(wait: bool) -> Value {
    if !wait {
        return Value::List(std::mem::take(&mut locked(&QUEUE).0));
    }
    bridge::block_on(std::future::poll_fn(|context| {
        let mut queue = locked(&QUEUE);
        if queue.0.is_empty() {
            queue.1 = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Value::List(std::mem::take(&mut queue.0)))
    }))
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
