//! The calls that wait for their writes to be confirmed.

use crate::error::backend::BackendError;
use tokio::sync::oneshot;

pub(super) type Waiter = oneshot::Sender<Result<(), BackendError>>;
pub(super) type BatchResult = oneshot::Receiver<Result<(), BackendError>>;

/// The calls that wait for the next batch.
#[derive(Default)]
pub(super) struct BatchQueue {
    waiters: Vec<Waiter>,
    /// Whether a task runs the batches.
    is_running: bool,
}

impl BatchQueue {
    pub(super) fn push(&mut self, waiter: Waiter) {
        self.waiters.push(waiter);
    }

    /// Returns true if the caller must start the task that runs the batches.
    pub(super) fn start(&mut self) -> bool {
        !std::mem::replace(&mut self.is_running, true)
    }

    /// Returns the calls of the next batch, or `None` if the task must end.
    pub(super) fn next_batch(&mut self) -> Option<Vec<Waiter>> {
        self.is_running = !self.waiters.is_empty();
        self.is_running.then(|| std::mem::take(&mut self.waiters))
    }
}
