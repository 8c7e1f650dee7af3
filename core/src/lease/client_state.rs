//! A client's state in one process.

use super::{holding::HeldLock, registry::Registry};
use std::{ops::Deref, sync::atomic::Ordering};

/// A client's connections, leases and waiters. It dereferences to its `ClientContext`.
pub(crate) type ClientState = Registry<HeldLock>;

impl ClientState {
    pub(crate) fn track_acquire(&self) -> AcquireGuard<&ClientState> {
        AcquireGuard::new(self)
    }
}

/// Counts an acquire as running until it is dropped, so that `close` can wait for its rollback.
pub(crate) struct AcquireGuard<S: Deref<Target = ClientState>>(S);

impl<S: Deref<Target = ClientState>> AcquireGuard<S> {
    pub(crate) fn new(client: S) -> Self {
        client.running_acquires.fetch_add(1, Ordering::SeqCst);
        Self(client)
    }
}

impl<S: Deref<Target = ClientState>> Drop for AcquireGuard<S> {
    fn drop(&mut self) {
        self.0.running_acquires.fetch_sub(1, Ordering::SeqCst);
        self.0.notify_work_ended();
    }
}
