//! Defers `pthread_cancel` until a call returns, because a thread must not unwind through the library.

use std::ffi::c_int;

const DISABLE: c_int = if cfg!(target_vendor = "apple") { 0 } else { 1 };

#[cfg(unix)]
unsafe extern "C" {
    fn pthread_setcancelstate(state: c_int, old: *mut c_int) -> c_int;
}

/// Windows threads cannot be cancelled.
#[cfg(windows)]
unsafe fn pthread_setcancelstate(_: c_int, _: *mut c_int) -> c_int {
    0
}

/// Runs `body` with cancellation disabled. This is not async-signal-safe.
pub(crate) fn deferred<T>(body: impl FnOnce() -> T) -> T {
    let previous = disable();
    let result = body();
    // SAFETY: this restores the thread's previous state.
    unsafe { pthread_setcancelstate(previous, &mut 0) };
    result
}

/// Disables cancellation, and returns the previous state. Call it before a callback, because the program could cancel the library thread
/// that runs it. If the callback runs on one of the program's threads, the enclosing call restores the state.
pub(crate) fn disable() -> c_int {
    let mut previous = DISABLE;
    // SAFETY: the state is valid, and `previous` is writable.
    unsafe { pthread_setcancelstate(DISABLE, &mut previous) };
    previous
}
