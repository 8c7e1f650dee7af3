//! The exit handler, which releases leases when the process exits normally.

use super::close::{EXIT_BUDGET, GRACE, budget, close_clients};
use crate::runtime::process::{Process, ShutdownCause};
use crate::runtime::sync::Locked;
use crate::runtime::sys::{self, ExitHandler};
use crate::runtime::{call, callback_threads, events, executor, owner_thread, startup, threads};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// The longest that an exit waits for queued log events.
const LOG_BUDGET: Duration = Duration::from_millis(100);

pub(crate) static HANDLER: ExitHandler = ExitHandler { run: at_end, in_use: || Process::existing().is_some() };

/// Does what a normal exit does: releases the leases of this thread and of threads that have ended, and closes every client. Takes at
/// most `budget`. A client that is used for the first time afterwards is Closed.
pub fn close_all(budget: Duration) {
    if let Some(process) = Process::existing() {
        owner_thread::exit_from_this_thread();
        call::block_with_budget(
            || startup::ensure_started(process),
            budget,
            close_clients(process, ShutdownCause::Exit),
        );
    }
}

/// Runs quorlock's exit handler. A host that shuts down in an orderly way without calling `exit` must call this itself.
pub extern "C" fn at_end() {
    // A callback that exits wants to stop the program's other threads immediately.
    if executor::in_task() || callback_threads::in_user_code() {
        return;
    }
    let Some(process) = Process::existing() else { return };
    if process.is_terminating() {
        // The signal came first, and is about to end the process with its own status.
        return std::thread::sleep(EXIT_BUDGET + GRACE);
    }
    owner_thread::exit_from_this_thread();
    // `exit` would flush only after this handler, when the next holder may already have read the files.
    sys::flush_streams();
    // This thread's thread-local variables are already destroyed, so another thread does the rest.
    let (budget, done) = (budget(process), Arc::new((Mutex::new(false), Condvar::new())));
    let notify = done.clone();
    let close = move || {
        events::flush(LOG_BUDGET.min(budget));
        close_all(budget);
        *notify.0.locked() = true;
        notify.1.notify_one();
    };
    if threads::spawn_thread(close).is_ok() {
        drop(done.1.wait_timeout_while(done.0.locked(), budget + GRACE, |done| !*done));
    }
}
