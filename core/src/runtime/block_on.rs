//! A thread that blocks in a call: it listens for the answer itself, unless another such thread does.

use crate::runtime::executor;
use crate::runtime::sync::Locked;
use crate::runtime::sys::{Bell, Sleeper, Slept};
use crate::runtime::{self, Process};
use std::cell::Cell;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

/// Times between looks for what wakes nobody, doubled from the first to the longest: a signal that came just before a sleep, and descriptors that
/// the program has closed.
const LOOKS: (Duration, Duration) = (Duration::from_millis(25), Duration::from_secs(1));

thread_local! {
    static BLOCKED: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is in such a call. Its event loop, if it has one, stands still then.
pub(crate) fn is_this_thread() -> bool {
    BLOCKED.get()
}

/// Blocks the current thread until `future` completes.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let Ok(output) = wait_from(LOOKS.1, future, || Ok::<(), Infallible>(()));
    output
}

/// Blocks the current thread until `future` completes, and calls `check` whenever a signal interrupts the wait.
///
/// # Errors
/// Returns the error of `check`, such as for Ctrl-C in Python. The future is then dropped, which rolls back its work.
pub fn wait<F: Future, E>(future: F, check: impl FnMut() -> Result<(), E>) -> Result<F::Output, E> {
    wait_from(LOOKS.0, future, check)
}

/// `pause`: before the first look.
fn wait_from<F: Future, E>(
    mut pause: Duration,
    future: F,
    mut check: impl FnMut() -> Result<(), E>,
) -> Result<F::Output, E> {
    let caller = Arc::new(Caller::default());
    let waker = Waker::from(caller.clone());
    let mut future = pin!(future);
    loop {
        let (blocked, look) = (Blocked::begin(), Instant::now() + pause);
        loop {
            *caller.state() = State::Awake;
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Ok(output);
            }
            if !blocked.woken_before(&caller, look) {
                break;
            }
        }
        // That may take long, and make calls of its own.
        drop(blocked);
        check()?;
        pause = (pause * 2).min(LOOKS.1);
    }
}

/// Wakes the thread, by a system call only if it sleeps.
#[derive(Default)]
struct Caller {
    state: Mutex<State>,
    sleeper: Sleeper,
}

#[derive(Default)]
enum State {
    #[default]
    Awake,
    /// By this bell, if it listens.
    Asleep(Option<&'static Bell>),
    Woken,
}

impl Caller {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.locked()
    }

    /// Notes what it does next, unless it was woken; whether it was.
    fn woken_or(&self, next: State) -> bool {
        let mut state = self.state();
        let woken = matches!(*state, State::Woken);
        if !woken {
            *state = next;
        }
        woken
    }
}

impl Wake for Caller {
    fn wake(self: Arc<Self>) {
        let before = std::mem::replace(&mut *self.state(), State::Woken);
        match before {
            State::Asleep(Some(bell)) => bell.ring(),
            State::Asleep(None) => self.sleeper.wake(),
            State::Awake | State::Woken => {}
        }
    }
}

/// This thread does nothing else, as long as this lives.
struct Blocked {
    listens: Option<(&'static Process, &'static Bell)>,
    before: bool,
}

impl Blocked {
    fn begin() -> Blocked {
        let process = runtime::in_use().filter(|process| process.tasks.may_run_here() && !executor::inside());
        let listens = process.and_then(|process| Some((process, process.listener.block()?)));
        Blocked { listens, before: BLOCKED.replace(true) }
    }

    /// Sleeps until the caller is woken; false if a signal or the `end` comes first.
    fn woken_before(&self, caller: &Caller, end: Instant) -> bool {
        let bell = self.listens.map(|(_, bell)| bell);
        while !caller.woken_or(State::Asleep(bell)) {
            let left = end.saturating_duration_since(Instant::now());
            let slept = bell.map_or_else(|| caller.sleeper.sleep(left), |bell| bell.sleep(left));
            caller.woken_or(State::Awake);
            if left.is_zero() || !matches!(slept, Slept::Woken) {
                return false;
            }
            if let Some((process, bell)) = self.listens {
                if !process.lasted_lately() {
                    return false;
                }
                bell.hush();
                process.hear();
            }
        }
        true
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        BLOCKED.set(self.before);
        if let Some((process, _)) = self.listens.filter(|(process, _)| process.lasted_lately()) {
            process.listener.unblock();
        }
    }
}
