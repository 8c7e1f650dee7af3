//! Acquires a multi-lock: all of several locks, or none.
//!
//! On a single server, or within one cluster slot, one request acquires them if all are free. They then share one token and one
//! [`HeldLock`]. Otherwise they are acquired one by one, each through its queue. That happens in key order, so callers that list the names
//! in different orders cannot deadlock. All locks get the largest of their fences, so that one fencing token covers all that they protect.
//!
//! The TTL and `max_hold` start at the last grant. Until then the earlier locks are renewed, whatever the options say.

use crate::backend::interface::using;
use crate::backend::keys::Keys;
use crate::backend::reply::AcquireAllReply;
use crate::backend::request::AcquireAll;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::acquiring::acquire;
use crate::lease::acquiring::errors::HELD_BY_OTHER;
use crate::lease::client_state::ClientState;
use crate::lease::grant::Granted;
use crate::lease::handle::Lease;
use crate::lease::holding::HeldLock;
use crate::lease::holding::machine::Event;
use crate::lease::rollback::TentativeToken;
use crate::options::{LockSettings, Wait};
use crate::quorum::retry::Retry;
use crate::quorum::votes;
use crate::runtime::executor;
use crate::runtime::interrupt::InterruptMark;
use futures_util::future::{FutureExt, join_all, try_join_all};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Acquires all of `locks` or none. `settings.wait` is the timeout for all of them together.
pub(super) async fn acquire(
    client: &Arc<ClientState>,
    locks: Vec<(String, Keys)>,
    settings: &LockSettings,
    since: &InterruptMark,
) -> Result<Lease> {
    let wait_deadline = match settings.wait {
        Wait::For(timeout) => Some(Instant::now() + timeout),
        Wait::Forever => None,
    };
    let keys: Vec<_> = locks.iter().map(|(_, keys)| keys.lock.as_str()).collect();
    if let [backend] = &client.backends[..]
        && backend.multi_lock(&keys).is_some()
    {
        let (_in_progress, started) = (client.track_acquire(), client.clock.now());
        let attempt = try_acquire_atomically(client, &locks, &keys, settings, wait_deadline);
        let granted = within_wait(client, settings, attempt).await.map_err(|error| error.with_name(&locks[0].0))??;
        if let Some(granted) = granted {
            client.counters.record_joint_acquire(locks.len(), client.clock.now().since(started));
            return Ok(Lease::new(HeldLock::start_all(client, locks, settings, granted)));
        }
    }
    let mut order: Vec<usize> = (0..locks.len()).collect();
    order.sort_by(|&a, &b| locks[a].1.lock.cmp(&locks[b].1.lock));
    // Servers never shorten a lock, so the first TTL must not outlast `max_hold`.
    let ttl = settings.ttl.min(settings.max_hold.unwrap_or(settings.ttl));
    let interim_settings = LockSettings { ttl, renew: true, max_hold: None, ..settings.clone() };
    loop {
        let mut acquired: Vec<Option<Lease>> = locks.iter().map(|_| None).collect();
        for &i in &order {
            let (name, keys) = &locks[i];
            let acquire_one = |wait| {
                let settings = LockSettings { wait, ..interim_settings.clone() };
                acquire::acquire(client, name.clone(), keys.clone(), settings, since)
            };
            let remaining = wait_deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            let too_short =
                |time: Duration| !time.is_zero() && client.backends.iter().any(|it| time < it.connection().timeout());
            let used_up = || i != order[0] && remaining.is_some_and(too_short);
            let result = match acquire_one(remaining.map_or(Wait::Forever, Wait::For)).await {
                // The earlier locks have used up the timeout, so this error does not show that the servers are down.
                Err(error) if error.kind() == ErrorKind::Unavailable && used_up() => {
                    acquire_one(Wait::For(Duration::ZERO)).await
                }
                result => result,
            };
            if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Busy) {
                join_all(acquired.iter().flatten().map(Lease::release_quietly)).await;
            }
            // An error drops the other leases, which releases them.
            acquired[i] = Some(result?);
        }
        let mut acquired = acquired.into_iter().flatten();
        let first = acquired.next().expect("there is at least one name");
        let lease = Lease::combine(first, acquired.collect());
        let result = start_lease(client, &lease, settings).await;
        let lost = match &result {
            Ok(_) => !lease.held(),
            Err(_) => lease.confirm().await.is_err_and(|error| error.kind() == ErrorKind::Lost),
        };
        // If a lock was lost during the wait for another, release them all and start again.
        if !lost {
            return result.map(|()| lease);
        }
    }
}

/// Runs `attempt`, but waits for a server that stalls only until the wait expires. That counts as a failed acquire.
async fn within_wait<T>(client: &ClientState, settings: &LockSettings, attempt: impl Future<Output = T>) -> Result<T> {
    let started = client.clock.now();
    let result = Retry::new(client, settings.wait, settings.ttl).run_attempt(attempt.map(Ok)).await;
    result.map_err(|error| {
        client.counters.start_acquire(|| client.clock.now().since(started)).finish(Some(error.kind()));
        error.with_label(settings.label.as_deref())
    })
}

/// Raises locks that were acquired one by one to a common fence, and starts their TTL and `max_hold`.
async fn start_lease(client: &ClientState, lease: &Lease, settings: &LockSettings) -> Result<()> {
    let fence = lease.locks().map(|lock| lock.fence()).max().unwrap_or_default();
    try_join_all(lease.locks().map(|lock| lock.raise_fence(fence))).await?;
    if settings.renew && settings.max_hold.is_none() {
        return Ok(());
    }
    let max_hold_end = settings.max_hold.map(|max_hold| client.clock.now() + max_hold);
    lease.handle(Event::Limit { renew: settings.renew, max_hold_end });
    try_join_all(lease.locks().map(|lock| lock.extend(Some(settings.ttl)))).await.map(drop)
}

/// Acquires all locks with one request to a single server, if all are free. Returns `None` if they must be acquired one by one, which also
/// reports any error.
async fn try_acquire_atomically(
    client: &Arc<ClientState>,
    locks: &[(String, Keys)],
    keys: &[&str],
    settings: &LockSettings,
    wait_deadline: Option<Instant>,
) -> Result<Option<Granted>> {
    let server_ttl = settings.server_ttl(client.settings.drift);
    let attempt = TentativeToken::for_all(client, locks, server_ttl);
    let started = client.clock.now();
    let tokens: Vec<_> = locks.iter().map(|(_, keys)| (keys, &*attempt.token)).collect();
    let label = settings.label.as_deref().unwrap_or_default();
    let wait_deadline = wait_deadline.filter(|_| settings.wait != Wait::For(Duration::ZERO));
    let request = AcquireAll { locks: &tokens, ttl: server_ttl, label, new_lease_ttl: settings.ttl, wait_deadline };
    client.counters.attempts.add(1);
    let (fence, started) = match using(client.backends[0].multi_lock(keys), |it| it.acquire_all(&request)).await {
        Ok(AcquireAllReply::Granted { fence, held_back }) => (fence, started + held_back),
        Ok(AcquireAllReply::Busy { index, is_held, resent }) => {
            if !resent {
                attempt.into_token();
            }
            return match locks.get(index) {
                Some((name, _)) if is_held && settings.wait == Wait::For(Duration::ZERO) => {
                    let elapsed = client.clock.now().since(started);
                    Err(Error::cannot(ErrorKind::Busy, "acquire", HELD_BY_OTHER)
                        .with_attempts(1, elapsed)
                        .with_name(name)
                        .with_label(settings.label.as_deref()))
                }
                _ => Ok(None),
            };
        }
        Err(_) => {
            // Release whatever may have been granted first, so that the next attempt does not find it held.
            drop(attempt);
            executor::yield_now().await;
            return Ok(None);
        }
    };
    let deadline = started + votes::validity(settings.ttl, client.settings.drift);
    // The grant takes effect at this reading of the clock.
    if client.clock.now() >= deadline.min(started + settings.confirm_within(&client.settings))
        || client.refuses(&settings.caller)
    {
        return Ok(None);
    }
    let (token, may_hold, present) = (attempt.into_token(), [true].into(), Arc::default());
    Ok(Some(Granted { pending_replies: None, token, fence, started, deadline, may_hold, present }))
}
