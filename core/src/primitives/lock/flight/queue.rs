//! Keeps a client's [`Turns`] for each name, and delivers their decisions to the callers that wait.

use super::turns::{Caller, CallerId, Turns, Wake, Wakes};
use crate::error::Error;
use crate::lease::client_state::ClientState;
use crate::runtime::{ProcessLocal, sync::Locked};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;

/// By the key of the lock. A queue exists only while somebody has its turn.
type Queues = Mutex<HashMap<String, Queue>>;

#[derive(Default)]
struct Queue {
    turns: Turns<Error>,
    senders: HashMap<CallerId, oneshot::Sender<Wake<Error>>>,
}

/// A caller's place in a queue. Dropping it leaves the queue, and passes on the turn.
pub(super) struct Member {
    client: Arc<ClientState>,
    key: String,
    id: CallerId,
}

impl Member {
    /// Joins the queue of the lock `key`. Unless the caller has the turn, this also returns what it must wait for.
    pub(super) fn join(
        client: &Arc<ClientState>,
        key: &str,
        id: CallerId,
        caller: Caller,
    ) -> (Member, Option<oneshot::Receiver<Wake<Error>>>) {
        let woken = with_queue(client, key, |queue| {
            (!queue.turns.join(id, caller)).then(|| {
                let (sender, receiver) = oneshot::channel();
                queue.senders.insert(id, sender);
                receiver
            })
        });
        (Member { client: client.clone(), key: key.to_owned(), id }, woken)
    }

    /// See [`Turns::acquired`].
    pub(super) fn acquired(&self) {
        with_queue(&self.client, &self.key, |queue| queue.turns.acquired(self.id));
    }

    /// See [`Turns::outage`].
    pub(super) fn outage(&self, error: &Error) {
        self.wake(|queue| queue.turns.outage(self.id, error));
    }

    fn wake(&self, decide: impl FnOnce(&mut Queue) -> Wakes<Error>) {
        // A forked child must not touch its parent's mutex.
        if !self.client.is_current() {
            return;
        }
        let wakes: Vec<_> = with_queue(&self.client, &self.key, |queue| {
            decide(queue).into_iter().filter_map(|(id, wake)| Some((queue.senders.remove(&id)?, wake))).collect()
        });
        for (sender, wake) in wakes {
            // A caller that no longer listens is about to drop its member.
            let _ = sender.send(wake);
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.wake(|queue| {
            queue.senders.remove(&self.id);
            queue.turns.leave(self.id)
        });
    }
}

/// See [`Turns::make_failed`].
pub(super) fn share_failure(client: &ClientState, key: &str, id: CallerId, error: &Error) -> Vec<CallerId> {
    with_queue(client, key, |queue| queue.turns.make_failed(id, error))
}

fn with_queue<T>(client: &ClientState, key: &str, change: impl FnOnce(&mut Queue) -> T) -> T {
    let mut queues = client.flight_state.get::<Queues>().locked();
    let queue = queues.entry(key.to_owned()).or_default();
    let result = change(queue);
    if queue.turns.is_idle() {
        queues.remove(key);
    }
    result
}
