//! Where there is no fork, no signal that tells whether anybody handles it, and no unix socket: Windows, and the simulation.

use crate::error::Result;
use std::io::{self, PipeReader};
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Notify;

/// What ends waits from other threads.
pub(crate) struct Flag(Arc<Notify>);

impl Flag {
    pub(crate) fn new() -> Result<Flag> {
        Ok(Flag(Arc::default()))
    }

    pub(crate) fn raise(&self) {
        self.0.notify_one();
    }

    /// Calls `seen` on the runtime when it was raised, until that gives false.
    pub(crate) fn listen(&self, runtime: &Handle, mut seen: impl FnMut() -> bool + Send + 'static) {
        let raised = self.0.clone();
        runtime.spawn(async move {
            loop {
                raised.notified().await;
                if !seen() {
                    return;
                }
            }
        });
    }
}

/// No program closes what it has not opened.
pub(crate) fn identity(_: &PipeReader) -> Option<(u64, u64)> {
    None
}

/// Threads have no signal mask here.
#[derive(Clone, Copy)]
pub(crate) struct SignalMask;

impl SignalMask {
    pub(crate) fn all() -> SignalMask {
        SignalMask
    }

    pub(crate) fn current() -> SignalMask {
        SignalMask
    }

    pub(crate) fn apply(&self) -> SignalMask {
        SignalMask
    }
}

/// What the process lacks when it is given no thread or no handle.
pub(crate) fn lacks(_: &io::Error) -> &'static str {
    "cannot create a thread or handle"
}

/// Whether a server can be reached by a path.
pub(crate) const UNIX_SOCKETS: bool = false;

/// Not called, as no address has a path.
pub(crate) async fn connect(_: &Path) -> io::Result<TcpStream> {
    Err(io::ErrorKind::Unsupported.into())
}

/// No signal is handled here: see the table in `system.rs`.
pub(crate) mod signals {
    use crate::error::Result;
    use crate::runtime::Process;

    #[derive(Default)]
    pub(crate) struct State(());

    impl State {
        pub(crate) fn received(&self) -> bool {
            false
        }
    }

    pub(crate) fn install(_: &'static Process) -> Result<()> {
        Ok(())
    }

    pub(crate) fn note_hosts_default(_: i32) {}
}
