//! Keeps a fork apart from the log handlers that the library's thread runs.
//!
//! A handler releases the GIL while it holds the lock of its stream, so the program tends to fork just then. Python does not renew that
//! lock, and the child would hang at its first log line. So a fork waits for the running handler, and the next handler waits for the fork.
//!
//! This is native code, because gevent and eventlet replace Python's mutexes, and a signal can interrupt a Python fork hook anywhere.

use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyCFunction};
use quorlock::bridge::{PerProcess, ProcessIdentity, ProcessLocal};
use std::ffi::{c_int, c_void};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::Duration;

/// The longest that a fork waits for a handler.
const MAX_FORK_DELAY: Duration = Duration::from_secs(1);

static GATE: PerProcess<Gate> = PerProcess::new();

#[derive(Default)]
struct Gate {
    threads: Mutex<Threads>,
    changed: Condvar,
}

impl ProcessLocal for Gate {}

#[derive(Default)]
struct Threads {
    in_handler: Vec<ThreadId>,
    /// A thread is here twice if a signal handler forks during its fork.
    in_fork: Vec<ThreadId>,
}

impl Gate {
    fn threads(&self) -> MutexGuard<'_, Threads> {
        self.threads.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn remove_this_thread(threads: &mut Vec<ThreadId>) {
    if let Some(index) = threads.iter().position(|each| *each == thread::current().id()) {
        threads.swap_remove(index);
    }
}

/// Waits until no thread is forking. Forks then wait for this thread's [`end_handler`].
#[pyfunction]
fn begin_handler(py: Python<'_>) {
    let (gate, this) = (GATE.get_or_default(), thread::current().id());
    let mut threads = gate.threads();
    // Detaching for each event would make this thread wait for the GIL each time.
    if threads.in_fork.is_empty() {
        return threads.in_handler.push(this);
    }
    drop(threads);
    py.detach(|| {
        let waited = gate.changed.wait_while(gate.threads(), |threads| !threads.in_fork.is_empty());
        waited.unwrap_or_else(PoisonError::into_inner).in_handler.push(this);
    });
}

#[pyfunction]
fn end_handler() {
    let gate = GATE.get_or_default();
    remove_this_thread(&mut gate.threads().in_handler);
    gate.changed.notify_all();
}

/// The `before` hook of `os.register_at_fork`. Waits for the handlers of other threads, and holds back new ones until [`end_fork`].
#[pyfunction]
fn begin_fork(py: Python<'_>) -> PyResult<()> {
    let (gate, this) = (GATE.get_or_default(), thread::current().id());
    let must_wait = |threads: &mut Threads| threads.in_handler.iter().any(|each| *each != this);
    let mut threads = gate.threads();
    threads.in_fork.push(this);
    if !must_wait(&mut threads) {
        return Ok(());
    }
    drop(threads);
    py.detach(|| {
        let waited = gate.changed.wait_timeout_while(gate.threads(), MAX_FORK_DELAY, must_wait);
        // A handler that is still running may be stuck, and must not delay each worker of a pool.
        waited.unwrap_or_else(PoisonError::into_inner).0.in_handler.retain(|each| *each == this);
        gate.changed.notify_all();
    });
    // Otherwise the next Python hook would run the signal handlers, and Python ignores the exception of a hook.
    let Err(error) = py.check_signals() else { return Ok(()) };
    while py.check_signals().is_err() {}
    raise_after_fork(py, error)
}

/// The `after_in_parent` hook of `os.register_at_fork`.
#[pyfunction]
fn end_fork() {
    let gate = GATE.get_or_default();
    remove_this_thread(&mut gate.threads().in_fork);
    gate.changed.notify_all();
}

/// Raises a signal handler's exception in the parent once this fork has returned, as if the signal had arrived then.
fn raise_after_fork(py: Python<'_>, error: PyErr) -> PyResult<()> {
    let (forker, error) = ((ProcessIdentity::current(), thread::current().id()), Mutex::new(Some(error)));
    let hook = PyCFunction::new_closure(py, None, None, move |_, _| {
        if forker == (ProcessIdentity::current(), thread::current().id()) {
            let error = error.lock().unwrap_or_else(PoisonError::into_inner).take();
            error.into_iter().for_each(raise_in_main_thread);
        }
    })?;
    // The newest hook runs last, so no other hook can get the exception. It does nothing in later forks.
    py.import("os")?.call_method("register_at_fork", (), Some(&[("after_in_parent", hook)].into_py_dict(py)?)).map(drop)
}

/// Raises `error` in the main thread's next Python code.
#[allow(unsafe_code, reason = "there is no safe form")]
fn raise_in_main_thread(error: PyErr) {
    extern "C" fn raise(error: *mut c_void) -> c_int {
        // SAFETY: Python makes this call once, on an attached thread, with the pointer from below.
        unsafe { Box::from_raw(error.cast::<PyErr>()).restore(Python::assume_attached()) };
        -1
    }
    // SAFETY: this function may be called at any time. If Python's queue is full, the error is leaked.
    unsafe { pyo3::ffi::Py_AddPendingCall(Some(raise), Box::into_raw(Box::new(error)).cast()) };
}

pub fn register(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add_function(wrap_pyfunction!(begin_handler, module)?)?;
    module.add_function(wrap_pyfunction!(end_handler, module)?)?;
    module.add_function(wrap_pyfunction!(begin_fork, module)?)?;
    module.add_function(wrap_pyfunction!(end_fork, module)?)
}
