//! The entry points that create and start the runtime on first use, and again after a fork.

use crate::error::Result;
use crate::runtime::call::{self, Work};
use crate::runtime::event_loop::{self, EventLoop};
use crate::runtime::shutdown::{exit, signal};
use crate::runtime::{Process, on_large_stack, startup, sys};
use std::time::Duration;

/// Returns the runtime of this process. Fails with `Unavailable` if the system is out of threads or file descriptors.
pub(crate) fn process() -> Result<&'static Process> {
    #[cfg(quorlock_sim)]
    if let Some(process) = crate::runtime::SIMULATED.get() {
        return Ok(process);
    }
    match Process::latest() {
        Some(process) if process.is_current() => startup::ensure_started(process),
        stale => replace(stale),
    }
}

/// Creates the runtime in place of `stale`. Not inlined, which keeps the stack frame of every other call small.
#[cold]
#[inline(never)]
fn replace(stale: Option<&Process>) -> Result<&'static Process> {
    sys::register_exit_handler(&exit::HANDLER);
    let process = on_large_stack(|| Process::new(Some(startup::build_runtime)).map(Box::new))?;
    // The thread that wins a race starts the runtime.
    process.publish(stale).map_or_else(Ok, startup::ensure_started)
}

/// Runs `work` as a task. Dropping the returned future drops `work` or its result, which releases any lease in it.
pub(crate) fn run<T: Send + 'static>(work: Work<T>) -> impl Future<Output = Result<T>> {
    call::run_on(process, work)
}

/// Runs `work` as a task that completes even if the returned future is dropped. Shutdown waits for it.
pub(crate) async fn run_to_completion<T: Send + 'static>(work: Work<T>) -> Result<T> {
    process()?.run_to_completion(work).await
}

/// Blocks on `work` for at most `budget`. Does nothing inside a task, where blocking is forbidden.
pub(crate) fn block_with_budget(budget: Duration, work: impl Future<Output = ()> + Send + 'static) {
    call::block_with_budget(process, budget, work);
}

impl EventLoop {
    /// Creates the integration, or returns `None` if the system lacks the required resources.
    pub fn new() -> Option<EventLoop> {
        EventLoop::for_process(process().ok()?)
    }
}

/// Lets the current tokio runtime receive the replies to its own calls, which saves two thread switches per call. Call it once for each
/// runtime, at the start of `main`.
///
/// Without it, replies arrive through quorlock's thread. Renewal never depends on the runtime, and quorlock's thread takes over if the
/// runtime is blocked. It uses two descriptors and a task until the runtime is dropped.
///
/// Returns false if it has no effect: outside a tokio runtime, on systems other than Linux, with `QUORLOCK_WORKER_THREADS` above 1, or if
/// the system is out of descriptors.
///
/// # Panics
/// If the runtime was built without I/O. `#[tokio::main]` enables it. This is opt-in because tokio has no way to ask.
pub fn attach_runtime() -> bool {
    let attach = |runtime| event_loop::attach(process().ok()?, &runtime);
    tokio::runtime::Handle::try_current().ok().and_then(attach).is_some()
}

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
/// The program keeps running for at most 0.3 s after the signal. During that time, `sleep` and `poll` may return early,
/// and calls that would acquire a lock, complete a job or write a value never return. A second signal ends the process
/// immediately. Forked children inherit the setting. The environment variable also accepts `true`, `yes` and `on`.
///
/// # Errors
/// Unavailable: the system has no thread, descriptor or timer to spare. Invalid: one of quorlock's environment variables has a bad value.
pub fn release_on_signal() -> Result<()> {
    signal::opt_in();
    signal::install(process()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Waker};

    #[test]
    fn concurrent_first_calls_get_the_same_runtime() {
        let addresses: Vec<usize> = std::thread::scope(|s| {
            let threads: Vec<_> = (0..32).map(|_| s.spawn(|| std::ptr::from_ref(process().unwrap()).addr())).collect();
            threads.into_iter().map(|t| t.join().unwrap()).collect()
        });
        assert!(addresses.iter().all(|address| *address == addresses[0]));
    }

    #[test]
    fn dropping_the_future_drops_the_work() {
        let (tx, rx) = tokio::sync::oneshot::channel::<()>();
        let mut future = Box::pin(run(Box::pin(async move {
            let _tx = tx;
            std::future::pending::<Result<()>>().await
        })));
        assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        drop(future);
        assert!(crate::bridge::block_on(rx).is_err(), "its sender was dropped");
    }
}
