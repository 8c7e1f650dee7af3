//! A second process, which kills the command when this one cannot: after `kill -9`, or while it is stopped.
#![allow(unsafe_code)]

use libc::{c_int, pid_t};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::ptr::null_mut;
use std::time::Duration;

/// Dropped without being dismissed, it kills at once.
pub(crate) struct Watchdog {
    pid: pid_t,
    leash: UnixStream,
}

impl Watchdog {
    pub(crate) fn start(group: pid_t) -> io::Result<Watchdog> {
        let (leash, collar) = UnixStream::pair()?;
        leash.set_nonblocking(true)?;
        // SAFETY: the child makes only calls that are async-signal-safe, on memory of its own stack, and never returns.
        unsafe {
            match libc::fork() {
                -1 => Err(io::Error::last_os_error()),
                0 => {
                    drop(leash);
                    let mut all = std::mem::zeroed();
                    libc::sigfillset(&mut all);
                    libc::sigprocmask(libc::SIG_SETMASK, &all, null_mut());
                    libc::setsid();
                    let mut watched = libc::pollfd { fd: collar.as_raw_fd(), events: libc::POLLIN, revents: 0 };
                    let mut ms: c_int = -1;
                    while libc::poll(&mut watched, 1, ms) > 0
                        && libc::read(watched.fd, (&raw mut ms).cast(), size_of::<c_int>()) > 0
                    {}
                    libc::killpg(group, libc::SIGKILL);
                    libc::_exit(0)
                }
                pid => Ok(Watchdog { pid, leash }),
            }
        }
    }

    /// Unless it is told another time before.
    pub(crate) fn kill_in(&mut self, time: Duration) {
        // If it is gone, this process is still there.
        let _ = self.leash.write(&c_int::try_from(time.as_millis()).unwrap_or(c_int::MAX).to_ne_bytes());
    }

    pub(crate) fn dismiss(self) {
        // SAFETY: it is our child, and has not been waited for.
        unsafe {
            libc::kill(self.pid, libc::SIGKILL);
            libc::waitpid(self.pid, null_mut(), 0);
        }
    }
}
