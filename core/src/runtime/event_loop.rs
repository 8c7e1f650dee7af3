//! Lets a caller's event loop (Node, asyncio or a tokio runtime) send its requests and receive the replies on its own thread.

use crate::runtime::executor::Task;
use crate::runtime::reactor::LoopSource;
use crate::runtime::sync::Locked;
use crate::runtime::{PerProcess, Process, ProcessLocal};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, Weak};
use tokio::runtime::{Handle, Id};

/// The first call in a loop iteration is sent immediately, which keeps the server busy. Later ones are sent in batches of this size,
/// because one write costs as much as several calls.
const BATCH_SIZE: u32 = 16;

/// A tokio runtime that makes fewer calls than this is not worth two descriptors and a task.
const CALLS_BEFORE_ATTACHING: u32 = 8;

/// Lets a foreign event loop receive the replies to its calls directly, without a thread switch.
///
/// The loop watches the [descriptor](EventLoop::descriptor), and calls [`EventLoop::hear`] when it is readable. If it
/// fails to, quorlock's own thread takes over.
pub struct EventLoop {
    process: &'static Process,
    source: Arc<LoopSource>,
    calls_since_poll: AtomicU32,
}

impl EventLoop {
    pub(super) fn for_process(process: &'static Process) -> Option<EventLoop> {
        if !process.executor.can_run_on_this_thread() {
            return None;
        }
        let poller = process.reactor.sockets.new_poller().ok()??;
        let source = Arc::new(LoopSource { poller, responsive: AtomicBool::new(false) });
        Some(EventLoop { process, source, calls_since_poll: AtomicU32::new(0) })
    }

    /// Returns the file descriptor to watch for readability. It stays open as long as this value lives.
    pub fn descriptor(&self) -> i32 {
        self.source.poller.raw_fd()
    }

    /// Reads pending replies and completes their calls, without blocking. Returns false in a forked child, and after
    /// the program has closed all descriptors.
    pub fn hear(&self) -> bool {
        let is_current = self.process.is_current();
        if is_current {
            self.calls_since_poll.store(0, Ordering::Relaxed);
            self.source.responsive.store(true, Ordering::Relaxed);
            self.source.poller.reset();
            self.process.poll_io();
        }
        is_current
    }
}

impl Drop for EventLoop {
    fn drop(&mut self) {
        if self.process.is_current() {
            self.process.reactor.remove_loop(&self.source);
        } else {
            std::mem::forget(self.source.clone());
        }
    }
}

/// Starts a call on the caller's thread, which may be that of `event_loop`.
pub(crate) fn start_call<T: Send + 'static>(
    process: &'static Process,
    event_loop: Option<&EventLoop>,
    work: impl Future<Output = T> + Send + 'static,
) -> Task<T> {
    let driver = event_loop.filter(|l| std::ptr::eq(l.process, process) && process.reactor.offer_to_loop(&l.source));
    let task = match driver {
        Some(driver) if !driver.calls_since_poll.fetch_add(1, Ordering::Relaxed).is_multiple_of(BATCH_SIZE) => {
            let task = process.executor.defer(work);
            driver.source.poller.notify();
            task
        }
        _ => process.executor.run_after(|| process.executor.spawn(work)),
    };
    if driver.is_some() {
        process.start_ticker();
    }
    task
}

/// Counts a call from this thread's tokio runtime, and returns the runtime's [`EventLoop`] once it has made enough calls.
pub(super) fn of_current_tokio_runtime(process: &'static Process) -> Option<Arc<EventLoop>> {
    thread_local! {
        /// The runtime in which this thread made its latest calls, and their number.
        static CALLS: Cell<(Option<Id>, u32)> = const { Cell::new((None, 0)) };
        static CACHED: RefCell<Weak<EventLoop>> = const { RefCell::new(Weak::new()) };
    }
    let runtime = Handle::try_current().ok()?;
    let (last, calls) = CALLS.get();
    let calls = if last == Some(runtime.id()) { calls.saturating_add(1) } else { 0 };
    CALLS.set((Some(runtime.id()), calls));
    let lookup = |cached: &RefCell<Weak<EventLoop>>| {
        if calls == CALLS_BEFORE_ATTACHING {
            cached.replace(find_or_attach(process, &runtime).unwrap_or_default());
        }
        cached.borrow().upgrade().filter(|_| calls >= CALLS_BEFORE_ATTACHING)
    };
    CACHED.try_with(lookup).ok()?
}

/// The callers' tokio runtimes. A task on each runtime owns its [`EventLoop`], which is therefore dropped with the runtime.
struct TokioLoops(&'static Process, Mutex<HashMap<Id, Weak<EventLoop>>>);

impl ProcessLocal for TokioLoops {
    fn is_current(&self) -> bool {
        self.0.is_current()
    }
}

fn find_or_attach(process: &'static Process, runtime: &Handle) -> Option<Weak<EventLoop>> {
    static LOOPS: PerProcess<TokioLoops> = PerProcess::new();
    let mut loops = LOOPS.get_or_init(|| Ok(Arc::new(TokioLoops(process, Mutex::default())))).ok()?.1.locked();
    loops.retain(|_, event_loop| event_loop.strong_count() > 0);
    Some(loops.entry(runtime.id()).or_insert_with(|| attach(process, runtime).unwrap_or_default()).clone())
}

fn attach(process: &'static Process, runtime: &Handle) -> Option<Weak<EventLoop>> {
    let event_loop = Arc::new(EventLoop::for_process(process)?);
    let owned = event_loop.clone();
    runtime.spawn(catch_panic_silently(|| event_loop.source.poller.on_ready(move || _ = owned.hear()))?.ok()?);
    Some(Arc::downgrade(&event_loop))
}

/// tokio reports a runtime without I/O only by panicking. That is not the program's fault, and its panic hook might abort, so the hook is
/// bypassed for this thread. Where a panic cannot be caught, `attempt` is not run.
fn catch_panic_silently<T>(attempt: impl FnOnce() -> T) -> Option<T> {
    if cfg!(not(panic = "unwind")) || std::thread::panicking() {
        return None;
    }
    let (hook, this_thread) = (Arc::new(take_hook()), std::thread::current().id());
    let for_other_threads = hook.clone();
    set_hook(Box::new(move |panic| {
        if std::thread::current().id() != this_thread {
            for_other_threads(panic);
        }
    }));
    let result = catch_unwind(AssertUnwindSafe(attempt));
    // If another thread has set a hook in the meantime, that one stays.
    if Arc::strong_count(&hook) > 1 {
        drop(take_hook());
        set_hook(Arc::try_unwrap(hook).unwrap_or_else(|hook| Box::new(move |panic| hook(panic))));
    }
    result.ok()
}
