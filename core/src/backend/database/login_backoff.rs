//! Limits how often a client logs in to one host.
//!
//! Servers lock an account, or ban an address, after some failed logins. So logins to a host run one at a time, and after a failure
//! callers get that failure again until a backoff has passed.

use crate::backend::database::executor::lock;
use crate::backend::database::session::Answer;
use crate::error::backend::BackendError;
use futures_util::FutureExt;
use std::panic::AssertUnwindSafe;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Timeout for DNS, TCP, TLS, authentication and the schema together.
pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The first and the longest backoff after a failure that may go away by itself.
pub(crate) const AFTER_FAILURE: (Duration, Duration) = (Duration::from_millis(25), Duration::from_millis(500));
/// The same after a refusal, which somebody has to fix.
const AFTER_REFUSAL: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(300));

/// The backoff of a connection that a client can do without, after a failure that is no refusal: mostly a connection limit.
const OPTIONAL_AFTER_FAILURE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Logins {
    turn: tokio::sync::Mutex<()>,
    last: Mutex<Option<Failed>>,
}

/// The last login, if it failed.
#[derive(Clone)]
pub(crate) struct Failed {
    pub failure: BackendError,
    at: Instant,
    pub retry_at: Instant,
    backoff: Duration,
    /// The backoff after the last refusal since a login succeeded.
    refusal_backoff: Duration,
}

impl Failed {
    fn new(failure: BackendError, before: Option<Failed>) -> Failed {
        let (backoff, refusal_backoff) = before.map(|last| (last.backoff, last.refusal_backoff)).unwrap_or_default();
        let (failure, at) = (BackendError { maybe_applied: false, ..failure }, Instant::now());
        if failure.permanent {
            let refusal_backoff = (refusal_backoff * 3).clamp(AFTER_REFUSAL.0, AFTER_REFUSAL.1);
            Failed { failure, at, retry_at: at + refusal_backoff, backoff, refusal_backoff }
        } else {
            let backoff = (backoff * 2).clamp(AFTER_FAILURE.0, AFTER_FAILURE.1);
            Failed { failure, at, retry_at: at + backoff, backoff, refusal_backoff }
        }
    }
}

impl Logins {
    pub(crate) fn last_failed(&self) -> Option<Failed> {
        lock(&self.last).clone()
    }

    /// Ends the backoff if it has lasted this long, and returns whether it did.
    pub(crate) fn end_backoff_after(&self, longest: Duration) -> bool {
        let (mut last, now) = (lock(&self.last), Instant::now());
        let overdue = last.as_mut().filter(|last| last.retry_at > now && last.at + longest <= now);
        overdue.map(|last| last.retry_at = now).is_some()
    }

    /// Runs `login`, unless the host is in its backoff.
    pub(crate) async fn attempt<T>(&self, login: impl Future<Output = Answer<T>>) -> Answer<T> {
        self.attempt_from(|last| last.retry_at, login).await
    }

    /// The same for a further connection of a client that has one. It can do without, so it backs off for as long as possible.
    pub(crate) async fn attempt_optional<T>(&self, login: impl Future<Output = Answer<T>>) -> Answer<T> {
        let retry_at =
            |last: &Failed| last.at + if last.failure.permanent { AFTER_REFUSAL.1 } else { OPTIONAL_AFTER_FAILURE };
        self.attempt_from(retry_at, login).await
    }

    async fn attempt_from<T>(
        &self,
        retry_at: fn(&Failed) -> Instant,
        login: impl Future<Output = Answer<T>>,
    ) -> Answer<T> {
        let _turn = self.turn.lock().await;
        let before = self.last_failed();
        if let Some(last) = before.as_ref().filter(|last| retry_at(last) > Instant::now()) {
            return Err(last.failure.clone());
        }
        // The drivers panic on some malformed handshakes.
        let failure = match timeout(LOGIN_TIMEOUT, AssertUnwindSafe(Box::pin(login)).catch_unwind()).await {
            Ok(Ok(Ok(connection))) => {
                *lock(&self.last) = None;
                return Ok(connection);
            }
            Ok(Ok(Err(failure))) => failure,
            Ok(Err(_)) => BackendError::refused("the server's handshake is malformed"),
            Err(_) => not_connected(LOGIN_TIMEOUT),
        };
        Err(lock(&self.last).insert(Failed::new(failure, before)).failure.clone())
    }
}

pub(crate) fn not_connected(limit: Duration) -> BackendError {
    BackendError::not_sent(format!("not connected within {} ms", limit.as_millis()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_back_off_to_minutes_even_between_other_failures() {
        let (mut last, mut seconds) = (None, Vec::new());
        for _ in 0..7 {
            let refused = Failed::new(BackendError::refused("wrong password"), last);
            seconds.push(refused.refusal_backoff.as_secs());
            let down = Failed::new(BackendError::not_sent("connection refused"), Some(refused));
            assert!(down.retry_at <= Instant::now() + AFTER_FAILURE.1);
            last = Some(down);
        }
        assert_eq!(seconds, [2, 6, 18, 54, 162, 300, 300]);
    }
}
