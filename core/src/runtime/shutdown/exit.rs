//! The end of a process: which leases are released, and when.
//!
//! A lease must outlast the work that it protects. A normal exit therefore releases as its very last act, and only the leases of threads
//! whose work is over. It also waits for releases that are still under way, such as that of a lease dropped at the end of `main`.
//! A signal, `_exit` and a crash leave leases to their TTL, unless the program opts in with [`release_on_signal`].

use crate::error::{Error, Result};
use crate::runtime::block_on::block_on;
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::sync::Locked;
use crate::runtime::sys::{self, signals};
use crate::runtime::{self, Process};
use crate::runtime::{callback_threads, events, executor, owner_thread};
use futures_util::future::{BoxFuture, join_all};
use std::any::Any;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// The maximum time that a process exit waits for its releases.
pub const EXIT_BUDGET: Duration = Duration::from_millis(300);

/// The same within [`RECENT_LOSS`] of a lost lease. The program is then probably exiting to stop threads that work without their lock.
const BUDGET_AFTER_LOSS: Duration = Duration::from_millis(50);
const RECENT_LOSS: Duration = Duration::from_secs(1);

/// The longest that an exit waits for queued log events.
const LOG_BUDGET: Duration = Duration::from_millis(100);

/// How much longer than its budget the end may take if the executor is stuck.
pub(crate) const GRACE: Duration = Duration::from_millis(200);

/// How a process ends.
#[derive(Clone, Copy)]
pub(crate) enum End {
    /// By `exit`. Only leases of threads that no longer run are released.
    Exit,
    /// By a signal, after an opt-in. Its threads run on for a moment, so the servers must keep each lock until `dead_by`.
    #[cfg_attr(any(windows, quorlock_sim), allow(dead_code, reason = "there are no signals"))]
    Signal { dead_by: Moment },
}

/// What the process knows of a client that is in use.
pub(crate) trait ShutdownHook: Any + Send + Sync {
    /// Releases what may be released at this end of the process, and takes no more locks.
    fn leave(self: Arc<Self>, end: End) -> BoxFuture<'static, ()>;
    /// The program has closed all descriptors: ends its leases, and calls those who want to know on `now`, which takes the place of
    /// its process. Drops nothing.
    fn cut_off(&self, now: &'static Process);
}

/// Lets every client of the process leave, and waits for releases in the background. No other client comes into use afterwards.
pub(crate) async fn close(process: &'static Process, end: End) {
    join_all(process.end().into_iter().map(|client| client.leave(end))).await;
    process.pending.over().await;
}

/// How long `process` may wait for its releases if it ends now.
pub(crate) fn budget(process: &Process) -> Duration {
    match process.last_loss.load(Ordering::Relaxed) {
        lost if lost != 0 && SystemClock.now().since(Moment(lost)) < RECENT_LOSS => BUDGET_AFTER_LOSS,
        _ => EXIT_BUDGET,
    }
}

/// Does what a normal exit does: releases the leases of this thread and of threads that have ended, and closes every client. Takes at
/// most `budget`. A client that is used for the first time afterwards is Closed.
pub fn close_all(budget: Duration) {
    if let Some(process) = runtime::in_use() {
        owner_thread::exit_from_this_thread();
        within(budget, close(process, End::Exit));
    }
}

/// Runs `work` on the runtime, for so long at most; not from the runtime itself, where nothing may block.
pub(crate) fn within(budget: Duration, work: impl Future<Output = ()> + Send + 'static) {
    if !executor::inside() {
        let _ = block_on(runtime::run(Box::pin(async move {
            let _ = tokio::time::timeout(budget, work).await;
            Ok(())
        })));
    }
}

/// Runs quorlock's exit handler. A host that shuts down in an orderly way without calling `exit` must call this itself.
pub extern "C" fn at_end() {
    // A callback exits to stop the program's other threads immediately.
    if executor::inside() || callback_threads::inside() {
        return;
    }
    let Some(process) = runtime::in_use() else { return };
    if process.is_dying() {
        // The signal came first, and is about to end the process with its own status.
        return std::thread::sleep(EXIT_BUDGET + GRACE);
    }
    owner_thread::exit_from_this_thread();
    // `exit` would do so only after us, when the next holder may have read the files.
    sys::flush_streams();
    // This thread's thread-local variables are gone already, so another thread does the rest.
    let (budget, done) = (budget(process), Arc::new((Mutex::new(false), Condvar::new())));
    let told = done.clone();
    let close = move || {
        events::flush(LOG_BUDGET.min(budget));
        close_all(budget);
        *told.0.locked() = true;
        told.1.notify_one();
    };
    if runtime::thread(close).is_ok() {
        let ended = done.0.locked();
        drop(done.1.wait_timeout_while(ended, budget + GRACE, |ended| !*ended));
    }
}

/// Whether the program has opted in. A forked child inherits it.
static RELEASE_ON_SIGNAL: AtomicBool = AtomicBool::new(false);

/// Releases this process's leases when SIGTERM, SIGINT or SIGHUP ends it. By default they are left to their TTL.
///
/// **Child processes and database statements outlive the process**, and then run beside the next holder. Use this in development, or
/// for work that is protected by fencing tokens. For graceful shutdown, handle the signal and call [`Client::close`](crate::Client::close)
/// with a drain time.
///
/// It installs a handler for each of these signals that the program neither handles nor ignores; a handler that the program installs
/// later takes precedence. The signal ends the process within 0.5 s, and the locks become free 0.6 s after the signal, plus an
/// election's `lock_delay`. The environment variable `QUORLOCK_RELEASE_ON_SIGNAL=1` does the same at the first use of a client.
/// It has no effect on Windows, or in process 1 of a container.
///
/// # Errors
/// Unavailable: the system has no thread, descriptor or timer to spare. Invalid: one of quorlock's environment variables has a bad value.
pub fn release_on_signal() -> Result<()> {
    RELEASE_ON_SIGNAL.store(true, Ordering::Release);
    signals::install(runtime::process()?)
}

/// Whether the program has opted in, by [`release_on_signal`] or by its environment.
pub(crate) fn wants_release_on_signal() -> Result<bool> {
    const NAME: &str = "QUORLOCK_RELEASE_ON_SIGNAL";
    let value = std::env::var_os(NAME).unwrap_or_default();
    let value = value.to_string_lossy();
    match value.trim().to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Ok(true),
        "" | "0" | "false" | "no" | "off" => Ok(RELEASE_ON_SIGNAL.load(Ordering::Acquire)),
        _ => Err(Error::invalid(NAME, format_args!("{value:?}"), "must be 1 or 0 (or true/false, yes/no, on/off)")),
    }
}
