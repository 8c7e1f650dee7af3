//! Locks in the style of redis-py and redlock, for the drop-ins: knowing the token means holding the lock, and only servers track expiry.
//!
//! Such a lock is acquired like any other, in FIFO order and with a fence. Its lease then ends without a release. So nothing renews the
//! lock, and it outlives its process. It may have any token and TTL, because no local deadline depends on them.
//!
//! A token that the caller chooses may also be that of the next holder. So it appears only in rewrites from and to a generated token,
//! which name their grant by its fence. Everything else, and every retry in the background, uses the generated token.

mod extend;
pub(crate) mod watching;

use crate::backend::binary_key;
use crate::backend::capability::Capability;
use crate::backend::interface::{Backend, using};
use crate::backend::keys::{self, Keys};
use crate::backend::reply::Rewritten;
use crate::backend::request::{Release, Rewrite};
use crate::backend::token;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::client_handle::ClientHandle;
use crate::lease::client_state::{AcquireGuard, ClientState};
use crate::lease::handle::Lease;
use crate::lease::holding::HeldLock;
use crate::lease::holding::machine::{Event, LastRequest};
use crate::lease::plain_watches::WatchId;
use crate::lease::rollback::{TentativeToken, release_in_background};
use crate::limits::MAX_NAMES;
use crate::options::{LockOptions, LockSettings, MAX_DURATION, MAX_NAME_BYTES, Wait};
use crate::primitives::lock::Lock;
use crate::quorum::ballot::Ballot;
use crate::quorum::retry::{INITIAL_BACKOFF, NO_WAIT, Retry};
use crate::quorum::votes::{self, Verdict};
use crate::runtime::clock::Moment;
use crate::runtime::{self, ProcessLocal, events};
use futures_util::future::{join_all, try_join_all};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::{sync::watch, time::Instant};

/// A shorter TTL is set only after the grant, because a slow reply could otherwise arrive after the lock has expired.
const MIN_INITIAL_TTL: Duration = Duration::from_secs(1);
/// A later grant that a release finds after this time is taken to have begun during the call.
const PROMPT_REPLY: Duration = Duration::from_secs(1);
/// How long an acquire or an extension retries rejected writes. The program's client would not retry them, but a failover causes them too.
const MAX_REJECTION: Duration = Duration::from_secs(30);

/// One or more locks that are held by a token instead of a lease, for the drop-in replacements of other libraries.
#[derive(Clone, Debug)]
pub struct PlainLock {
    lock: Lock,
    /// Each name as it appears in messages, with its keys.
    locks: Vec<(String, Keys)>,
    settings: LockSettings,
    poll_interval: Duration,
    /// See [`PlainLock::tolerating`].
    outage: Duration,
}

/// The result of [`PlainLock::acquire`]. Dropping it releases the lock, unless [`Grant::keep`] was called.
pub struct Grant {
    /// The owner token stored in the keys.
    pub token: Vec<u8>,
    /// The fencing token. See [`Lease::fence`].
    pub fence: u64,
    lease: Lease,
    /// Whether the caller has chosen the token.
    is_chosen: bool,
    kept: AtomicBool,
    ttl: Option<Duration>,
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
        Ok(PlainLock {
            lock,
            locks,
            settings,
            poll_interval: poll_interval.max(INITIAL_BACKOFF),
            outage: Duration::ZERO,
        })
    }

    /// Makes every call retry for at least `outage` while the servers are unavailable, however short its timeout is.
    ///
    /// The other libraries leave that to the program's Redis client, so pass about as long as that client retries. Rejected writes
    /// prolong an acquire or an extension by at most 30 s of that time, unless it has no timeout.
    #[must_use]
    pub fn tolerating(self, outage: Duration) -> PlainLock {
        PlainLock { outage: outage.min(MAX_DURATION), ..self }
    }

    /// Returns the retries of a call that has already seen an outage for `elapsed`. They end `max_rejection` after the first rejected
    /// write, but not before the call's own timeout.
    fn retry<'a>(&self, client: &'a ClientState, elapsed: Duration, max_rejection: Duration) -> Retry<'a> {
        let timeout = if let Wait::For(timeout) = self.settings.wait { timeout } else { MAX_DURATION };
        let (name, started, rejected_at) = (self.lock.name().to_owned(), Instant::now(), OnceLock::new());
        let retry = Retry::new(client, Wait::For(self.retry_time().saturating_sub(elapsed)), Duration::ZERO);
        retry.on_failure(Box::new(move |client, error| {
            client.warn_of_retries(&name, elapsed + started.elapsed(), error.servers());
            let rejected_at = error.reports().rejects_writes().then(|| *rejected_at.get_or_init(Instant::now))?;
            Some((rejected_at + max_rejection).max(started + timeout.saturating_sub(elapsed)))
        }))
    }

    fn retry_time(&self) -> Duration {
        self.outage.max(if let Wait::For(timeout) = self.settings.wait { timeout } else { self.settings.ttl })
    }

    /// Acquires the lock as a lease that is renewed automatically. Errors and cancel safety are as for
    /// [`Lock::acquire`].
    pub async fn lease(&self, ttl: Duration) -> Result<Lease> {
        self.acquire_lease(Some(check_ttl(ttl)?.min(MAX_DURATION)), true).await
    }

    async fn acquire_lease(&self, ttl: Option<Duration>, renew: bool) -> Result<Lease> {
        let (wait, ttl) = (self.settings.wait, ttl.unwrap_or(self.settings.ttl));
        let settings = LockSettings { ttl, renew, poll_interval: Some(self.poll_interval), ..self.settings.clone() };
        loop {
            let error = match self.attempt(&settings, wait).await {
                // The other libraries wait for the reply to an attempt, however short their timeout is.
                Err(error) if error.kind() == ErrorKind::Unavailable && wait != NO_WAIT => error,
                Err(error) if error.kind() == ErrorKind::Unavailable && error.elapsed() < self.outage => error,
                result => return result,
            };
            // A wait without a timeout ends when an outage has lasted for one TTL.
            let elapsed = if let Wait::For(timeout) = wait { timeout.max(error.elapsed()) } else { ttl };
            let this = PlainLock { settings: settings.clone(), ..self.clone() };
            let retries = |client: Arc<ClientState>| async move {
                this.retry(&client, elapsed, MAX_REJECTION).run(|| this.attempt(&this.settings, NO_WAIT)).await
            };
            match self.lock.handle.run(self.lock.name(), retries).await {
                Err(error) if error.kind() == ErrorKind::Busy && wait == Wait::Forever => {}
                // The first attempt after an outage may overtake the rollback of an earlier one, and find that grant.
                Err(error) if error.kind() == ErrorKind::Busy => return self.attempt(&settings, NO_WAIT).await,
                result => return result,
            }
        }
    }

    async fn attempt(&self, settings: &LockSettings, wait: Wait) -> Result<Lease> {
        self.lock.acquire_with(self.locks.clone(), LockSettings { wait, ..settings.clone() }, None).await
    }

    /// Acquires the lock for `ttl`, or without expiry if that is `None`. `token` defaults to a new random one.
    ///
    /// Errors and cancel safety are as for [`Lock::acquire`].
    pub async fn acquire(&self, token: Option<Vec<u8>>, ttl: Option<Duration>) -> Result<Grant> {
        let initial_ttl = ttl.map(check_ttl).transpose()?.filter(|ttl| (MIN_INITIAL_TTL..=MAX_DURATION).contains(ttl));
        self.warn_of_long_ttl(ttl.unwrap_or(MAX_DURATION));
        let lease = self.acquire_lease(initial_ttl, false).await?;
        let is_chosen = token.is_some();
        let needs_no_rewrite = initial_ttl.is_some() && !is_chosen && self.locks.len() == 1;
        let token = token.unwrap_or_else(|| lease.first_lock().token().into());
        let (fence, deadline) = (lease.fence(), lease.first_lock().validity().expiry);
        let mut grant = Grant { token, fence, lease, is_chosen, kept: AtomicBool::new(false), ttl, deadline };
        if needs_no_rewrite {
            return Ok(grant);
        }
        let this = self.clone();
        runtime::run(Box::pin(async move {
            let client = &grant.lease.first_lock().client;
            let started = client.clock.now();
            let retry = if is_chosen {
                Retry::new(client, NO_WAIT, Duration::ZERO)
            } else {
                this.retry(client, Duration::ZERO, MAX_REJECTION)
            };
            let mut requests = Vec::new();
            for lock in grant.lease.locks() {
                let (old, fence) = (lock.token().as_bytes(), is_chosen.then_some(fence));
                for keys in lock.all_keys() {
                    let request = Rewrite { keys, old, new: &grant.token, ttl, fence, grants: true };
                    requests.push(retry.run(move || rewrite(client, request, "set the TTL of")));
                }
            }
            for rewritten in client.count_failure(try_join_all(requests)).await? {
                match rewritten {
                    Rewritten::Now => {}
                    // Once the grant has expired, another library may have set the same token, and those raise no fence.
                    Rewritten::Earlier if !is_chosen || client.clock.now() < deadline => {}
                    _ => return Err(not_held()),
                }
            }
            grant.deadline = started + validity(client, ttl.unwrap_or(MAX_DURATION));
            Ok(grant)
        }))
        .await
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

    /// Releases the lock, and hands it to the first waiter. For a token that may be reused, call [`PlainLock::release_chosen`].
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
        let (this, client) = (self.clone(), self.lock.handle.state()?.clone());
        let all = async move {
            client.left_locks.remove(str::from_utf8(&token).unwrap_or_default());
            this.stop_watching(&client, &token);
            let (retry, ttl) = (this.retry(&client, Duration::ZERO, MAX_DURATION), this.settings.ttl);
            let requests: Vec<_> =
                this.locks.iter().map(|(_, keys)| release(&client, keys, &token, ttl, &retry)).collect();
            join_all(requests).await.into_iter().collect()
        };
        runtime::run_to_completion(Box::pin(all)).await.map_err(|error| error.with_name(self.lock.name()))
    }

    /// Like [`PlainLock::release`], for a token that the caller has chosen. With the `fence` of its grant, no retry frees a later grant.
    ///
    /// # Cancel safety
    /// The release starts before the future is polled. Dropping the future stops only the retries.
    pub fn release_chosen(
        &self,
        token: Vec<u8>,
        fence: Option<u64>,
    ) -> impl Future<Output = Result<()>> + Send + use<> {
        let ((caller, is_waiting), this, lock) = (watch::channel(()), self.clone(), self.lock.clone());
        let released = self.lock.handle.state().map(|client| {
            this.stop_watching(client, &token);
            // The guard keeps an exit from disconnecting between the two steps.
            let (process, client, guard) = (client.process, client.clone(), AcquireGuard::new(client.clone()));
            process.run_to_completion(Box::pin(async move {
                let _guard = guard;
                let requests: Vec<_> = this
                    .locks
                    .iter()
                    .map(|(_, keys)| this.replace_and_release(&client, keys, &token, fence, &caller))
                    .collect();
                join_all(requests).await.into_iter().collect::<Result<()>>()
            }))
        });
        async move {
            let _is_waiting = is_waiting;
            released?.await.map_err(|error| error.with_name(lock.name()))
        }
    }

    fn stop_watching(&self, client: &ClientState, token: &[u8]) {
        for (_, keys) in &self.locks {
            client.plain_watches.before_release(&WatchId::new(token, keys));
        }
    }

    /// Replaces the token with a generated one, and releases that. The lock stays taken until the first step is confirmed, so the retry
    /// after a lost reply cannot meet the next holder.
    async fn replace_and_release(
        &self,
        client: &Arc<ClientState>,
        keys: &Keys,
        token: &[u8],
        fence: Option<u64>,
        caller: &watch::Sender<()>,
    ) -> Result<()> {
        let (retry, ttl, mut attempts) = (self.retry(client, Duration::ZERO, MAX_DURATION), self.settings.ttl, 0);
        let (generated, started) = (TentativeToken::new(client, keys, ttl), client.clock.now());
        // If the process dies between the two steps, nobody can release the lock. So it lasts only as long as the retries.
        let remaining = Some(self.retry_time().max(MIN_INITIAL_TTL).min(ttl));
        let request =
            Rewrite { keys, old: token, new: generated.token.as_bytes(), ttl: remaining, fence, grants: false };
        let replace = || {
            attempts += 1;
            let is_retry = attempts > 1;
            async move {
                let rewritten = tokio::select! {
                    biased;
                    () = caller.closed(), if is_retry => Err(Error::new(ErrorKind::Cancelled, "the caller has left")),
                    result = rewrite(client, request, "release") => result,
                };
                match rewritten? {
                    Rewritten::OtherFence if is_retry || client.clock.now() > started + PROMPT_REPLY => Err(not_held()),
                    // Whoever has the token may release the lock, also if it was another caller that acquired it.
                    Rewritten::OtherFence => rewrite(client, Rewrite { fence: None, ..request }, "release").await,
                    rewritten => Ok(rewritten),
                }
            }
        };
        retry.run(replace).await?;
        release(client, keys, generated.into_token().as_bytes(), ttl, &retry).await
    }
}

impl Grant {
    /// Makes the caller responsible for the release. Returns how long the lock is valid, at most a year.
    pub fn keep(&self) -> Duration {
        self.kept.store(true, Ordering::Relaxed);
        // The lease may count as lost because its token or TTL was rewritten. Its drop must not free the lock then either.
        self.lease.handle(Event::Export);
        self.lease.handle(Event::LeaveToExpire);
        self.deadline.since(self.lease.first_lock().client.clock.now())
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        if *self.kept.get_mut() {
            return;
        }
        for lock in self.lease.locks().filter(|lock| lock.client.is_current()) {
            // The lease's own release may find nothing, which is no loss.
            let is_due = lock.must_release_after(Event::Release);
            if is_due {
                lock.handle(Event::LastRequest(LastRequest::Done));
            }
            let finish = move |lock: &Arc<HeldLock>, token: &[u8]| {
                for keys in lock.all_keys() {
                    let release = Release { keys, token, delay: Duration::ZERO };
                    release_in_background(&lock.client, release, lock.ttl(), |_| true);
                }
                if is_due {
                    lock.release_in_background();
                }
            };
            let valid_for = self.deadline.since(lock.client.clock.now()).min(lock.ttl());
            if !self.is_chosen || valid_for.is_zero() {
                finish(lock, self.lease.first_lock().token().as_bytes());
                continue;
            }
            let (process, guard) = (lock.client.process, AcquireGuard::new(lock.client.clone()));
            let (lock, token, fence) = (lock.clone(), self.token.clone(), Some(self.fence));
            process.spawn(async move {
                let (_guard, client, new) = (guard, &lock.client, lock.token().as_bytes());
                let retry = Retry::new(client, Wait::For(valid_for), valid_for);
                let undo = |keys| {
                    let undo = Rewrite { keys, old: &token, new, ttl: Some(lock.ttl()), fence, grants: false };
                    retry.run(move || rewrite(client, undo, "release"))
                };
                join_all(lock.all_keys().map(undo).collect::<Vec<_>>()).await;
                finish(&lock, new);
            });
        }
    }
}

fn check_ttl(ttl: Duration) -> Result<Duration> {
    if ttl.as_millis() == 0 { Err(Error::invalid("ttl", "0 ms", "must be at least 1 ms")) } else { Ok(ttl) }
}

fn validity(client: &ClientState, ttl: Duration) -> Duration {
    votes::validity(ttl.min(MAX_DURATION), client.settings.drift)
}

fn not_held() -> Error {
    Error::new(ErrorKind::Lost, "the lock expired, or another client holds it")
}

/// Fails with Lost unless one of the tokens holds the lock.
async fn rewrite(client: &ClientState, request: Rewrite<'_>, action: &str) -> Result<Rewritten> {
    let call = |backend: &dyn Backend| using(backend.exact_keys(), |it| it.rewrite(request));
    await_majority(client, Ballot::send_guarded(client, call, |it| *it != Rewritten::NotHeld), action).await
}

async fn release(client: &ClientState, keys: &Keys, token: &[u8], ttl: Duration, retry: &Retry<'_>) -> Result<()> {
    // A token from elsewhere may be reused, so its release is not retried in the background.
    let retry_for = if token::belongs_to(token, &client.uuid) { ttl } else { Duration::ZERO };
    let mut attempts = 0;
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
    retry.run(send).await.map(drop)
}

/// Returns the reply of one server in the majority.
async fn await_majority<R: Copy + Send + 'static>(
    client: &ClientState,
    mut ballot: Ballot<R>,
    action: &str,
) -> Result<R> {
    let started = client.clock.now();
    let outcome = match ballot.decide().await {
        Verdict::Yes => {
            ballot.yes_voters().find_map(|server| ballot.results[server].clone()?.ok()).ok_or_else(not_held)
        }
        Verdict::No => Err(not_held()),
        Verdict::NoQuorum | Verdict::Undecided => Err(ballot.error(client, action, started)),
    };
    ballot.detach(client);
    outcome
}
