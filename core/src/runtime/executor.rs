//! The task executor: one FIFO queue that any thread may run, one thread at a time.
//!
//! Handing a call to another thread and being woken by it costs more than a round trip to a local server. A tokio runtime cannot be run
//! from inside another one, or briefly by an event loop. So a caller runs this queue when it starts a call or receives a reply, and the
//! runtime thread runs whatever remains. No task ever waits for a caller to come back. tokio still provides the timers.

use crate::runtime::sync::Locked;
use crate::runtime::sys;
use async_task::Runnable;
use futures_util::FutureExt;
use std::cell::Cell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::task::Poll;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Notify;

/// Bounds a turn, because a caller has its own work to do, and timers and sockets are only checked between turns.
const MAX_POLLS_PER_TURN: usize = 256;

/// A handle that cancels its task when dropped. It resolves to `None` if the task panicked.
pub(crate) type Task<T> = async_task::FallibleTask<T>;

pub(crate) struct Executor {
    queue: Mutex<Queue>,
    /// Wakes the runtime thread when tasks are ready and no thread is running them.
    work_available: Notify,
    pub(super) runtime: Handle,
}

#[derive(Default)]
struct Queue {
    ready: VecDeque<Runnable>,
    /// Whether some thread holds the [`Turn`].
    claimed: bool,
}

thread_local! {
    static IS_RUNTIME_THREAD: Cell<bool> = const { Cell::new(false) };
    static IS_RUNNING_TASKS: Cell<bool> = const { Cell::new(false) };
    pub(super) static IS_BLOCKING: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn mark_runtime_thread() {
    IS_RUNTIME_THREAD.set(true);
}

/// Returns whether this code runs inside one of our tasks, where nothing may block.
pub(crate) fn in_task() -> bool {
    IS_RUNNING_TASKS.get() || IS_RUNTIME_THREAD.get()
}

/// Returns whether this thread is in a blocking call. Its event loop, if it has one, is then stalled.
pub(crate) fn is_blocking() -> bool {
    IS_BLOCKING.get()
}

impl Executor {
    pub(super) fn new(runtime: Handle) -> Executor {
        Executor { queue: Mutex::default(), work_available: Notify::new(), runtime }
    }

    /// Returns whether threads take turns on the queue. A multi-threaded tokio runtime instead runs all tasks on its workers, in parallel.
    pub(super) fn is_single_threaded(&self) -> bool {
        self.runtime.runtime_flavor() == RuntimeFlavor::CurrentThread
    }

    pub(super) fn can_run_on_this_thread(&self) -> bool {
        // A thread that is exiting cannot enter a tokio runtime.
        let exiting = || Handle::try_current().is_err_and(|error| error.is_thread_local_destroyed());
        self.is_single_threaded() && (IS_RUNTIME_THREAD.get() || (sys::stack_has_room() && !exiting()))
    }

    /// Returns whether tasks wait for their turn. With several worker threads, none does.
    pub(crate) fn has_ready_tasks(&self) -> bool {
        !self.queue.locked().ready.is_empty()
    }

    /// Spawns `work` as a task. Any thread may call this.
    pub(crate) fn spawn<T: Send + 'static>(&'static self, work: impl Future<Output = T> + Send + 'static) -> Task<T> {
        let (runnable, task) = async_task::spawn(work, |runnable| self.schedule(runnable));
        self.schedule(runnable);
        task.fallible()
    }

    /// Spawns `work` without waking any thread. The caller must make sure that another turn follows.
    pub(super) fn defer<T: Send + 'static>(&'static self, work: impl Future<Output = T> + Send + 'static) -> Task<T> {
        let (runnable, task) = async_task::spawn(work, |runnable| self.schedule(runnable));
        self.queue.locked().ready.push_back(runnable);
        task.fallible()
    }

    fn schedule(&self, runnable: Runnable) {
        if !self.is_single_threaded() {
            self.runtime.spawn(async move { runnable.run() });
            return;
        }
        let mut queue = self.queue.locked();
        queue.ready.push_back(runnable);
        if !queue.claimed {
            drop(queue);
            self.work_available.notify_one();
        }
    }

    /// Calls `first`, then runs the ready tasks on this thread, unless it cannot or another thread is running them.
    pub(crate) fn run_after<T>(&self, first: impl FnOnce() -> T) -> T {
        let claimed = self.can_run_on_this_thread() && !std::mem::replace(&mut self.queue.locked().claimed, true);
        let turn = claimed.then(|| Turn(self));
        let result = first();
        if let Some(turn) = turn {
            turn.run();
        }
        result
    }

    /// Waits for the next ready task, which the simulation polls when it chooses.
    #[cfg(quorlock_sim)]
    pub(crate) async fn next_runnable(&self) -> Runnable {
        loop {
            if let Some(runnable) = self.queue.locked().ready.pop_front() {
                return runnable;
            }
            self.work_available.notified().await;
        }
    }

    /// The main loop of the runtime thread.
    pub(super) async fn run_forever(&self) {
        loop {
            self.work_available.notified().await;
            self.run_after(|| ());
            if !self.queue.locked().ready.is_empty() {
                tokio::task::yield_now().await;
            }
        }
    }
}

/// One thread's exclusive right to run the queue. While it exists, a task that becomes ready wakes no other thread.
struct Turn<'a>(&'a Executor);

impl Turn<'_> {
    /// Runs the ready tasks, and those that they wake.
    fn run(self) {
        let _context = self.0.runtime.enter();
        let next = || self.0.queue.locked().ready.pop_front();
        IS_RUNNING_TASKS.set(true);
        let polls = async {
            for runnable in std::iter::from_fn(next).take(MAX_POLLS_PER_TURN) {
                // The task's handle reports the panic.
                let _ = catch_unwind(AssertUnwindSafe(|| runnable.run()));
            }
        };
        // If our tasks exhausted the cooperative budget of the caller's tokio task, they would have to wait for the caller's runtime.
        tokio::task::coop::unconstrained(polls).now_or_never();
        IS_RUNNING_TASKS.set(false);
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut queue = self.0.queue.locked();
        queue.claimed = false;
        if !queue.ready.is_empty() {
            drop(queue);
            self.0.work_available.notify_one();
        }
    }
}

/// Lets the other ready tasks run first.
pub(crate) async fn yield_now() {
    let mut yielded = false;
    std::future::poll_fn(|cx| {
        if std::mem::replace(&mut yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
