//! Retry with backoff while the servers are unavailable, for as long as the caller waits. Acquiring a lock has a loop of its own.

use crate::error::{Error, ErrorKind, Outcome, Result, backend::BackendError, report::Reports};
use crate::options::{MAX_DURATION, Wait};
use crate::quorum::context::ClientContext;
use std::time::Duration;
use tokio::time::Instant;

/// The delay before the first retry. It doubles with each one.
pub(crate) const INITIAL_BACKOFF: Duration = Duration::from_millis(2);
pub(crate) const MAX_BACKOFF: Duration = Duration::from_millis(200);
pub(crate) const NO_WAIT: Wait = Wait::For(Duration::ZERO);

/// A caller's wait timeout, which starts when this is created.
pub(crate) struct Retry<'a> {
    context: &'a ClientContext,
    /// `None` if the caller waits indefinitely.
    deadline: Option<Instant>,
    /// Whether the deadline also cancels a running attempt. A wait of zero allows one complete attempt.
    cancels_attempts: bool,
    /// Without a deadline, an outage of this length is reported as an error.
    max_outage: Duration,
    /// Whether the client's shutdown ends this caller's wait.
    is_refused: Box<dyn Fn() -> bool + Send + Sync>,
    /// See [`Retry::on_failure`].
    on_failure: Box<OnFailure>,
}

type OnFailure = dyn Fn(&ClientContext, &Error) -> Option<Instant> + Send + Sync;

impl<'a> Retry<'a> {
    pub(crate) fn new(context: &'a ClientContext, wait: Wait, max_outage: Duration) -> Retry<'a> {
        let deadline = if let Wait::For(timeout) = wait { Some(Instant::now() + timeout) } else { None };
        let cancels_attempts = context.settings.waits_out_stalls() && wait != NO_WAIT;
        Retry {
            context,
            deadline,
            cancels_attempts,
            max_outage,
            is_refused: Box::new(|| false),
            on_failure: Box::new(|_, _| None),
        }
    }

    /// Calls `on_failure` with each Unavailable error before the deadline. It may return an earlier time at which that error is final.
    pub(crate) fn on_failure(self, on_failure: Box<OnFailure>) -> Retry<'a> {
        Retry { on_failure, ..self }
    }

    /// Makes sleeps and retries fail with Closed once `is_refused` holds. A first attempt still completes, because cancelling a job that
    /// is recording its start on healthy servers would use up one of its attempts.
    pub(crate) fn unless(self, is_refused: impl Fn() -> bool + Send + Sync + 'static) -> Retry<'a> {
        Retry { is_refused: Box::new(is_refused), ..self }
    }

    async fn refusal(&self) -> Error {
        self.context.interrupts.wait_for(|| (self.is_refused)().then(|| self.context.refusal())).await
    }

    /// Sleeps as a part of the caller's wait. See [`Retry::unless`].
    pub(crate) async fn sleep_until(&self, time: Instant) -> Result<()> {
        tokio::select! {
            biased;
            error = self.refusal() => Err(error),
            () = tokio::time::sleep_until(time) => Ok(()),
        }
    }

    pub(crate) fn remaining_wait(&self) -> Wait {
        self.deadline.map_or(Wait::Forever, |_| Wait::For(self.time_left()))
    }

    pub(crate) fn time_left(&self) -> Duration {
        self.deadline.map_or(MAX_DURATION, |deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// Runs `attempt` at least once, and repeats it while it fails with Unavailable. The error counts all attempts.
    pub(crate) async fn run<T, F: Future<Output = Result<T>>>(&self, mut attempt: impl FnMut() -> F) -> Result<T> {
        let (started, mut backoff, mut attempts) = (Instant::now(), INITIAL_BACKOFF, 0u32);
        loop {
            attempts = attempts.saturating_add(1);
            let result = tokio::select! {
                biased;
                error = self.refusal(), if attempts > 1 => return Err(error),
                result = self.run_attempt(attempt()) => result,
            };
            let mut deadline = self.deadline.unwrap_or(started + self.max_outage);
            let mut may_retry = |error: &Error| {
                let is_in_time = error.kind() == ErrorKind::Unavailable && Instant::now() < deadline;
                if is_in_time && let Some(earlier) = (self.on_failure)(self.context, error) {
                    deadline = deadline.min(earlier);
                }
                is_in_time && Instant::now() < deadline
            };
            match result {
                Err(error) if may_retry(&error) => {}
                Err(error) if attempts > 1 && error.attempts() > 0 => {
                    return Err(error.with_attempts(attempts, started.elapsed()));
                }
                result => return result,
            }
            let delay = self.context.rng.jitter(backoff);
            backoff = (backoff * 2).min(MAX_BACKOFF);
            self.sleep_until(deadline.min(Instant::now() + delay)).await?;
        }
    }

    /// Runs one attempt. A single server that stalls is awaited only until the deadline, but a healthy one always has time to reply.
    pub(crate) async fn run_attempt<T>(&self, attempt: impl Future<Output = Result<T>>) -> Result<T> {
        let Some(deadline) = self.deadline.filter(|_| self.cancels_attempts) else { return attempt.await };
        let (backend, started) = (&self.context.backends[0], Instant::now());
        // One timeout is for a new connection, and one for the reply.
        let deadline = deadline.max(started + backend.connection().timeout() * 2);
        self.context.process.timeout_at(deadline, attempt).await.unwrap_or_else(|| {
            let timed_out = &BackendError::timed_out(deadline.duration_since(started));
            Err(Error::new(ErrorKind::Unavailable, "timed out waiting for ")
                .with_summary_of(Reports::single(backend.address(), timed_out.into()))
                .with_attempts(1, started.elapsed())
                .with_outcome(Outcome::Unknown))
        })
    }
}

/// Makes one complete attempt, and then waits for what is left. A short wait alone could expire before the first reply.
pub(crate) async fn try_then_wait<T, F: Future<Output = Result<T>>>(
    context: &ClientContext,
    remaining_wait: impl Fn() -> Wait,
    acquire: impl Fn(Wait) -> F,
) -> Result<T> {
    let first_error = match acquire(NO_WAIT).await {
        Err(error) if matches!(error.kind(), ErrorKind::Busy | ErrorKind::Unavailable) => error,
        result => return result,
    };
    let wait = remaining_wait();
    if wait == NO_WAIT {
        return Err(first_error);
    }
    // A wait that is shorter than a request may take does not show that the servers are down.
    let is_short =
        matches!(wait, Wait::For(left) if context.backends.iter().any(|it| left < it.connection().timeout()));
    match acquire(wait).await {
        Err(error) if is_short && error.kind() == ErrorKind::Unavailable => Err(first_error),
        result => result,
    }
}

/// Completes at `deadline`, or never if there is none.
pub(crate) async fn expired(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Runs `work`. Returns `None` if there is a deadline and it passes first.
pub(crate) async fn timeout_at<T>(deadline: Option<Instant>, work: impl Future<Output = T>) -> Option<T> {
    let Some(deadline) = deadline else { return Some(work.await) };
    tokio::time::timeout_at(deadline, work).await.ok()
}
