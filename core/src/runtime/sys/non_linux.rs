//! Portable fallbacks for macOS, Windows and the simulation. They poll where Linux gets a notification from the kernel.

use std::io;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

/// Windows cannot fork, so the process ID is enough.
#[cfg(all(windows, not(quorlock_sim)))]
pub(crate) fn process_identity() -> u64 {
    std::process::id().into()
}

/// Calls `on_resume` after every suspend. Timers may stop during one but the clock does not, so a short sleep then appears to take long.
#[cfg(not(quorlock_sim))]
pub(crate) async fn watch_suspend(on_resume: impl Fn()) {
    const INTERVAL: Duration = Duration::from_secs(1);
    loop {
        let started = super::now();
        tokio::time::sleep(INTERVAL).await;
        if Duration::from_nanos(super::now().saturating_sub(started)) > 2 * INTERVAL {
            on_resume();
        }
    }
}

/// Always fails, so the caller falls back to tokio's timers.
pub(crate) async fn precise_sleep(_: Duration) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The stack size is unknown, so the runtime thread runs all tasks.
pub(crate) fn stack_has_room() -> bool {
    false
}

/// Parks a thread on a condition variable. `std::thread::park` will not do: on macOS it waits on a semaphore that belongs to the thread, and
/// that crashes a forked child if the parent has used it.
#[derive(Default)]
pub(crate) struct Parker {
    woken: Mutex<bool>,
    changed: Condvar,
}

impl Parker {
    /// Returns whether the thread was unparked. A signal does not wake it, so it returns early to let the caller check for signals.
    pub(crate) fn park(&self, timeout: Duration) -> bool {
        const SIGNAL_CHECK_INTERVAL: Duration = Duration::from_millis(50);
        let woken = self.woken.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.changed.wait_timeout_while(woken, timeout.min(SIGNAL_CHECK_INTERVAL), |woken| !*woken);
        std::mem::take(&mut waited.unwrap_or_else(PoisonError::into_inner).0)
    }

    pub(crate) fn unpark(&self) {
        *self.woken.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.changed.notify_one();
    }
}

/// Does nothing: there is no portable option for this, and request timeouts drop an unresponsive connection anyway.
pub(crate) fn set_tcp_user_timeout(_: &socket2::Socket, _: Duration) -> io::Result<()> {
    Ok(())
}

/// Sockets stay in tokio's reactor, so the runtime thread polls them. They raise no SIGPIPE: macOS sockets are created with `SO_NOSIGPIPE`.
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

    pub(crate) fn dispatch_events(&self) -> bool {
        false
    }

    pub(crate) fn new_poller(&self) -> io::Result<Option<Poller>> {
        Ok(None)
    }
}

/// Cannot be constructed on these platforms.
pub(crate) struct Poller(!);

impl Poller {
    pub(crate) fn watch_sockets(&self, _: bool) {}

    pub(crate) fn notify(&self) {}

    pub(crate) fn reset(&self) {}

    pub(crate) fn wait(&self, _: Duration) -> bool {
        match self.0 {}
    }

    pub(crate) fn on_ready(&self, _: impl Fn()) -> io::Result<std::future::Pending<()>> {
        match self.0 {}
    }

    pub(crate) fn raw_fd(&self) -> i32 {
        match self.0 {}
    }
}
