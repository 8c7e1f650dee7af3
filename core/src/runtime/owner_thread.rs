//! Tracks which thread acquired a lease, and whether that thread is still running.
//!
//! When the process exits, a thread that is still running may be in the middle of its work, so its locks are not freed.
//! Any thread may run the task that acquires a lease; [`with_current_owner`] lets that task remember its caller.
#![allow(unsafe_code)]

use crate::options::HolderId;
use crate::runtime::sys;
use crate::runtime::wait_group::{WaitGroup, WaitGuard};
use once_cell::race::OnceBox;
use std::cell::Cell;
use std::collections::HashSet;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

/// A thread of the program, and what it was running when it made a call.
#[derive(Clone)]
pub(crate) struct OwnerThread {
    /// `None` if it was already running its thread-local destructors.
    thread: Option<Arc<Thread>>,
    runs: Runs,
}

#[derive(Clone, Copy, PartialEq)]
enum Runs {
    /// One piece of work at a time.
    Alone,
    /// A tokio task, which can move to another thread.
    Task(tokio::task::Id),
    /// A binding's event loop, whose callers we cannot tell apart.
    EventLoop,
    /// A thread of a host that has its own, such as the JVM. It can move to another system thread. `None` if the holder is unknown.
    HostThread(Option<u64>),
}

struct Thread {
    /// Unlike `id`, this is never reused.
    serial: u64,
    /// `None` if its first call came after [`begin_exit`], whose list therefore does not cover it.
    id: Option<usize>,
    running: AtomicBool,
}

static NEXT_SERIAL: AtomicU64 = AtomicU64::new(0);

/// Set by [`begin_exit`], to the ids of the threads that were still working then, if the host knows them.
static WORKING_AT_EXIT: OnceBox<Option<Vec<usize>>> = OnceBox::new();

/// Set by [`end_host_threads`].
static ENDED_HOST_THREADS: OnceBox<HashSet<u64>> = OnceBox::new();

/// Marks its thread as ended when it is dropped.
struct ThisThread(Arc<Thread>);

impl Drop for ThisThread {
    fn drop(&mut self) {
        self.end_unless_exiting();
    }
}

impl ThisThread {
    fn end_unless_exiting(&self) {
        if WORKING_AT_EXIT.get().is_none() {
            self.0.running.store(false, Ordering::Release);
        }
    }
}

thread_local! {
    static THIS_THREAD: ThisThread = ThisThread(Arc::new(Thread {
        serial: NEXT_SERIAL.fetch_add(1, Ordering::Relaxed),
        id: WORKING_AT_EXIT.get().is_none().then(sys::thread_id),
        running: AtomicBool::new(true),
    }));
    /// The caller of the task that this thread is polling.
    static CALLER: Cell<Option<OwnerThread>> = const { Cell::new(None) };
}

impl OwnerThread {
    /// Returns the thread on whose behalf this code runs.
    pub(crate) fn current() -> OwnerThread {
        let caller = CALLER.try_with(|slot| {
            let caller = slot.take();
            slot.set(caller.clone());
            caller
        });
        caller.ok().flatten().unwrap_or_else(|| OwnerThread {
            thread: THIS_THREAD.try_with(|this| this.0.clone()).ok(),
            runs: tokio::task::try_id().map_or(Runs::Alone, Runs::Task),
        })
    }

    /// Returns whether `id` is this tokio task or, outside tasks, this thread.
    pub(crate) fn is(&self, id: Option<HolderId>) -> bool {
        id.is_some() && self.id() == id
    }

    /// Like [`OwnerThread::id`], but `None` if unrelated callers share it.
    pub(crate) fn sole_id(&self) -> Option<HolderId> {
        self.id().filter(|_| !self.is_event_loop())
    }

    pub(crate) fn id(&self) -> Option<HolderId> {
        match self.runs {
            Runs::Task(id) => Some(HolderId::Task(id)),
            Runs::HostThread(id) => id.map(HolderId::HostThread),
            _ => self.thread.as_ref().map(|thread| HolderId::Thread(thread.serial)),
        }
    }

    /// Returns whether unrelated callers look the same to [`OwnerThread::is`].
    pub(crate) fn is_event_loop(&self) -> bool {
        self.runs == Runs::EventLoop
    }

    /// Returns whether the thread may still be working.
    pub(crate) fn is_running(&self) -> bool {
        if let Runs::HostThread(id) = self.runs {
            return id.zip(ENDED_HOST_THREADS.get()).is_none_or(|(id, ended)| !ended.contains(&id));
        }
        let at_work = |id| WORKING_AT_EXIT.get().and_then(Option::as_ref).is_none_or(|ids| ids.contains(&id));
        let thread = self.thread.as_ref();
        thread.is_some_and(|thread| thread.running.load(Ordering::Acquire) && thread.id.is_none_or(at_work))
    }
}

/// The `run` bodies that tokio tasks have open under one lock. A task moves between threads, so its thread does not show whether it works.
///
/// A task enters and then checks that the client is open, and the exit closes the client and then looks here. The fences ensure that one of
/// them notices the other.
#[derive(Clone, Default)]
pub(crate) struct TaskBodies(OnceLock<WaitGroup>);

impl TaskBodies {
    pub(crate) fn enter(&self) -> WaitGuard {
        let body = self.0.get_or_init(WaitGroup::default).enter();
        fence(Ordering::SeqCst);
        body
    }

    /// Makes the bodies under `other` count for this new lock, which replaces it.
    pub(crate) fn share(&self, other: &TaskBodies) {
        if let Some(bodies) = other.0.get() {
            let _ = self.0.set(bodies.clone());
        }
    }

    pub(crate) fn any_open(&self) -> bool {
        fence(Ordering::SeqCst);
        self.0.get().is_some_and(|bodies| bodies.count() > 0)
    }
}

/// Records that this thread is ending the process, so its work is over.
pub(super) fn exit_from_this_thread() {
    let _ = THIS_THREAD.try_with(|this| this.0.running.store(false, Ordering::Release));
}

/// Records that this thread's work is over, unless the exit of the process has cut it short.
pub(crate) fn end_this_thread() {
    let _ = THIS_THREAD.try_with(ThisThread::end_unless_exiting);
}

/// Records that an interpreter has started to exit on this thread.
///
/// The interpreter will kill its other threads in the middle of their work, so a thread that ends from now on still
/// counts as running.
///
/// `at_work` lists the `pthread_self` IDs of the threads that still run the program's code, if the host knows them. It
/// is needed because a thread that Python has joined lives on briefly.
pub fn begin_exit(at_work: Option<Vec<usize>>) {
    exit_from_this_thread();
    let _ = WORKING_AT_EXIT.set(Box::new(at_work));
}

/// Records that the host is exiting, and that the work of these of its threads is over. The exit releases only their leases.
///
/// Until then, every thread that was passed to [`on_host_thread`] counts as running.
pub fn end_host_threads(ids: impl IntoIterator<Item = u64>) {
    let _ = ENDED_HOST_THREADS.set(Box::new(ids.into_iter().collect()));
}

/// Makes `work` a call of the host's thread `id`, for a host whose threads are not the system's. IDs must never be reused.
///
/// Pass `None` if any thread may receive the result. No exit then frees the lock of a lease that `work` acquires.
pub fn on_host_thread<F: Future>(id: Option<u64>, work: F) -> impl Future<Output = F::Output> {
    WithOwner { caller: Some(OwnerThread { thread: None, runs: Runs::HostThread(id) }), work }
}

/// Attributes the leases that `work` acquires to the current owner, whichever thread polls it.
pub(crate) fn with_current_owner<F: Future>(work: F) -> WithOwner<F> {
    WithOwner { caller: Some(OwnerThread::current()), work }
}

/// Like [`with_current_owner`], for a call from a binding's event loop.
pub(crate) fn with_event_loop_owner<F: Future>(work: F) -> WithOwner<F> {
    WithOwner { caller: Some(OwnerThread { runs: Runs::EventLoop, ..OwnerThread::current() }), work }
}

pub(crate) struct WithOwner<F> {
    caller: Option<OwnerThread>,
    work: F,
}

impl<F: Future> Future for WithOwner<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        fn swap(caller: &mut Option<OwnerThread>) {
            let _ = CALLER.try_with(|slot| *caller = slot.replace(caller.take()));
        }
        // SAFETY: `work` is pinned with `self`: nothing moves it, and `WithOwner` has no `Drop` and no manual `Unpin`.
        let (caller, work) = unsafe {
            let this = self.get_unchecked_mut();
            (&mut this.caller, Pin::new_unchecked(&mut this.work))
        };
        swap(caller);
        // Swaps the caller back, also after a panic.
        let _restore = std::mem::DropGuard::new(caller, swap);
        work.poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_thread_gets_the_id_of_one_that_has_ended() {
        let ids: HashSet<_> =
            (0..20).map(|_| std::thread::spawn(|| OwnerThread::current().id()).join().unwrap()).collect();
        assert_eq!(ids.len(), 20);
    }
}
