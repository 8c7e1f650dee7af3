//! The *line* of a lock: the callers of one client that wait for it.
//!
//! Each caller joins the servers' queues once, and sleeps. Only the first one checks the lock, and the others learn from it whether the
//! servers reply and whether their entries still exist. So a line costs the servers the same, however long it is. If waiting falls back to
//! polling, the callers take turns. [`LineState`] makes the decisions.

mod pace;
mod state;
#[cfg(test)]
mod tests;

pub(super) use state::Standing;

use crate::backend::{keys::Keys, mode::Mode, reply::Busy};
use crate::error::backend::BackendError;
use crate::runtime::{clock::Moment, sync::Locked};
use pace::Pace;
use smallvec::SmallVec;
use state::{Arrival, LineState};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

/// In a longer line, every caller [follows](Place::follows), so that a crowd joins without reading the queue.
const SHORT_LINE: usize = 16;

/// The lines of one client, by key. A semaphore has one for each limit, because a caller may overtake those with a smaller limit.
#[derive(Default)]
pub(crate) struct Lines(Mutex<BTreeMap<String, SmallVec<Counted, 1>>>);

struct Counted {
    line: Arc<Line>,
    limit: u32,
    callers: usize,
    next_arrival: Arrival,
}

struct Line {
    /// Gets its one permit when the first caller knows whether it has to wait. Later callers pass that on, so they start in order.
    first_attempt: Semaphore,
    /// Notified when this client releases the lock.
    released: Notify,
    state: Mutex<LineState>,
    pace: Mutex<Pace>,
}

/// One caller in its line. Dropping it leaves the line.
pub(crate) struct Member<'a> {
    lines: &'a Lines,
    keys: &'a Keys,
    place: Place,
    /// Set once the caller has to wait, so that an uncontended acquire costs the line's state nothing.
    waker: OnceLock<Arc<Notify>>,
    /// Whether it came first, and does not know yet whether it has to wait.
    is_first_attempt: AtomicBool,
}

/// Identifies a [`Member`], without keeping it in its line.
#[derive(Clone)]
pub(in crate::lease) struct Place {
    line: Arc<Line>,
    arrival: Arrival,
}

impl Lines {
    pub(super) fn enter<'a>(&'a self, keys: &'a Keys) -> Member<'a> {
        let mut lines = self.0.locked();
        let of_key = lines.entry(keys.lock.clone()).or_default();
        let limit = if let Mode::Permits { total, .. } = keys.mode { total } else { 0 };
        let index = of_key.iter().position(|counted| counted.limit == limit).unwrap_or_else(|| {
            let line = Line {
                first_attempt: Semaphore::new(0),
                released: Notify::new(),
                state: Mutex::default(),
                pace: Mutex::default(),
            };
            of_key.push(Counted { line: Arc::new(line), limit, callers: 0, next_arrival: 0 });
            of_key.len() - 1
        });
        let counted = &mut of_key[index];
        let place = Place { line: counted.line.clone(), arrival: counted.next_arrival };
        (counted.callers, counted.next_arrival) = (counted.callers + 1, counted.next_arrival + 1);
        Member {
            lines: self,
            keys,
            is_first_attempt: AtomicBool::new(place.arrival == 0),
            place,
            waker: OnceLock::new(),
        }
    }

    /// Wakes the caller that will probably get this lock next, if there is one.
    pub(in crate::lease) fn wake_successor(&self, key: &str) {
        self.0.locked().get(key).into_iter().flatten().for_each(|counted| counted.line.state.locked().wake_successor());
    }

    /// Wakes the caller that polls for this lock, if there is one.
    pub(crate) fn notify_released(&self, key: &str) {
        self.0.locked().get(key).into_iter().flatten().for_each(|counted| counted.line.released.notify_one());
    }
}

impl Place {
    /// Whether an earlier caller has an entry in the queue of `server`, and checks the lock for this one. A caller that could share the lock
    /// with all of a short line checks for itself, or steady traffic would never let that line end.
    pub(in crate::lease) fn follows(&self, server: usize, mode: Mode) -> bool {
        let state = self.line.state.locked();
        state.follows(self.arrival, server) && state.entries(server) >= mode.max_holders().min(SHORT_LINE)
    }
}

impl Member<'_> {
    pub(super) fn place(&self) -> &Place {
        &self.place
    }

    fn state(&self) -> MutexGuard<'_, LineState> {
        self.place.line.state.locked()
    }

    pub(super) fn pace(&self) -> MutexGuard<'_, Pace> {
        self.place.line.pace.locked()
    }

    /// Records that the caller is first in the only server's queue.
    pub(super) fn become_successor(&self) {
        self.state().set_successor(self.place.arrival);
    }

    /// Whether [`Lines::wake_successor`] has woken this caller since the last call.
    pub(super) fn take_turn(&self) -> bool {
        self.state().take_turn(self.place.arrival)
    }

    /// Like [`Member::forget_entry`], for a caller that is leaving the queue. The next one will then probably be first in its place.
    pub(super) fn give_up_entry(&self, server: usize) {
        self.state().give_up_entry(self.place.arrival, server);
    }

    /// Whether other callers of this client wanted the lock earlier.
    pub(super) fn is_contended(&self) -> bool {
        self.place.arrival > 0
    }

    /// Waits until the caller that came first knows whether it has to wait.
    pub(super) async fn wait_for_first_attempt(&self) {
        if self.is_contended() {
            drop(self.place.line.first_attempt.acquire().await);
        }
    }

    pub(super) fn end_first_attempt(&self) {
        if self.is_first_attempt.swap(false, Ordering::Relaxed) {
            self.place.line.first_attempt.add_permits(1);
        }
    }

    /// Records that the caller waits for a lock on this many servers. The methods below need that.
    pub(super) fn start_waiting(&self, servers: usize) {
        self.waker.get_or_init(|| self.state().add(self.place.arrival, servers));
    }

    /// Completes when the caller's [`Standing`] or its turn may have changed.
    pub(super) async fn changed(&self) {
        match self.waker.get() {
            Some(waker) => waker.notified().await,
            None => std::future::pending().await,
        }
    }

    pub(super) fn standing(&self, server: usize) -> Standing {
        self.state().standing(self.place.arrival, server)
    }

    /// Records that the caller is in the queue of `server`, and that the lock should be checked at `check_at`.
    pub(super) fn record_entry(&self, server: usize, reply: &Busy, check_at: Instant) {
        self.state().record_entry(self.place.arrival, server, reply, check_at, Instant::now());
    }

    /// Records that the caller no longer relies on its entry in the queue of `server`.
    pub(super) fn forget_entry(&self, server: usize) {
        self.state().forget_entry(self.place.arrival, server);
    }

    pub(super) fn record_result(&self, server: usize, error: Option<&BackendError>) {
        self.state().record_result(self.place.arrival, server, error, Instant::now());
    }

    /// Makes the line check `server` immediately.
    pub(super) fn check_now(&self, server: usize) {
        self.state().check_now(server, Instant::now());
    }

    /// Waits until no earlier caller is left, so that this one may poll.
    pub(super) async fn wait_turn(&self) {
        while !self.state().is_earliest(self.place.arrival) {
            self.changed().await;
        }
    }

    /// Completes when this client releases the lock.
    pub(super) async fn released(&self) {
        self.place.line.released.notified().await;
    }

    /// Records whether too few servers replied to a round that `started` then. If so, returns when the outage began.
    pub(super) fn record_round(&self, started: Moment, is_outage: bool) -> Option<Moment> {
        self.state().record_round(started, is_outage)
    }

    /// Whether the servers replied to the last round. For a caller that never got its turn, this means that the lock was busy.
    pub(super) fn found_busy(&self) -> bool {
        self.state().found_busy()
    }
}

impl Drop for Member<'_> {
    fn drop(&mut self) {
        if self.waker.get().is_some() {
            self.state().remove(self.place.arrival);
        }
        self.end_first_attempt();
        let mut lines = self.lines.0.locked();
        let Some(of_key) = lines.get_mut(&self.keys.lock) else { return };
        of_key.retain_mut(|counted| {
            counted.callers -= usize::from(Arc::ptr_eq(&counted.line, &self.place.line));
            counted.callers > 0
        });
        if of_key.is_empty() {
            lines.remove(&self.keys.lock);
        }
    }
}
