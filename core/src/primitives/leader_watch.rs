//! [`LeaderWatch`]: follows an election's leader by polling.

use super::admin::inspect::LockInfo;
use super::election::Election;
use crate::error::{ErrorKind, Result};
use crate::runtime::{self, clock::Moment, events};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::{fmt, pin::Pin, time::Duration};

/// The minimum time between two polls.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A [`Stream`] of an election's leaders. Created by [`Election::watch`].
///
/// The first item is the current leader, and each later one a change of leader or term. `None` means that nobody leads. The watch polls
/// once per second and retries through outages, so it may miss a term shorter than a second. The stream ends after an error. If you
/// cancel a read, it continues, and the next read returns the change that it has found.
///
/// Clones share their position. For an independent watch, call [`Election::watch`] again.
///
/// # Examples
/// [`LeaderWatch::next`] has the same name as `StreamExt::next`, so use `try_next` in a `while let` loop.
/// ```no_run
/// # async fn demo(election: quorlock::Election) -> quorlock::Result<()> {
/// use futures_util::TryStreamExt;
/// let mut leaders = election.watch();
/// while let Some(leader) = leaders.try_next().await? {
///     println!("term {:?}", leader.and_then(|leader| leader.fence));
/// }
/// # Ok(()) }
/// ```
pub struct LeaderWatch {
    election: Election,
    state: Arc<WatchState>,
    /// The stream's call of `next`. The mutex is never locked; it only makes the watch `Sync`.
    pending: Mutex<Option<BoxFuture<'static, Result<Option<LockInfo>>>>>,
    has_failed: bool,
}

impl Election {
    /// Returns a stream of the current leader and each later change.
    pub fn watch(&self) -> LeaderWatch {
        let state = WatchState { polled_at: AtomicU64::new(0), term: AtomicU64::new(NOT_REPORTED) };
        LeaderWatch { election: self.clone(), state: Arc::new(state), pending: Mutex::default(), has_failed: false }
    }
}

/// This uses atomics, because another thread could hold a mutex during a fork.
struct WatchState {
    /// The time of the last poll on the client's clock; 0 before the first.
    polled_at: AtomicU64,
    /// The term that was last reported, [`NO_LEADER`] or [`NOT_REPORTED`].
    term: AtomicU64,
}

const NO_LEADER: u64 = 0;
const NOT_REPORTED: u64 = u64::MAX;

impl LeaderWatch {
    /// Waits for the next change of leader or term, and returns the new leader, or `None` if there is none.
    ///
    /// The first call returns the current state.
    ///
    /// # Errors
    /// Only non-retryable errors are returned: Refused, Closed and Cancelled.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn next(&self) -> Result<Option<LockInfo>> {
        let (watch, handle) = (self.clone(), &self.election.lock.handle);
        let client = handle.state()?.clone();
        let since = handle.interrupt_mark(&client);
        let (leader, term) = runtime::run(Box::pin(async move {
            loop {
                let (polled_at, now) = (watch.state.polled_at.load(Ordering::Relaxed), client.clock.now());
                if polled_at != 0 {
                    let sleep = tokio::time::sleep((Moment(polled_at) + POLL_INTERVAL).since(now));
                    client.cancellable(&since, sleep.map(Ok)).await?;
                }
                watch.state.polled_at.store(client.clock.now().0, Ordering::Relaxed);
                match watch.election.leader().await {
                    Ok(leader) => {
                        let term = leader.as_ref().and_then(|leader| leader.fence).unwrap_or(NO_LEADER);
                        if watch.state.term.load(Ordering::Relaxed) != term {
                            return Ok((leader, term));
                        }
                    }
                    Err(error) if error.kind() == ErrorKind::Unavailable => {
                        events::debug!(name = watch.election.name(), %error, "cannot read the current leader");
                    }
                    Err(error) => return Err(error),
                }
            }
        }))
        .await?;
        // The term is recorded outside the task, so that a change counts as reported only if the caller receives it.
        self.state.term.store(term, Ordering::Relaxed);
        Ok(leader)
    }
}

impl Stream for LeaderWatch {
    type Item = Result<Option<LockInfo>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.has_failed {
            return Poll::Ready(None);
        }
        let pending = std::mem::take(&mut self.pending).into_inner().unwrap_or_else(PoisonError::into_inner);
        let mut next = pending.unwrap_or_else(|| {
            let watch = LeaderWatch::clone(&self);
            Box::pin(async move { watch.next().await })
        });
        let Poll::Ready(item) = next.poll_unpin(cx) else {
            self.pending = Mutex::new(Some(next));
            return Poll::Pending;
        };
        self.has_failed = item.is_err();
        Poll::Ready(Some(item))
    }
}

impl Clone for LeaderWatch {
    fn clone(&self) -> LeaderWatch {
        LeaderWatch { election: self.election.clone(), state: self.state.clone(), pending: Mutex::default(), ..*self }
    }
}

impl fmt::Debug for LeaderWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderWatch").field("election", &self.election).finish_non_exhaustive()
    }
}
