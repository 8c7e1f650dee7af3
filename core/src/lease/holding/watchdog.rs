//! The watchdog: one task for each held lock, which wakes its state machine and sends the requests that are due.
//!
//! Its timer keeps running beside a request, so a loss is signalled on time even if a server stalls. Many leases end within one tick of
//! the ticker, and need no watchdog. So one task of the client waits for that tick, and starts the watchdogs of those that are left.

use super::{held_lock::HeldLock, machine::Event, machine::LeaseState};
use crate::lease::{client_state::ClientState, grant::Granted, registry::ALL_WATCHED};
use crate::runtime::{Process, events, sys};
use crate::{backend::keys::Keys, error::ErrorKind, options::LockSettings};
use futures_util::future::{FutureExt, pending};
use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;

/// The watchdog starts a tick late only if it has nothing to do for this long.
const MIN_SLACK: Duration = Duration::from_millis(20);

impl HeldLock {
    /// Starts a lease from a confirmed grant.
    pub(crate) fn start(
        client: &Arc<ClientState>,
        name: &str,
        keys: &Keys,
        settings: &LockSettings,
        granted: Granted,
    ) -> Arc<HeldLock> {
        HeldLock::register(client, name, keys, Vec::new(), settings, granted).watched()
    }

    /// Starts a lease from the only server's grant of several names.
    pub(crate) fn start_all(
        client: &Arc<ClientState>,
        mut names: Vec<(String, Keys)>,
        settings: &LockSettings,
        granted: Granted,
    ) -> Arc<HeldLock> {
        let (name, keys) = names.remove(0);
        HeldLock::register(client, &name, &keys, names, settings, granted).watched()
    }

    fn watched(self: Arc<Self>) -> Arc<Self> {
        watch_suspend(self.client.process);
        if self.read(LeaseState::next_timeout) > Some(self.acquired_at + MIN_SLACK) {
            watch_from_next_tick(&self.client, self.id);
        } else {
            self.start_watchdog();
        }
        self
    }

    /// Starts the watchdog, unless the lock has one.
    fn start_watchdog(self: &Arc<Self>) {
        if !self.has_watchdog.swap(true, Ordering::AcqRel) {
            let lock = self.clone();
            self.client.process.spawn(async move {
                watchdog(&lock).await;
                lock.run_callback(lock.client.process).await;
            });
        }
    }

    /// Wakes the watchdog of a lease that is no longer held, and whoever waits for its end. The loss callback then runs or is dropped.
    pub(crate) fn stop_requests(self: &Arc<Self>) {
        self.changed.notify_waiters();
        if !self.has_watchdog.load(Ordering::Acquire) && self.callback.runs_on().is_some() {
            self.spawn_callback();
        }
    }
}

/// Starts a watchdog at the next tick for each lease from `first_id` on that is still held then.
fn watch_from_next_tick(client: &Arc<ClientState>, first_id: u64) {
    if client.first_unwatched.fetch_min(first_id, Ordering::AcqRel) != ALL_WATCHED {
        return;
    }
    // A client that the program drops meanwhile must close its connections immediately.
    let (process, client) = (client.process, Arc::downgrade(client));
    process.spawn(async move {
        process.next_tick().await;
        let Some(client) = client.upgrade() else { return };
        let first_id = client.first_unwatched.swap(ALL_WATCHED, Ordering::AcqRel);
        client.leases_from(first_id).iter().filter(|lock| lock.held()).for_each(HeldLock::start_watchdog);
        // Otherwise one lookup might have to index thousands of leases, and would delay the renewals.
        client.update_index();
    });
}

/// Runs until the lease is no longer held.
async fn watchdog(lock: &Arc<HeldLock>) {
    let client = &lock.client;
    // The request is boxed, or each lease would carry kilobytes for it from the start.
    let mut request = pending().boxed();
    loop {
        // Futures that are pinned here are stored once. `select!` would store a second copy.
        let changed = std::pin::pin!(lock.changed.notified());
        let resumed = std::pin::pin!(client.process.resumed.notified());
        let recheck_requested = std::pin::pin!(client.recheck.requested.notified());
        if let Some(due) =
            lock.handle(Event::Wake { lacking: lock.lacking(), recheck_from: client.recheck.requested_at() }).send
        {
            request = lock.maintain(due).boxed();
        }
        let Some(timeout) = lock.read(LeaseState::next_timeout) else { return };
        tokio::select! {
            biased;
            () = changed => {}
            result = &mut request => {
                request = pending().boxed();
                let error = result.err().filter(|error| error.kind() == ErrorKind::Unavailable);
                if let Some(error) = &error {
                    events::debug!(%error, "renewal failed; trying again while the lease is valid");
                }
                lock.handle(Event::RequestEnded { failed: error.is_some() });
            }
            () = tokio::time::sleep(timeout.since(client.clock.now())) => {}
            () = resumed => {}
            () = recheck_requested => {}
        }
    }
}

/// Makes every watchdog check its deadline when the machine resumes. Timers stop during suspend, and would report a loss late.
fn watch_suspend(process: &'static Process) {
    if !process.watching_suspend.load(Ordering::Relaxed) && !process.watching_suspend.swap(true, Ordering::Relaxed) {
        process.handle().spawn(sys::watch_suspend(|| process.resumed.notify_waiters()));
    }
}
