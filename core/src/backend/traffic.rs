//! The requests that a client sends to one URL: their counts, and those that continue in the background.

use crate::net::{endpoint::Endpoint, risks::Risks};
use crate::runtime::{Process, wait_group::WaitGroup};
use crate::stats::{Counter, ServerStats};
use std::sync::Arc;

/// The maximum number of background requests for a server that is down. Further releases are dropped, and those locks expire by TTL.
const MAX_BACKGROUND_REQUESTS: usize = 10_000;

pub(crate) struct Traffic {
    /// The address for messages, without credentials.
    pub address: String,
    pub risks: Arc<Risks>,
    pub background: WaitGroup,
    pub(super) calls: Counter,
    pub(super) failures: Counter,
    process: &'static Process,
}

impl Traffic {
    pub(super) fn new(endpoint: &Endpoint) -> Traffic {
        let (background, calls, failures) = Default::default();
        Traffic {
            address: endpoint.address.location.to_string(),
            risks: endpoint.risks.clone(),
            background,
            calls,
            failures,
            process: endpoint.process,
        }
    }

    pub(crate) fn stats(&self) -> ServerStats {
        ServerStats { address: self.address.clone(), calls: self.calls.get(), failures: self.failures.get() }
    }

    /// Starts a request that nobody awaits, unless too many wait for a server that is down. `close` and the exit wait for it.
    pub(super) fn spawn<F: Future + Send + 'static>(&self, is_down: impl FnOnce() -> bool, start: impl FnOnce() -> F) {
        if self.background.count() >= MAX_BACKGROUND_REQUESTS && is_down() {
            return;
        }
        let (request, pending) = (start(), (self.background.enter(), self.process.background.enter()));
        self.process.spawn(async move {
            let _pending = pending;
            request.await;
        });
    }
}
