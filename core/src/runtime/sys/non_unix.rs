//! Stand-ins for Windows and the simulation, which have no fork, no Unix signals and no Unix sockets.

use std::io::{self, PipeReader};
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Notify;

/// Wakes a task from any thread.
pub(crate) struct WakeFlag(Arc<Notify>);

impl WakeFlag {
    pub(crate) fn new() -> io::Result<WakeFlag> {
        Ok(WakeFlag(Arc::default()))
    }

    pub(crate) fn raise(&self) {
        self.0.notify_one();
    }

    /// Calls `on_raised` on `runtime` whenever the flag is raised, until it returns false.
    pub(crate) fn listen(&self, runtime: &Handle, mut on_raised: impl FnMut() -> bool + Send + 'static) {
        let raised = self.0.clone();
        runtime.spawn(async move {
            loop {
                raised.notified().await;
                if !on_raised() {
                    return;
                }
            }
        });
    }
}

/// Programs on these platforms do not close handles that they did not open, so there is nothing to detect.
pub(crate) fn file_identity(_: &PipeReader) -> Option<(u64, u64)> {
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

pub(crate) fn describe_shortage(_: &io::Error) -> &'static str {
    "cannot create a thread or handle"
}

pub(crate) const UNIX_SOCKETS: bool = false;

/// Never called, because URLs with a socket path are refused.
pub(crate) async fn connect(_: &Path) -> io::Result<TcpStream> {
    Err(io::ErrorKind::Unsupported.into())
}

/// No signal is handled on these platforms.
pub(crate) mod signals {
    use super::{Handle, io};
    use std::time::Duration;

    #[derive(Default)]
    pub(crate) struct State(());

    impl State {
        pub(crate) fn install(&self, _: &Handle, _: Duration, _: impl Fn() -> bool, _: impl Fn()) -> io::Result<()> {
            Ok(())
        }

        pub(crate) fn received(&self) -> bool {
            false
        }

        pub(crate) fn timer_set_at(&self) -> u64 {
            0
        }

        pub(crate) fn resend(&self) {}
    }

    pub(crate) fn allow_replacing_host_handler(_: i32) {}
}
