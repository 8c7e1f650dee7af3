//! The connections for WAIT, and what they need to know about their server.

use crate::backend::redis::connection::{dedicated::Pool, dial::Route};
use crate::backend::redis::info::{Info, RunId};
use crate::runtime::sync::Locked;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use tokio::time::Instant;

pub(super) struct WaitConnections {
    pub pool: Arc<Pool>,
    /// The run ID of the server that has answered the writes, if it reports one.
    pub run_id: Mutex<Option<RunId>>,
    /// The key that is written before WAIT. The primary serves its cluster slot, as far as is known.
    pub key: Mutex<Option<String>>,
    /// When a connection was last opened, or `None` while that is in progress.
    pub connected_at: Mutex<Option<Instant>>,
    pub has_io_threads: AtomicBool,
}

impl WaitConnections {
    pub(super) fn new(route: &Route) -> WaitConnections {
        WaitConnections {
            pool: Arc::new(Pool::for_wait(route)),
            run_id: Mutex::default(),
            key: Mutex::default(),
            connected_at: Mutex::new(Some(Instant::now())),
            has_io_threads: AtomicBool::new(false),
        }
    }

    pub(super) fn expect_server(&self, info: &Info) {
        *self.run_id.locked() = (!info.run_id.is_empty()).then(|| RunId::of(info));
        self.has_io_threads.store(info.has_io_threads, Ordering::Relaxed);
    }

    pub(super) fn connected_at(&self) -> Option<Instant> {
        *self.connected_at.locked()
    }
}
