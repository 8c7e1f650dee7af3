//! Delivers log events to Python's `logging`, and wake-ups to event loops that cannot watch a socket.
//!
//! The core reports events on its own threads, which never attach to the interpreter. The events are queued here, and one Python thread,
//! which waits while detached, fetches them (`quorlock/_events.py`).

use crate::{forks, shutdown};
use pyo3::prelude::*;
use quorlock::bridge::ProcessIdentity;
use quorlock::log::{Event, Level, set_hook, set_nonblocking_hook};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

/// The maximum number of queued events while the Python thread cannot run. Further events are counted and dropped.
const CAPACITY: usize = 1000;

/// The [generation](forks::generation) of the last process in which a mailbox has listened.
static LISTENER: AtomicUsize = AtomicUsize::new(0);

/// Gives a forked child its own mailbox at its first call of any kind.
pub fn listen_after_fork(py: Python<'_>) -> PyResult<()> {
    if LISTENER.load(Ordering::SeqCst) == forks::generation() || shutdown::begun() {
        return Ok(());
    }
    py.import("quorlock._events")?.call_method0("listen").map(drop)
}

/// The Python thread's inbox. It lives as long as any sender does.
#[derive(Default)]
pub struct Inbox {
    contents: Mutex<Contents>,
    ready: Condvar,
}

#[derive(Default)]
struct Contents {
    events: Vec<Event>,
    missed: usize,
    wakes: Vec<u64>,
    closed: bool,
}

impl Inbox {
    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn put(&self, change: impl FnOnce(&mut Contents)) {
        change(&mut self.contents());
        self.ready.notify_one();
    }

    /// Requests a wake-up of the event loop with this `key`.
    pub fn wake(&self, key: u64) {
        self.put(|contents| contents.wakes.push(key));
    }

    fn report(&self, event: &Event) {
        self.put(|contents| {
            if contents.events.len() < CAPACITY {
                contents.events.push(event.clone());
            } else {
                contents.missed += 1;
            }
        });
    }
}

/// A log event: its Python level, its message, its whole line and its raw fields.
type Record = (i32, String, String, Vec<(&'static str, String)>);

/// The inbox of one thread in one process. In a forked child, it counts as closed and empty.
#[pyclass(frozen, module = "quorlock._quorlock")]
pub struct Mailbox {
    inbox: Arc<Inbox>,
    process: ProcessIdentity,
}

impl Mailbox {
    /// Returns the inbox, for senders.
    pub fn inbox(&self) -> &Arc<Inbox> {
        &self.inbox
    }
}

#[pymethods]
impl Mailbox {
    #[new]
    fn new() -> Mailbox {
        Mailbox { inbox: Arc::default(), process: ProcessIdentity::current() }
    }

    /// Whether the mailbox belongs to an ancestor of this process.
    #[getter]
    fn inherited(&self) -> bool {
        !self.process.is_current()
    }

    /// Routes log events of Python's `level` and above to this mailbox, and nowhere else.
    fn listen(&self, level: i32) {
        if self.inherited() {
            return;
        }
        let inbox = self.inbox.clone();
        let level = match level {
            ..=10 => Level::Debug,
            11..=20 => Level::Info,
            21..=30 => Level::Warn,
            31.. => Level::Error,
        };
        set_nonblocking_hook(level, Box::new(move |event| inbox.report(event)));
        LISTENER.store(forks::generation(), Ordering::SeqCst);
    }

    /// Waits, detached from the interpreter, and returns the queued events and wake-ups. Returns `None` once the mailbox is closed.
    fn fetch(&self, py: Python<'_>) -> Option<(Vec<Record>, Vec<u64>)> {
        if self.inherited() {
            return None;
        }
        let Contents { mut events, missed, wakes, closed } = py.detach(|| {
            let mut contents = self.inbox.contents();
            while contents.events.is_empty() && contents.wakes.is_empty() && !contents.closed {
                contents = self.inbox.ready.wait(contents).unwrap_or_else(PoisonError::into_inner);
            }
            let closed = contents.closed;
            std::mem::replace(&mut *contents, Contents { closed, ..Contents::default() })
        });
        if closed && events.is_empty() && wakes.is_empty() {
            return None;
        }
        if missed > 0 {
            let message = format!("{missed} more events were not logged: the log handler is too slow");
            events.push(Event { id: "events_missed", level: Level::Warn, message, fields: Vec::new() });
        }
        let to_record = |event: Event| {
            let line = event.to_string();
            (event.level as i32 * 10, event.message, line, event.fields)
        };
        Some((events.into_iter().map(to_record).collect(), wakes))
    }

    /// Closes the mailbox. `fetch` returns what is still queued, and then `None`.
    fn close(&self) {
        if self.inherited() {
            return;
        }
        set_hook(Level::Error, None);
        self.inbox.put(|contents| contents.closed = true);
    }
}

impl Drop for Mailbox {
    /// A forked child leaks the inbox, because a thread of the parent may have been writing to it during the fork.
    fn drop(&mut self) {
        if self.inherited() {
            std::mem::forget(self.inbox.clone());
        }
    }
}
