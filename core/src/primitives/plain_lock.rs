//! Locks in the style of redis-py and redlock, for the drop-ins: knowing the token means holding the lock, and only servers track expiry.
//!
//! Such a lock is acquired like any other, in FIFO order and with a fence. Its lease then ends without a release. So nothing renews the
//! lock, and it outlives its process. It may have any token and TTL, because no local deadline depends on them.

use crate::backend::binary_key;
use crate::backend::capability::Capability;
use crate::backend::interface::{Backend, using};
use crate::backend::keys::{self, Keys};
use crate::backend::request::Release;
use crate::backend::token;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::client_handle::ClientHandle;
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::lease::holding::machine::{Event, LastRequest};
use crate::lease::rollback::release_in_background;
use crate::limits::MAX_NAMES;
use crate::options::{LockOptions, LockSettings, MAX_DURATION, MAX_NAME_BYTES, Wait};
use crate::primitives::lock::Lock;
use crate::quorum::ballot::Ballot;
use crate::quorum::retry::{INITIAL_BACKOFF, Retry};
use crate::quorum::votes::{self, Verdict};
use crate::runtime::clock::Moment;
use crate::runtime::{self, ProcessLocal, events};
use futures_util::future::{join_all, try_join_all};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A shorter TTL is set only after the grant, because a slow reply could otherwise arrive after the lock has expired.
const MIN_INITIAL_TTL: Duration = Duration::from_secs(1);

/// One or more locks that are held by a token instead of a lease, for the drop-in replacements of other libraries.
#[derive(Clone, Debug)]
pub struct PlainLock {
    lock: Lock,
    /// Each name as it appears in messages, with its keys.
    locks: Vec<(String, Keys)>,
    settings: LockSettings,
    poll_interval: Duration,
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
    pub(crate) fn with_handle(
        handle: &ClientHandle,
        names: Vec<impl AsRef<[u8]>>,
        wait: Option<Wait>,
        poll_interval: Duration,
    ) -> Result<PlainLock> {
        if handle.settings().exact_keys {
            handle.require(Capability::DropIns, "a drop-in replacement")?;
        }
        if !(1..=MAX_NAMES).contains(&names.len()) {
            let count = format!("{} of them", names.len());
            return Err(Error::invalid("names", count, format!("must be from 1 to {MAX_NAMES}")));
        }
        let mut locks: Vec<(String, Keys)> = Vec::new();
        for name in names.iter().map(AsRef::as_ref) {
            let keys = keys::for_drop_in(&binary_key::encode(name), handle.settings())?;
            if locks.iter().all(|(_, other)| other.lock != keys.lock) {
                let text = String::from_utf8_lossy(name);
                locks.push((if name.len() > MAX_NAME_BYTES { keys::truncate(&text) } else { text.into() }, keys));
            }
        }
        let options = LockOptions { wait, ..LockOptions::default() };
        let settings = handle.settings().lock_settings(&options)?;
        let lock = Lock::new(handle.clone(), [locks[0].0.clone()], options);
        Ok(PlainLock { lock, locks, settings, poll_interval: poll_interval.max(INITIAL_BACKOFF) })
    }

    /// Acquires the lock as a lease that is renewed automatically. Errors and cancel safety are as for
    /// [`Lock::acquire`].
    pub async fn lease(&self, ttl: Duration) -> Result<Lease> {
        self.acquire_lease(Some(check_ttl(ttl)?.min(MAX_DURATION)), true).await
    }

    async fn acquire_lease(&self, ttl: Option<Duration>, renew: bool) -> Result<Lease> {
        let ttl = ttl.unwrap_or(self.settings.ttl);
        let settings =
            |wait| LockSettings { ttl, wait, renew, poll_interval: Some(self.poll_interval), ..self.settings.clone() };
        let acquire = |wait| self.lock.acquire_with(self.locks.clone(), settings(wait), None);
        let (wait, no_wait) = (self.settings.wait, Wait::For(Duration::ZERO));
        match acquire(wait).await {
            // The other libraries wait for the reply to an attempt, however short their timeout is.
            Err(error) if error.kind() == ErrorKind::Unavailable && wait != no_wait => acquire(no_wait).await,
            result => result,
        }
    }

    /// Acquires the lock for `ttl`, or without expiry if that is `None`. `token` defaults to a new random one.
    ///
    /// Errors and cancel safety are as for [`Lock::acquire`].
    pub async fn acquire(&self, token: Option<Vec<u8>>, ttl: Option<Duration>) -> Result<Grant> {
        let initial_ttl = ttl.map(check_ttl).transpose()?.filter(|ttl| (MIN_INITIAL_TTL..=MAX_DURATION).contains(ttl));
        self.warn_of_long_ttl(ttl.unwrap_or(MAX_DURATION));
        let lease = self.acquire_lease(initial_ttl, false).await?;
        let needs_no_rewrite = initial_ttl.is_some() && token.is_none() && lease.locks().count() == 1;
        let token = token.unwrap_or_else(|| lease.first_lock().token().into());
        let (fence, deadline) = (lease.fence(), lease.first_lock().validity().expiry);
        let mut grant = Grant { token, fence, lease, kept: AtomicBool::new(false), deadline };
        if needs_no_rewrite {
            return Ok(grant);
        }
        runtime::run(Box::pin(async move {
            let client = &grant.lease.first_lock().client;
            let started = client.clock.now();
            let mut requests = Vec::new();
            for lock in grant.lease.locks() {
                requests.push(rewrite(client, lock.keys(), lock.token().as_bytes(), &grant.token, ttl));
            }
            client.count_failure(try_join_all(requests)).await?;
            grant.deadline = started + validity(client, ttl.unwrap_or(MAX_DURATION));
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
        let (locks, settings, ttl) = (self.locks.clone(), self.settings.clone(), check_ttl(ttl)?);
        self.warn_of_long_ttl(ttl);
        let extend = |client: Arc<ClientState>| async move {
            let (started, retry) = (client.clock.now(), Retry::new(&client, settings.wait, settings.ttl));
            for (_, keys) in &locks {
                retry.run(|| rewrite(&client, keys, &token, &token, Some(ttl))).await?;
            }
            Ok((started + validity(&client, ttl)).since(client.clock.now()))
        };
        self.lock.handle.run(self.lock.name(), extend).await
    }

    /// Warns once per process if the lock outlasts a quorum's restart guard. It has no watchdog that could confirm it in between.
    fn warn_of_long_ttl(&self, ttl: Duration) {
        static WARNED: AtomicBool = AtomicBool::new(false);
        let settings = self.lock.handle.settings();
        if settings.reliable_ttl(ttl, Duration::ZERO) < ttl && !WARNED.swap(true, Ordering::Relaxed) {
            events::warn!(
                ttl_s = ttl.as_secs(),
                max_ttl_s = settings.max_ttl.as_secs(),
                "ttl exceeds max_ttl, so a restarted server may grant this lock twice: raise max_ttl on all clients"
            );
        }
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
        let client = self.lock.handle.state()?.clone();
        let all = async move {
            client.left_locks.remove(str::from_utf8(&token).unwrap_or_default());
            let requests: Vec<_> = locks.iter().map(|(_, keys)| release(&client, keys, &token, &settings)).collect();
            join_all(requests).await.into_iter().collect()
        };
        runtime::run_to_completion(Box::pin(all)).await.map_err(|error| error.with_name(self.lock.name()))
    }
}

impl Grant {
    /// Makes the caller responsible for the release. Returns how long the lock is valid, at most a year.
    pub fn keep(&self) -> Duration {
        self.kept.store(true, Ordering::Relaxed);
        // The lease may count as lost because its token or TTL was rewritten. Its drop must not free the lock then either.
        self.lease.handle(Event::Export);
        self.lease.handle(Event::LeaveToExpire);
        for lock in self.lease.locks().filter(|lock| lock.token().as_bytes() != self.token && lock.client.is_current())
        {
            lock.client.left_locks.remove(lock.token());
        }
        self.deadline.since(self.lease.first_lock().client.clock.now())
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        if *self.kept.get_mut() {
            return;
        }
        // The lease itself only releases the keys that still have its original token.
        for lock in self.lease.locks().filter(|lock| lock.client.is_current()) {
            let release = Release { keys: lock.keys(), token: &self.token, delay: Duration::ZERO };
            release_in_background(
                &lock.client,
                release,
                release_retry_time(&lock.client, &self.token, lock.ttl()),
                |_| true,
            );
            // Its release will find nothing, which is no loss.
            if lock.must_release_after(Event::Release) {
                lock.handle(Event::LastRequest(LastRequest::Done));
                lock.release_in_background();
            }
        }
    }
}

fn check_ttl(ttl: Duration) -> Result<Duration> {
    if ttl.as_millis() == 0 { Err(Error::invalid("ttl", "0 ms", "must be at least 1 ms")) } else { Ok(ttl) }
}

fn validity(client: &ClientState, ttl: Duration) -> Duration {
    votes::validity(ttl.min(MAX_DURATION), client.settings.drift)
}

/// Returns how long to retry a release in the background: not at all for a caller's own token, which its next lock may reuse.
fn release_retry_time(client: &ClientState, token: &[u8], ttl: Duration) -> Duration {
    if token::belongs_to(token, &client.uuid) { ttl } else { Duration::ZERO }
}

async fn rewrite(client: &ClientState, keys: &Keys, old: &[u8], new: &[u8], ttl: Option<Duration>) -> Result<()> {
    let call = |backend: &dyn Backend| using(backend.exact_keys(), |it| it.rewrite(keys, old, new, ttl));
    await_majority(client, Ballot::send_guarded(client, call, |held| *held), "set the TTL of").await
}

async fn release(client: &ClientState, keys: &Keys, token: &[u8], settings: &LockSettings) -> Result<()> {
    let (retry_for, mut attempts) = (release_retry_time(client, token, settings.ttl), 0);
    let send = || {
        attempts += 1;
        let release = Release { keys, token, delay: Duration::ZERO };
        let ballot = match attempts {
            1 => Ballot::send(client, |backend| backend.release(release, Some(retry_for)), |released| *released),
            // If a retry finds no lock, an earlier attempt has released it.
            _ => Ballot::send(client, |backend| backend.release(release, None), |_| true),
        };
        await_majority(client, ballot, "release")
    };
    Retry::new(client, settings.wait, settings.ttl).run(send).await
}

async fn await_majority(client: &ClientState, mut ballot: Ballot<bool>, action: &str) -> Result<()> {
    let started = client.clock.now();
    let outcome = match ballot.decide().await {
        Verdict::Yes => Ok(()),
        Verdict::No => Err(Error::new(ErrorKind::Lost, "the lock expired, or another client holds it")),
        Verdict::NoQuorum | Verdict::Undecided => Err(ballot.error(client, action, started)),
    };
    ballot.detach(client);
    outcome
}
