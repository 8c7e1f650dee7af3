//! The tasks of the process, and whose turn it is to run them.
//!
//! To hand a call to another thread and be woken by it costs more than the network on the same machine. A tokio runtime cannot be run from inside
//! of another, or for a moment by an event loop. So all our tasks stand in one queue that any thread may run, one thread at a time, in order: a
//! caller when it begins a call or hears an answer, and the runtime's own thread whatever is left. No task ever waits for a caller to come back.
//! tokio keeps the timers.

use crate::runtime::sync::Locked;
use crate::runtime::sys;
use async_task::Runnable;
use futures_util::FutureExt;
use std::cell::Cell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, MutexGuard};
use std::task::Poll;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Notify;

/// Steps of tasks in one turn: a caller has its own work, and timers and sockets are looked at in between.
const STEPS: usize = 256;

/// A task, which ends when this is dropped. It gives `None` if it has panicked.
pub(crate) type Task<T> = async_task::FallibleTask<T>;

/// See the module.
pub(crate) struct Tasks {
    queue: Mutex<Queue>,
    /// Tells the runtime's own thread that something is left.
    left: Notify,
    pub runtime: Handle,
}

#[derive(Default)]
struct Queue {
    ready: VecDeque<Runnable>,
    /// Whether it is some thread's turn.
    taken: bool,
}

thread_local! {
    /// Whether this thread is the runtime's own.
    static OWN: Cell<bool> = const { Cell::new(false) };
    static RUNNING: Cell<bool> = const { Cell::new(false) };
}

/// Notes that this thread is the runtime's own.
pub(crate) fn own_this_thread() {
    OWN.set(true);
}

/// Whether this code runs inside of one of our tasks, where nothing may block.
pub(crate) fn inside() -> bool {
    RUNNING.get() || OWN.get()
}

impl Tasks {
    pub(crate) fn new(runtime: Handle) -> Tasks {
        Tasks { queue: Mutex::default(), left: Notify::new(), runtime }
    }

    /// Whether threads take turns. If the runtime has several of its own, they run all tasks, side by side.
    pub(crate) fn in_turns(&self) -> bool {
        self.runtime.runtime_flavor() == RuntimeFlavor::CurrentThread
    }

    /// Whether this thread may take a turn.
    pub(crate) fn may_run_here(&self) -> bool {
        // A thread that is ending can enter no runtime.
        let ending = || Handle::try_current().is_err_and(|none| none.is_thread_local_destroyed());
        self.in_turns() && (OWN.get() || (sys::stack_has_room() && !ending()))
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.locked()
    }

    /// Makes `work` a task, from any thread.
    pub(crate) fn start<T: Send + 'static>(&'static self, work: impl Future<Output = T> + Send + 'static) -> Task<T> {
        let (step, task) = self.make(work);
        self.ready(step);
        task
    }

    /// The same, but it wakes nobody: it is run in the next turn, which the caller sees to.
    pub(crate) fn postpone<T: Send + 'static>(
        &'static self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Task<T> {
        let (step, task) = self.make(work);
        self.queue().ready.push_back(step);
        task
    }

    fn make<T: Send + 'static>(&'static self, work: impl Future<Output = T> + Send + 'static) -> (Runnable, Task<T>) {
        let (step, task) = async_task::spawn(work, move |step| self.ready(step));
        (step, task.fallible())
    }

    /// Wakes whoever is to run this step.
    fn ready(&self, step: Runnable) {
        if !self.in_turns() {
            self.runtime.spawn(async move { step.run() });
            return;
        }
        let mut queue = self.queue();
        queue.ready.push_back(step);
        if !queue.taken {
            drop(queue);
            self.left.notify_one();
        }
    }

    /// This thread's turn, unless it is another's. As long as it lives, what gets ready wakes nobody.
    fn turn(&self) -> Option<Turn<'_>> {
        if !self.may_run_here() {
            return None;
        }
        let mut queue = self.queue();
        if queue.taken {
            return None;
        }
        queue.taken = true;
        Some(Turn { tasks: self })
    }

    /// Does `first`, and runs the tasks that are ready then, unless another thread does.
    pub(crate) fn run_after<T>(&self, first: impl FnOnce() -> T) -> T {
        let turn = self.turn();
        let done = first();
        if let Some(turn) = turn {
            turn.run();
        }
        done
    }

    /// The next step, once there is one, for the simulation to run when it likes.
    #[cfg(quorlock_sim)]
    pub(crate) async fn next_step(&self) -> Runnable {
        loop {
            if let Some(step) = self.queue().ready.pop_front() {
                return step;
            }
            self.left.notified().await;
        }
    }

    /// What the runtime's own thread does, for ever.
    pub(crate) async fn run_what_is_left(&self) {
        loop {
            self.left.notified().await;
            self.run_after(|| ());
            if !self.queue().ready.is_empty() {
                tokio::task::yield_now().await;
            }
        }
    }
}

/// See [`Tasks::turn`].
struct Turn<'a> {
    tasks: &'a Tasks,
}

impl Turn<'_> {
    /// Runs what is ready, and what gets ready by that.
    fn run(self) {
        let _context = self.tasks.runtime.enter();
        let next = || self.tasks.queue().ready.pop_front();
        RUNNING.set(true);
        let steps = async {
            for step in std::iter::from_fn(next).take(STEPS) {
                // Whoever waits for the task is told.
                let _ = catch_unwind(AssertUnwindSafe(|| step.run()));
            }
        };
        // Out of the budget of a caller's own task, ours would wait for that caller's runtime.
        tokio::task::coop::unconstrained(steps).now_or_never();
        RUNNING.set(false);
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut queue = self.tasks.queue();
        queue.taken = false;
        if !queue.ready.is_empty() {
            drop(queue);
            self.tasks.left.notify_one();
        }
    }
}

/// Lets the tasks go first that are ready.
pub(crate) async fn yield_now() {
    let mut yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
