//! Interpreter shutdown. Clean-up code may use locks until the last `__del__`, and daemon threads must not attach again.

use pyo3::prelude::*;
use quorlock::bridge;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The thread that finalizes the interpreter, identified by the address of its [`MARK`]; 0 before shutdown.
static FINALIZING_THREAD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static MARK: u8 = const { 0 };
}

fn this_thread() -> usize {
    MARK.with(|mark| std::ptr::from_ref(mark) as usize)
}

/// Records that the program has ended, and that this thread runs its clean-up. The leases of the other `running_threads` are left to their
/// TTL.
#[pyfunction]
pub fn begin_ending(py: Python<'_>, running_threads: Vec<usize>) {
    bridge::begin_exit(Some(running_threads));
    FINALIZING_THREAD.store(this_thread(), Ordering::Release);
    // Let the threads that are already waiting to attach run first.
    py.detach(std::thread::yield_now);
}

/// Makes the end of the interpreter's finalization do what the core does at `exit`.
#[pyfunction]
pub fn release_after_finalization(_py: Python<'_>) {
    #[allow(unsafe_code, reason = "there is no safe form")]
    // SAFETY: the function does not use the interpreter, and an extension module is never unloaded. If Python's table of exit functions is
    // full, leases are left to their TTL.
    unsafe {
        pyo3::ffi::Py_AtExit(Some(bridge::at_end));
    }
}

/// Returns whether shutdown has begun, so that only clean-up code still runs.
pub fn begun() -> bool {
    FINALIZING_THREAD.load(Ordering::Acquire) != 0
}

pub fn begun_on_another_thread() -> bool {
    begun() && FINALIZING_THREAD.load(Ordering::Acquire) != this_thread()
}

/// Returns whether the interpreter is being finalized, or has been.
fn is_finalizing() -> bool {
    #[allow(unsafe_code, reason = "there is no safe form")]
    // SAFETY: this function may be called at any time.
    let finalizing = unsafe { pyo3::ffi::Py_IsFinalizing() };
    finalizing != 0
}

/// Runs `work` on a thread that has detached from the interpreter, unless that is being finalized.
///
/// `Python::try_attach` would also refuse while `site` runs, because the interpreter counts as initialized only afterwards.
pub fn reattach<T>(work: impl FnOnce(Python<'_>) -> T) -> Option<T> {
    #[allow(unsafe_code, reason = "there is no safe form")]
    // SAFETY: the interpreter has already run this thread, and is not being finalized.
    (!is_finalizing()).then(|| unsafe { Python::attach_unchecked(work) })
}

/// Parks a daemon thread forever if the interpreter has been finalized. Call it while detached.
pub fn park_if_finalized() {
    while is_finalizing() && FINALIZING_THREAD.load(Ordering::Acquire) != this_thread() {
        std::thread::park();
    }
}
