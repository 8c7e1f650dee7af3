//! The threads that run the program's loss and completion callbacks, so that none runs on the executor, where it could stop renewals.
//!
//! One thread runs them in order. When a callback has waited for [`MAX_DELAY`] behind a slow one, another thread starts. Those extra
//! threads end when the queue is empty.

use crate::error::{Error, ErrorKind, Result};
use crate::runtime::{executor, sync::Locked, threads};
use std::cell::Cell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long a callback waits for an earlier one before it gets a thread of its own.
const MAX_DELAY: Duration = Duration::from_millis(10);

thread_local! {
    static IN_USER_CODE: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether this code runs inside a loss callback, a log hook or a subscriber that we called.
pub(crate) fn in_user_code() -> bool {
    IN_USER_CODE.get()
}

/// Fails with Invalid inside a task or a callback, where a blocking call could deadlock.
pub(crate) fn ensure_may_block() -> Result<()> {
    if executor::in_task() || in_user_code() {
        let message = "cannot make a blocking call inside a quorlock callback: make it on another thread";
        return Err(Error::new(ErrorKind::Invalid, message));
    }
    Ok(())
}

/// Runs user code on a thread of ours, which survives its panic.
pub(crate) fn run_user_code(code: impl FnOnce()) {
    IN_USER_CODE.set(true);
    let _ = catch_unwind(AssertUnwindSafe(code));
    IN_USER_CODE.set(false);
}

#[derive(Default)]
pub(crate) struct CallbackThreads {
    state: Mutex<State>,
    not_empty: Condvar,
}

#[derive(Default)]
struct State {
    /// Callbacks that have not started, each with the time when it was queued.
    queue: VecDeque<(Instant, Box<dyn FnOnce() + Send>)>,
    threads: usize,
    /// Threads that are not inside a callback.
    idle: usize,
}

impl CallbackThreads {
    /// Starts the first thread ahead of time: when a lease is lost, the system may have none to spare.
    pub(crate) fn prepare(&'static self) {
        self.add_thread_if_needed(&mut self.state.locked());
    }

    /// Queues `callback`, and returns when it has started.
    pub(crate) async fn run(&'static self, callback: Box<dyn FnOnce() + Send>) {
        self.state.locked().queue.push_back((Instant::now(), callback));
        self.not_empty.notify_one();
        loop {
            {
                let mut state = self.state.locked();
                if state.queue.is_empty() {
                    return;
                }
                self.add_thread_if_needed(&mut state);
            }
            tokio::time::sleep(MAX_DELAY).await;
        }
    }

    fn add_thread_if_needed(&'static self, state: &mut State) {
        let stuck = state.idle == 0 && state.queue.front().is_some_and(|(queued, _)| queued.elapsed() >= MAX_DELAY);
        if (state.threads == 0 || stuck) && threads::spawn_thread(|| self.run_worker()).is_ok() {
            state.threads += 1;
            state.idle += 1;
        }
    }

    fn run_worker(&'static self) {
        let mut state = self.state.locked();
        loop {
            if let Some((_, callback)) = state.queue.pop_front() {
                state.idle -= 1;
                self.add_thread_if_needed(&mut state);
                drop(state);
                run_user_code(callback);
                state = self.state.locked();
                state.idle += 1;
            } else if state.idle > 1 {
                state.threads -= 1;
                state.idle -= 1;
                return;
            } else {
                state = self.not_empty.wait(state).unwrap_or_else(PoisonError::into_inner);
            }
        }
    }
}
