//! How a verb is run: a thread blocks on it, or an event loop awaits it. The only place that does either.
//!
//! A [`Call`] is a verb with its arguments, not begun yet. Its answer stays in the core's form until a thread that is
//! attached to the interpreter fetches it; an answer that nobody fetches is dropped, and dropping a lease of the core
//! releases it. So a lock that was granted to a caller who has left is given back, whatever made him leave.

use crate::queue::{Answer, Queue, Ticket, panicked};
use crate::{credentials, errors, shutdown};
use pyo3::intern;
use pyo3::prelude::*;
use quorlock::bridge;
use quorlock::{Error, ErrorKind, Result};
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};

type Work = Pin<Box<dyn Future<Output = Answer> + Send>>;

/// One verb with its arguments, to be run once.
#[pyclass(frozen, generic, module = "quorlock._quorlock")]
pub struct Call {
    state: Mutex<State>,
    /// Whether it goes on, once begun, when its caller gives it up.
    unstoppable: bool,
}

enum State {
    New(Work),
    Started(Ticket),
    Over,
}

impl Call {
    /// A call of `work`, whose result `convert` brings to Python.
    pub fn new<T: Send + 'static>(
        work: impl Future<Output = Result<T>> + Send + 'static,
        convert: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> Call {
        let work: Work = Box::pin(async move {
            let result = work.await;
            let answer: Answer = Box::new(move |py| match result {
                Ok(value) => convert(py, value),
                Err(error) => Err(errors::to_python(py, error)),
            });
            answer
        });
        Call { state: Mutex::new(State::New(work)), unstoppable: false }
    }

    /// The same, going on when its caller gives it up: what ends something must not be left undone.
    pub fn unstoppable(self) -> Call {
        Call { unstoppable: true, ..self }
    }

    fn replace(&self, state: State) -> State {
        std::mem::replace(&mut *self.state.lock().unwrap_or_else(PoisonError::into_inner), state)
    }

    fn take_work(&self, py: Python<'_>) -> PyResult<Work> {
        credentials::ensure_thread(py)?;
        match self.replace(State::Over) {
            State::New(work) => Ok(work),
            state => {
                self.replace(state);
                Err(errors::to_python(py, Error::new(ErrorKind::Internal, "a call was run twice")))
            }
        }
    }
}

/// What switches between the greenlets of this thread, if there are any (`quorlock/_greenlets.py`).
fn hub(py: Python<'_>) -> PyResult<Option<Bound<'_, PyAny>>> {
    #[allow(unsafe_code, reason = "importing `sys` costs more than all else here")]
    // SAFETY: the interpreter is attached, and the dictionary is its own as long as it lives.
    let modules = unsafe { Borrowed::from_ptr(py, pyo3::ffi::PyImport_GetModuleDict()) };
    if !modules.contains(intern!(py, "greenlet"))? {
        return Ok(None);
    }
    let hub = py.import(intern!(py, "quorlock._greenlets"))?.call_method0(intern!(py, "hub"))?;
    Ok((!hub.is_none()).then_some(hub))
}

/// Raises what waits to be raised in this thread: by the handler of a signal in the main one, in any by another thread, as Dramatiq ends
/// a job whose time is over. That comes only where Python code begins to run.
fn look(py: Python<'_>) -> PyResult<()> {
    py.check_signals()?;
    if shutdown::begun() {
        return Ok(());
    }
    py.import(intern!(py, "quorlock._greenlets"))?.call_method0(intern!(py, "breathe")).map(drop)
}

#[pymethods]
impl Call {
    /// Blocks this thread, detached from the interpreter, until the answer is there. What other threads and signals raise in it is looked
    /// for meanwhile: then (Ctrl-C) the call is given up and undone. If the thread has other greenlets, only the caller's
    /// waits.
    fn wait(this: &Bound<'_, Self>) -> PyResult<Py<PyAny>> {
        let py = this.py();
        if let Some(hub) = hub(py)? {
            return Ok(hub.call_method1(intern!(py, "wait"), (this,))?.unbind());
        }
        let work = this.get().take_work(py)?;
        let ended = py.detach(|| {
            // Whoever would wait for the interpreter at its end would never come back, and stand in a queue for ever.
            let check = || if shutdown::elsewhere() { Ok(()) } else { Python::try_attach(look).unwrap_or(Ok(())) };
            let ended = catch_unwind(AssertUnwindSafe(|| bridge::wait(work, check)));
            shutdown::leave_if_over();
            ended
        });
        ended.unwrap_or_else(|_panic| Ok(panicked()))?(py)
    }

    /// Begins the call; its answer settles `future` when the event loop that owns `queue` turns.
    fn start(&self, py: Python<'_>, queue: &Queue, future: Bound<'_, PyAny>) -> PyResult<()> {
        let work = self.take_work(py)?;
        let ticket = queue.submit(future.unbind(), |reply| {
            let task = bridge::begin(queue.event_loop(), work, move |answer| reply.send(answer));
            (!self.unstoppable).then_some(task)
        });
        self.replace(State::Started(ticket));
        Ok(())
    }

    /// Gives up a call that was begun, and undoes it (unless it is unstoppable), even if its answer has come by now.
    fn cancel(&self) {
        if let State::Started(ticket) = self.replace(State::Over) {
            ticket.cancel();
        }
    }
}
