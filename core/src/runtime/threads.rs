//! Starts quorlock's threads with all signals blocked, and reports when the system is out of threads or file descriptors.

use crate::error::{Error, ErrorKind, Outcome};
use crate::runtime::sys::{self, SignalMask};
use std::thread::Builder;

/// Runs `work` on a new, detached thread.
pub(crate) fn spawn_thread(work: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    with_signals_blocked(|| Builder::new().name("quorlock".to_owned()).spawn(work).map(drop))
}

/// Runs set-up `work` that needs more stack than a coroutine may have: on a short-lived thread, unless this stack has room.
pub(crate) fn on_large_stack<T: Send>(work: impl Fn() -> T + Sync) -> T {
    /// Keeps the locals of `work` out of the caller's frame.
    #[inline(never)]
    fn here<T>(work: &impl Fn() -> T) -> T {
        work()
    }
    // A simulated process exists only on the thread that runs it.
    if cfg!(quorlock_sim) || sys::stack_has_room() {
        return here(&work);
    }
    std::thread::scope(|scope| match with_signals_blocked(|| Builder::new().spawn_scoped(scope, &work)) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(_) => here(&work),
    })
}

/// Threads that `spawn` creates inherit the mask, so they block all signals from their first instruction on.
pub(super) fn with_signals_blocked<T>(spawn: impl FnOnce() -> T) -> T {
    let previous = SignalMask::all().apply();
    let spawned = spawn();
    previous.apply();
    spawned
}

/// Returns the error for a thread, descriptor or timer that the system could not create.
pub(crate) fn resource_error(error: &std::io::Error) -> Error {
    let message = format!("{}: {error}", sys::describe_shortage(error));
    Error::new(ErrorKind::Unavailable, message).with_outcome(Outcome::NotApplied)
}
