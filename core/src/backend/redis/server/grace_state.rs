//! What one connection knows about the [grace period on its server](super::grace), and how acquires wait for it.

use crate::runtime::{Process, sync::Locked};
use std::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// The record is being read. An acquire is sent, but its grant waits for the outcome.
    #[default]
    Unknown,
    Running,
    Over,
    /// The server has rejected the last attempt for the time being. The next acquire starts another.
    Failed,
}

#[derive(Default)]
pub(super) struct Grace {
    state: Mutex<State>,
    phase_changed: Notify,
    outdated: Notify,
}

#[derive(Default)]
struct State {
    phase: Phase,
    /// The key and the record that it had last.
    record: Option<(String, String)>,
    /// Whether the server evicts keys when it is full.
    evicts: bool,
    has_changed: bool,
    saw_restart: bool,
}

/// Lets the waiting acquires go on when the connection is no longer in use.
pub(super) struct EndOnDrop<'a>(&'a Grace);

impl Grace {
    pub(super) fn phase(&self) -> Phase {
        self.state.locked().phase
    }

    pub(super) fn set(&self, phase: Phase) {
        self.state.locked().phase = phase;
        self.phase_changed.notify_waiters();
    }

    pub(super) fn end_on_drop(&self) -> EndOnDrop<'_> {
        EndOnDrop(self)
    }

    /// Returns the phase for an acquire that is about to be sent, and whether the record must be checked behind it. Only its first
    /// request has the record read again after a failure.
    pub(super) fn before_acquire(&self, is_first: bool) -> (Phase, bool) {
        let mut state = self.state.locked();
        if is_first && state.phase == Phase::Failed {
            state.phase = Phase::Unknown;
            self.outdated.notify_one();
        }
        (state.phase, state.evicts && state.phase == Phase::Over)
    }

    pub(super) fn is_pending(&self) -> bool {
        matches!(self.phase(), Phase::Unknown | Phase::Running)
    }

    /// Waits until the grace period is over, but not beyond `deadline`.
    pub(super) async fn wait(&self, process: &'static Process, deadline: Instant) {
        loop {
            let changed = self.phase_changed.notified();
            if !self.is_pending() || process.timeout_at(deadline, changed).await.is_none() {
                return;
            }
        }
    }

    /// Returns the previous record, if it had this key.
    pub(super) fn remember(&self, key: String, record: String, evicts: bool) -> Option<String> {
        let mut state = self.state.locked();
        state.evicts = evicts;
        state.record.replace((key.clone(), record)).filter(|(known, _)| *known == key).map(|(_, record)| record)
    }

    /// Returns the key and the record, if the server may evict them.
    pub(super) fn evictable_record(&self) -> Option<(String, String)> {
        let state = self.state.locked();
        state.record.clone().filter(|_| state.evicts)
    }

    /// The record is not the one that was read last, so a grace period may have begun.
    pub(super) fn on_change(&self) {
        let mut state = self.state.locked();
        (state.phase, state.has_changed) = (Phase::Running, true);
        self.outdated.notify_one();
    }

    pub(super) fn take_change(&self) -> bool {
        std::mem::take(&mut self.state.locked().has_changed)
    }

    /// This client has seen a restart or a failover, and the server accepts writes now.
    pub(super) fn on_restart(&self) {
        self.state.locked().saw_restart = true;
        self.outdated.notify_one();
    }

    pub(super) fn take_restart(&self) -> bool {
        std::mem::take(&mut self.state.locked().saw_restart)
    }

    /// Returns when the record must be read again.
    pub(super) async fn until_outdated(&self) {
        self.outdated.notified().await;
    }
}

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.set(Phase::Over);
    }
}
