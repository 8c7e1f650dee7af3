//! The signal handler behind [`release_on_signal`](crate::release_on_signal). Without that opt-in nothing here is installed.
//!
//! A dead process cannot release, and a live one may still be at work. So the handler first sets a kernel timer that kills the process
//! after [`LONGEST`]. The executor then tells the servers to let each lock expire just after that moment, and sends the signal again,
//! which now has its old effect. If the executor is stuck, the timer ends the process and the TTL frees the locks.
#![allow(unsafe_code)]

use super::{Deadline, Flag, errno};
use crate::error::Result;
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::fork;
use crate::runtime::shutdown::{self, EXIT_BUDGET, End, GRACE};
use crate::runtime::{self, Process, lacking};
use libc::{c_int, sighandler_t};
use std::mem::zeroed;
use std::ptr::{null, null_mut};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI32, AtomicPtr, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// The time from the signal until the kernel kills the process.
const LONGEST: Duration = EXIT_BUDGET.saturating_add(GRACE);

/// Allows for the kernel to stop all threads, and for a server whose clock runs fast.
const MARGIN: Duration = Duration::from_millis(100);

/// A signal that asks a process to end.
struct Signal {
    number: c_int,
    /// A handler of the host that only ends the process, and so counts as no handler.
    hosts_default: AtomicUsize,
    /// The action that ours has replaced. Never freed.
    previous: AtomicPtr<libc::sigaction>,
}

static SIGNALS: [Signal; 3] = [Signal::new(libc::SIGHUP), Signal::new(libc::SIGINT), Signal::new(libc::SIGTERM)];

impl Signal {
    const fn new(number: c_int) -> Signal {
        Signal { number, hosts_default: AtomicUsize::new(libc::SIG_DFL), previous: AtomicPtr::new(null_mut()) }
    }

    fn find(number: c_int) -> Option<&'static Signal> {
        SIGNALS.iter().find(|signal| signal.number == number)
    }

    /// Its current action. Async-signal-safe.
    fn action(&self) -> libc::sigaction {
        // SAFETY: writes only to `action`, and cannot fail for a valid signal.
        unsafe {
            let mut action = zeroed();
            libc::sigaction(self.number, null(), &mut action);
            action
        }
    }

    /// Installs our handler, unless the program handles or ignores the signal.
    fn take(&self) {
        let previous = self.action();
        if ![libc::SIG_DFL, self.hosts_default.load(Ordering::Acquire)].contains(&previous.sa_sigaction) {
            return;
        }
        self.previous.store(Box::into_raw(Box::new(previous)), Ordering::Release);
        // SAFETY: reads only `action`. The handler is async-signal-safe.
        unsafe {
            let mut action: libc::sigaction = zeroed();
            action.sa_sigaction = ours();
            // Go requires handlers to run on the alternate stack.
            action.sa_flags = libc::SA_ONSTACK | libc::SA_NODEFER | libc::SA_RESTART;
            libc::sigaction(self.number, &action, null_mut());
        }
    }
}

/// What the handler needs of a process. Empty without the opt-in.
#[derive(Default)]
pub(crate) struct State {
    armed: OnceLock<(Deadline, Flag)>,
    /// The signal that is ending the process; 0 before that.
    received: AtomicI32,
    /// When the process is certainly dead.
    dead_by: AtomicU64,
}

impl State {
    /// Whether a signal is ending the process.
    pub(crate) fn received(&self) -> bool {
        self.received.load(Ordering::Acquire) != 0
    }
}

/// Makes `process` release its leases when a signal ends it that the program does not handle.
pub(crate) fn install(process: &'static Process) -> Result<()> {
    // The kernel drops such signals for the first process of a container, which must therefore keep its leases.
    if fork::pid() == 1 {
        return Ok(());
    }
    let state = &process.signals;
    if state.armed.get().is_none()
        && state.armed.set((Deadline::new().map_err(|e| lacking(&e))?, Flag::new()?)).is_ok()
        && let Some((_, flag)) = state.armed.get()
    {
        flag.listen(process.handle(), move || {
            process.spawn(release_and_die(process));
            false
        });
    }
    SIGNALS.iter().for_each(Signal::take);
    Ok(())
}

/// Lets the opt-in replace the current handler of this signal if it is a one-shot handler. Node's own, which only ends the process, is
/// one; that behind `process.on` is not.
pub(crate) fn note_hosts_default(number: c_int) {
    let Some(signal) = Signal::find(number) else { return };
    let action = signal.action();
    if action.sa_flags & libc::SA_RESETHAND != 0 && action.sa_sigaction != libc::SIG_IGN {
        signal.hosts_default.store(action.sa_sigaction, Ordering::Release);
        if runtime::in_use().is_some_and(|process| process.signals.armed.get().is_some()) {
            signal.take();
        }
    }
}

async fn release_and_die(process: &'static Process) {
    let end = End::Signal { dead_by: Moment(process.signals.dead_by.load(Ordering::Acquire)) };
    let _ = tokio::time::timeout(shutdown::budget(process), shutdown::close(process, end)).await;
    send(process.signals.received.load(Ordering::Acquire));
}

/// Sends this process a signal. Async-signal-safe.
fn send(number: c_int) {
    // SAFETY: touches no memory.
    unsafe { libc::kill(libc::getpid(), number) };
}

fn ours() -> sighandler_t {
    on_signal as *const () as sighandler_t
}

/// Async-signal-safe: it makes system calls and uses atomics. It must not touch a thread-local variable, which may allocate.
extern "C" fn on_signal(number: c_int) {
    // SAFETY: the address of this thread's own `errno`.
    let saved = unsafe { *errno() };
    // Another handler that calls us as its predecessor handles the signal itself.
    if let Some(signal) = Signal::find(number).filter(|signal| signal.action().sa_sigaction == ours()) {
        // SAFETY: `previous` was stored before this became the handler.
        unsafe { libc::sigaction(number, signal.previous.load(Ordering::Acquire), null_mut()) };
        if !begin_release(number) {
            send(number);
        }
    }
    // SAFETY: as above.
    unsafe { *errno() = saved };
}

/// Sets the kill timer and wakes the executor. False if the process is to end immediately, as after a second signal.
fn begin_release(number: c_int) -> bool {
    let Some(Process { signals: state, .. }) = runtime::in_use_from_handler() else { return false };
    let Some((deadline, flag)) = state.armed.get() else { return false };
    if state.received.compare_exchange(0, number, Ordering::AcqRel, Ordering::Acquire).is_err()
        || !deadline.set(LONGEST)
    {
        return false;
    }
    // The clock is read after the timer was set, so this errs on the late side.
    state.dead_by.store((SystemClock.now() + LONGEST + MARGIN).0, Ordering::Release);
    flag.raise();
    true
}
