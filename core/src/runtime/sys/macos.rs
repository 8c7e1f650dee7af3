//! macOS: the clock, the exit handler and the kill timer.
#![allow(unsafe_code)]

use std::ffi::{CStr, c_void};
use std::io;
use std::mem::{transmute, zeroed};
use std::ptr::null_mut;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Returns the nanoseconds of a clock that keeps running during a suspend, unlike `CLOCK_UPTIME_RAW`.
pub(crate) fn now() -> u64 {
    // SAFETY: writes only to `t`.
    let t = unsafe {
        let mut t: libc::timespec = zeroed();
        libc::clock_gettime(libc::CLOCK_MONOTONIC_RAW, &mut t);
        t
    };
    t.tv_sec as u64 * 1_000_000_000 + t.tv_nsec as u64
}

/// Makes `exit` run `handler`. It runs before the destructors of globals that are older than this call, because macOS has no later hook.
pub(crate) fn register_exit_handler(handler: &super::ExitHandler) {
    static REGISTERED: AtomicBool = AtomicBool::new(false);
    if !REGISTERED.swap(true, Ordering::Relaxed) {
        // SAFETY: this library is never unloaded, as it has thread-local variables.
        unsafe { libc::atexit(handler.run) };
    }
}

/// Flushes C's output streams, as `exit` is about to.
pub(crate) fn flush_streams() {
    // `fflush(NULL)` locks each stream, so it would wait for a thread that is blocked reading stdin. `exit` calls this function instead,
    // which does not wait. It is in no header, so it is looked up at run time. (glibc's returns a value, which is ignored.)
    const FLUSH_AT_EXIT: &CStr = if cfg!(quorlock_portable) { c"fcloseall" } else { c"_cleanup" };
    // SAFETY: the function has no parameters, and leaves the streams open. For `fflush`, null means all streams.
    unsafe {
        let flush = libc::dlsym(libc::RTLD_DEFAULT, FLUSH_AT_EXIT.as_ptr());
        match transmute::<*mut c_void, Option<extern "C" fn()>>(flush) {
            Some(flush) => flush(),
            None => _ = libc::fflush(null_mut()),
        }
    }
}

/// A timer that ends the process with SIGALRM, after restoring that signal's default action.
pub(super) struct KillTimer;

impl KillTimer {
    pub(super) fn new() -> io::Result<KillTimer> {
        Ok(KillTimer)
    }

    /// Starts the timer, and returns whether that worked. Async-signal-safe.
    pub(super) fn start(&self, delay: Duration) -> bool {
        // SAFETY: the calls read only their arguments.
        unsafe {
            let mut action: libc::sigaction = zeroed();
            action.sa_sigaction = libc::SIG_DFL;
            libc::sigaction(libc::SIGALRM, &action, null_mut());
            let mut once: libc::itimerval = zeroed();
            once.it_value.tv_sec = delay.as_secs() as libc::time_t;
            once.it_value.tv_usec = delay.subsec_micros() as libc::suseconds_t;
            libc::setitimer(libc::ITIMER_REAL, &once, null_mut()) == 0
        }
    }
}

/// Returns the address of this thread's `errno`.
pub(super) fn errno() -> *mut libc::c_int {
    #[cfg(quorlock_portable)]
    use libc::__errno_location as errno_location;
    #[cfg(not(quorlock_portable))]
    use libc::__error as errno_location;
    // SAFETY: the call has no preconditions.
    unsafe { errno_location() }
}
