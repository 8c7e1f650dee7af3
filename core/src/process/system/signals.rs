//! A signal that asks the process to end: it gives back what it holds first.
//!
//! Kubernetes, systemd, `node --watch` and Ctrl-C end a program by a signal. One that does not handle it would leave its locks to their
//! TTL. So where nobody handles it we do: the thread that it hits is held up, all clients are closed, and then the signal does what
//! it would have done. A second one does so at once, and after [`LONGEST`] the kernel ends the process.
#![allow(unsafe_code)]

use super::{Deadline, Flag, errno};
use crate::error::Result;
use crate::process::ending::{self, EXIT_BUDGET};
use crate::process::here;
use crate::process::runtime::{self, Process};
use crate::process::tasks;
use libc::c_int;
use std::cell::Cell;
use std::mem::zeroed;
use std::ptr::{null, null_mut};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicPtr, Ordering};
use std::time::Duration;

/// Closing is over by then, unless something hangs.
const LONGEST: Duration = EXIT_BUDGET.saturating_add(Duration::from_millis(200));

/// Closing mostly takes a small part of this.
const MOSTLY: Duration = Duration::from_millis(50);

/// A signal, and what it did before we took it over.
struct Taken(c_int, AtomicPtr<libc::sigaction>);

static TAKEN: [Taken; 3] = [
    Taken(libc::SIGHUP, AtomicPtr::new(null_mut())),
    Taken(libc::SIGINT, AtomicPtr::new(null_mut())),
    Taken(libc::SIGTERM, AtomicPtr::new(null_mut())),
];

/// What the signals need of a process.
pub(crate) struct Asked {
    flag: Flag,
    by: AtomicI32,
    deadline: OnceLock<Deadline>,
}

impl Asked {
    pub(crate) fn new() -> Result<Asked> {
        Ok(Asked { flag: Flag::new()?, by: AtomicI32::new(0), deadline: OnceLock::new() })
    }

    /// Makes `process`, which this belongs to, give back what it holds when it is ended by a signal that nobody handles.
    pub(crate) fn listen(&'static self, process: &'static Process) {
        let Some(deadline) = Deadline::new() else { return };
        let _ = self.deadline.set(deadline);
        self.flag.listen(process.handle(), move || {
            process.spawn(async move {
                let _ = tokio::time::timeout(EXIT_BUDGET, ending::close(process)).await;
                // SAFETY: sends this process a signal, whose old effect is there again.
                unsafe { libc::kill(here::pid() as libc::pid_t, self.by.load(Ordering::Acquire)) };
            });
            false
        });
        for Taken(signal, _) in &TAKEN {
            take(*signal, |now| now == libc::SIG_DFL);
        }
    }
}

/// Takes over a signal that a host handles only to end the process, as Node does.
pub(crate) fn take_over(signal: c_int) {
    take(signal, |now| now != libc::SIG_IGN);
}

fn take(signal: c_int, which: impl Fn(libc::sighandler_t) -> bool) {
    let Some(Taken(_, before)) = TAKEN.iter().find(|taken| taken.0 == signal) else { return };
    let ours = on_signal as *const () as libc::sighandler_t;
    // The first process of a container cannot be ended this way: it lives on.
    if here::pid() == 1 {
        return;
    }
    // SAFETY: the calls read and write only what is given to them. The handler is async-signal-safe, and what it finds in `before`
    // is never freed.
    unsafe {
        let mut now: libc::sigaction = zeroed();
        if libc::sigaction(signal, null(), &mut now) != 0 || now.sa_sigaction == ours || !which(now.sa_sigaction) {
            return;
        }
        before.store(Box::into_raw(Box::new(now)), Ordering::Release);
        let mut action: libc::sigaction = zeroed();
        action.sa_sigaction = ours;
        // Go wants its handlers on a stack of their own. The signal comes again while we are in it.
        action.sa_flags = libc::SA_ONSTACK | libc::SA_NODEFER | libc::SA_RESTART;
        libc::sigaction(signal, &action, null_mut());
    }
}

extern "C" fn on_signal(signal: c_int) {
    let before = TAKEN.iter().find(|taken| taken.0 == signal).map(|taken| taken.1.load(Ordering::Acquire));
    // SAFETY: all of it is async-signal-safe; `before` was stored before this became the handler.
    unsafe {
        libc::sigaction(signal, before.unwrap_or_default(), null_mut());
        let Some((process, deadline)) = runtime::in_use().and_then(|p| Some((p, p.asked.deadline.get()?))) else {
            libc::raise(signal);
            return;
        };
        deadline.set(LONGEST);
        process.asked.by.store(signal, Ordering::Release);
        process.asked.flag.raise();
        // This thread goes no further for now, as it may be at work under a lease. Inside of a call it goes on to its end, which closing needs. And
        // what takes longer may need a lock of the allocator that this thread has.
        GOING.store(true, Ordering::Release);
        if !CALLING.get() {
            let before = *errno();
            libc::poll(null_mut(), 0, MOSTLY.as_millis() as c_int);
            *errno() = before;
        }
    }
}

/// Whether the process has been asked to end.
static GOING: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// Whether this thread is inside of a call of ours.
    static CALLING: Cell<bool> = const { Cell::new(false) };
}

/// What a thread does that blocks in a call of ours or runs our tasks, as long as this lives.
pub(crate) struct Calling(bool);

impl Calling {
    pub(crate) fn begin() -> Calling {
        Calling(CALLING.replace(true))
    }
}

impl Drop for Calling {
    fn drop(&mut self) {
        CALLING.set(self.0);
        if !self.0 && !tasks::inside() && GOING.load(Ordering::Acquire) {
            stay();
        }
    }
}

/// Until the end of the process, which is near.
fn stay() -> ! {
    loop {
        // SAFETY: waits for a signal.
        unsafe { libc::pause() };
    }
}
