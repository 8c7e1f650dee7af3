//! Extends a lock on etcd, so that it lasts for the requested TTL or for its remaining time, whichever is longer.
//!
//! A keep-alive restarts the whole TTL that the etcd lease was granted with. If that is longer than the requested TTL, as it is near the
//! end of `max_hold`, a keep-alive would block the lock for too long. The lease is then left alone while it has enough time left, and
//! after that the key moves to a shorter lease.

use super::grpc::Entry;
use super::leases::whole_seconds;
use super::session::Etcd;
use crate::backend::database::{Contender, DbResult, ignore_server_error};
use crate::runtime::sync::Locked;
use std::time::Duration;

/// What it takes for a key to last for a TTL.
enum Renewal {
    Unnecessary,
    KeepAlive,
    ShorterLease,
}

impl Etcd {
    pub(super) async fn extend_holder(&self, holder: Contender<'_>, ttl: Duration, fence: u64) -> DbResult<bool> {
        loop {
            // Read the key first, because the lease of an evicted holder can still be renewed.
            let Some(own) = self.get(&self.holder_key(holder)).await? else { return Ok(false) };
            let Some(lease) = self.lease_lasting(&own, ttl).await? else { return Ok(false) };
            if lease == own.lease && fence <= own.fence() {
                return Ok(true);
            }
            // This also fails if an earlier extension that timed out has just arrived, so only the read decides that the lock is lost.
            if self.rewrite(&own, &own.key, lease, fence).await? {
                if lease != own.lease {
                    self.leases.locked().record_ttl(&own.key, lease, ttl);
                }
                return Ok(true);
            }
        }
    }

    /// Returns a lease that lasts for at least `ttl`, and no shorter than the entry's. Returns `None` if the entry's lease has expired.
    async fn lease_lasting(&self, own: &Entry, ttl: Duration) -> DbResult<Option<u64>> {
        match self.renewal(own, ttl).await? {
            Renewal::Unnecessary => return Ok(Some(own.lease)),
            // A cluster that has reached its quota grants no lease, but still accepts keep-alives.
            Renewal::ShorterLease => {
                if let Some(granted) = ignore_server_error(self.grpc.grant_any(ttl).await.map(Some))? {
                    return Ok(Some(granted.lease));
                }
            }
            Renewal::KeepAlive => {}
        }
        let renewed_for = self.grpc.renew(own.lease).await?;
        self.leases.locked().renewed(&own.key);
        Ok(match renewed_for {
            Duration::ZERO => None,
            time if time < ttl => Some(self.grpc.grant_any(ttl).await?.lease),
            _ => Some(own.lease),
        })
    }

    async fn renewal(&self, own: &Entry, ttl: Duration) -> DbResult<Renewal> {
        let recorded = self.leases.locked().recorded_ttl(&own.key, own.lease);
        if recorded.is_some_and(|recorded| recorded <= whole_seconds(ttl)) {
            return Ok(Renewal::KeepAlive);
        }
        // If the lease is gone, the keep-alive reports that.
        let Some(time) = self.grpc.lease_time(own.lease).await? else { return Ok(Renewal::KeepAlive) };
        if time.granted <= whole_seconds(ttl) {
            self.leases.locked().record_ttl(&own.key, own.lease, time.granted);
            return Ok(Renewal::KeepAlive);
        }
        Ok(match time.remaining {
            // During and after an election, etcd reports more than the TTL, which is not a promise.
            remaining if remaining >= time.granted => Renewal::KeepAlive,
            remaining if remaining >= ttl => Renewal::Unnecessary,
            // `remaining` is rounded down and the new lease's TTL is rounded up, so the new lease ends later.
            _ => Renewal::ShorterLease,
        })
    }
}
