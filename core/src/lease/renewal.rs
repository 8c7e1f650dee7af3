//! Renewal and the lost signal: one keeper task a lease, on the runtime.
//!
//! It extends when a third of the TTL is over, tries again soon while validity lasts when servers fail, and ends the lease at its
//! deadline or when the servers say that it is not ours, or that somebody has taken a larger fence. Timers are only hints: what counts is the
//! lease's clock.

use crate::error::ErrorKind;
use crate::lease::held_lock::HeldLock;
use crate::runtime::Process;
use crate::runtime::clock::Moment;
use crate::runtime::events;
use crate::runtime::sys;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;

/// A lease that begins before the lock is claimed for the whole TTL claims it after this time: most short jobs are over by then.
const CLAIM_AFTER: Duration = Duration::from_millis(1);

/// How soon a lease is restored on the servers of a quorum that lack it, if they can be reached. The pause doubles while that fails.
const COMPLETE_AFTER: Duration = Duration::from_millis(250);

/// How often a client's leases may all be asked for at once.
const DOUBTS_EVERY: Duration = Duration::from_secs(1);

/// Where the lock of one lease is gone before its time, those of others may be, too: a server's clock was set forward, or it has
/// lost its data. So the keepers of all the client's leases ask at once, and not only when their renewal is due.
#[derive(Default)]
pub(crate) struct Doubt {
    /// When the server was asked that did not have the lock, in ns of the client's clock.
    since: AtomicU64,
    raised: Notify,
}

impl Doubt {
    /// The servers, asked at that moment, did not have the lock of a lease.
    pub(crate) fn raise(&self, asked: Moment) {
        let due = |since: u64| (asked.since(Moment(since)) > DOUBTS_EVERY).then_some(asked.0);
        if self.since.fetch_update(Ordering::AcqRel, Ordering::Acquire, due).is_ok() {
            self.raised.notify_waiters();
        }
    }

    /// A server came back at that moment, perhaps without the locks: whoever held them comes first, but not for long.
    pub(crate) fn server_changed(&self, at: Moment) {
        self.since.fetch_max(at.0, Ordering::AcqRel);
        self.raised.notify_waiters();
    }

    fn since(&self) -> Moment {
        Moment(self.since.load(Ordering::Acquire))
    }
}

/// Starts the keeper of a lease that the servers keep until `deadline`.
pub(crate) fn start(lease: &Arc<HeldLock>, deadline: Moment) {
    watch_suspend(lease.shared.process);
    let lease = lease.clone();
    lease.shared.process.spawn(async move {
        keep(&lease, deadline).await;
        lease.tidy();
        lease.call_back(lease.shared.process).await;
    });
}

async fn keep(lease: &HeldLock, deadline: Moment) {
    let clock = &lease.shared.clock;
    let begun = clock.now();
    // When the servers were last known to have it.
    let mut known = begun;
    // When a lease that is not renewed asks again, after a restart.
    let mut retry = None;
    let (mut complete_at, mut complete_pause) = (begun + COMPLETE_AFTER, COMPLETE_AFTER);
    let mut next = begun + deadline.since(begun).saturating_sub(lease.ttl() * 2 / 3).max(CLAIM_AFTER);
    loop {
        let ended = lease.ended.notified();
        let resumed = lease.shared.process.resumed.notified();
        let doubted = lease.shared.doubt.raised.notified();
        if !lease.held() {
            return;
        }
        let now = clock.now();
        let mut incomplete = false;
        if lease.missing().next().is_none() {
            (complete_at, complete_pause) = (now + COMPLETE_AFTER, COMPLETE_AFTER);
        } else if now >= complete_at {
            incomplete = lease.missing().any(|link| link.is_reachable());
            complete_pause = if incomplete { (2 * complete_pause).min(lease.ttl()) } else { COMPLETE_AFTER };
            complete_at = now + complete_pause;
        }
        let doubt = incomplete
            || lease.take_recheck()
            || lease.shared.doubt.since() > known
            || retry.is_some_and(|at| now >= at);
        if doubt && !lease.renews() {
            known = now;
            let confirmed = while_valid(lease, Box::pin(lease.confirm_and_restore())).await;
            let failed = matches!(confirmed, Some(Err(error)) if error.kind() == ErrorKind::Unavailable);
            retry = failed.then(|| clock.now() + retry_pause(lease));
            continue;
        }
        if lease.renews() && (doubt || now >= next) {
            known = now;
            // Not beyond the deadline: a loss is told when it happens, even if a server still lets us wait.
            let Some(renewed) = while_valid(lease, Box::pin(lease.renew_now())).await else { continue };
            match renewed {
                Ok(()) => next = now + lease.ttl() / 3,
                Err(e) if e.kind() == ErrorKind::Unavailable => {
                    events::debug!(error = %e, "renewal failed; trying again while the lease is valid");
                    next = clock.now() + retry_pause(lease);
                }
                // Lost, or ended otherwise: the next look says so.
                Err(_) => {}
            }
            continue;
        }
        let wake = if lease.renews() { next.min(lease.deadline()) } else { lease.deadline() };
        let wake = [retry, lease.missing().next().map(|_| complete_at)].into_iter().flatten().fold(wake, Moment::min);
        tokio::select! {
            () = ended => return,
            () = sleep(wake.since(now)) => {}
            () = resumed => {}
            () = doubted => {}
            () = lease.changed.notified() => next = clock.now() + lease.ttl().min(lease.deadline().since(clock.now())) / 3,
        }
    }
}

fn retry_pause(lease: &HeldLock) -> Duration {
    (lease.ttl() / 30).clamp(Duration::from_millis(10), Duration::from_millis(200))
}

/// Runs `work` until the deadline of the moment, or an earlier one that the holder sets meanwhile. It is boxed, or each lease would carry kilobytes
/// for it from the start.
async fn while_valid<T>(lease: &HeldLock, mut work: BoxFuture<'_, T>) -> Option<T> {
    let mut deadline = lease.deadline();
    loop {
        tokio::select! {
            biased;
            done = &mut work => return Some(done),
            () = sleep(deadline.since(lease.shared.clock.now())) => return None,
            () = lease.changed.notified() => deadline = deadline.min(lease.deadline()),
        }
    }
}

/// Timers stand still while the machine is asleep, and would then tell of a loss late: when it wakes, every lease looks at its deadline.
fn watch_suspend(process: &'static Process) {
    if !process.watching_suspend.swap(true, Ordering::Relaxed) {
        process.handle().spawn(sys::watch_suspend(|| process.resumed.notify_waiters()));
    }
}
