//! A caller's event loop, which sends its calls and hears their answers on its own thread: that of Node, of asyncio, or a tokio runtime.

use crate::runtime::executor::Task;
use crate::runtime::reactor::Ear;
use crate::runtime::sync::Locked;
use crate::runtime::{self, Process};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, Weak};
use tokio::runtime::{Handle, Id};

/// Of the calls that a loop begins in one of its turns the first is sent at once, and then so many together: one write costs as much as several
/// calls do, and the server has something to do meanwhile.
const TOGETHER: u32 = 16;

/// Lets a foreign event loop receive the replies to its calls directly, without a thread switch.
///
/// The loop watches the [descriptor](EventLoop::descriptor), and calls [`EventLoop::hear`] when it is readable. If it
/// fails to, quorlock's own thread takes over.
pub struct EventLoop {
    process: &'static Process,
    ear: Arc<Ear>,
    /// Calls since it last heard.
    begun: AtomicU32,
}

impl EventLoop {
    /// Creates the integration, or returns `None` if the system lacks the required resources.
    pub fn new() -> Option<EventLoop> {
        let process = runtime::process().ok().filter(|process| process.tasks.may_run_here())?;
        let bell = process.listener.sockets.bell().ok()??;
        let ear = Arc::new(Ear { bell, attentive: AtomicBool::new(false) });
        Some(EventLoop { process, ear, begun: AtomicU32::new(0) })
    }

    /// Returns the file descriptor to watch for readability. It stays open as long as this value lives.
    pub fn descriptor(&self) -> i32 {
        self.ear.bell.number()
    }

    /// Reads pending replies and completes their calls, without blocking. Returns false in a forked child, and after
    /// the program has closed all descriptors.
    pub fn hear(&self) -> bool {
        let lasts = self.process.lasts();
        if lasts {
            self.begun.store(0, Ordering::Relaxed);
            self.ear.attentive.store(true, Ordering::Relaxed);
            self.ear.bell.hush();
            self.process.hear();
        }
        lasts
    }
}

impl Drop for EventLoop {
    fn drop(&mut self) {
        if self.process.lasts() {
            self.process.listener.take_back(&self.ear);
        } else {
            std::mem::forget(self.ear.clone());
        }
    }
}

/// Begins a call on the caller's thread, which may be that of an event loop.
pub(crate) fn begin<T: Send + 'static>(
    process: &'static Process,
    on: Option<&EventLoop>,
    work: impl Future<Output = T> + Send + 'static,
) -> Task<T> {
    let listens = on.filter(|on| std::ptr::eq(on.process, process) && process.listener.lend(&on.ear));
    let tasks = &process.tasks;
    let task = match listens {
        Some(on) if !on.begun.fetch_add(1, Ordering::Relaxed).is_multiple_of(TOGETHER) => {
            let task = tasks.postpone(work);
            on.ear.bell.ring();
            task
        }
        _ => tasks.run_after(|| tasks.start(work)),
    };
    if listens.is_some() {
        process.wake_ticker();
    }
    task
}

/// A runtime that is made for a few calls is not worth two descriptors and a task.
const CALLS_BEFORE_LISTENING: u32 = 8;

/// The tokio runtimes of callers that listen. A task of each has its [`EventLoop`], which so ends with it.
#[derive(Default)]
pub(crate) struct Runtimes(Mutex<HashMap<Id, Weak<EventLoop>>>);

impl Runtimes {
    /// The one that this thread is in.
    pub(crate) fn current(&self) -> Option<Arc<EventLoop>> {
        thread_local! {
            /// In which runtime this thread has made its last calls, and how many.
            static CALLS: Cell<(Option<Id>, u32)> = const { Cell::new((None, 0)) };
            static FOUND: RefCell<Weak<EventLoop>> = const { RefCell::new(Weak::new()) };
        }
        let runtime = Handle::try_current().ok()?;
        let (last, calls) = CALLS.get();
        let calls = if last == Some(runtime.id()) { calls.saturating_add(1) } else { 0 };
        CALLS.set((Some(runtime.id()), calls));
        let found = |found: &RefCell<Weak<EventLoop>>| {
            if calls == CALLS_BEFORE_LISTENING {
                found.replace(self.find(&runtime));
            }
            found.borrow().upgrade().filter(|_| calls >= CALLS_BEFORE_LISTENING)
        };
        FOUND.try_with(found).ok()?
    }

    fn find(&self, runtime: &Handle) -> Weak<EventLoop> {
        let mut all = self.0.locked();
        all.retain(|_, on| on.strong_count() > 0);
        all.entry(runtime.id()).or_insert_with(|| listen(runtime).unwrap_or_default()).clone()
    }
}

fn listen(runtime: &Handle) -> Option<Weak<EventLoop>> {
    let on = Arc::new(EventLoop::new()?);
    let hearing = on.clone();
    runtime.spawn(unless_it_panics(|| on.ear.bell.watch(move || _ = hearing.hear()))?.ok()?);
    Some(Arc::downgrade(&on))
}

/// tokio tells only by a panic that a runtime was built without I/O. That is no fault of the program, whose hook might end it: so the hook does not
/// hear of it, and where a panic cannot be caught nothing is tried.
fn unless_it_panics<T>(attempt: impl FnOnce() -> T) -> Option<T> {
    if cfg!(not(panic = "unwind")) || std::thread::panicking() {
        return None;
    }
    let (hook, asking) = (Arc::new(take_hook()), std::thread::current().id());
    let for_others = hook.clone();
    set_hook(Box::new(move |panic| {
        if std::thread::current().id() != asking {
            for_others(panic);
        }
    }));
    let done = catch_unwind(AssertUnwindSafe(attempt));
    // Another thread may have set a hook meanwhile: that one stays.
    if Arc::strong_count(&hook) > 1 {
        drop(take_hook());
        set_hook(Arc::try_unwrap(hook).unwrap_or_else(|hook| Box::new(move |panic| hook(panic))));
    }
    done.ok()
}
