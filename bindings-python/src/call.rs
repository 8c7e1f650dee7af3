//! Runs an operation: either a thread blocks on it, or an event loop awaits it. No other module does either.
//!
//! A [`Call`] is an operation with its arguments that has not started yet. Its result stays a Rust value until a thread that is attached to
//! the interpreter fetches it. A result that nobody fetches is dropped, and dropping a core lease releases it. So a lock that is granted
//! after its caller has left is always released.

use crate::queue::{Completion, Queue, Ticket};
use crate::{credentials, errors, mailbox, shutdown};
use pyo3::prelude::*;
use quorlock::bridge;
use quorlock::{Error, ErrorKind, Result};
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};

type Work = Pin<Box<dyn Future<Output = Result<Completion>> + Send>>;

/// An operation with its arguments, which can be run once.
#[pyclass(frozen, generic, module = "quorlock._quorlock")]
pub struct Call {
    state: Mutex<State>,
    /// Whether the call keeps running if its caller cancels it after it has started.
    unstoppable: bool,
}

enum State {
    New(Work),
    Started(Ticket),
    Finished,
}

impl Call {
    /// Creates a call that runs `work`, and converts its result to Python with `convert`.
    pub fn new<T: Send + 'static>(
        work: impl Future<Output = Result<T>> + Send + 'static,
        convert: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> Call {
        let work: Work = Box::pin(async move {
            let value = work.await?;
            Ok(Box::new(move |py: Python<'_>| convert(py, value)) as Completion)
        });
        Call { state: Mutex::new(State::New(work)), unstoppable: false }
    }

    /// Makes the call keep running if its caller cancels it, because an operation such as a release must not be left undone.
    pub fn unstoppable(self) -> Call {
        Call { unstoppable: true, ..self }
    }

    fn replace(&self, state: State) -> State {
        std::mem::replace(&mut *self.state.lock().unwrap_or_else(PoisonError::into_inner), state)
    }

    fn take_work(&self, py: Python<'_>) -> PyResult<Work> {
        mailbox::listen_after_fork(py)?;
        credentials::ensure_thread(py)?;
        match self.replace(State::Finished) {
            State::New(work) => Ok(work),
            state => {
                self.replace(state);
                Err(errors::to_python(py, Error::new(ErrorKind::Internal, "a call was run twice")))
            }
        }
    }
}

fn failed(error: Error) -> Completion {
    Box::new(move |py| Err(errors::to_python(py, error)))
}

/// Returns the hub that schedules this thread's greenlets, if there is one (`quorlock/_greenlets.py`).
fn hub(py: Python<'_>) -> PyResult<Option<Bound<'_, PyAny>>> {
    #[allow(unsafe_code, reason = "importing `sys` costs more than all else here")]
    // SAFETY: the thread is attached, and the dictionary lives as long as the interpreter.
    let modules = unsafe { Borrowed::from_ptr(py, pyo3::ffi::PyImport_GetModuleDict()) };
    if !modules.contains("greenlet")? {
        return Ok(None);
    }
    // SQLAlchemy imports greenlet too, so this often runs on every call, and a lookup is much cheaper than an import.
    let name = "quorlock._greenlets";
    let greenlets = match modules.get_item(name) {
        Ok(module) if !module.is_none() => module,
        _ => py.import(name)?.into_any(),
    };
    let hub = greenlets.call_method0("hub")?;
    Ok((!hub.is_none()).then_some(hub))
}

/// Raises this thread's pending exception: one from a signal handler in the main thread, or one that another thread has set, as Dramatiq
/// does at a job's time limit. The second kind is only delivered when Python code runs, so this calls a Python function.
fn check_interrupts(py: Python<'_>) -> PyResult<()> {
    py.check_signals()?;
    if shutdown::begun() {
        return Ok(());
    }
    py.import("quorlock._greenlets")?.call_method0("breathe").map(drop)
}

#[pymethods]
impl Call {
    /// Blocks this thread, detached from the interpreter, until the result arrives. An exception from a signal handler (Ctrl-C) or another
    /// thread cancels and undoes the call. If the thread has other greenlets, only the calling one blocks.
    fn wait(this: &Bound<'_, Self>) -> PyResult<Py<PyAny>> {
        let py = this.py();
        if let Some(hub) = hub(py)? {
            return Ok(hub.call_method1("wait", (this,))?.unbind());
        }
        let work = this.get().take_work(py)?;
        let outcome = py.detach(|| {
            // A thread that attaches during finalization never returns, and would stay in the lock's queue forever.
            let check = || {
                if shutdown::begun_on_another_thread() {
                    Ok(())
                } else {
                    shutdown::reattach(check_interrupts).unwrap_or(Ok(()))
                }
            };
            let outcome = catch_unwind(AssertUnwindSafe(|| bridge::wait(work, check)));
            shutdown::park_if_finalized();
            outcome
        });
        outcome.unwrap_or_else(|_panic| Ok(Err(bridge::panic_error())))?.unwrap_or_else(failed)(py)
    }

    /// Starts the call. The event loop that owns `queue` settles `future` with its error, or with a list of its one result.
    fn start(&self, py: Python<'_>, queue: &Queue, future: Bound<'_, PyAny>) -> PyResult<()> {
        let work = self.take_work(py)?;
        let ticket = queue.submit(future.unbind(), |reply| {
            let send = move |result: Result<Completion>| reply.send(result.unwrap_or_else(failed));
            let task = bridge::begin(queue.event_loop(), bridge::catch_panic(work), send);
            (!self.unstoppable).then_some(task)
        });
        self.replace(State::Started(ticket));
        Ok(())
    }

    /// Cancels a started call and undoes it, even if its result has arrived. An unstoppable call keeps running.
    fn cancel(&self) {
        if let State::Started(ticket) = self.replace(State::Finished) {
            ticket.cancel();
        }
    }
}
