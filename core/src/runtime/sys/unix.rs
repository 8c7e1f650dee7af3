//! What Linux and macOS have in common.
#![allow(unsafe_code)]

use crate::error::Result;
use crate::runtime::lacking;
use rustix::fd::{AsFd, OwnedFd};
use std::ffi::CStr;
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::io::unix::AsyncFd;
use tokio::net::UnixStream;
use tokio::runtime::Handle;

/// A flag that a signal handler may raise: it only writes to a descriptor, which a task of the runtime reads.
pub(crate) struct Flag {
    read: Arc<OwnedFd>,
    write: Arc<OwnedFd>,
}

impl Flag {
    pub(crate) fn new() -> Result<Flag> {
        let (read, write) = super::wire().map_err(|e| lacking(&e))?;
        Ok(Flag { read, write })
    }

    /// Async-signal-safe.
    pub(crate) fn raise(&self) {
        let _ = rustix::io::write(&self.write, &1u64.to_ne_bytes());
    }

    /// Calls `seen` on the runtime when it was raised, until that gives false.
    pub(crate) fn listen(&self, runtime: &Handle, mut seen: impl FnMut() -> bool + Send + 'static) {
        let read = self.read.clone();
        runtime.spawn(async move {
            let Ok(read) = readable(read) else { return };
            while let Ok(mut ready) = read.readable().await {
                // Whatever is left, of hundreds at once, is seen now as well.
                let _ = rustix::io::read(read.get_ref(), &mut [0; 1024]);
                ready.clear_ready();
                if !seen() {
                    return;
                }
            }
        });
    }
}

/// Lets a task of the runtime wait until `fd` can be read.
pub(super) fn readable(fd: Arc<OwnedFd>) -> io::Result<AsyncFd<Arc<OwnedFd>>> {
    // SAFETY: the descriptor stays open as long as the `Arc` that the result owns, and is always the same.
    unsafe { AsyncFd::register(fd) }.map_err(Into::into)
}

/// What distinguishes a file from all others that may come to be open under its number.
pub(crate) fn identity(file: impl AsFd) -> Option<(u64, u64)> {
    let found = rustix::fs::fstat(file).ok()?;
    #[allow(clippy::unnecessary_cast, reason = "their types differ between systems")]
    Some((found.st_dev as u64, found.st_ino as u64))
}

/// The signals that a thread blocks.
#[derive(Clone, Copy)]
pub(crate) struct SignalMask(libc::sigset_t);

impl SignalMask {
    /// All signals. They are for the program's own threads: a handler of Python or C must not run on ours.
    pub(crate) fn all() -> SignalMask {
        // SAFETY: writes only to `set`.
        unsafe {
            let mut set = std::mem::zeroed();
            libc::sigfillset(&mut set);
            SignalMask(set)
        }
    }

    /// The mask of this thread.
    pub(crate) fn current() -> SignalMask {
        SignalMask::exchange(std::ptr::null())
    }

    /// Makes it the mask of this thread, and returns the previous one.
    pub(crate) fn apply(&self) -> SignalMask {
        SignalMask::exchange(&self.0)
    }

    fn exchange(new: *const libc::sigset_t) -> SignalMask {
        // SAFETY: `new` is null or a valid set; the call writes only to `old`, and changes only this thread's mask.
        unsafe {
            let mut old = std::mem::zeroed();
            libc::pthread_sigmask(libc::SIG_SETMASK, new, &mut old);
            SignalMask(old)
        }
    }
}

/// What the process lacks when it is given no thread or no descriptor, and which limit that may be.
pub(crate) fn lacks(error: &io::Error) -> &'static str {
    match error.raw_os_error() {
        Some(libc::EMFILE) => "this process has reached its limit of open files (ulimit -n)",
        Some(libc::EAGAIN) => "this process has reached its thread limit (ulimit -u, or the container's pids limit)",
        _ => "cannot create a thread or file descriptor",
    }
}

/// The system's id of this thread.
pub(crate) fn thread_id() -> usize {
    // SAFETY: always succeeds.
    unsafe { libc::pthread_self() as usize }
}

/// The machine's name.
pub(crate) fn host_name() -> String {
    let mut bytes = [0; 256];
    // SAFETY: it writes at most this many bytes, and leaves the last one, a zero, as it is.
    unsafe {
        libc::gethostname(bytes.as_mut_ptr().cast(), bytes.len() - 1);
    }
    CStr::from_bytes_until_nul(&bytes).unwrap_or_default().to_string_lossy().into_owned()
}

/// Whether a server can be reached by a path.
pub(crate) const UNIX_SOCKETS: bool = true;

/// Connects to a unix socket.
pub(crate) async fn connect(path: &Path) -> io::Result<UnixStream> {
    UnixStream::connect(path).await
}
