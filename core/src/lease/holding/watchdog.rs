//! The watchdog: one task for each held lock, which wakes its state machine and sends the requests that are due.
//!
//! Its timer keeps running beside a request, so a loss is signalled on time even if a server stalls.

use super::{held_lock::HeldLock, machine::Event, machine::LeaseState};
use crate::lease::{client_state::ClientState, grant::Granted};
use crate::runtime::{Process, events, sys};
use crate::{backend::keys::Keys, error::ErrorKind, options::LockSettings};
use futures_util::future::{FutureExt, pending};
use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;

/// The watchdog starts a tick late only if it has nothing to do for this long.
const MIN_SLACK: Duration = Duration::from_millis(20);

impl HeldLock {
    /// Starts a lease and its watchdog from a confirmed grant.
    pub(crate) fn start(
        client: &Arc<ClientState>,
        name: &str,
        keys: &Keys,
        settings: &LockSettings,
        granted: Granted,
    ) -> Arc<HeldLock> {
        let held = HeldLock::register(client, name, keys, settings, granted);
        watch_suspend(client.process);
        let lock = held.clone();
        client.process.spawn(async move {
            // Many leases end within one tick, and then need no timer.
            if lock.read(LeaseState::next_timeout) > Some(lock.acquired_at + MIN_SLACK) {
                lock.until_ended(lock.client.process.next_tick()).await;
            }
            if lock.held() {
                watchdog(&lock).await;
            }
            lock.run_callback(lock.client.process).await;
        });
        held
    }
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
    if !process.watching_suspend.swap(true, Ordering::Relaxed) {
        process.handle().spawn(sys::watch_suspend(|| process.resumed.notify_waiters()));
    }
}
