//! Lets the waiters of a job read its result together. Otherwise each would take the lock in turn, just to read it.
//!
//! No result passes in memory, because it may have expired or been forgotten. A waiter keeps its place in the queue while it reads.

use super::encoding::Given;
use super::results::ReadFrom;
use crate::backend::request::JobKeys;
use crate::lease::client_state::ClientState;
use crate::quorum::retry::expired;
use crate::runtime::weak_map::WeakMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

/// The callers of one job in one client.
#[derive(Default)]
pub(super) struct Waiters {
    /// Changes whenever one of them has stored or found the result.
    found: watch::Sender<()>,
    /// Held by the one that polls for all.
    poller: Mutex<()>,
}

impl Waiters {
    pub(super) fn of(client: &ClientState, job: &JobKeys) -> Arc<Waiters> {
        client.job_state.get::<WeakMap<Waiters>>().get_or_default(&job.result)
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<()> {
        self.found.subscribe()
    }

    pub(super) fn wake(&self) {
        self.found.send_replace(());
    }

    /// Reads the result until there is one: when `woken`, at `last_read`, and every `interval` unless another waiter does that.
    pub(super) async fn result(
        &self,
        client: &Arc<ClientState>,
        job: &JobKeys,
        mut woken: watch::Receiver<()>,
        interval: Duration,
        mut last_read: Option<Instant>,
    ) -> Given {
        let mut poller = None;
        loop {
            let next_poll = sleep(interval);
            let poll = async {
                if poller.is_none() {
                    poller = Some(self.poller.lock().await);
                }
                next_poll.await;
            };
            tokio::select! {
                biased;
                _ = woken.changed() => {}
                () = expired(last_read) => last_read = None,
                () = poll => {}
            }
            if let Ok(Some(result)) = job.read_result(client, ReadFrom::Majority).await {
                self.wake();
                return result;
            }
        }
    }
}
