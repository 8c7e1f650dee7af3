//! Locks as redis-py and redlock hold them, for the drop-ins: whoever knows the token has the lock, and only the servers know for how long.
//!
//! One is waited for and granted like any other, in order and with a fence. Then its lease ends without a release. So nothing renews it, it
//! outlives its process, and it may have any token and TTL: no deadline of ours counts on them.

use crate::backend::binary_key;
use crate::backend::interface::{Backend, using};
use crate::backend::keys::{self, Keys};
use crate::backend::request::Release;
use crate::backend::token;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::acquire::settle;
use crate::lease::client_handle::ClientHandle;
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::limits::MAX_NAMES;
use crate::options::{LockOptions, LockSettings, MAX_DURATION, MAX_NAME_BYTES, Wait};
use crate::primitives::lock::Lock;
use crate::quorum::ballot::Ballot;
use crate::quorum::retry::{FIRST_PAUSE, Retry};
use crate::quorum::votes::{self, Verdict};
use crate::runtime::clock::Moment;
use crate::runtime::{self, Lasting};
use futures_util::future::{join_all, try_join_all};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A TTL below this is set after the grant, which a slow answer would else make void.
const SHORT: Duration = Duration::from_secs(1);

/// One or more locks that are held by a token instead of a lease, for the drop-in replacements of other libraries.
#[derive(Clone, Debug)]
pub struct PlainLock {
    lock: Lock,
    /// Each name as it appears in messages, with its keys.
    locks: Vec<(String, Keys)>,
    settings: LockSettings,
    look_every: Duration,
}

/// The result of [`PlainLock::acquire`]. Dropping it releases the lock, unless [`Grant::keep`] was called.
pub struct Grant {
    /// The owner token stored in the keys.
    pub token: Vec<u8>,
    /// The fencing token. See [`Lease::fence`].
    pub fence: u64,
    lease: Lease,
    kept: AtomicBool,
    deadline: Moment,
}

impl PlainLock {
    pub(crate) fn of(
        client: &ClientHandle,
        names: Vec<impl AsRef<[u8]>>,
        wait: Option<Wait>,
        look_every: Duration,
    ) -> Result<PlainLock> {
        if !(1..=MAX_NAMES).contains(&names.len()) {
            let count = format_args!("{} of them", names.len());
            return Err(Error::invalid("names", count, format!("must be from 1 to {MAX_NAMES}")));
        }
        let mut locks: Vec<(String, Keys)> = Vec::new();
        for name in names.iter().map(AsRef::as_ref) {
            let keys = keys::of_drop_in(&binary_key::encode(name), client.settings())?;
            if locks.iter().all(|(_, other)| other.lock != keys.lock) {
                let shown = String::from_utf8_lossy(name);
                locks.push((if name.len() > MAX_NAME_BYTES { keys::shorten(&shown) } else { shown.into() }, keys));
            }
        }
        let options = LockOptions { wait, ..LockOptions::default() };
        let settings = client.settings().lock_settings(&options)?;
        let lock = Lock::new(client.clone(), [locks[0].0.clone()], options);
        Ok(PlainLock { lock, locks, settings, look_every: look_every.max(FIRST_PAUSE) })
    }

    /// Acquires the lock as a lease that is renewed automatically. Errors and cancel safety are as for
    /// [`Lock::acquire`].
    pub async fn lease(&self, ttl: Duration) -> Result<Lease> {
        self.take(Some(checked(ttl)?.min(MAX_DURATION)), true).await
    }

    async fn take(&self, ttl: Option<Duration>, renew: bool) -> Result<Lease> {
        let (locks, usual) = (&self.locks, &self.settings);
        let (ttl, look_every) = (ttl.unwrap_or(usual.ttl), Some(self.look_every));
        let take =
            |wait| self.lock.take(locks.clone(), LockSettings { ttl, wait, renew, look_every, ..usual.clone() }, None);
        let once = Wait::For(Duration::ZERO);
        match take(usual.wait).await {
            // The others hear out a try, however short their wait is.
            Err(error) if error.kind() == ErrorKind::Unavailable && usual.wait != once => take(once).await,
            taken => taken,
        }
    }

    /// Acquires the lock for `ttl`, or without expiry if that is `None`. `token` defaults to a new random one.
    ///
    /// Errors and cancel safety are as for [`Lock::acquire`].
    pub async fn acquire(&self, token: Option<Vec<u8>>, ttl: Option<Duration>) -> Result<Grant> {
        let usual = ttl.map(checked).transpose()?.filter(|ttl| (SHORT..=MAX_DURATION).contains(ttl));
        let lease = self.take(usual, false).await?;
        let as_granted = usual.is_some() && token.is_none() && lease.holds().count() == 1;
        let token = token.unwrap_or_else(|| lease.first().token().into());
        let (fence, deadline) = (lease.fence(), lease.first().deadline());
        let mut grant = Grant { token, fence, lease, kept: AtomicBool::new(false), deadline };
        if as_granted {
            return Ok(grant);
        }
        runtime::run(Box::pin(async move {
            let shared = &grant.lease.first().shared;
            let began = shared.clock.now();
            let mut calls = Vec::new();
            for hold in grant.lease.holds() {
                calls.push(rewrite(shared, hold.keys(), hold.token().as_bytes(), &grant.token, ttl));
            }
            try_join_all(calls).await?;
            grant.deadline = began + validity(shared, ttl.unwrap_or(MAX_DURATION));
            Ok(grant)
        }))
        .await
    }

    /// Sets the lock to expire `ttl` from now, which may shorten it. Returns how long it is valid.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lock is not held with this token.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable), Refused, Invalid or Closed, as for [`Lock::acquire`].
    pub async fn extend(&self, token: Vec<u8>, ttl: Duration) -> Result<Duration> {
        let (locks, settings, ttl) = (self.locks.clone(), self.settings.clone(), checked(ttl)?);
        let extend = |shared: Arc<ClientState>| async move {
            let (began, patience) = (shared.clock.now(), Retry::new(&shared, settings.wait, settings.ttl));
            for (_, keys) in &locks {
                patience.persist(|| rewrite(&shared, keys, &token, &token, Some(ttl))).await?;
            }
            Ok((began + validity(&shared, ttl)).since(shared.clock.now()))
        };
        self.lock.handle.run(self.lock.name(), extend).await
    }

    /// Releases the lock, and hands it to the first waiter.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lock was not held with this token.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the release continues in the background if this client
    ///   generated the token.
    /// - [`Refused`](crate::ErrorKind::Refused) or Closed, as for [`Lock::acquire`].
    ///
    /// # Cancel safety
    /// Dropping the future does not stop the release.
    pub async fn release(&self, token: Vec<u8>) -> Result<()> {
        let (locks, settings) = (self.locks.clone(), self.settings.clone());
        let shared = self.lock.handle.shared()?.clone();
        let all = async move {
            let calls: Vec<_> = locks.iter().map(|(_, keys)| release(&shared, keys, &token, &settings)).collect();
            join_all(calls).await.into_iter().collect()
        };
        runtime::run_to_end(Box::pin(all)).await.map_err(|error| error.with_name(self.lock.name()))
    }
}

impl Grant {
    /// Makes the caller responsible for the release. Returns how long the lock is valid, at most a year.
    pub fn keep(&self) -> Duration {
        self.kept.store(true, Ordering::Relaxed);
        self.lease.holds().for_each(|hold| hold.give_away());
        self.deadline.since(self.lease.first().shared.clock.now())
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        if *self.kept.get_mut() {
            return;
        }
        // The lease gives back what has its own token still.
        for hold in self.lease.holds().filter(|hold| hold.shared.lasts()) {
            let release = Release { keys: hold.keys(), token: &self.token, delay: Duration::ZERO };
            settle(&hold.shared, release, owed_for(&hold.shared, &self.token, hold.ttl()), |_| true);
        }
    }
}

fn checked(ttl: Duration) -> Result<Duration> {
    if ttl.as_millis() == 0 { Err(Error::invalid("ttl", "0 ms", "must be at least 1 ms")) } else { Ok(ttl) }
}

fn validity(shared: &ClientState, ttl: Duration) -> Duration {
    votes::validity(ttl.min(MAX_DURATION), shared.settings.drift)
}

/// How long a release is tried again in the background. A token of the caller's may be that of its next lock by then.
fn owed_for(shared: &ClientState, token: &[u8], ttl: Duration) -> Duration {
    if token::is_of(token, &shared.uuid) { ttl } else { Duration::ZERO }
}

async fn rewrite(shared: &ClientState, keys: &Keys, old: &[u8], new: &[u8], ttl: Option<Duration>) -> Result<()> {
    let call = |backend: &dyn Backend| using(backend.exact_keys(), |it| it.rewrite(keys, old, new, ttl));
    confirmed(shared, Ballot::guarded(shared, call, |held| *held), "set the TTL of").await
}

async fn release(shared: &ClientState, keys: &Keys, token: &[u8], settings: &LockSettings) -> Result<()> {
    let (keep, mut sendings) = (owed_for(shared, token, settings.ttl), 0);
    let send = || {
        sendings += 1;
        let release = Release { keys, token, delay: Duration::ZERO };
        let ballot = match sendings {
            1 => Ballot::open(shared, |backend| backend.release(release, Some(keep)), |released| *released),
            // One that finds nothing has met the first one's work.
            _ => Ballot::open(shared, |backend| backend.release(release, None), |_| true),
        };
        confirmed(shared, ballot, "release")
    };
    Retry::new(shared, settings.wait, settings.ttl).persist(send).await
}

async fn confirmed(shared: &ClientState, mut ballot: Ballot<bool>, what: &str) -> Result<()> {
    let began = shared.clock.now();
    let outcome = match ballot.decide().await {
        Verdict::Yes => Ok(()),
        Verdict::No => Err(Error::new(ErrorKind::Lost, "the lock expired, or another client holds it")),
        Verdict::NoQuorum | Verdict::Undecided => Err(ballot.failed(shared, what, began)),
    };
    ballot.go_on(shared);
    outcome
}
