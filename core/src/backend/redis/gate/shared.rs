//! A [`Gate`] that the tasks of one server share, and wait for.

use super::state::{Fact, Gate, GateRequest};
use crate::runtime::sync::Locked;
use std::sync::Mutex;
use tokio::sync::{Notify, futures::Notified};
use tokio::time::Instant;

pub(crate) struct SharedGate {
    gate: Mutex<Gate>,
    changed: Notify,
    /// Wakes the task that reads the server's record.
    outdated: Notify,
}

impl SharedGate {
    pub(crate) fn new(gate: Gate) -> SharedGate {
        SharedGate { gate: Mutex::new(gate), changed: Notify::new(), outdated: Notify::new() }
    }

    pub(crate) fn report(&self, fact: Fact) {
        let mut gate = self.gate.locked();
        gate.learn(fact, Instant::now());
        drop(gate);
        self.wake();
    }

    /// Reports a fact that a sender has looked up just before it asks. It wakes nobody, because each sender does that.
    pub(crate) fn report_quietly(&self, fact: Fact, now: Instant) {
        self.gate.locked().learn(fact, now);
    }

    pub(crate) fn read<T>(&self, question: impl FnOnce(&Gate) -> T) -> T {
        question(&self.gate.locked())
    }

    /// Makes the waiting senders ask again.
    pub(crate) fn wake(&self) {
        self.changed.notify_waiters();
    }

    /// Completes at the next fact. Call it before reading the gate.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    pub(crate) async fn until(&self, condition: impl Fn(&Gate) -> bool) {
        loop {
            let changed = self.changed();
            if self.read(&condition) {
                return;
            }
            changed.await;
        }
    }

    /// Call this when a request first asks.
    pub(crate) fn refresh_for(&self, request: &GateRequest) {
        if self.read(|gate| gate.is_outdated_for(request)) {
            self.doubt_record();
        }
    }

    /// Has the record read again, and holds grants back meanwhile.
    pub(crate) fn doubt_record(&self) {
        self.report(Fact::RecordInDoubt);
        self.request_reading();
    }

    pub(crate) fn request_reading(&self) {
        self.outdated.notify_one();
    }

    pub(crate) async fn until_reading_requested(&self) {
        self.outdated.notified().await;
    }
}
