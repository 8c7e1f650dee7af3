//! A forked helper process, and the socket to it.
#![allow(unsafe_code)]

use super::processes;
use crate::signals;
use libc::pid_t;
use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Dropping it closes the socket, and waits until the helper has exited.
pub(super) struct Helper {
    pub pid: pid_t,
    pub socket: UnixStream,
}

impl Helper {
    /// Runs `body` in a child process, with the other end of the socket.
    pub(super) fn spawn(body: impl FnOnce(UnixStream)) -> io::Result<Helper> {
        let (ours, theirs) = UnixStream::pair()?;
        let mut ours = Some(ours);
        let pid = fork(|| {
            drop(ours.take());
            body(theirs);
            0
        })?;
        Ok(Helper { pid, socket: ours.expect("only the child takes it") })
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        let _ = self.socket.shutdown(Shutdown::Write);
        while processes::wait_for_stop_or_exit(self.pid).is_some_and(|status| libc::WIFSTOPPED(status)) {
            let _ = signals::send(self.pid, libc::SIGCONT);
        }
    }
}

/// Runs `body` in a child process, which exits with the returned status. The core's threads must not exist yet.
pub(super) fn fork(body: impl FnOnce() -> u8) -> io::Result<pid_t> {
    // SAFETY: the only other threads are Node's, which never run Rust code, and libc keeps its allocator usable after a fork. The child
    // never returns, and `_exit` skips the exit handlers of the interpreter.
    unsafe {
        match libc::fork() {
            -1 => Err(io::Error::last_os_error()),
            0 => libc::_exit(catch_unwind(AssertUnwindSafe(body)).unwrap_or(crate::exit::BUG).into()),
            pid => Ok(pid),
        }
    }
}
