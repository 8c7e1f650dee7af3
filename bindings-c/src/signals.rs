//! The opt-in that releases leases when a signal ends the process.

use crate::error::{quorlock_status, status};

/// Releases this process's leases when SIGTERM, SIGINT or SIGHUP ends it. By default they are left to their TTL.
///
/// Child processes and database statements outlive the process, and then run beside the next holder. Use this in development, or
/// for work that is protected by fencing tokens. For graceful shutdown, handle the signal and call quorlock_client_close with a
/// drain time.
///
/// It installs a handler for each of these signals that the program neither handles nor ignores; a handler that the program
/// installs later takes precedence. The signal ends the process within 0.5 s, and the locks become free 0.6 s after the signal.
/// The environment variable QUORLOCK_RELEASE_ON_SIGNAL=1 does the same. It has no effect on Windows.
///
/// The program keeps running for at most 0.3 s after the signal. During that time, sleep and poll may return early, and
/// calls that would acquire a lock, complete a job or write a value never return. A second signal ends the process
/// immediately. Forked children inherit the setting. The environment variable also accepts true, yes and on.
///
/// QUORLOCK_UNAVAILABLE: the system has no thread, descriptor or timer to spare. QUORLOCK_INVALID: one of quorlock's environment
/// variables has a bad value.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_release_on_signal() -> quorlock_status {
    status((), core_::release_on_signal)
}
