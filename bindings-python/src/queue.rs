//! Delivers results to an event loop. Each loop has one queue, and one wake-up serves many results.
//!
//! A core thread pushes a result and, only if the queue was empty, writes one byte to a socket that the loop watches. The loop then settles
//! every future whose result has arrived. Under load, this batching is several times faster than a `call_soon_threadsafe` per result.
//!
//! Where possible, the loop also polls the servers itself through a second descriptor, so that no other thread is involved.
//!
//! The loop's reader callback is the only strong reference to a queue. Closing the loop drops the queue, which silently cancels and undoes
//! every pending call.

use crate::errors;
use crate::mailbox::{Inbox, Mailbox};
use crate::socket::{self, Socket};
use pyo3::exceptions::PyNotImplementedError;
use pyo3::intern;
use pyo3::prelude::*;
use quorlock::bridge::{EventLoop, Here, Task};
use quorlock::{Error, ErrorKind};
use std::collections::HashMap;
use std::io::{Read, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// A call's result as a Rust value. Calling it converts the result to a Python value or exception.
pub type Completion = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;

/// Returns the completion of a call whose task panicked.
pub fn panicked() -> Completion {
    let error = Error::new(ErrorKind::Internal, "a quorlock task panicked; please report this bug");
    Box::new(move |py| Err(errors::to_python(py, error)))
}

/// The results for one event loop.
#[pyclass(frozen, weakref, module = "quorlock._quorlock")]
pub struct Queue(Arc<Shared>, OnceLock<Option<EventLoop>>);

struct Shared {
    here: Here,
    next_id: AtomicU64,
    /// The results that core threads have delivered, in order. `None` once the queue has been dropped.
    completions: Mutex<Option<Vec<(u64, Completion)>>>,
    /// The pending calls. They contain Python objects, so only attached threads insert or remove them.
    calls: Mutex<HashMap<u64, Pending>>,
    waker: Waker,
    /// Set while the loop polls the servers. It takes the results right afterwards, so it needs no wake-up.
    polling: AtomicBool,
}

struct Pending {
    future: Py<PyAny>,
    task: Option<Task>,
}

/// How the loop is notified of results.
enum Waker {
    /// The loop watches the first socket of this pair.
    Socket(Socket, Socket),
    /// The loop has no `add_reader`, so the mailbox's thread wakes it.
    Inbox(Arc<Inbox>, u64),
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The sender of one call's result. If a `required` result is still awaited when this is dropped, the task has panicked, which is reported.
pub struct Reply {
    shared: Arc<Shared>,
    id: u64,
    required: bool,
}

impl Reply {
    /// Delivers the result. Any thread that runs the core may call this, because it is quick and never attaches.
    pub fn send(mut self, completion: Completion) {
        self.push(completion);
    }

    fn push(&mut self, completion: Completion) {
        self.required = false;
        let mut completions = lock(&self.shared.completions);
        let Some(waiting) = completions.as_mut() else { return };
        waiting.push((self.id, completion));
        let first = waiting.len() == 1 && !self.shared.polling.load(Ordering::SeqCst);
        drop(completions);
        if first {
            match &self.shared.waker {
                // Fails only if the socket is full of wake-ups already.
                Waker::Socket(_, writer) => drop((&*writer).write(&[1])),
                Waker::Inbox(inbox, key) => inbox.wake(*key),
            }
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        if self.required && lock(&self.shared.calls).contains_key(&self.id) {
            self.push(panicked());
        }
    }
}

/// A handle for cancelling a pending call.
pub struct Ticket {
    shared: Arc<Shared>,
    id: u64,
}

impl Ticket {
    /// Cancels the call and undoes its work. Its result is dropped, whether it has already arrived or not.
    pub fn cancel(&self) {
        let pending = lock(&self.shared.calls).remove(&self.id);
        if let Some(Pending { task: Some(task), .. }) = &pending {
            task.cancel();
        }
    }
}

impl Queue {
    /// Registers `future` for the result of the call that `begin` starts. `begin` returns the task if cancelling the call should stop it.
    pub fn submit(&self, future: Py<PyAny>, begin: impl FnOnce(Reply) -> Option<Task>) -> Ticket {
        let (ticket, reply) = self.register(future, true);
        let task = begin(reply);
        if let Some(pending) = lock(&self.0.calls).get_mut(&ticket.id) {
            pending.task = task;
        }
        ticket
    }

    /// Registers `future` for an event that may never happen.
    pub fn watch(&self, future: Py<PyAny>) -> (Ticket, Reply) {
        self.register(future, false)
    }

    /// Returns the queue's loop, if that polls the servers itself.
    pub fn event_loop(&self) -> Option<&EventLoop> {
        self.1.get()?.as_ref()
    }

    fn settle(&self, py: Python<'_>) -> PyResult<()> {
        let completions = lock(&self.0.completions).as_mut().map(std::mem::take).unwrap_or_default();
        for (id, completion) in completions {
            let Some(pending) = lock(&self.0.calls).remove(&id) else { continue };
            let future = pending.future.bind(py);
            if future.call_method0(intern!(py, "done"))?.is_truthy()? {
                continue;
            }
            match completion(py) {
                Ok(value) => future.call_method1(intern!(py, "set_result"), (value,))?,
                Err(error) => future.call_method1(intern!(py, "set_exception"), (error,))?,
            };
        }
        Ok(())
    }

    fn register(&self, future: Py<PyAny>, required: bool) -> (Ticket, Reply) {
        let shared = &self.0;
        let id = shared.next_id.fetch_add(1, Ordering::Relaxed);
        lock(&shared.calls).insert(id, Pending { future, task: None });
        (Ticket { shared: shared.clone(), id }, Reply { shared: shared.clone(), id, required })
    }
}

#[pymethods]
impl Queue {
    /// Creates a queue. Without arguments, a loop watches its `fileno`. Otherwise its wake-ups go to `mailbox`, tagged with `key`.
    #[new]
    #[pyo3(signature = (mailbox=None, key=0))]
    fn new(py: Python<'_>, mailbox: Option<&Mailbox>, key: u64) -> PyResult<Queue> {
        let here = Here::new().map_err(|error| errors::to_python(py, error))?;
        let waker = match mailbox {
            Some(mailbox) => Waker::Inbox(mailbox.inbox().clone(), key),
            None => {
                let (reader, writer) = socket::pair()?;
                reader.set_nonblocking(true)?;
                writer.set_nonblocking(true)?;
                Waker::Socket(reader, writer)
            }
        };
        let shared = Shared {
            here,
            next_id: AtomicU64::new(0),
            completions: Mutex::new(Some(Vec::new())),
            calls: Mutex::default(),
            waker,
            polling: AtomicBool::new(false),
        };
        Ok(Queue(Arc::new(shared), OnceLock::new()))
    }

    /// Returns the descriptor that the loop watches for results.
    fn fileno(&self) -> PyResult<i64> {
        match &self.0.waker {
            Waker::Socket(reader, _) => Ok(socket::fileno(reader)),
            Waker::Inbox(..) => Err(PyNotImplementedError::new_err("this queue is woken through a mailbox")),
        }
    }

    /// Settles the futures whose results have arrived. Runs on the loop's thread.
    fn drain(&self, py: Python<'_>) -> PyResult<()> {
        if !self.0.here.lasts() {
            return Ok(());
        }
        if let Waker::Socket(reader, _) = &self.0.waker {
            // The byte is only a wake-up, so it does not matter if there is none to read.
            let _ = (&*reader).read(&mut [0; 16]);
        }
        self.settle(py)
    }

    /// Returns the descriptor through which the loop polls the servers itself, if the system supports that.
    fn servers_fileno(&self) -> Option<i32> {
        self.1.get_or_init(EventLoop::new).as_ref().map(EventLoop::descriptor)
    }

    /// Reads the servers' replies, and settles the futures that they complete. Runs on the loop's thread.
    fn hear(&self, py: Python<'_>) -> PyResult<()> {
        self.0.polling.store(true, Ordering::SeqCst);
        let lasts = self.event_loop().is_some_and(EventLoop::hear);
        self.0.polling.store(false, Ordering::SeqCst);
        if lasts { self.settle(py) } else { Ok(()) }
    }
}

impl Drop for Queue {
    /// The loop was closed, so cancel all pending calls. The queue is leaked instead in a forked child, where it belongs to the parent, and
    /// after the program has closed all descriptors, whose numbers may have been reused.
    fn drop(&mut self) {
        if !self.0.here.lasts() {
            std::mem::forget(self.0.clone());
            return;
        }
        let completions = lock(&self.0.completions).take();
        let calls = std::mem::take(&mut *lock(&self.0.calls));
        for task in calls.values().filter_map(|pending| pending.task.as_ref()) {
            task.cancel();
        }
        drop((completions, calls));
    }
}
