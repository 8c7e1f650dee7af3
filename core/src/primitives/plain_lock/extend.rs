//! Changes the TTL of a drop-in's lock, on the current primary and its replicas, and tells the lock's watch.
//!
//! An addition is not idempotent, and an attempt that fails may have been applied. So only the first attempt adds, and the retries ask for
//! the expiry that it should have produced.

use super::watching::check_now;
use super::{MAX_REJECTION, PlainLock, await_majority, check_ttl, not_held, validity};
use crate::backend::interface::{Backend, using};
use crate::backend::keys::Keys;
use crate::backend::request::{SetTtl, TtlChange};
use crate::error::{ErrorKind, Result};
use crate::lease::client_state::ClientState;
use crate::lease::plain_watches::WatchId;
use crate::options::MAX_DURATION;
use crate::quorum::{ballot::Ballot, retry::Retry};
use crate::runtime::clock::Moment;
use std::sync::Arc;
use std::time::Duration;

impl PlainLock {
    /// Sets the lock to expire `ttl` from now, which may shorten it. The result and the errors are those of [`PlainLock::change_ttl`].
    pub async fn extend(&self, token: Vec<u8>, ttl: Duration) -> Result<Duration> {
        self.warn_of_long_ttl(check_ttl(ttl)?);
        self.change_ttl(token, TtlChange::Set(millis(ttl))).await
    }

    /// Changes the lock's TTL, and returns how long the lock is valid. A watched lock that a restart has lost is restored first.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lock is not held with this token.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable), Refused, Invalid or Closed, as for [`Lock::acquire`](crate::Lock::acquire).
    pub async fn change_ttl(&self, token: Vec<u8>, change: TtlChange) -> Result<Duration> {
        let this = self.clone();
        let change_all = |client: Arc<ClientState>| async move {
            let retry = this.retry(&client, Duration::ZERO, MAX_REJECTION);
            let mut deadline = client.clock.now() + MAX_DURATION;
            for (_, keys) in &this.locks {
                let extension = Extension { client: &client, keys, token: &token, retry: &retry };
                deadline = deadline.min(extension.apply(change).await?.valid_until);
            }
            Ok(deadline.since(client.clock.now()))
        };
        self.lock.handle.run(self.lock.name(), change_all).await
    }
}

/// The change of one lock's TTL.
struct Extension<'a> {
    client: &'a Arc<ClientState>,
    keys: &'a Keys,
    token: &'a [u8],
    retry: &'a Retry<'a>,
}

/// The bounds of a lock's expiry, as a reply shows them.
struct Expiry {
    valid_until: Moment,
    latest: Moment,
}

impl Extension<'_> {
    async fn apply(&self, change: TtlChange) -> Result<Expiry> {
        let (client, watches) = (self.client, &self.client.plain_watches);
        let (id, started) = (WatchId::new(self.token, self.keys), client.clock.now());
        // Only the server knows the expiry of a lock that is not watched, or that another process has kept beyond its time.
        let target = match (change, watches.expiry(&id).filter(|expiry| *expiry > started)) {
            (TtlChange::Add(ms), Some(expiry)) => Some(shift(expiry, ms)),
            (TtlChange::Add(ms), None) => {
                let current = self.retry.run(|| self.send(TtlChange::NONE, Duration::ZERO)).await?;
                Some(shift(current.latest, ms))
            }
            _ => None,
        };
        let mut attempts = 0;
        let mut attempt = || {
            attempts += 1;
            match target.map(|target| target.since(client.clock.now())) {
                Some(left) if attempts > 1 => self.send(TtlChange::AtLeast(millis(left)), left),
                Some(left) => self.send(change, left),
                None => self.send(change, duration(change.ms())),
            }
        };
        let mut result = self.retry.run(&mut attempt).await;
        // The request may have reached a restarted server before the watch did.
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Lost) && watches.expiry(&id).is_some() {
            check_now(client.clone(), id.clone()).await;
            result = self.retry.run(&mut attempt).await;
        }
        let expiry = result?;
        // A server that has restarted from an older copy has added to an older TTL.
        let expires = target.map_or(expiry.latest, |target| target.max(expiry.latest));
        if watches.record_extension(client, &id, started, expires) {
            check_now(client.clone(), id).await;
        }
        Ok(expiry)
    }

    async fn send(&self, change: TtlChange, expected_ttl: Duration) -> Result<Expiry> {
        let (client, sent) = (self.client, self.client.clock.now());
        let request = SetTtl { keys: self.keys, token: self.token, change, expected_ttl };
        let call = |backend: &dyn Backend| using(backend.exact_keys(), |it| it.set_ttl(request));
        let ballot = Ballot::send_guarded(client, call, Option::is_some);
        let ttl = await_majority(client, ballot, "set the TTL of").await?.ok_or_else(not_held)?;
        Ok(Expiry { valid_until: sent + validity(client, ttl), latest: client.clock.now() + ttl })
    }
}

fn millis(time: Duration) -> i64 {
    time.as_millis().try_into().unwrap_or(i64::MAX)
}

/// A negative number becomes zero, and one above a year becomes a year.
fn duration(ms: i64) -> Duration {
    Duration::from_millis(ms.try_into().unwrap_or(0)).min(MAX_DURATION)
}

fn shift(expiry: Moment, ms: i64) -> Moment {
    Moment(expiry.0.saturating_add_signed(ms.saturating_mul(1_000_000)))
}
