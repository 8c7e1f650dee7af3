//! Limits how often a client logs in to one node.
//!
//! Servers lock an account, or ban an address, after some failed logins. So logins to a node run one at a time, and after a failure
//! callers get that failure again until a backoff has passed.

use super::{DbFuture, DbResult};
use crate::error::backend::{BackendError, Reason};
use crate::runtime::{backoff::Backoff, sync::Locked};
use futures_util::FutureExt;
use std::panic::AssertUnwindSafe;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// Timeout for DNS, TCP, TLS, authentication and the schema together.
pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The delays after failures that may go away by themselves.
pub(super) const AFTER_FAILURE: Backoff = Backoff::from_millis(25, 500);
/// The same after refusals, which an operator has to fix.
const AFTER_REFUSAL: Backoff = Backoff::from_millis(2000, 300_000).times(3);
/// The backoff of an optional connection after an error other than a refusal, usually the server's connection limit.
const OPTIONAL_AFTER_FAILURE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct LoginBackoff {
    in_progress: tokio::sync::Mutex<()>,
    last: Mutex<Option<FailedLogin>>,
    /// Whether a SQL server has answered during the current login.
    is_answering: AtomicBool,
}

#[derive(Clone)]
struct FailedLogin {
    error: BackendError,
    at: Instant,
    retry_at: Instant,
    /// The same for an optional connection.
    optional_retry_at: Instant,
    /// For failures and for refusals, since a login last succeeded.
    backoffs: [Backoff; 2],
}

impl FailedLogin {
    fn new(error: BackendError, previous: Option<FailedLogin>) -> FailedLogin {
        let (mut backoffs, at) =
            (previous.map_or([AFTER_FAILURE, AFTER_REFUSAL], |last| last.backoffs), Instant::now());
        let retry_at = at + backoffs[usize::from(error.permanent)].next();
        let optional_retry_at = at + if error.permanent { AFTER_REFUSAL.longest } else { OPTIONAL_AFTER_FAILURE };
        FailedLogin { error: BackendError { maybe_applied: false, ..error }, at, retry_at, optional_retry_at, backoffs }
    }
}

impl LoginBackoff {
    pub(crate) fn mark_answering(&self) {
        self.is_answering.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_answering(&self) -> bool {
        self.is_answering.load(Ordering::Relaxed)
    }

    /// When the next login may begin.
    pub(super) fn retry_at(&self) -> Instant {
        self.last.locked().as_ref().map_or_else(Instant::now, |last| last.retry_at)
    }

    /// Waits for the end of the backoff, which may be brought forward meanwhile.
    pub(super) async fn ended(&self) {
        while self.retry_at() > Instant::now() {
            sleep_until(self.retry_at().min(Instant::now() + AFTER_FAILURE.longest)).await;
        }
    }

    /// The cause of the last failure, if that was a refusal.
    pub(super) fn refusal(&self) -> Option<BackendError> {
        self.last.locked().as_ref().filter(|last| last.error.permanent).map(|last| last.error.clone())
    }

    /// Whether the last failure still matters for the next backoff.
    pub(super) fn has_failed_recently(&self) -> bool {
        self.last.locked().as_ref().is_some_and(|last| last.at.elapsed() < 2 * AFTER_REFUSAL.longest)
    }

    /// Ends the backoff if it has lasted this long, and returns whether it did.
    pub(super) fn end_backoff_after(&self, max: Duration) -> bool {
        let (mut last, now) = (self.last.locked(), Instant::now());
        let overdue = last.as_mut().filter(|last| last.optional_retry_at > now && last.at + max <= now);
        overdue.map(|last| (last.retry_at, last.optional_retry_at) = (now, now)).is_some()
    }

    /// Runs `login`, unless the node is in its backoff.
    pub(super) async fn attempt<T>(&self, login: impl DbFuture<T>) -> DbResult<T> {
        self.attempt_from(|last| last.retry_at, login).await
    }

    /// Like `attempt`, for an additional connection. The client works without it, so it uses the longest backoff.
    pub(crate) async fn attempt_optional<T>(&self, login: impl DbFuture<T>) -> DbResult<T> {
        self.attempt_from(|last| last.optional_retry_at, login).await
    }

    async fn attempt_from<T>(&self, retry_at: fn(&FailedLogin) -> Instant, login: impl DbFuture<T>) -> DbResult<T> {
        let _guard = self.in_progress.lock().await;
        let previous = self.last.locked().clone();
        if let Some(last) = previous.as_ref().filter(|last| retry_at(last) > Instant::now()) {
            return Err(last.error.clone());
        }
        self.is_answering.store(false, Ordering::Relaxed);
        // The drivers panic on some malformed handshakes.
        let error = match timeout(LOGIN_TIMEOUT, AssertUnwindSafe(Box::pin(login)).catch_unwind()).await {
            Ok(Ok(Ok(connection))) => {
                *self.last.locked() = None;
                return Ok(connection);
            }
            Ok(Ok(Err(error))) => error,
            Ok(Err(_)) => BackendError::refused("the server's handshake is malformed"),
            Err(_) => not_connected(LOGIN_TIMEOUT),
        };
        Err(self.last.locked().insert(FailedLogin::new(error, previous)).error.clone())
    }
}

pub(super) fn not_connected(timeout: Duration) -> BackendError {
    BackendError::not_sent(format!("not connected within {} ms", timeout.as_millis())).because(Reason::NotConnected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_back_off_to_minutes_even_between_other_failures() {
        let (mut last, mut seconds) = (None, Vec::new());
        for _ in 0..7 {
            let refused = FailedLogin::new(BackendError::refused("wrong password"), last);
            seconds.push((refused.retry_at - refused.at).as_secs());
            let down = FailedLogin::new(BackendError::not_sent("connection refused"), Some(refused));
            assert!(down.retry_at <= Instant::now() + AFTER_FAILURE.longest);
            last = Some(down);
        }
        assert_eq!(seconds, [2, 6, 18, 54, 162, 300, 300]);
    }
}
