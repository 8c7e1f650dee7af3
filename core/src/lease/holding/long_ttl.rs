//! Leases whose TTL outlasts a quorum's restart guard.
//!
//! A restarted server votes again after `max_ttl`, although it may have forgotten a longer lock. So such a lease has two ends. Its keys
//! last until its *expiry*, a full TTL ahead. Its *deadline* is at most `max_ttl` after the last request that a majority confirmed. The
//! watchdog keeps moving the deadline towards the expiry, also for a lease that is not renewed. For all other leases the two are equal.

use super::held_lock::HeldLock;
use crate::backend::reply::Ownership;
use crate::error::{LostReason, Result};
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::{self, Verdict};
use crate::runtime::clock::Moment;
use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;

impl HeldLock {
    pub(crate) fn expiry(&self) -> Moment {
        Moment(self.expiry.load(Ordering::Acquire))
    }

    /// The part of the TTL that one confirmation covers. It sets the watchdog's schedule.
    pub(crate) fn reliable_ttl(&self) -> Duration {
        self.client.settings.reliable_ttl(self.ttl(), self.lock_delay)
    }

    /// The latest deadline that a request sent at `sent` can justify.
    pub(in crate::lease) fn reliable_until(&self, sent: Moment) -> Moment {
        sent + votes::validity(self.reliable_ttl(), self.client.settings.drift)
    }

    /// Whether the lease ends before its expiry unless the servers confirm it again.
    pub(super) fn ends_early(&self) -> bool {
        self.deadline() < self.expiry()
    }

    /// Whether the watchdog has to move the deadline.
    pub(in crate::lease) fn needs_renewal(&self) -> bool {
        self.renews() || self.ends_early()
    }

    pub(super) fn shorten_to(&self, expiry: Moment) {
        self.deadline.fetch_min(expiry.0, Ordering::AcqRel);
        self.expiry.store(expiry.0, Ordering::Release);
    }

    /// Records that a majority keeps the lock until `expiry`, in reply to a request sent at `sent`.
    pub(super) fn on_extended(&self, sent: Moment, expiry: Moment) {
        self.deadline.store(expiry.min(self.reliable_until(sent)).0, Ordering::Release);
        self.expiry.store(expiry.0, Ordering::Release);
        self.confirmed_at.fetch_max(sent.0, Ordering::AcqRel);
    }

    /// Moves the deadline but not the expiry. Returns the replies, and how long the servers keep the lock. The caller must hold `sending`.
    ///
    /// A read-only check would not do: a server that missed an extension has the lock too, but not for long enough.
    pub(super) async fn revalidate(&self) -> Result<(Ballot<Ownership>, Duration)> {
        self.ensure_held()?;
        let (started, server_ttl) = (self.client.clock.now(), self.server_ttl_until_deadline());
        let ballot = self.vote(&|backend, grant| backend.extend(grant, server_ttl, true)).await;
        match ballot.tally.verdict() {
            Verdict::Yes => {}
            Verdict::No => self.on_missing(started),
            Verdict::NoQuorum | Verdict::Undecided => {
                let error = self.named(ballot.unavailable(&self.client, "confirm the lease on", started));
                return Err(self.last_failure.record(error));
            }
        }
        self.ensure_held()?;
        self.last_failure.clear();
        self.on_extended(started, self.expiry());
        Ok((ballot, server_ttl))
    }

    /// Releases the lock of a lease that was lost before its expiry, now that the program is done with it.
    pub(in crate::lease) fn release_if_lost_early(self: &Arc<Self>) {
        let lost_early = self.lost_reason() == Some(LostReason::Expired) && self.ends_early();
        if lost_early && !self.given_up.swap(true, Ordering::AcqRel) {
            self.release_in_background();
        }
    }

    pub(super) fn describe_early_loss(&self) -> String {
        let seconds = self.reliable_ttl().as_millis() as f64 / 1000.0;
        let cause = self.expiry_cause().map(|cause| format!(": {cause}")).unwrap_or_default();
        format!(
            "was lost: no majority confirmed it for {seconds} s, so a restarted server may grant the lock again (max_ttl){cause}"
        )
    }
}
