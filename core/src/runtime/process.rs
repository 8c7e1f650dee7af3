//! The one tokio runtime of the process, and what else belongs to the process rather than to a client.
//!
//! Its thread is there, whatever runtime (or none) the caller has: so a lease is renewed while its holder blocks an
//! event loop, holds the GIL or burns CPU. It is made at first use. In a forked child its threads do not exist, so the
//! slot remembers the process id: a child makes its own, and the parent's is leaked, never dropped, since dropping it
//! would join threads that are not there. No mutex stands in the way that another thread could hold at the fork.
//! Without this, a child that uses a lock hangs for ever.
//!
//! The same when a program has closed all descriptors, as daemons do: the old runtime is never driven again, and nothing that
//! belongs to it is touched. Even waking one of its tasks would write to a number that may be somebody else's by now.
#![allow(unsafe_code)]

use crate::error::{Error, ErrorKind, Outcome, Result};
use crate::runtime::block_on;
use crate::runtime::callback_threads::Callbacks;
use crate::runtime::event_loop::{self, Runtimes};
use crate::runtime::executor::{self, Task, Tasks};
use crate::runtime::fork::{self, Descriptors};
use crate::runtime::owner_thread;
use crate::runtime::precise_sleep::Punctual;
use crate::runtime::reactor::Listener;
use crate::runtime::shutdown::{self, ShutdownHook};
use crate::runtime::sync::Locked;
use crate::runtime::sys::{self, SignalMask, signals};
use crate::runtime::timeout::Limits;
use crate::runtime::wait_group::WaitGroup;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Notify;

/// What belongs to one process, as long as its descriptors are open.
pub(crate) struct Process {
    pub pid: u32,
    descriptors: Arc<Descriptors>,
    /// In the simulation it has none of its own.
    runtime: Option<Runtime>,
    /// Whether its thread runs, which the system may not give at first.
    running: AtomicBool,
    starting: Mutex<()>,
    pub tasks: Tasks,
    pub listener: Listener,
    pub callbacks: Callbacks,
    runtimes: Runtimes,
    /// The limits of the calls under way.
    pub limits: Limits,
    pub punctual: Punctual,
    /// Tells leases that the machine has been asleep.
    pub resumed: Notify,
    pub watching_suspend: AtomicBool,
    /// What is to end before the process does.
    pub pending: WaitGroup,
    pub signals: signals::State,
    /// When a lease was last lost, in ns of the system's clock; 0 for never.
    pub last_loss: AtomicU64,
    /// Every client, to be closed when the interpreter ends; `None` once it has.
    clients: Mutex<Option<Vec<Weak<dyn ShutdownHook>>>>,
}

static PROCESS: AtomicPtr<Process> = AtomicPtr::new(std::ptr::null_mut());

/// The state of this process, made now if need be.
///
/// # Errors
/// Unavailable, if the system gives no thread or no descriptor now.
pub(crate) fn process() -> Result<&'static Process> {
    #[cfg(quorlock_sim)]
    if let Some((process, _)) = sys::CURRENT.get() {
        return Ok(process);
    }
    let current = PROCESS.load(Ordering::Acquire);
    // SAFETY: a pointer in the slot comes from `Box::leak` below and is never freed.
    if let Some(process) = unsafe { current.as_ref() }
        && process.lasts()
    {
        return process.started();
    }
    replace(current)
}

/// Makes the state of this process, in place of `current`. Not inlined, which keeps the stack frame of every other call small.
#[cold]
#[inline(never)]
fn replace(current: *mut Process) -> Result<&'static Process> {
    sys::hear_end();
    let made = Box::into_raw(on_large_stack(|| Process::new(Some(build)).map(Box::new))?);
    match PROCESS.compare_exchange(current, made, Ordering::AcqRel, Ordering::Acquire) {
        Ok(_) => {
            // SAFETY: `made` is ours, valid, and leaked from here on.
            let made: &'static Process = unsafe { &*made };
            // SAFETY: as in `process`.
            if let Some(old) = unsafe { current.as_ref() }
                && old.was_closed()
            {
                made.bury(old);
            }
            made.started()
        }
        Err(winner) => {
            // SAFETY: `made` was not published, so this is its only owner.
            let loser = unsafe { Box::from_raw(made) };
            // Not a plain drop: this may run on a thread of some other runtime, where blocking is forbidden.
            loser.runtime.into_iter().for_each(Runtime::shutdown_background);
            // SAFETY: as in `process`; another thread of this very process has put it there.
            Ok(unsafe { &*winner })
        }
    }
}

/// The state of this process, if it has used its runtime, and still can.
pub(crate) fn in_use() -> Option<&'static Process> {
    // SAFETY: as in `process`.
    unsafe { PROCESS.load(Ordering::Acquire).as_ref() }.filter(|process| process.lasts())
}

/// As [`in_use`], but async-signal-safe: it reads no thread-local variable.
#[cfg(all(unix, not(quorlock_sim)))]
pub(crate) fn in_use_from_handler() -> Option<&'static Process> {
    // SAFETY: as in `process`.
    unsafe { PROCESS.load(Ordering::Acquire).as_ref() }
        .filter(|process| process.pid == fork::pid() && process.descriptors.open())
}

/// What makes a runtime.
type Build = fn(&Arc<Descriptors>) -> Result<Runtime>;

impl Process {
    /// With the runtime that `build` makes, or on that of the caller.
    pub(crate) fn new(build: Option<Build>) -> Result<Process> {
        let descriptors = Arc::new(Descriptors::new().map_err(|e| lacking(&e))?);
        let listener = Listener::new().map_err(|e| lacking(&e))?;
        let runtime = build.map(|build| build(&descriptors)).transpose()?;
        Ok(Process {
            pid: fork::pid(),
            tasks: Tasks::new(runtime.as_ref().map_or_else(Handle::current, |own| own.handle().clone())),
            runtime,
            descriptors,
            running: AtomicBool::new(false),
            starting: Mutex::default(),
            listener,
            callbacks: Callbacks::default(),
            runtimes: Runtimes::default(),
            limits: Limits::default(),
            punctual: Punctual::default(),
            resumed: Notify::new(),
            watching_suspend: AtomicBool::new(false),
            pending: WaitGroup::default(),
            signals: signals::State::default(),
            last_loss: AtomicU64::new(0),
            clients: Mutex::new(Some(Vec::new())),
        })
    }

    /// The clients that are in use.
    #[cfg(feature = "memory")]
    pub(crate) fn clients(&self) -> Vec<Arc<dyn ShutdownHook>> {
        self.clients.locked().iter().flatten().filter_map(Weak::upgrade).collect()
    }

    /// Notes a client that has come into use; false if the interpreter has ended.
    pub(crate) fn register(&self, client: Arc<dyn ShutdownHook>) -> bool {
        let mut clients = self.clients.locked();
        if let Some(clients) = &mut *clients {
            clients.retain(|c| c.strong_count() > 0);
            clients.push(Arc::downgrade(&client));
        }
        clients.is_some()
    }

    /// Takes all clients, and lets no other come into use.
    pub(crate) fn end(&self) -> Vec<Arc<dyn ShutdownHook>> {
        let clients = self.clients.locked().take();
        clients.unwrap_or_default().iter().filter_map(Weak::upgrade).collect()
    }

    /// Ends the leases of `old`, whose descriptors are closed, and calls those who want to know. Nothing of it is dropped.
    fn bury(&'static self, old: &Process) {
        let clients = std::mem::ManuallyDrop::new(old.end());
        clients.iter().for_each(|client| client.cut_off(self));
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.tasks.runtime
    }

    /// Whether this is its process, and the program has not closed its descriptors. If not, nothing that belongs to it may be
    /// touched: not used, not dropped, not closed.
    pub(crate) fn lasts(&self) -> bool {
        // Whoever runs tasks has looked before.
        let open = || if executor::inside() { !self.descriptors.known_closed() } else { self.descriptors.open() };
        self.pid == fork::pid() && open()
    }

    /// Whether a signal is about to end it: see [`shutdown::release_on_signal`].
    pub(crate) fn is_dying(&self) -> bool {
        self.signals.received()
    }

    /// Whether it is over although this is its process.
    pub(crate) fn was_closed(&self) -> bool {
        self.pid == fork::pid() && !self.lasts()
    }

    /// As [`Process::lasts`], but a look of the last millisecond will do: in the middle of a call.
    pub(crate) fn lasted_lately(&self) -> bool {
        self.pid == fork::pid() && self.descriptors.lately_open()
    }

    /// Runs `work` in the background to its end, from any thread.
    pub(crate) fn spawn<T: Send + 'static>(&'static self, work: impl Future<Output = T> + Send + 'static) {
        self.tasks.start(work).detach();
    }

    /// Runs the tasks whose sockets have news.
    pub(crate) fn hear(&self) {
        self.tasks.run_after(|| self.listener.sockets.hear());
    }

    /// This, once its thread runs.
    fn started(&'static self) -> Result<&'static Process> {
        if !self.running.load(Ordering::Acquire) {
            let _one = self.starting.locked();
            if !self.running.load(Ordering::Acquire) {
                if shutdown::wants_release_on_signal()? {
                    signals::install(self)?;
                }
                let hearing = self.listener.own(self).map_err(|e| lacking(&e))?;
                if self.tasks.in_turns() {
                    thread(|| self.serve()).map_err(|e| lacking(&e))?;
                }
                self.handle().spawn(hearing);
                self.running.store(true, Ordering::Release);
            }
        }
        Ok(self)
    }

    /// What the runtime's own thread does, for ever.
    fn serve(&self) {
        executor::own_this_thread();
        leave_if_closed(&self.descriptors);
        self.runtime.iter().for_each(|own| own.block_on(self.tasks.run_what_is_left()));
    }
}

/// Runs `work` on a thread of its own, which no signal hits.
pub(crate) fn thread(work: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    with_signals_blocked(|| std::thread::Builder::new().name("quorlock".to_owned()).spawn(work).map(drop))
}

/// Runs set-up `work` that needs more stack than a coroutine may have: on a short-lived thread, unless this stack has room.
pub(crate) fn on_large_stack<T: Send>(work: impl Fn() -> T + Sync) -> T {
    /// Keeps the locals of `work` out of the caller's frame.
    #[inline(never)]
    fn here<T>(work: &impl Fn() -> T) -> T {
        work()
    }
    if sys::stack_has_room() {
        return here(&work);
    }
    std::thread::scope(|scope| match with_signals_blocked(|| std::thread::Builder::new().spawn_scoped(scope, &work)) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(_) => here(&work),
    })
}

/// Threads that `start` creates inherit the mask, so they block all signals from their first instruction on.
fn with_signals_blocked<T>(start: impl FnOnce() -> T) -> T {
    let previous = SignalMask::all().apply();
    let started = start();
    previous.apply();
    started
}

/// The system does not give what we need.
pub(crate) fn lacking(error: &std::io::Error) -> Error {
    let message = format!("{}: {error}", sys::lacks(error));
    Error::new(ErrorKind::Unavailable, message).with_outcome(Outcome::NotApplied)
}

fn build(descriptors: &Arc<Descriptors>) -> Result<Runtime> {
    let threads = match std::env::var("QUORLOCK_WORKER_THREADS") {
        Err(_) => 1,
        Ok(text) => text.parse().ok().filter(|n| (1..=256).contains(n)).ok_or_else(|| {
            Error::invalid("QUORLOCK_WORKER_THREADS", format_args!("{text:?}"), "must be a number from 1 to 256")
        })?,
    };
    let mut builder = if threads == 1 { Builder::new_current_thread() } else { Builder::new_multi_thread() };
    let (before, after) = (descriptors.clone(), descriptors.clone());
    builder
        .worker_threads(threads)
        .thread_name("quorlock")
        .enable_all()
        .on_thread_start(|| {
            executor::own_this_thread();
            SignalMask::all().apply();
        })
        .on_thread_park(move || leave_if_closed(&before))
        .on_thread_unpark(move || leave_if_closed(&after));
    with_signals_blocked(|| builder.build()).map_err(|e| lacking(&e))
}

/// Runs on the runtime's own threads, before and after they sleep: with closed descriptors they have nothing left to do.
fn leave_if_closed(descriptors: &Descriptors) {
    while !descriptors.open() {
        std::thread::park();
    }
}

/// What runs on the runtime. Boxed where it is made: such a future has kilobytes, and would be copied at every step on
/// its way into a task.
pub(crate) type Work<T> = Pin<Box<dyn Future<Output = Result<T>> + Send>>;

/// Runs `work` as a task. Dropping the returned future drops `work` there, or its result: a lease undoes itself.
pub(crate) async fn run<T: Send + 'static>(work: Work<T>) -> Result<T> {
    unless_dying().await;
    let outcome = if executor::inside() { work.await } else { Awaited::begin(process()?, work, false).await };
    unless_dying().await;
    outcome
}

/// Never returns if a signal is ending the process after [`shutdown::release_on_signal`]. Without that opt-in the program would be dead
/// already, so it must neither start work nor record work that the signal cut short.
pub async fn unless_dying() {
    // SAFETY: as in `process`.
    let process = unsafe { PROCESS.load(Ordering::Acquire).as_ref() };
    if process.is_some_and(|process| process.is_dying() && process.pid == fork::pid()) {
        std::future::pending().await
    }
}

/// Runs `work` as a task to its end, whether or not anybody awaits the returned future.
pub(crate) async fn run_to_end<T: Send + 'static>(work: Work<T>) -> Result<T> {
    let process = process()?;
    let begun = process.pending.begin();
    let work = async move {
        let _begun = begun;
        work.await
    };
    Awaited::begin(process, work, true).await
}

/// A task that is awaited: left alone, with an error, when the process does not last.
struct Awaited<T> {
    process: &'static Process,
    task: Option<Task<Result<T>>>,
    to_end: bool,
}

impl<T: Send + 'static> Awaited<T> {
    fn begin(process: &'static Process, work: impl Future<Output = Result<T>> + Send + 'static, to_end: bool) -> Self {
        let work = owner_thread::carry(work);
        let task = if executor::inside() {
            process.tasks.start(work)
        } else {
            let on = if block_on::is_this_thread() { None } else { process.runtimes.current() };
            event_loop::begin(process, on.as_deref(), work)
        };
        Awaited { process, task: Some(task), to_end }
    }
}

impl<T> Future for Awaited<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<T>> {
        // To look at a task touches no descriptor.
        let lasts = self.process.lasted_lately();
        match &mut self.task {
            Some(task) if lasts => {
                let done = std::task::ready!(Pin::new(task).poll(cx));
                self.task = None;
                Poll::Ready(done.unwrap_or_else(|| Err(panicked())))
            }
            _ => Poll::Ready(Err(cut_off().with_outcome(Outcome::Unknown))),
        }
    }
}

impl<T> Drop for Awaited<T> {
    fn drop(&mut self) {
        match self.task.take() {
            Some(task) if !self.process.lasts() => std::mem::forget(task),
            Some(task) if self.to_end => task.detach(),
            _ => {}
        }
    }
}

/// The error for what was under way when the program closed our descriptors.
pub(crate) fn cut_off() -> Error {
    Error::new(ErrorKind::Unavailable, "the program has closed all descriptors, including quorlock's connections")
}

fn panicked() -> Error {
    Error::new(ErrorKind::Internal, "a quorlock task panicked; please report this bug")
}

/// What a [`PerProcess`] may hold.
pub(crate) trait Lasting {
    /// Whether it is of use still, in the process that made it.
    fn lasts(&self) -> bool;
}

/// A value that belongs to one process: made at first use, and again in a forked child, where the parent's is leaked. So it is
/// when it does not [last](Lasting::lasts).
pub(crate) struct PerProcess<T: Lasting>(AtomicPtr<(u32, Arc<T>)>);

impl<T: Lasting> PerProcess<T> {
    pub(crate) const fn new() -> PerProcess<T> {
        PerProcess(AtomicPtr::new(std::ptr::null_mut()))
    }

    /// This process's value, if it has one.
    pub(crate) fn get(&self) -> Option<&Arc<T>> {
        // SAFETY: a pointer in the slot comes from `Box::into_raw` in `get_or_init` and is freed only by `drop`.
        let (pid, value) = unsafe { self.0.load(Ordering::Acquire).as_ref() }?;
        (*pid == fork::pid() && value.lasts()).then_some(value)
    }

    pub(crate) fn get_or_init(&self, make: impl FnOnce() -> Result<Arc<T>>) -> Result<&Arc<T>> {
        if let Some(value) = self.get() {
            return Ok(value);
        }
        let old = self.0.load(Ordering::Acquire);
        let made = Box::into_raw(Box::new((fork::pid(), make()?)));
        // Another thread may have been faster. An old value stays where it is, untouched: it is the parent's.
        if self.get().is_some() || self.0.compare_exchange(old, made, Ordering::AcqRel, Ordering::Acquire).is_err() {
            // SAFETY: `made` was not published.
            drop(unsafe { Box::from_raw(made) });
        }
        self.get().ok_or_else(|| Error::new(ErrorKind::Internal, "the process forked in the middle of a call"))
    }
}

impl<T: Lasting> Drop for PerProcess<T> {
    fn drop(&mut self) {
        if self.get().is_some() {
            // SAFETY: nobody else can reach the slot any more, and the value was made in this process.
            drop(unsafe { Box::from_raw(*self.0.get_mut()) });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    impl Lasting for i32 {
        fn lasts(&self) -> bool {
            true
        }
    }

    #[test]
    fn first_calls_may_race() {
        let seen: Vec<usize> = std::thread::scope(|s| {
            let threads: Vec<_> =
                (0..32).map(|_| s.spawn(|| std::ptr::from_ref(process().unwrap()) as usize)).collect();
            threads.into_iter().map(|t| t.join().unwrap()).collect()
        });
        assert!(seen.iter().all(|p| *p == seen[0]));
    }

    #[test]
    fn per_process_is_made_once() {
        let cell = PerProcess::new();
        assert!(cell.get().is_none());
        let a = Arc::as_ptr(cell.get_or_init(|| Ok(Arc::new(5))).unwrap());
        assert_eq!(Arc::as_ptr(cell.get_or_init(|| Ok(Arc::new(6))).unwrap()), a);
    }

    #[test]
    fn dropping_the_future_drops_the_work() {
        let (tx, rx) = oneshot::channel::<()>();
        let future = run(Box::pin(async move {
            let _tx = tx;
            std::future::pending::<Result<()>>().await
        }));
        let mut future = Box::pin(future);
        let waker = std::task::Waker::noop();
        assert!(future.as_mut().poll(&mut std::task::Context::from_waker(waker)).is_pending());
        drop(future);
        assert!(crate::bridge::block_on(rx).is_err(), "its sender was dropped");
    }
}
