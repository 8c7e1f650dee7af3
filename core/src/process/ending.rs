//! The end of a process: what it holds is given back, and what it has let go arrives.
//!
//! A lease that a destructor frees, or that Rust drops at the end of `main`, is released in the background, and the process would be gone
//! before that is sent. So `exit` waits for it, for a short time, when it has called all destructors, those of globals too. A process that
//! is killed, or ends by `_exit`, leaves its locks to their TTL; for the signals that ask it to end see [`crate::process::system::signals`].

use crate::process::blocked::block_on;
use crate::process::runtime::{self, Process};
use crate::process::tasks;
use futures_util::future::{BoxFuture, join, join_all};
use std::any::Any;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

/// How long the end of an interpreter may take for the sake of its leases.
pub const EXIT_BUDGET: Duration = Duration::from_millis(300);

/// What the process knows of a client that is in use.
pub(crate) trait Guest: Any + Send + Sync {
    /// Gives back what it holds, as nothing that the program does under a lease goes on, and closes it.
    fn leave(self: Arc<Self>) -> BoxFuture<'static, ()>;
    /// The program has closed all descriptors: ends its leases, and calls those who want to know on `now`, which takes the place of
    /// its process. Drops nothing.
    fn cut_off(&self, now: &'static Process);
}

/// Closes every client of the process, and waits for what else it has begun. No other client comes into use afterwards.
pub(crate) async fn close(process: &'static Process) {
    let clients = process.end().into_iter().map(Guest::leave);
    join(join_all(clients), process.pending.over()).await;
}

/// Closes every client of this process, for the end of the interpreter: takes at most `budget`. A client that is used
/// for the first time afterwards is Closed.
pub fn close_all(budget: Duration) {
    if let Some(process) = runtime::in_use() {
        within(budget, close(process));
    }
}

/// Runs `work` on the runtime, for so long at most; not from the runtime itself, where nothing may block.
pub(crate) fn within(budget: Duration, work: impl Future<Output = ()> + Send + 'static) {
    if !tasks::inside() {
        let _ = block_on(runtime::run(Box::pin(async move {
            let _ = tokio::time::timeout(budget, work).await;
            Ok(())
        })));
    }
}

/// What the end of the process calls.
pub(crate) extern "C" fn at_end() {
    if runtime::in_use().is_none() {
        return;
    }
    // What belongs to this thread is gone already, so another one does it.
    let done = Arc::new((Mutex::new(false), Condvar::new()));
    let told = done.clone();
    let close = move || {
        close_all(EXIT_BUDGET);
        *told.0.lock().unwrap_or_else(PoisonError::into_inner) = true;
        told.1.notify_one();
    };
    if runtime::thread(close).is_ok() {
        let ended = done.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Longer only if the runtime's thread does not come to it.
        let longest = EXIT_BUDGET + Duration::from_millis(200);
        drop(done.1.wait_timeout_while(ended, longest, |ended| !*ended));
    }
}
