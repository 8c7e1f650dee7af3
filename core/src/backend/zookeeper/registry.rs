//! Remembers every token for which this client may have nodes, and when to delete them.
//!
//! A queue node lasts as long as the session, which the client keeps alive. So the client itself must delete the nodes of a lease that has
//! expired, of a waiter that has gone, and of a write whose reply was lost.

use crate::backend::database::{Contender, DbResult};
use crate::error::backend::BackendError;
use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::time::{Instant, timeout_at};

/// How long nodes are kept that no call has asked about, unless their waiter still sleeps. A server that delays a write this long has lost
/// its leader.
pub(super) const ABANDONED_AFTER: Duration = Duration::from_secs(30);
/// The server logs the paths of all ephemeral nodes of a session in the one transaction that ends it. If that exceeds `jute.maxbuffer`, the
/// server cannot read its own log, and fails to restart. This leaves room for the acquires in flight.
const MAX_PATH_BYTES: usize = 900_000;

/// What the client knows of one token's nodes.
#[derive(Default)]
pub(super) struct OwnNodes {
    key: String,
    token: String,
    /// The total length of its queue nodes' paths.
    size: usize,
    /// The paths that they had after the last write.
    pub paths: Vec<String>,
    /// A write that creates nodes got no reply. It may have been applied, or still may be.
    pub in_doubt: bool,
    /// The token has asked to join the queue.
    pub waits: bool,
}

type Slot = Arc<tokio::sync::Mutex<OwnNodes>>;

#[derive(Default)]
pub(super) struct Registry {
    state: Mutex<State>,
    rescheduled: Notify,
}

#[derive(Default)]
struct State {
    tokens: HashMap<String, (Slot, Instant)>,
    /// The sum of their sizes.
    size: usize,
    /// No token is due before this.
    next_check: Option<Instant>,
}

/// Exclusive access to one token's nodes, so that they are not deleted as overdue while a call renews them.
pub(super) struct Own<'a> {
    registry: &'a Registry,
    nodes: OwnedMutexGuard<OwnNodes>,
}

impl Registry {
    pub(super) fn is_empty(&self) -> bool {
        self.state.locked().tokens.is_empty()
    }

    pub(super) fn contains(&self, token: &str) -> bool {
        self.state.locked().tokens.contains_key(token)
    }

    /// The token is remembered only once it is given a time.
    pub(super) async fn lock(&self, Contender { key, token }: Contender<'_>, size: usize) -> Own<'_> {
        let known = self.state.locked().tokens.get(token).map(|(slot, _)| slot.clone());
        let new =
            || Arc::new(OwnNodes { key: key.to_owned(), token: token.to_owned(), size, ..OwnNodes::default() }.into());
        Own { registry: self, nodes: known.unwrap_or_else(new).lock_owned().await }
    }

    /// Waits until nodes are due for deletion, and returns the futures that lock them. Check [`Own::is_due`] before deleting them.
    pub(super) async fn due(&self) -> Vec<impl Future<Output = Own<'_>>> {
        loop {
            let next_check = {
                let (mut state, now) = (self.state.locked(), Instant::now());
                let due = state.tokens.values().filter(|(_, at)| *at <= now).map(|(slot, _)| slot.clone());
                let due: Vec<_> =
                    due.map(|slot| async move { Own { registry: self, nodes: slot.lock_owned().await } }).collect();
                if !due.is_empty() {
                    return due;
                }
                let earliest = state.tokens.values().map(|(_, at)| *at).fold(now + ABANDONED_AFTER, Instant::min);
                *state.next_check.insert(earliest)
            };
            let _ = timeout_at(next_check, self.rescheduled.notified()).await;
        }
    }
}

impl Own<'_> {
    pub(super) fn contender(&self) -> Contender<'_> {
        Contender { key: &self.key, token: &self.token }
    }

    fn due_at(&self) -> Option<Instant> {
        self.registry.state.locked().tokens.get(&self.token).map(|(_, at)| *at)
    }

    pub(super) fn is_known(&self) -> bool {
        self.due_at().is_some()
    }

    /// Refuses a new contender if the session has no room for its queue nodes.
    pub(super) fn require_room(&self) -> DbResult<()> {
        if self.is_known() {
            return Ok(());
        }
        let state = self.registry.state.locked();
        if state.size + self.size <= MAX_PATH_BYTES {
            return Ok(());
        }
        let cause = format!(
            "this client holds or waits for {} locks, which is all that one ZooKeeper session can have with names of this \
             length: use more clients",
            state.tokens.len()
        );
        Err(BackendError { code: "TOO_MANY".into(), ..BackendError::refused(cause) })
    }

    pub(super) fn is_due(&self) -> bool {
        self.due_at().is_some_and(|at| at <= Instant::now())
    }

    /// Schedules the deletion for `time` from now.
    pub(super) fn delete_after(&self, time: Duration) {
        let (mut state, at) = (self.registry.state.locked(), Instant::now() + time);
        if state.tokens.insert(self.token.clone(), (OwnedMutexGuard::mutex(&self.nodes).clone(), at)).is_none() {
            state.size += self.size;
        }
        if state.next_check.is_none_or(|check| at < check) {
            state.next_check = Some(at);
            self.registry.rescheduled.notify_one();
        }
    }

    /// Like [`Own::delete_after`], but never makes the deletion earlier.
    pub(super) fn keep_for(&self, time: Duration) {
        if self.due_at().is_none_or(|at| at < Instant::now() + time) {
            self.delete_after(time);
        }
    }

    /// Records that the token has no nodes. After a write without a reply, they are looked for once more later.
    pub(super) fn deleted(&mut self) {
        self.paths.clear();
        if self.in_doubt {
            self.in_doubt = !self.is_due();
            self.delete_after(ABANDONED_AFTER);
        } else {
            let mut state = self.registry.state.locked();
            if state.tokens.remove(&self.token).is_some() {
                state.size -= self.size;
            }
        }
    }
}

impl Deref for Own<'_> {
    type Target = OwnNodes;

    fn deref(&self) -> &OwnNodes {
        &self.nodes
    }
}

impl DerefMut for Own<'_> {
    fn deref_mut(&mut self) -> &mut OwnNodes {
        &mut self.nodes
    }
}
