//! Caches the results of a credentials provider, and decides when to call it and which result a connection uses.
//!
//! The provider is user code, so each call has a thread of its own and only new connections wait for it. All connections of a client share
//! one call. While the provider is slow or fails, they use its previous result, unless a server has rejected that.

use crate::error::backend::BackendError;
use crate::options::{Credentials, CredentialsProvider, CredentialsRequest, ProviderResult, has_stray_whitespace};
use crate::runtime::{self, Process, backoff::Backoff, events};
use std::mem::ManuallyDrop;
use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

/// How long a result is reused for new connections. This limits the calls during an outage, when a client reconnects often.
const REUSE_FOR: Duration = Duration::from_secs(1);
/// How long a connection waits for a call if it could use the previous result.
const FALLBACK_AFTER: Duration = Duration::from_millis(250);
/// How long a connection waits if there is no usable result. The call continues, and its result serves the next connection.
const TIMEOUT: Duration = Duration::from_secs(5);
/// When a call counts as hung, so that another may start. A call cannot be stopped, so this doubles with each one that is still running.
const HUNG_AFTER: Duration = Duration::from_secs(10);
/// The delays after failed calls.
const BACKOFF: Backoff = Backoff::from_millis(100, 5000);
/// How often open Redis connections look for new credentials. Azure's SDKs renew a token five minutes before it expires, and its
/// servers want the new one three minutes before.
pub(crate) const REFRESH_EVERY: Duration = Duration::from_secs(60);

/// The user and password for one attempt to log in.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Login {
    pub username: Option<String>,
    pub password: Option<String>,
}

/// The results of one client's provider in one process.
pub(crate) struct CredentialCache {
    provider: CredentialsProvider,
    process: &'static Process,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    latest: Option<Latest>,
    /// When the last call began.
    called_at: Option<Instant>,
    /// Whether that call is still running.
    is_calling: bool,
    /// Calls that have not returned, including hung ones.
    running: u32,
    /// Set if the last call failed.
    failed: Option<Failed>,
    /// A rejection has already caused an immediate call, and no login has succeeded since.
    has_retried: bool,
    /// A rejected password has been replaced, and no login has succeeded or been hastened since.
    is_replaced: bool,
}

struct Latest {
    credentials: Credentials,
    reuse_until: Instant,
    is_rejected: bool,
    /// The previous call returned the same credentials, so the provider does not sign a new token each time.
    is_stable: bool,
}

struct Failed {
    cause: String,
    backoff: Backoff,
    retry_at: Instant,
}

impl State {
    fn fresh(&self) -> Option<&Latest> {
        self.latest.as_ref().filter(|latest| Instant::now() < latest.reuse_until)
    }

    fn fallback(&self) -> Option<&Latest> {
        self.latest.as_ref().filter(|latest| !latest.is_rejected)
    }

    /// Whether the provider keeps returning credentials that a server has rejected.
    fn is_stale(&self) -> bool {
        self.latest.as_ref().is_some_and(|latest| latest.is_rejected && latest.is_stable)
    }

    /// When a connection stops waiting for the current call.
    fn deadline(&self) -> Instant {
        self.called_at.unwrap_or_else(Instant::now) + if self.fallback().is_some() { FALLBACK_AFTER } else { TIMEOUT }
    }

    fn may_call(&self, now: Instant) -> bool {
        match self.called_at.filter(|_| self.is_calling) {
            Some(called_at) => now >= called_at + HUNG_AFTER * (1 << self.running.saturating_sub(1).min(16)),
            None => self.failed.as_ref().is_none_or(|failed| now >= failed.retry_at),
        }
    }
}

impl CredentialCache {
    pub(crate) fn new(provider: CredentialsProvider, process: &'static Process) -> Arc<CredentialCache> {
        Arc::new(CredentialCache { provider, process, state: watch::Sender::default() })
    }

    /// Returns the credentials for a new connection.
    pub(crate) async fn get(self: &Arc<Self>) -> Result<Credentials, BackendError> {
        if let Some(latest) = self.state.borrow().fresh() {
            return Ok(latest.credentials.clone());
        }
        self.call();
        let deadline = self.state.borrow().deadline();
        let mut changes = self.state.subscribe();
        let _ = timeout_at(deadline, async { drop(changes.wait_for(|state| !state.is_calling).await) }).await;
        let state = self.state.borrow();
        match (state.fresh().or(state.fallback()), &state.failed) {
            (Some(latest), _) => Ok(latest.credentials.clone()),
            (None, Some(failed)) if !state.is_calling => Err(BackendError::not_sent(failed.cause.clone())),
            (None, _) => Err(self.no_result_error(&state)),
        }
    }

    /// Returns the error to report for a missing connection, if it is waiting for the provider.
    pub(crate) fn pending_error(&self) -> Option<BackendError> {
        let state = self.state.borrow();
        (state.is_calling && state.fallback().is_none()).then(|| self.no_result_error(&state))
    }

    fn no_result_error(&self, state: &State) -> BackendError {
        let seconds = state.called_at.map_or(0.0, |called_at| called_at.elapsed().as_secs_f64());
        BackendError::not_sent(format!("no result from {} after {seconds:.1} s", self.provider.name))
    }

    pub(crate) fn latest(&self) -> Option<Credentials> {
        self.state.borrow().latest.as_ref().map(|latest| latest.credentials.clone())
    }

    /// Starts a call, unless one is running or the provider is in its backoff.
    fn call(self: &Arc<Self>) {
        let now = Instant::now();
        let may_call = self.state.send_if_modified(|state| {
            let may_call = state.may_call(now);
            if may_call {
                (state.called_at, state.is_calling, state.running) = (Some(now), true, state.running + 1);
            }
            may_call
        });
        if !may_call {
            return;
        }
        let (cache, provider) = (self.clone(), self.provider.clone());
        let started = runtime::spawn_thread(move || {
            (provider.call)(CredentialsRequest::new(move |result| {
                // A forked child may inherit the request, and must not touch its parent's state.
                let cache = ManuallyDrop::new(cache);
                if cache.process.is_current() {
                    ManuallyDrop::into_inner(cache).record(now, result);
                }
            }));
        });
        if let Err(error) = started {
            self.record(now, Err(format!("needs a thread: {error}")));
        }
    }

    /// Records the result of the call that began at `called_at`.
    fn record(&self, called_at: Instant, result: ProviderResult) {
        let (now, mut first_failure) = (Instant::now(), None);
        self.state.send_modify(|state| {
            state.running -= 1;
            let is_last = state.called_at == Some(called_at);
            match result {
                // A hung call's result may be older than the one in use.
                Ok(credentials) if is_last || state.fallback().is_none() => {
                    let was_stale = state.is_stale();
                    self.provider
                        .has_stray_whitespace
                        .store(has_stray_whitespace(&credentials.password), Ordering::Relaxed);
                    let same = state.latest.take().filter(|latest| latest.credentials == credentials);
                    state.is_replaced |= was_stale && same.is_none();
                    let (is_stable, is_rejected) = (same.is_some(), same.is_some_and(|latest| latest.is_rejected));
                    state.latest = Some(Latest { credentials, reuse_until: now + REUSE_FOR, is_rejected, is_stable });
                    (state.failed, state.is_calling) = (None, false);
                }
                Err(reason) if is_last => {
                    let cause = format!("{} {reason}", self.provider.name);
                    first_failure = state.failed.is_none().then(|| cause.clone());
                    let mut backoff = state.failed.as_ref().map_or(BACKOFF, |last| last.backoff);
                    state.failed = Some(Failed { cause, retry_at: now + backoff.next(), backoff });
                    state.is_calling = false;
                }
                _ => {}
            }
        });
        if let Some(cause) = first_failure {
            events::warn!(%cause, "cannot get new credentials");
        }
    }

    /// Records whether a server accepted `used`.
    pub(crate) fn record_login(&self, used: &Credentials, is_accepted: bool) {
        self.state.send_modify(|state| {
            state.has_retried &= !is_accepted;
            state.is_replaced &= !is_accepted;
            if let Some(latest) = state.latest.as_mut().filter(|latest| latest.credentials == *used) {
                // A sentinel without a password may have used up the immediate call.
                state.has_retried &= latest.is_rejected || !latest.is_stable;
                latest.is_rejected = !is_accepted;
            }
        });
    }

    /// Returns the credentials to try after `used` was refused. Only the first refusal in a row calls the provider immediately.
    pub(crate) async fn after_rejection(self: &Arc<Self>, used: &Credentials) -> Result<Credentials, BackendError> {
        self.state.send_modify(|state| {
            if let Some(latest) = state.latest.as_mut().filter(|latest| latest.credentials == *used)
                && !std::mem::replace(&mut state.has_retried, true)
            {
                latest.reuse_until = Instant::now();
            }
        });
        self.get().await
    }

    /// For open connections: returns the credentials when they differ from `before`, and at least every [`REFRESH_EVERY`].
    pub(crate) async fn refreshed(self: &Arc<Self>, before: Option<Credentials>) -> Option<Credentials> {
        let mut changes = self.state.subscribe();
        let is_new = |state: &State| state.latest.as_ref().map(|latest| &latest.credentials) != before.as_ref();
        let due = Instant::now() + REFRESH_EVERY;
        let call_regularly = async {
            // The connections of a client share this call too.
            let called_at = self.state.borrow().called_at;
            sleep_until(called_at.map_or(due, |called_at| called_at + REFRESH_EVERY)).await;
            if self.state.borrow().called_at == called_at {
                self.call();
            }
            sleep_until(due).await;
        };
        tokio::select! {
            () = async { drop(changes.wait_for(is_new).await) } => {}
            () = call_regularly => {}
        }
        self.latest()
    }

    /// Returns once for each rejected password that has been replaced. Never returns for tokens that differ on every call. Cancel safe.
    #[cfg(feature = "_stores")]
    pub(crate) async fn replaced(self: &Arc<Self>) {
        let started = Instant::now();
        loop {
            if self.state.borrow().is_stale() {
                let _ = self.get().await;
            }
            if self.state.send_if_modified(|state| std::mem::take(&mut state.is_replaced)) {
                return;
            }
            tokio::time::sleep(REUSE_FOR.max(started.elapsed() / 10)).await;
        }
    }
}
