//! The platform layer: one set of names for what operating systems do differently. No other module checks the platform.
//!
//! Linux supports every guarantee. The other platforms come as close as they can:
//!
//! | | macOS | Windows |
//! |---|---|---|
//! | a lease that expires during a suspend is lost on resume | yes, reported within a second | the same |
//! | a normal exit releases | yes, but before globals older than the first client are destroyed | not on Rust's `process::exit`, nor with the DLL and a static C runtime |
//! | `release_on_signal` | yes, with SIGALRM as the kill timer | no effect: the program's own handlers cannot be detected |
//! | a forked child, and a program that closes all descriptors | as on Linux, but a child keeps its parent's closed connections open | not applicable |
//! | the caller's thread does its own I/O | no: the runtime thread does it and wakes the caller | the same |
//! | unix sockets | yes | no |
//!
//! `--cfg quorlock_portable` selects the macOS code on Linux, so that `make test-portable` can run it.

#[cfg(all(target_os = "linux", not(any(quorlock_portable, quorlock_sim))))]
mod epoll;
#[cfg(all(unix, not(quorlock_sim)))]
mod forks;
#[cfg(all(target_os = "linux", not(any(quorlock_portable, quorlock_sim))))]
mod linux;
#[cfg(any(target_os = "macos", quorlock_portable))]
mod macos;
#[cfg(any(not(target_os = "linux"), quorlock_portable, quorlock_sim))]
mod non_linux;
#[cfg(any(windows, quorlock_sim))]
mod non_unix;
mod ready_flag;
#[cfg(all(unix, not(quorlock_sim)))]
pub(crate) mod signals;
#[cfg(quorlock_sim)]
mod simulated;
#[cfg(all(unix, not(quorlock_sim)))]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(all(unix, not(quorlock_sim), any(not(target_os = "linux"), quorlock_portable)))]
pub(crate) use forks::process_identity;
#[cfg(any(target_os = "macos", quorlock_portable))]
pub(crate) use macos::*;
#[cfg(any(not(target_os = "linux"), quorlock_portable, quorlock_sim))]
pub(crate) use non_linux::*;
#[cfg(any(windows, quorlock_sim))]
pub(crate) use non_unix::*;
pub(crate) use ready_flag::ReadyFlag;
#[cfg(quorlock_sim)]
pub use simulated::Machine;
#[cfg(quorlock_sim)]
pub(crate) use simulated::*;
#[cfg(all(unix, not(quorlock_sim)))]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;
#[cfg(all(target_os = "linux", not(any(quorlock_portable, quorlock_sim))))]
pub(crate) use {epoll::*, linux::*};

/// What [`register_exit_handler`] runs when the process exits normally.
pub(crate) struct ExitHandler {
    pub run: extern "C" fn(),
    /// Returns whether the library's threads are running, in which case it cannot be unloaded.
    #[allow(dead_code, reason = "only needed with glibc")]
    pub in_use: fn() -> bool,
}

/// Opens a TCP connection. Only Windows needs an option before it connects.
#[cfg(not(windows))]
pub(crate) async fn connect_tcp(address: std::net::SocketAddr) -> std::io::Result<tokio::net::TcpStream> {
    tokio::net::TcpStream::connect(address).await
}
