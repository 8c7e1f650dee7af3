//! Extends a lock on etcd, so that it lasts for the requested TTL or for its remaining time, whichever is longer.
//!
//! A keep-alive restarts the whole TTL that the etcd lease was granted with. If that is longer than the requested TTL, as it is near the
//! end of `max_hold`, a keep-alive would block the lock for too long. The lease is then left alone while it has enough time left, and
//! after that the key moves to a shorter lease.

use super::grpc::{Entry, Txn, TxnResponse, single_key};
use super::leases::{Lease, whole_seconds};
use super::session::Etcd;
use super::transport::QUOTA_REACHED;
use crate::backend::database::{Contender, DbResult, ignore_server_error};
use crate::runtime::sync::Locked;
use std::time::Duration;
use tokio::sync::oneshot;

/// What it takes for a key to last for a TTL.
enum Renewal {
    /// The lease has enough time left, and at most this much.
    Unnecessary(Duration),
    KeepAlive,
    NewLease,
}

/// The lease with which a key lasts for a TTL.
enum Lasting {
    Own,
    New(Lease),
}

impl Etcd {
    pub(super) async fn extend_holder(&self, holder: Contender<'_>, ttl: Duration, fence: u64) -> DbResult<bool> {
        let key = self.holder_key(holder);
        loop {
            let recorded = self.leases.locked().recorded(&key);
            // This saves a round trip. The read still decides, because the lease of an evicted holder can be renewed.
            let keep_alive =
                recorded.filter(|lease| lease.ttl <= whole_seconds(ttl)).map(|lease| self.start_keep_alive(lease.id));
            let TxnResponse { mut entries, term, .. } = self.grpc.run(Txn::default().read(&single_key(&key))).await?;
            let Some(own) = entries.pop() else { return Ok(false) };
            let term = recorded.filter(|lease| lease.id == own.lease && lease.term == term).map(|_| term);
            // After an election, the keep-alive may be waiting for a frozen leader.
            let keep_alive = keep_alive.filter(|_| term.is_some());
            let Some(lease) = self.lease_lasting(&own, ttl, term, keep_alive).await? else { return Ok(false) };
            // A write also fails if an earlier extension that timed out has just arrived, so only the read decides that the lock is lost.
            let is_extended = match lease {
                Lasting::New(lease) => self.move_to(&own, lease, fence).await?,
                Lasting::Own => fence <= own.fence() || self.rewrite(&own, &own.key, own.lease, fence).await?,
            };
            if is_extended {
                return Ok(true);
            }
        }
    }

    /// Returns a lease that lasts for at least `ttl`, and no shorter than the entry's. Returns `None` if the entry's lease has expired.
    ///
    /// `term` is the term in which the entry was read, if its lease was granted in that term too.
    async fn lease_lasting(
        &self,
        own: &Entry,
        ttl: Duration,
        term: Option<u64>,
        keep_alive: Option<oneshot::Receiver<Duration>>,
    ) -> DbResult<Option<Lasting>> {
        match self.renewal(own, ttl, term).await? {
            Renewal::Unnecessary(at_most) => return self.lease_of_this_term(own, term, at_most).await.map(Some),
            // A cluster that has reached its quota grants no lease, but still accepts keep-alives.
            Renewal::NewLease => {
                if let Some(lease) = ignore_server_error(self.grant_lease(ttl).await.map(Some))? {
                    return Ok(Some(Lasting::New(lease)));
                }
            }
            Renewal::KeepAlive => {}
        }
        let renewed_for = if let Some(keep_alive) = keep_alive
            && let Ok(time) = keep_alive.await
        {
            time
        } else {
            self.grpc.renew(own.lease).await?
        };
        self.leases.locked().renewed(&own.key);
        Ok(match renewed_for {
            Duration::ZERO => None,
            time if time < ttl => Some(Lasting::New(self.grant_lease(ttl).await?)),
            time => Some(self.lease_of_this_term(own, term, time).await?),
        })
    }

    /// Replaces the entry's lease, which has at most `remaining` left, if a [former leader](super::leases) may know it.
    async fn lease_of_this_term(&self, own: &Entry, term: Option<u64>, remaining: Duration) -> DbResult<Lasting> {
        if let Some(term) = term
            && self.is_in_term(&own.key, term).await?
        {
            return Ok(Lasting::Own);
        }
        match self.grant_lease(remaining).await {
            // The cluster has reached its quota, so nobody else can acquire the lock either.
            Err(error) if error.cause.contains(QUOTA_REACHED) => Ok(Lasting::Own),
            granted => granted.map(Lasting::New),
        }
    }

    async fn renewal(&self, own: &Entry, ttl: Duration, term: Option<u64>) -> DbResult<Renewal> {
        let recorded = self.leases.locked().recorded(&own.key).filter(|lease| lease.id == own.lease);
        if recorded.is_some_and(|recorded| recorded.ttl <= whole_seconds(ttl)) {
            return Ok(if term.is_some() { Renewal::KeepAlive } else { Renewal::NewLease });
        }
        // If the lease is gone, the keep-alive reports that.
        let Some(time) = self.grpc.lease_time(own.lease).await? else { return Ok(Renewal::KeepAlive) };
        if time.granted <= whole_seconds(ttl) {
            let term = recorded.map_or(0, |recorded| recorded.term);
            self.leases.locked().record(&own.key, Lease::new(own.lease, term, time.granted));
            return Ok(Renewal::KeepAlive);
        }
        Ok(match time.remaining {
            // During and after an election, etcd reports more than the TTL, which is not a promise.
            remaining if remaining >= time.granted => Renewal::KeepAlive,
            remaining if remaining >= ttl => Renewal::Unnecessary(time.rounded_up()),
            // `remaining` is rounded down and the new lease's TTL is rounded up, so the new lease ends later.
            _ => Renewal::NewLease,
        })
    }
}
