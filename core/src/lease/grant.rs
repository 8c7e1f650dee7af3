//! A confirmed grant, from which a lease starts, and the times that a grant must respect.

use crate::options::{ClientSettings, LockSettings};
use crate::quorum::{per_server::PerServer, votes};
use crate::runtime::clock::Moment;
use futures_util::future::BoxFuture;
use std::sync::{Arc, atomic::AtomicBool};
use std::time::Duration;

/// A lock that a majority has granted and confirmed before its deadline.
pub(crate) struct Granted {
    /// Handles the replies of the servers that have not replied yet.
    pub pending_replies: Option<BoxFuture<'static, ()>>,
    pub token: String,
    pub fence: u64,
    /// The start of the lease's validity, read before the request was sent.
    pub started: Moment,
    /// When the grant expires on the servers. The lease may have to be confirmed again before that.
    pub deadline: Moment,
    /// For each server, whether it may have granted the lock.
    pub may_hold: PerServer<bool>,
    /// For each server of a quorum, whether it has confirmed the grant. `pending_replies` may set more.
    pub present: Arc<[AtomicBool]>,
}

/// Builds [`Granted::present`], which is empty for a single server.
pub(crate) fn presence_flags(servers: usize, confirms: impl Fn(usize) -> bool) -> Arc<[AtomicBool]> {
    if servers == 1 { Arc::default() } else { (0..servers).map(|server| confirms(server).into()).collect() }
}

impl LockSettings {
    /// How soon after its request a grant must be confirmed, or the lease would be over before the holder starts. A lease that is renewed
    /// must have as much time left as the grant took, because its renewal may take as long. The minimum keeps a `max_hold` that is shorter
    /// than a round trip from making every grant late.
    pub(crate) fn confirm_within(&self, client: &ClientSettings) -> Duration {
        let validity = self.validity(client);
        let needs_renewal = self.renew && self.max_hold.is_none_or(|max_hold| max_hold > validity);
        let limit = if needs_renewal { validity / 2 } else { validity };
        self.max_hold.map_or(limit, |max_hold| max_hold.max(Duration::from_millis(100)).min(limit))
    }

    /// How long after its request the holder may rely on a grant.
    pub(crate) fn validity(&self, client: &ClientSettings) -> Duration {
        votes::validity(client.reliable_ttl(self.ttl, self.lock_delay), client.drift)
    }

    /// How long the servers keep the lock without renewal.
    pub(crate) fn server_ttl(&self, drift: f64) -> Duration {
        votes::server_ttl(self.ttl, self.max_hold, drift) + self.lock_delay
    }
}
