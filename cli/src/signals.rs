//! The signals that this process gets, as something to wait for.
//!
//! The handlers replace those of the host and of the core, and call neither.
#![allow(unsafe_code)]

use libc::{SIG_DFL, SIG_IGN, c_int, sighandler_t};
use std::io::{self, Read};
use std::os::fd::IntoRawFd;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

/// Those that ask for an end.
pub(crate) const ENDING: [c_int; 4] = [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM];
const OTHERS: [c_int; 5] = [libc::SIGUSR1, libc::SIGUSR2, libc::SIGALRM, libc::SIGWINCH, libc::SIGTSTP];

static WRITER: AtomicI32 = AtomicI32::new(-1);

/// Undoes what Python or Node have set up: their handlers would wait for an interpreter that stands still.
pub(crate) fn take_from_host() {
    ENDING.into_iter().for_each(|signal| unless_ignored(signal, SIG_DFL));
    set(libc::SIGXFSZ, SIG_DFL);
}

/// Gives what it did before.
pub(crate) fn set(signal: c_int, handler: sighandler_t) -> sighandler_t {
    // SAFETY: the only function that is given here is `caught`, which is async-signal-safe.
    unsafe { libc::signal(signal, handler) }
}

/// What `nohup` has said holds for the command, too.
fn unless_ignored(signal: c_int, handler: sighandler_t) {
    if set(signal, handler) == SIG_IGN {
        set(signal, SIG_IGN);
    }
}

extern "C" fn caught(signal: c_int) {
    // SAFETY: one byte, to a descriptor that is never closed.
    unsafe { libc::write(WRITER.load(Ordering::Relaxed), [signal as u8].as_ptr().cast(), 1) };
}

pub(crate) struct Signals(UnixStream);

impl Signals {
    /// From here on none of them ends the process.
    pub(crate) fn catch() -> io::Result<Signals> {
        let (reader, writer) = UnixStream::pair()?;
        writer.set_nonblocking(true)?;
        WRITER.store(writer.into_raw_fd(), Ordering::Relaxed);
        let handler = caught as *const () as sighandler_t;
        ENDING.into_iter().chain(OTHERS).for_each(|signal| unless_ignored(signal, handler));
        set(libc::SIGCHLD, handler);
        Ok(Signals(reader))
    }

    /// Those that have come; none if a child has changed, or after `limit`.
    pub(crate) fn wait(&mut self, limit: Duration) -> Vec<c_int> {
        let mut bytes = [0; 64];
        let count = self.0.set_read_timeout(Some(limit)).and_then(|()| self.0.read(&mut bytes)).unwrap_or(0);
        bytes[..count].iter().map(|byte| c_int::from(*byte)).filter(|signal| *signal != libc::SIGCHLD).collect()
    }
}
