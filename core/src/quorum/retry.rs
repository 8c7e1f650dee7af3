//! Trying on while too few servers answer, as long as the caller waits: what an acquire does, for all else that waits.

use crate::error::{Error, ErrorKind, Outcome, Result, ServerReport, summary};
use crate::options::{MAX_DURATION, Wait};
use crate::quorum::context::ClientContext;
use std::time::Duration;
use tokio::time::Instant;

/// The first pause before asking again; it doubles each time.
pub(crate) const FIRST_PAUSE: Duration = Duration::from_millis(2);
/// The longest pause while too few servers answer.
pub(crate) const LONGEST_RETRY: Duration = Duration::from_millis(200);

/// How long a caller waits, counted from when this was made.
pub(crate) struct Retry<'a> {
    base: &'a ClientContext,
    /// `None`: without a limit.
    end: Option<Instant>,
    /// Whether the end of the wait also ends an attempt. A wait of zero means one whole attempt.
    cuts_attempts: bool,
    /// Without a limit an outage of this length is told.
    ttl: Duration,
}

impl<'a> Retry<'a> {
    pub(crate) fn new(base: &'a ClientContext, wait: Wait, ttl: Duration) -> Retry<'a> {
        let end = match wait {
            Wait::Forever => None,
            Wait::For(limit) => Some(Instant::now() + limit),
        };
        let cuts_attempts = base.settings.waits_out_stalls() && wait != Wait::For(Duration::ZERO);
        Retry { base, end, cuts_attempts, ttl }
    }

    /// What is left of the wait.
    pub(crate) fn left(&self) -> Wait {
        self.end.map_or(Wait::Forever, |end| Wait::For(end.saturating_duration_since(Instant::now())))
    }

    /// The same as a time.
    pub(crate) fn time_left(&self) -> Duration {
        match self.left() {
            Wait::Forever => MAX_DURATION,
            Wait::For(left) => left,
        }
    }

    /// Runs `work` until the wait is over; `None` if it takes longer.
    pub(crate) async fn until_end<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        until(self.end, work).await
    }

    /// Does it, and does it again while too few servers answer. At least once.
    pub(crate) async fn persist<T, F: Future<Output = Result<T>>>(&self, mut attempt: impl FnMut() -> F) -> Result<T> {
        let (began, mut pause) = (Instant::now(), FIRST_PAUSE);
        loop {
            let ended = self.within_wait(attempt()).await;
            let end = self.end.unwrap_or(began + self.ttl);
            match ended {
                Err(error) if error.kind() == ErrorKind::Unavailable && Instant::now() < end => {}
                ended => return ended,
            }
            let rest = self.base.rng.jitter(pause);
            pause = (pause * 2).min(LONGEST_RETRY);
            tokio::time::sleep_until(end.min(Instant::now() + rest)).await;
        }
    }

    /// Runs one attempt. A single server that stalls is waited for only until the wait is over, but a healthy one always has time
    /// to answer.
    async fn within_wait<T>(&self, attempt: impl Future<Output = Result<T>>) -> Result<T> {
        let Some(end) = self.end.filter(|_| self.cuts_attempts) else { return attempt.await };
        let (link, began) = (&self.base.links[0], Instant::now());
        // One call's time for a new connection, and one for the answer.
        let end = end.max(began + link.timeout() * 2);
        self.base.process.until(end, attempt).await.unwrap_or_else(|| {
            let cause = format!("no answer within {} ms", end.duration_since(began).as_millis());
            let report = ServerReport { address: link.address().to_owned(), cause };
            Err(Error::new(ErrorKind::Unavailable, format!("timed out waiting for {}", summary::of_server(&report)))
                .with_servers(vec![report])
                .with_effort(1, began.elapsed())
                .with_outcome(Outcome::Unknown))
        })
    }
}

/// Ends at `end`, if there is one.
pub(crate) async fn over(end: Option<Instant>) {
    match end {
        Some(end) => tokio::time::sleep_until(end).await,
        None => std::future::pending().await,
    }
}

/// Runs `work` until `end`, if there is one; `None` if it takes longer.
pub(crate) async fn until<T>(end: Option<Instant>, work: impl Future<Output = T>) -> Option<T> {
    match end {
        None => Some(work.await),
        Some(end) => tokio::time::timeout_at(end, work).await.ok(),
    }
}
