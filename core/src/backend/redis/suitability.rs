//! Whether a server is suitable for locks. One that evicts keys in use, or whose scripts do not exclude each other, admits a second holder
//! without any failure, and no client can prevent that. So its locks are refused from the first one, which shows the problem at deployment.

use super::{checks::Imitation, info::Info};
use crate::error::backend::BackendError;
use crate::options::ClientSettings;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// What one client knows about the suitability of one server.
pub(crate) struct Suitability {
    /// `None` until the first connection has read INFO, or has failed to.
    traits: watch::Sender<Option<Traits>>,
    is_enforced: bool,
    /// Whether acquires can skip the check.
    is_accepted: AtomicBool,
}

#[derive(Default)]
struct Traits {
    evicts: bool,
    refusal: Option<String>,
}

impl Suitability {
    pub(crate) fn new(settings: &ClientSettings) -> Suitability {
        let is_enforced = settings.restart_guard != Some(false);
        Suitability { traits: watch::Sender::default(), is_enforced, is_accepted: AtomicBool::new(!is_enforced) }
    }

    pub(crate) fn record(&self, info: &Info) {
        let refusal = refusal(info).filter(|_| self.is_enforced);
        self.is_accepted.store(refusal.is_none(), Ordering::Release);
        self.traits.send_replace(Some(Traits { evicts: info.eviction_policy.is_some(), refusal }));
    }

    /// A server that has never answered INFO is accepted.
    pub(crate) fn record_rejected_info(&self) {
        if self.traits.borrow().is_none() {
            self.record(&Info::default());
        }
    }

    pub(crate) fn is_accepted(&self) -> bool {
        self.is_accepted.load(Ordering::Acquire)
    }

    /// Fails if the server is known to be unsuitable.
    pub(crate) fn check(&self) -> Result<(), BackendError> {
        let refusal = self.traits.borrow().as_ref().and_then(|traits| traits.refusal.clone());
        refusal.map_or(Ok(()), |cause| Err(BackendError::refused(cause)))
    }

    pub(crate) async fn until_known(&self) {
        drop(self.traits.subscribe().wait_for(Option::is_some).await);
    }

    /// Waits until the server is known to evict keys when it is full.
    pub(crate) async fn until_evicting(&self) {
        drop(self.traits.subscribe().wait_for(|traits| traits.as_ref().is_some_and(|it| it.evicts)).await);
    }
}

fn refusal(info: &Info) -> Option<String> {
    const OPT_OUT: &str = "or set restart_guard to false if a second holder does no harm";
    match (info.imitation, &info.eviction_policy) {
        (Some(Imitation::ActiveReplica), _) => Some(format!(
            "the server is an active replica, and each of those grants locks by itself: use a single primary, {OPT_OUT}"
        )),
        (Some(Imitation::Garnet), _) => Some(
            "the server is Garnet, whose scripts are not atomic by default: use Redis or Valkey, or run it with \
             --lua-transaction-mode and set restart_guard to false"
                .to_owned(),
        ),
        // LRU spares a lock that its holder reads every second.
        (None, Some(policy)) if ["-lfu", "-random", "-ttl"].iter().any(|kind| policy.ends_with(kind)) => {
            Some(format!("maxmemory-policy {policy} evicts held locks: use noeviction or an LRU policy, {OPT_OUT}"))
        }
        (None, _) => None,
    }
}
