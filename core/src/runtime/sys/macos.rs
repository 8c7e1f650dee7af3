//! macOS: what it calls otherwise than Linux.
#![allow(unsafe_code)]

use crate::runtime::shutdown::at_end;
use rustix::fd::OwnedFd;
use std::io;
use std::mem::zeroed;
use std::ptr::null_mut;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Nanoseconds of a clock that goes on while the machine sleeps, as `CLOCK_UPTIME_RAW` does not.
pub(crate) fn now() -> u64 {
    // SAFETY: writes only to `t`.
    let t = unsafe {
        let mut t: libc::timespec = zeroed();
        libc::clock_gettime(libc::CLOCK_MONOTONIC_RAW, &mut t);
        t
    };
    t.tv_sec as u64 * 1_000_000_000 + t.tv_nsec as u64
}

/// What is written to the second can be read from the first. Neither blocks.
pub(super) fn wire() -> io::Result<(Arc<OwnedFd>, Arc<OwnedFd>)> {
    let (reader, writer) = io::pipe()?;
    let (reader, writer) = (OwnedFd::from(reader), OwnedFd::from(writer));
    rustix::io::ioctl_fionbio(&reader, true)?;
    rustix::io::ioctl_fionbio(&writer, true)?;
    Ok((Arc::new(reader), Arc::new(writer)))
}

/// Sees to it that [`at_end`] is called: in front of the destructors of what was there before the first lock, since the system has no
/// later place.
pub(crate) fn hear_end() {
    static HEARD: AtomicBool = AtomicBool::new(false);
    if !HEARD.swap(true, Ordering::Relaxed) {
        // SAFETY: this library is never unloaded, as it has thread-local variables.
        unsafe { libc::atexit(at_end) };
    }
}

/// Flushes C's output streams, as `exit` is about to.
pub(crate) fn flush_streams() {
    // SAFETY: null means all streams.
    unsafe { libc::fflush(null_mut()) };
}

/// SIGALRM, which ends the process once nobody handles it.
pub(super) struct Deadline;

impl Deadline {
    pub(super) fn new() -> io::Result<Deadline> {
        Ok(Deadline)
    }

    /// Starts it, and returns whether that worked. Async-signal-safe.
    pub(super) fn set(&self, limit: Duration) -> bool {
        // SAFETY: the calls read only what is given to them.
        unsafe {
            let mut action: libc::sigaction = zeroed();
            action.sa_sigaction = libc::SIG_DFL;
            libc::sigaction(libc::SIGALRM, &action, null_mut());
            let mut once: libc::itimerval = zeroed();
            once.it_value.tv_sec = limit.as_secs() as libc::time_t;
            once.it_value.tv_usec = limit.subsec_micros() as libc::suseconds_t;
            libc::setitimer(libc::ITIMER_REAL, &once, null_mut()) == 0
        }
    }
}

/// Where this thread's error number is.
pub(super) fn errno() -> *mut libc::c_int {
    // SAFETY: always there.
    unsafe { libc::__error() }
}
