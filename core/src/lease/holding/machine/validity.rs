//! How long a lease may be relied on.
//!
//! A lease has two ends. Its keys last until its *expiry*, a full TTL ahead. The holder may rely on it until its *deadline*. They differ
//! only if the TTL outlasts a quorum's restart guard: a restarted server votes again after `max_ttl`, although it may have forgotten a longer
//! lock. The watchdog then keeps moving the deadline towards the expiry, also for a lease that is not renewed.

use crate::options::{ClientSettings, LockSettings};
use crate::{error::LostReason, quorum::votes, runtime::clock::Moment};
use std::time::Duration;

const NEVER: Moment = Moment(u64::MAX);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Validity {
    /// An extension may change the TTL, which then applies to renewals too.
    pub ttl: Duration,
    pub renew: bool,
    /// How long the servers keep the lock beyond its TTL.
    pub lock_delay: Duration,
    pub deadline: Moment,
    pub expiry: Moment,
    max_hold_end: Moment,
    /// When the last request that a majority confirmed was sent.
    pub confirmed_at: Moment,
    /// The end of the longest TTL that was sent. Servers never shorten a lock.
    pub kept_until: Moment,
    /// Whether the servers' expiry may not match ours, because the last extension is unconfirmed.
    pub is_unconfirmed: bool,
    /// Whether some of several names are known to outlast the expiry.
    pub(super) is_partly_extended: bool,
}

impl Validity {
    /// For a grant that was requested at `sent`, and expires at `expiry`.
    pub(super) fn new(client: &ClientSettings, lock: &LockSettings, sent: Moment, expiry: Moment) -> Validity {
        let max_hold_end = lock.max_hold.map_or(NEVER, |max_hold| sent + max_hold);
        Validity {
            ttl: whole_ms(lock.ttl),
            renew: lock.renew,
            lock_delay: lock.lock_delay,
            deadline: expiry.min(max_hold_end).min(sent + lock.validity(client)),
            expiry: expiry.min(max_hold_end),
            max_hold_end,
            confirmed_at: sent,
            kept_until: sent + lock.ttl,
            is_unconfirmed: false,
            is_partly_extended: false,
        }
    }

    pub(crate) fn max_hold_end(&self) -> Option<Moment> {
        Some(self.max_hold_end).filter(|end| *end != NEVER)
    }

    /// The part of the TTL that one confirmation covers. It sets the watchdog's schedule.
    pub(crate) fn reliable_ttl(&self, client: &ClientSettings) -> Duration {
        client.reliable_ttl(self.ttl, self.lock_delay)
    }

    /// Whether the lease ends before its expiry unless the servers confirm it again.
    pub(crate) fn ends_early(&self) -> bool {
        self.deadline < self.expiry
    }

    /// Whether a confirmed extension was shorter than an earlier TTL, for which the servers still keep the lock.
    pub(super) fn is_shortened(&self, client: &ClientSettings) -> bool {
        // The two ends always differ by the drift allowance, and a little more because each has its own reading of the clock.
        let drift = self.ttl.saturating_sub(votes::validity(self.ttl, client.drift));
        !self.is_unconfirmed && self.kept_until > self.expiry + drift * 2
    }

    /// Whether the watchdog has to move the deadline.
    pub(crate) fn needs_renewal(&self) -> bool {
        self.renew || self.ends_early()
    }

    /// How long the servers must keep the lock from `now` for a lease of `ttl`.
    pub(crate) fn server_ttl(&self, client: &ClientSettings, ttl: Duration, now: Moment) -> Duration {
        votes::server_ttl(ttl, self.max_hold_end().map(|end| end.since(now)), client.drift) + self.lock_delay
    }

    /// How long the servers must keep the lock from `now` to cover the lease until it expires.
    pub(crate) fn server_ttl_until_expiry(&self, client: &ClientSettings, now: Moment) -> Duration {
        votes::server_ttl(self.ttl, Some(self.expiry.since(now)), client.drift) + self.lock_delay
    }

    /// Why the lease is lost if it is found to be over at `now`. After the deadline, a missing lock may just have expired.
    pub(super) fn lost_reason(&self, now: Moment) -> LostReason {
        match now {
            _ if now < self.deadline => LostReason::Taken,
            _ if now < self.max_hold_end => LostReason::Expired,
            _ => LostReason::MaxHold,
        }
    }

    pub(super) fn limit(&mut self, renew: bool, max_hold_end: Option<Moment>) {
        self.renew &= renew;
        self.max_hold_end = self.max_hold_end.min(max_hold_end.unwrap_or(NEVER));
    }

    /// Servers never shorten a lock, so a shorter TTL takes effect locally, before it is sent.
    pub(super) fn begin_extension(&mut self, client: &ClientSettings, ttl: Duration, now: Moment) {
        self.expiry = self.expiry.min(self.expiry_after(client, ttl, now));
        self.deadline = self.deadline.min(self.expiry);
        self.kept_until = self.kept_until.max(now + ttl);
        self.is_unconfirmed = true;
    }

    pub(super) fn extend(&mut self, client: &ClientSettings, ttl: Duration, sent: Moment) {
        (self.ttl, self.is_unconfirmed) = (whole_ms(ttl), false);
        self.is_partly_extended = false;
        self.expiry = self.expiry_after(client, ttl, sent);
        self.revalidate(client, sent);
    }

    pub(super) fn revalidate(&mut self, client: &ClientSettings, sent: Moment) {
        let reliable_until = sent + votes::validity(self.reliable_ttl(client), client.drift);
        self.deadline = self.expiry.min(reliable_until);
        self.confirm(sent);
    }

    pub(super) fn confirm(&mut self, sent: Moment) {
        self.confirmed_at = self.confirmed_at.max(sent);
    }

    fn expiry_after(&self, client: &ClientSettings, ttl: Duration, sent: Moment) -> Moment {
        self.max_hold_end.min(sent + votes::validity(whole_ms(ttl), client.drift))
    }
}

/// Rounds down to what the servers can store.
pub(super) fn whole_ms(duration: Duration) -> Duration {
    Duration::from_millis(duration.as_millis() as u64)
}
