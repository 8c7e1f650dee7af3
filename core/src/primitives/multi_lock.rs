//! Several locks at once: all of them, or none.
//!
//! On one server (of a cluster: in one slot) a single script takes them, if all are free. Otherwise they are taken one after the other, in the order of
//! their keys, each with a place in its queue: so callers that name them in different orders never wait for each other in a circle.
//! All have one fence, the largest, so that one number guards whatever they protect.
//!
//! The TTL and `max_hold` start at the last grant. Until then the earlier locks are renewed, whatever the options say.

use crate::backend::interface::using;
use crate::backend::keys::Keys;
use crate::backend::reply::AcquireAllReply;
use crate::backend::request::AcquireAll;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::acquire::{self, Granted, Tentative};
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::lease::held_lock::HeldLock;
use crate::options::{LockSettings, Wait};
use crate::quorum::votes;
use crate::runtime::executor;
use crate::runtime::interrupt::Since;
use futures_util::future::{join_all, try_join_all};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Takes all of these or none, as `settings.wait` says for all together.
pub(super) async fn acquire(
    shared: &Arc<ClientState>,
    locks: Vec<(String, Keys)>,
    settings: &LockSettings,
    since: &Since,
) -> Result<Lease> {
    let end = match settings.wait {
        Wait::For(limit) => Some(Instant::now() + limit),
        Wait::Forever => None,
    };
    let keys: Vec<_> = locks.iter().map(|(_, keys)| keys.lock.as_str()).collect();
    if let [link] = &shared.links[..]
        && link.multi_lock(&keys).is_some()
        && let Some(lease) = take_free(shared, &locks, &keys, settings).await?
    {
        return Ok(lease);
    }
    let mut order: Vec<usize> = (0..locks.len()).collect();
    order.sort_by(|&a, &b| locks[a].1.lock.cmp(&locks[b].1.lock));
    // Servers never shorten a lock, so the first TTL must not outlast `max_hold`.
    let ttl = settings.ttl.min(settings.max_hold.unwrap_or(settings.ttl));
    let waiting = LockSettings { ttl, renew: true, max_hold: None, ..settings.clone() };
    loop {
        let mut taken: Vec<Option<Lease>> = locks.iter().map(|_| None).collect();
        for &i in &order {
            let (name, keys) = &locks[i];
            let take = |wait| {
                acquire::acquire(shared, name.clone(), keys.clone(), LockSettings { wait, ..waiting.clone() }, since)
            };
            let left = end.map(|end| end.saturating_duration_since(Instant::now()));
            let scant = |left: Duration| !left.is_zero() && shared.links.iter().any(|link| left < link.timeout());
            let one = match take(left.map_or(Wait::Forever, Wait::For)).await {
                // The locks before it have used up the wait: that says nothing of the servers.
                Err(error) if error.kind() == ErrorKind::Unavailable && i != order[0] && left.is_some_and(scant) => {
                    take(Wait::For(Duration::ZERO)).await
                }
                one => one,
            };
            if one.as_ref().is_err_and(|error| error.kind() == ErrorKind::Busy) {
                join_all(taken.iter().flatten().map(Lease::give_back)).await;
            }
            // If one fails the others are dropped, which releases them.
            taken[i] = Some(one?);
        }
        let mut taken = taken.into_iter().flatten();
        let first = taken.next().expect("there is a name at least");
        let lease = Lease::together(first, taken.collect());
        let started = start(shared, &lease, settings).await;
        let lost = match &started {
            Ok(_) => !lease.held(),
            Err(_) => lease.confirm().await.is_err_and(|error| error.kind() == ErrorKind::Lost),
        };
        // One that was lost while another was waited for is taken anew, and so are all.
        if !lost {
            return started.map(|()| lease);
        }
    }
}

/// Gives locks that were taken one by one a common fence, and starts their TTL and `max_hold`.
async fn start(shared: &ClientState, lease: &Lease, settings: &LockSettings) -> Result<()> {
    let fence = lease.holds().map(|hold| hold.fence()).max().unwrap_or_default();
    try_join_all(lease.holds().map(|hold| hold.lift(fence))).await?;
    if settings.renew && settings.max_hold.is_none() {
        return Ok(());
    }
    let now = shared.clock.now();
    for hold in lease.holds() {
        if let Some(max_hold) = settings.max_hold {
            hold.limit_to(now + max_hold);
        }
        if !settings.renew {
            hold.stop_renewing();
        }
    }
    try_join_all(lease.holds().map(|hold| hold.extend_now(Some(settings.ttl)))).await.map(drop)
}

/// On a single server: takes all of them if each is free. `None` if they have to be taken one by one, which then also tells
/// what is wrong.
async fn take_free(
    shared: &Arc<ClientState>,
    locks: &[(String, Keys)],
    keys: &[&str],
    settings: &LockSettings,
) -> Result<Option<Lease>> {
    let kept = settings.kept(shared.settings.drift);
    let mut taking: Vec<_> = locks.iter().map(|(_, keys)| Tentative::new(shared, keys, kept)).collect();
    let _counted = shared.acquiring();
    let began = shared.clock.now();
    let tokens: Vec<_> = locks.iter().zip(&taking).map(|((_, keys), it)| (keys, &*it.token)).collect();
    let label = settings.label.as_deref().unwrap_or_default();
    let request = AcquireAll { locks: &tokens, ttl: kept, label, new_lease_ttl: settings.ttl };
    shared.counters.attempts.add(1);
    let fence = match using(shared.links[0].multi_lock(keys), |it| it.acquire_all(&request)).await {
        Ok(AcquireAllReply::Granted { fence }) => fence,
        Ok(AcquireAllReply::Busy { index, is_held, resent }) => {
            if !resent {
                taking.drain(..).for_each(|nothing| drop(nothing.settled()));
            }
            return match locks.get(index) {
                Some((name, _)) if is_held && settings.wait == Wait::For(Duration::ZERO) => {
                    let effort = shared.clock.now().since(began);
                    Err(Error::cannot(ErrorKind::Busy, "acquire", acquire::HELD)
                        .with_effort(1, effort)
                        .with_name(name)
                        .with_label(settings.label.as_deref()))
                }
                _ => Ok(None),
            };
        }
        Err(_) => {
            // What may have been taken is given up before it is asked for again, which must not meet it.
            drop(taking);
            executor::yield_now().await;
            return Ok(None);
        }
    };
    let deadline = began + votes::validity(settings.ttl, shared.settings.drift);
    // This reading of the clock is the completion.
    if shared.clock.now() >= deadline.min(began + settings.confirm_within()) || shared.refuses(&settings.caller) {
        return Ok(None);
    }
    let mut leases = locks.iter().zip(taking).map(|((name, keys), taken)| {
        let granted = Granted {
            late: None,
            token: taken.settled(),
            fence,
            began,
            deadline,
            may_hold: vec![true],
            present: Arc::default(),
        };
        Lease::new(HeldLock::begin(shared, name, keys, settings, granted))
    });
    let first = leases.next().expect("there is a name at least");
    Ok(Some(Lease::together(first, leases.collect())))
}
