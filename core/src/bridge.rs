//! How bindings run a future: on the core's runtime with a callback, or blocking, with signals checked.

use crate::client::Client;
use crate::error::{LostReason, Result};
use crate::locking::callback::RunOn;
use crate::locking::lease::Lease;
use crate::process::ending::within;
use crate::process::runtime::{self, Process};
use crate::process::system::signals;
use crate::process::{callbacks, event_loop, owner, tasks};
use futures_util::future::join_all;
use std::future::Future;
use std::mem::ManuallyDrop;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

pub use crate::options::SOME_BLOCK;
pub use crate::process::blocked::{block_on, wait};
pub use crate::process::ending::{EXIT_BUDGET, at_end, close_all};
pub use crate::process::event_loop::EventLoop;
pub use crate::process::owner::begin_exit;
pub use crate::process::runtime::unless_dying;
pub use crate::uses::plain::{Grant, PlainLock};

/// This process, as long as the program does not close all descriptors: for what a binding has that belongs to it.
#[derive(Clone, Copy)]
pub struct Here(&'static Process);

impl Here {
    /// The process of now.
    ///
    /// # Errors
    /// Unavailable, if the system gives no thread or no descriptor now.
    pub fn new() -> Result<Here> {
        runtime::process().map(Here)
    }

    /// Whether it is still the same. If not, nothing that was made in it may be used, dropped or closed.
    pub fn lasts(&self) -> bool {
        self.0.lasts()
    }
}

/// A future that [`spawn`] runs. Dropping the handle changes nothing.
pub struct Task(Mutex<Option<(&'static Process, tasks::Task<()>)>>);

impl Task {
    /// Drops the future, which undoes what it began. Its `done` is not called afterwards, unless it already runs.
    pub fn cancel(&self) {
        drop(self.take(Process::lasts));
    }

    fn take(&self, lasts: fn(&Process) -> bool) -> Option<tasks::Task<()>> {
        let (process, task) = self.0.lock().unwrap_or_else(PoisonError::into_inner).take()?;
        let task = ManuallyDrop::new(task);
        lasts(process).then(|| ManuallyDrop::into_inner(task))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if let Some(task) = self.take(Process::lasted_lately) {
            task.detach();
        }
    }
}

/// Runs `future` on the runtime of this process, then `done` on a thread that runs its tasks. `done` must be quick and must not
/// block. If the system gives no thread for a runtime, both run here: the future only tells so.
pub fn spawn<F>(future: F, done: impl FnOnce(F::Output) + Send + 'static) -> Task
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    launch(owner::carry(async move { done(future.await) }), |process, work| process.tasks.start(work))
}

/// As [`spawn`], but it begins on this thread, so `done` may run before this returns. If that is the thread of an event loop, it ends there too.
pub fn begin<F>(on: Option<&EventLoop>, future: F, done: impl FnOnce(F::Output) + Send + 'static) -> Task
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    launch(owner::carry(async move { done(future.await) }), |process, work| event_loop::begin(process, on, work))
}

fn launch<F: Future<Output = ()>>(work: F, start: impl FnOnce(&'static Process, F) -> tasks::Task<()>) -> Task {
    let Ok(process) = runtime::process() else {
        block_on(work);
        return Task(Mutex::new(None));
    };
    Task(Mutex::new(Some((process, start(process, work)))))
}

/// Whether this code runs in one of our tasks or callbacks, where blocking calls are refused.
pub fn on_runtime_thread() -> bool {
    tasks::inside() || callbacks::inside()
}

/// As [`Lease::on_lost`], but `notify` runs on the executor, which saves a thread. It must only queue a message, and never block.
pub fn notify_on_lost(lease: &Lease, notify: Box<dyn FnOnce(LostReason) + Send>) {
    lease.set_callback(Some(notify), RunOn::Executor);
}

/// Closes these clients and releases their leases as an exit does, because this thread's interpreter has ended while the process goes on.
/// Takes at most `budget`.
pub fn close_clients(clients: &[Client], budget: Duration) {
    owner::end_this_thread();
    let clients = clients.to_vec();
    within(budget, async move {
        let shut = clients.iter().filter_map(Client::shut);
        join_all(shut.map(|shared| async move { shared.close(Duration::ZERO, true).await })).await;
    });
}

/// For a lease whose handle an exiting interpreter frees: stops renewing it, and leaves its release to the exit of the process.
pub fn keep_until_exit(lease: &Lease) {
    lease.keep_until_exit();
}

/// For a lease whose handle is freed because its interpreter has ended: makes its release observe an election's `lock_delay`.
pub fn apply_lock_delay(lease: &Lease) {
    lease.holds().for_each(|hold| hold.rest(hold.rest_at_exit()));
}

/// Tells [`release_on_signal`](crate::release_on_signal) that the current one-shot handler of this signal only ends the process, as
/// Node's own does, and may be replaced. Installs nothing without that opt-in.
pub fn take_over_signal(signal: i32) {
    signals::note_hosts_default(signal);
}
