//! The end of the interpreter: clean-up may use locks until the last `__del__`, and daemon threads must not come back.

use pyo3::prelude::*;
use quorlock::bridge;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The thread that ends the interpreter, by the address of its [`MARK`].
static ENDS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static MARK: u8 = const { 0 };
}

fn this_thread() -> usize {
    MARK.with(|mark| std::ptr::from_ref(mark) as usize)
}

/// Notes that the program has ended but for its clean-up, on this thread. The leases of the other `running_threads` are left to their TTL.
#[pyfunction]
pub fn begin_ending(py: Python<'_>, running_threads: Vec<usize>) {
    bridge::begin_exit(Some(running_threads));
    ENDS.store(this_thread(), Ordering::Release);
    // Those who wait for the interpreter already have their turn.
    py.detach(std::thread::yield_now);
}

/// Makes the end of the interpreter's finalization do what the core does at `exit`.
#[pyfunction]
pub fn release_after_finalization(_py: Python<'_>) {
    #[allow(unsafe_code, reason = "there is no safe form")]
    // SAFETY: the function does not use the interpreter, and an extension module is never unloaded. If Python has no room for it, leases
    // are left to their TTL.
    unsafe {
        pyo3::ffi::Py_AtExit(Some(bridge::at_end));
    }
}

/// Whether the program has ended but for its clean-up.
pub fn begun() -> bool {
    ENDS.load(Ordering::Acquire) != 0
}

/// The same, on another thread than this.
pub fn elsewhere() -> bool {
    begun() && ENDS.load(Ordering::Acquire) != this_thread()
}

/// To be called detached: keeps a daemon thread for ever from an interpreter that is gone.
pub fn leave_if_over() {
    #[allow(unsafe_code, reason = "there is no safe form")]
    // SAFETY: may be asked at any time.
    let there = unsafe { pyo3::ffi::Py_IsInitialized() } != 0;
    while !there && ENDS.load(Ordering::Acquire) != this_thread() {
        std::thread::park();
    }
}
