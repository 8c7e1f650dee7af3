//! What can be done without the help of a system, by looking now and then: for all but Linux.

use super::Slept;
use crate::runtime::clock::{Clock, SystemClock};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Thread, current, park_timeout};
use std::time::Duration;

/// After this time a thread that sleeps looks for signals, which do not wake it.
const LOOK: Duration = Duration::from_millis(50);

/// How often a machine is asked whether it was asleep.
const TICK: Duration = Duration::from_secs(1);

/// Timers may stand still while the machine is asleep. So one that is never long looks at the clock, which does not: `woke` is called
/// when it was late, for ever.
pub(crate) async fn watch_suspend(woke: impl Fn()) {
    loop {
        let began = SystemClock.now();
        tokio::time::sleep(TICK).await;
        if SystemClock.now().since(began) > 2 * TICK {
            woke();
        }
    }
}

/// There are only the timers of the runtime.
pub(crate) async fn sleep_exactly(_: Duration) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// It is not known, so the runtime's own thread runs all tasks.
pub(crate) fn stack_has_room() -> bool {
    false
}

/// The process id.
pub(crate) fn pid() -> u32 {
    std::process::id()
}

/// Lets the thread that makes it sleep until a future is to be polled again.
pub(crate) struct Sleeper {
    thread: Thread,
    woken: AtomicBool,
}

impl Default for Sleeper {
    fn default() -> Sleeper {
        Sleeper { thread: current(), woken: AtomicBool::new(false) }
    }
}

impl Sleeper {
    pub(crate) fn sleep(&self, limit: Duration) -> Slept {
        park_timeout(limit.min(LOOK));
        if self.woken.swap(false, Ordering::Acquire) { Slept::Woken } else { Slept::Limit }
    }

    pub(crate) fn wake(&self) {
        self.woken.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

/// There is no such limit that is the same everywhere; a server that is asked and says nothing is left anyway.
pub(crate) fn limit_silence(_: &socket2::Socket, _: Duration) -> io::Result<()> {
    Ok(())
}

/// Sockets stay with tokio, so the runtime's own thread hears them. A broken one sends no signal: on macOS each is told so when it is made.
pub(crate) struct Sockets;

pub(crate) type Socket = tokio::net::TcpStream;

impl Sockets {
    pub(crate) fn new() -> io::Result<Sockets> {
        Ok(Sockets)
    }

    pub(crate) fn tcp(&self, stream: Socket) -> io::Result<Socket> {
        Ok(stream)
    }

    pub(crate) fn unix<S>(&self, stream: S) -> io::Result<S> {
        Ok(stream)
    }

    pub(crate) fn hear(&self) -> bool {
        false
    }

    pub(crate) fn bell(&self) -> io::Result<Option<Bell>> {
        Ok(None)
    }
}

/// There is none.
pub(crate) struct Bell(std::convert::Infallible);

impl Bell {
    pub(crate) fn switch(&self, _: bool) {}

    pub(crate) fn ring(&self) {}

    pub(crate) fn hush(&self) {}

    pub(crate) fn sleep(&self, _: Duration) -> Slept {
        match self.0 {}
    }

    pub(crate) fn watch(&self, _: impl Fn()) -> io::Result<std::future::Pending<()>> {
        match self.0 {}
    }

    pub(crate) fn number(&self) -> i32 {
        match self.0 {}
    }
}
