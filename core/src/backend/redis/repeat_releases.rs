//! Repeats the [recent releases](crate::backend::recent_releases) after a restart or a failover.
//!
//! They wait for the end of the grace period, as acquires do. A release hands the lock to the first waiter, so it must not come before a
//! later holder, whom the server has also forgotten, has restored its lock.

use super::priority::Priority;
use super::sender::Redis;
use crate::backend::keys;
use crate::backend::recent_releases::Released;
use crate::backend::request::Release;
use crate::options::MAX_DURATION;
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::sync::Locked;
use futures_util::future::join_all;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::sleep;

/// The delay before the first release, and after a batch of which none got through. It is just over the grace period.
const DELAY: Duration = Duration::from_millis(2100);
/// How many releases are in flight together. The client's other calls wait behind them.
const BATCH: usize = 8;

impl Redis {
    /// Starts to repeat the releases so far, in place of a run that is under way.
    pub(super) fn repeat_releases(self: &Arc<Redis>) {
        let releases = self.recent_releases.locked().unexpired(SystemClock.now());
        let task = (!releases.is_empty()).then(|| self.process.executor.spawn(repeat(Arc::downgrade(self), releases)));
        *self.repeating.locked() = task;
    }

    /// Returns the release if it must be tried again.
    async fn repeat_release(&self, released: Released) -> Option<Released> {
        let (Released { token, key, terms }, settings, now) = (&released, &self.setup.settings, SystemClock.now());
        let keys = keys::from_lock_key(key, settings, terms.mode).filter(|_| now < terms.expires)?;
        // The server must not end the rest of a delay early, although it counts whole milliseconds on its own clock.
        let delay = match terms.delayed_until.since(now) {
            Duration::ZERO => Duration::ZERO,
            rest => rest.mul_f64(1.0 + settings.drift) + Duration::from_millis(1),
        };
        let mut call = self.release_call(Release { keys: &keys, token, delay }).in_background();
        call.priority = Priority::Other;
        // The restart guard holds it back for as long as an acquire with any TTL.
        call.new_lease_ttl = Some(MAX_DURATION);
        self.link.run(Arc::new(call)).await.is_err_and(|error| !error.permanent).then_some(released)
    }
}

async fn repeat(backend: Weak<Redis>, mut releases: VecDeque<Released>) {
    sleep(DELAY).await;
    while let Some(backend) = backend.upgrade().filter(|it| !releases.is_empty() && !it.link.is_closed()) {
        let count = releases.len().min(BATCH);
        let results = join_all(releases.drain(..count).map(|released| backend.repeat_release(released))).await;
        drop(backend);
        // One node of a cluster may be down, so a failure does not hold up the other releases.
        let all_failed = results.iter().all(Option::is_some);
        releases.extend(results.into_iter().flatten());
        if all_failed {
            sleep(DELAY).await;
        }
    }
}
