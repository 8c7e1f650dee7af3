//! The signals of one client's leases.

use super::signal::Signal;
use crate::lease::{client_state::ClientState, holding::HeldLock};
use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

#[derive(Default)]
pub(super) struct Table {
    /// By the lock's ID. An entry outlasts its lease, because a lease that was wanted stays so.
    signals: HashMap<u64, (Weak<HeldLock>, Arc<Signal>)>,
}

impl Table {
    pub(super) fn of(client: &ClientState) -> MutexGuard<'_, Table> {
        client.wanted_state.get::<Mutex<Table>>().locked()
    }

    pub(super) fn get(&self, lock: &HeldLock) -> Option<Arc<Signal>> {
        self.signals.get(&lock.id).map(|(_, signal)| signal.clone())
    }

    pub(super) fn add(&mut self, lock: &Arc<HeldLock>) -> Arc<Signal> {
        if self.signals.len() == self.signals.capacity() {
            self.signals.retain(|_, (lock, _)| lock.strong_count() > 0);
            // The next scan must be as many insertions away as it takes steps.
            self.signals.shrink_to(2 * self.signals.len());
            self.signals.reserve(self.signals.len());
        }
        let signal = Arc::<Signal>::default();
        self.signals.insert(lock.id, (Arc::downgrade(lock), signal.clone()));
        signal
    }
}
