//! An operation that runs in the background, and keeps its result until the caller takes it.

use super::tags::{Abort, CHECK_INTERVAL, CompletionQueue, Key, LocalQueue};
use crate::error::{Error, ErrorKind, Outcome, Result};
use crate::runtime::executor::Task;
use crate::runtime::sys::ReadyFlag;
use crate::runtime::{self, Process, block_on, callback_threads, event_loop, owner_thread, sync::Locked};
use futures_util::FutureExt;
use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};

/// Blocks on `future`, as the methods of the blocking API do.
///
/// # Errors
/// Invalid inside a quorlock callback. Otherwise those of `future`.
pub fn wait_for<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    callback_threads::ensure_may_block()?;
    block_on::block_on(future)
}

/// A non-blocking call. It uses no descriptor unless [`PendingCall::descriptor`] is called. Dropping it cancels it.
pub struct PendingCall<T> {
    process: &'static Process,
    shared: Arc<Shared<T>>,
}

struct Shared<T> {
    state: Mutex<State<T>>,
    completed: Condvar,
}

struct State<T> {
    /// Whether the call has completed or was cancelled. A result that arrives after that is dropped.
    is_over: bool,
    result: Option<Result<T>>,
    task: Option<Task<()>>,
    flag: Option<ReadyFlag>,
    /// The queue that reports the call, and its key there.
    queued: Option<(Arc<LocalQueue>, Key)>,
}

impl<T: Send + 'static> PendingCall<T> {
    /// Starts `work` on behalf of an event loop. Its first step runs before this returns, so calls take effect in the order in which they
    /// are made, and an operation that a dropped future does not stop has begun.
    ///
    /// # Errors
    /// Unavailable if the system cannot create a thread or file descriptor.
    pub fn start(work: std::pin::Pin<Box<dyn Future<Output = Result<T>> + Send>>) -> Result<PendingCall<T>> {
        let process = runtime::process()?;
        let state = State { is_over: false, result: None, task: None, flag: None, queued: None };
        let shared = Arc::new(Shared { state: Mutex::new(state), completed: Condvar::new() });
        let call = shared.clone();
        let mut work = Box::pin(owner_thread::with_event_loop_owner(async move {
            call.complete(runtime::catch_panic(work).await, false);
        }));
        if work.as_mut().now_or_never().is_none() {
            let task = event_loop::start_call(process, None, work);
            shared.state.locked().task = Some(task);
        }
        Ok(PendingCall { process, shared })
    }

    /// Makes `queue` report `tag` once the call has completed, which may be before this returns.
    ///
    /// # Errors
    /// Invalid if the call is on a queue already. Closed if `queue` is closed, or the call was started in another process.
    pub fn enqueue(&self, queue: &CompletionQueue, tag: usize) -> Result<()> {
        self.check_process()?;
        let (queue, mut state) = (queue.local()?, self.shared.state.locked());
        if state.queued.is_some() {
            return Err(Error::invalid("call", "a queued call", "is on the completion queue already"));
        }
        let call: Weak<Shared<T>> = Arc::downgrade(&self.shared);
        let key = queue.insert(tag, call)?;
        state.queued = Some((queue.clone(), if state.is_over { queue.complete(key) } else { key }));
        Ok(())
    }

    /// Returns a descriptor, or a socket on Windows, that is readable once the call has completed. Ending the call closes it.
    ///
    /// # Errors
    /// Unavailable if the system cannot create a descriptor. Closed if the call was started in another process.
    pub fn descriptor(&self) -> Result<i32> {
        self.check_process()?;
        let mut state = self.shared.state.locked();
        if let Some(flag) = &state.flag {
            return Ok(flag.descriptor());
        }
        let flag = ReadyFlag::new().map_err(|error| runtime::resource_error(&error))?;
        if state.is_over {
            flag.raise();
        }
        Ok(state.flag.insert(flag).descriptor())
    }

    /// Waits for the call, and returns its result.
    ///
    /// # Errors
    /// Those of the call. Closed if it was started in another process. Cancelled if it has not completed and the caller must not wait:
    /// inside a callback, or after an event loop has made the call's descriptor non-blocking.
    pub fn finish(&self) -> Result<T> {
        self.check_process()?;
        let mut state = self.shared.state.locked();
        let may_wait = |state: &State<T>| {
            callback_threads::ensure_may_block().is_ok() && !state.flag.as_ref().is_some_and(ReadyFlag::is_non_blocking)
        };
        while !state.is_over && may_wait(&state) {
            state = self.shared.completed.wait_timeout(state, CHECK_INTERVAL).unwrap_or_else(PoisonError::into_inner).0;
            self.check_process()?;
        }
        drop(state);
        let too_early = || Err(Error::new(ErrorKind::Cancelled, "the call was finished before it had completed"));
        self.shared.end().unwrap_or_else(too_early)
    }

    fn check_process(&self) -> Result<()> {
        match self.process.is_current() {
            true => Ok(()),
            false => Err(Error::new(ErrorKind::Closed, "the call was started in another process")),
        }
    }
}

impl<T> PendingCall<T> {
    /// Drops the call's future or its result, and removes the call from its queue. This does nothing in another process.
    pub fn cancel(&self) {
        if self.process.is_current() {
            drop(self.shared.end());
        }
    }
}

impl<T> Drop for PendingCall<T> {
    fn drop(&mut self) {
        if self.process.is_current() {
            drop(self.shared.end());
        } else {
            std::mem::forget(self.shared.clone());
        }
    }
}

impl<T> Shared<T> {
    /// Stores `result` and reports the call as completed. If it has completed before, `result` is dropped unless it `replaces` that one.
    fn complete(&self, mut result: Result<T>, replaces: bool) {
        let mut state = self.state.locked();
        if !std::mem::replace(&mut state.is_over, true) {
            state.result = Some(result);
            state.flag.iter().for_each(ReadyFlag::raise);
            if let Some((queue, key)) = &mut state.queued {
                *key = queue.complete(*key);
            }
            self.completed.notify_all();
            return;
        }
        if let Some(stored) = state.result.as_mut().filter(|_| replaces) {
            std::mem::swap(stored, &mut result);
        }
        // Dropping a lease releases it, which must not happen under the mutex.
        drop(state);
        drop(result);
    }

    /// Cancels the task, closes the descriptor, leaves the queue, and returns the result if there is one.
    fn end(&self) -> Option<Result<T>> {
        let mut state = self.state.locked();
        (state.is_over, state.flag) = (true, None);
        if let Some((queue, key)) = state.queued.take() {
            queue.remove(key);
        }
        let (task, result) = (state.task.take(), state.result.take());
        drop(state);
        drop(task);
        result
    }
}

impl<T: Send> Abort for Shared<T> {
    fn abort(&self, error: Error) {
        self.complete(Err(error.with_outcome(Outcome::Unknown)), true);
        let task = self.state.locked().task.take();
        drop(task);
    }
}
