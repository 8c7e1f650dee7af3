//! The watchdog: one task for each lease, which renews it and signals its loss.
//!
//! It renews when a third of the TTL has passed. If that fails, it retries for as long as the lease is valid. The lease is lost at its
//! deadline, or when the servers report that the lock is not ours or that a larger fence has been issued. Timers only wake the task; every
//! decision reads the lease's clock. On a quorum, a TTL above `max_ttl` has the schedule of `max_ttl` (see `held_lock/long_ttl.rs`).

use super::HeldLock;
use crate::lease::client_state::ClientState;
use crate::lease::grant::Granted;
use crate::runtime::{Process, clock::Moment, events, sys};
use crate::{backend::keys::Keys, error::ErrorKind, options::LockSettings};
use futures_util::future::BoxFuture;
use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// A lease that starts on an unclaimed handoff claims the lock after this delay. Most short jobs are over by then, and save the request.
const CLAIM_DELAY: Duration = Duration::from_millis(1);

/// The watchdog starts a tick late only if it has nothing to do for this long.
const MIN_SLACK: Duration = Duration::from_millis(20);

/// The delay before a lock is restored on the reachable servers of a quorum that lack it. It doubles while that fails.
const RESTORE_DELAY: Duration = Duration::from_millis(250);

impl HeldLock {
    /// Starts a lease and its watchdog from a confirmed grant.
    pub(crate) fn start(
        client: &Arc<ClientState>,
        name: &str,
        keys: &Keys,
        settings: &LockSettings,
        granted: Granted,
    ) -> Arc<HeldLock> {
        let (grant_started, grant_expiry) = (granted.started, granted.deadline);
        let held = HeldLock::register(client, name, keys, settings, granted);
        let grant_deadline = grant_expiry.min(held.reliable_until(grant_started));
        watch_suspend(client.process);
        let (lock, started) = (held.clone(), client.clock.now());
        let renew_in = grant_deadline.since(started).saturating_sub(lock.reliable_ttl() * 2 / 3).max(CLAIM_DELAY);
        client.process.spawn(async move {
            // Many leases end within one tick, and then need no timer.
            if renew_in.min(lock.deadline().since(started)) > MIN_SLACK {
                lock.until_ended(lock.client.process.next_tick()).await;
            }
            if lock.held() {
                Box::pin(watchdog(&lock, started, started + renew_in)).await;
            }
            lock.clean_up_after_expiry();
            lock.run_callback(lock.client.process).await;
        });
        held
    }
}

/// Runs until the lease ends.
async fn watchdog(lock: &HeldLock, started: Moment, mut renew_at: Moment) {
    let (client, clock) = (&lock.client, &lock.client.clock);
    // When we last asked the servers about the lock.
    let mut checked_at = started;
    // When a lease without renewal repeats a check that failed, such as one after a restart.
    let mut retry_at = None;
    let (mut restore_at, mut restore_delay) = (started + RESTORE_DELAY, RESTORE_DELAY);
    loop {
        let ended = lock.on_end.notified();
        let resumed = client.process.resumed.notified();
        let recheck_requested = client.recheck.requested.notified();
        if !lock.held() {
            return;
        }
        let now = clock.now();
        let mut restore_due = false;
        if lock.missing_on().next().is_none() {
            (restore_at, restore_delay) = (now + RESTORE_DELAY, RESTORE_DELAY);
        } else if now >= restore_at {
            restore_due = lock.missing_on().any(|backend| backend.is_reachable());
            restore_delay = if restore_due { (2 * restore_delay).min(lock.ttl()) } else { RESTORE_DELAY };
            restore_at = now + restore_delay;
        }
        let check_due = restore_due
            || lock.take_recheck()
            || client.recheck.requested_after(checked_at)
            || retry_at.is_some_and(|at| now >= at);
        if check_due && !lock.needs_renewal() {
            checked_at = now;
            let result = while_valid(lock, Box::pin(lock.confirm_and_restore())).await;
            let failed = matches!(result, Some(Err(error)) if error.kind() == ErrorKind::Unavailable);
            retry_at = failed.then(|| clock.now() + retry_delay(lock));
            continue;
        }
        if lock.needs_renewal() && (check_due || now >= renew_at) {
            (checked_at, retry_at) = (now, None);
            match while_valid(lock, Box::pin(lock.renew())).await {
                Some(Ok(())) => renew_at = now + lock.reliable_ttl() / 3,
                Some(Err(e)) if e.kind() == ErrorKind::Unavailable => {
                    events::debug!(error = %e, "renewal failed; trying again while the lease is valid");
                    renew_at = clock.now() + retry_delay(lock);
                }
                // The next iteration finds out whether the lease has ended.
                Some(Err(_)) | None => {}
            }
            continue;
        }
        let timers = [lock.needs_renewal().then_some(renew_at), retry_at, lock.missing_on().next().map(|_| restore_at)];
        let wake_at = timers.into_iter().flatten().fold(lock.deadline(), Moment::min);
        tokio::select! {
            () = ended => return,
            () = sleep(wake_at.since(now)) => {}
            () = resumed => {}
            () = recheck_requested => {}
            () = lock.wake_watchdog.notified() => renew_at = clock.now() + lock.ttl().min(lock.deadline().since(clock.now())) / 3,
        }
    }
}

fn retry_delay(lock: &HeldLock) -> Duration {
    (lock.reliable_ttl() / 30).clamp(Duration::from_millis(10), Duration::from_millis(200))
}

/// Runs `work` until the current deadline, or an earlier one that the holder sets meanwhile. So a loss is signalled on time even if a
/// server stalls. `work` is boxed, or each lease would carry kilobytes for it from the start.
async fn while_valid<T>(lock: &HeldLock, mut work: BoxFuture<'_, T>) -> Option<T> {
    let mut deadline = lock.deadline();
    loop {
        tokio::select! {
            biased;
            result = &mut work => return Some(result),
            () = sleep(deadline.since(lock.client.clock.now())) => return None,
            () = lock.wake_watchdog.notified() => deadline = deadline.min(lock.deadline()),
        }
    }
}

/// Makes every watchdog check its deadline when the machine resumes. Timers stop during suspend, and would report a loss late.
fn watch_suspend(process: &'static Process) {
    if !process.watching_suspend.swap(true, Ordering::Relaxed) {
        process.handle().spawn(sys::watch_suspend(|| process.resumed.notify_waiters()));
    }
}
