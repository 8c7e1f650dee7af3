//! What operating systems do differently, behind the same names: no other file asks which one it is.
//!
//! Linux keeps every promise, and its file says how. The others keep them as well as they can:
//!
//! | | macOS | Windows |
//! |---|---|---|
//! | a lease that the machine sleeps through is over when it wakes | yes, and told within a second | the same |
//! | a normal exit releases | yes, but before the destructors of globals that are older than the first client | not at `exit` in C, nor at `process.exit` in Node |
//! | `release_on_signal` | yes, with SIGALRM as the kill timer | no effect: nobody can tell whether the program handles the event |
//! | a forked child, and a program that closes all descriptors | as on Linux | there are none |
//! | a caller sends its calls and hears the answers itself | no: the runtime's own thread does, and wakes it | the same |
//! | unix sockets | yes | no |

#[cfg(any(windows, quorlock_sim))]
mod non_unix;
#[cfg(all(target_os = "linux", not(quorlock_sim)))]
mod epoll;
#[cfg(all(target_os = "linux", not(quorlock_sim)))]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
#[cfg(any(not(target_os = "linux"), quorlock_sim))]
mod non_linux;
#[cfg(all(unix, not(quorlock_sim)))]
pub(crate) mod signals;
#[cfg(quorlock_sim)]
mod simulated;
#[cfg(all(unix, not(quorlock_sim)))]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(any(windows, quorlock_sim))]
pub(crate) use non_unix::*;
#[cfg(target_os = "macos")]
pub(crate) use macos::*;
#[cfg(any(not(target_os = "linux"), quorlock_sim))]
pub(crate) use non_linux::*;
#[cfg(quorlock_sim)]
pub use simulated::Machine;
#[cfg(quorlock_sim)]
pub(crate) use simulated::{CURRENT, flush_streams, hear_end, host_name, machine, now, pid, thread_id, watch_suspend};
#[cfg(all(unix, not(quorlock_sim)))]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;
#[cfg(all(target_os = "linux", not(quorlock_sim)))]
pub(crate) use {epoll::*, linux::*};

/// What has ended a thread's [sleep](Sleeper::sleep).
pub(crate) enum Slept {
    /// Somebody has woken it, or nobody.
    Woken,
    /// A signal.
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "there it does not"))]
    Signal,
    /// The limit, or a shorter one.
    Limit,
}
