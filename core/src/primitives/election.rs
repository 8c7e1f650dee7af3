//! Leader election. The holder of the lock is the leader, and its fence is the term.
//!
//! The servers keep the lock for the lock delay after its lease has expired, and nobody leads during that time.

use crate::backend::keys;
use crate::backend::token::NO_CLIENT;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::client_handle::ClientHandle;
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::options::{self, LockOptions, Wait};
use crate::primitives::admin::inspect::{self, LockInfo};
use crate::primitives::lock::Lock;
use crate::primitives::lock_delay;
use crate::runtime::clock::Moment;
use crate::runtime::{self, events};
use futures_util::FutureExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Options for a leader election. `None` selects the default.
#[derive(Debug, Clone, Default)]
pub struct ElectionOptions {
    /// The options of the leader's lock: its TTL, the campaign's timeout (`wait`), and the label that identifies the
    /// leader.
    pub lock: LockOptions,
    /// How long nobody may lead after a leader is lost without resigning, so that its work in flight can finish.
    /// Default: no delay.
    ///
    /// It also applies after `break_lock`, counted from when the leader is due to notice.
    pub lock_delay: Option<Duration>,
}

/// A leader election, which keeps one instance active while the others stand by. Created by [`Client::election`](crate::Client::election);
/// cheap to clone.
///
/// The leader holds a [`Lease`], whose fencing token is the term number and increases with each term. A
/// [lost](Lease::lost) lease is a demotion, which is detected by the local clock. [Releasing](Lease::release) the lease
/// resigns, and the next candidate leads immediately.
#[derive(Debug, Clone)]
pub struct Election {
    lock: Lock,
}

/// The minimum time between two polls of a [`LeaderWatch`].
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Election {
    pub(crate) fn new(handle: &ClientHandle, name: String, options: ElectionOptions) -> Result<Election> {
        let lock_delay = options.lock_delay.unwrap_or_default();
        options::check_duration("lock_delay", lock_delay)?;
        let lock = Lock::new(handle.clone(), [name], options.lock).validated()?;
        Ok(Election { lock: lock.with_release_delay(lock_delay) })
    }

    /// Declares the code blocks that the caller is in. For bindings; see [`Lock::inside`].
    pub fn inside(self, blocks: Vec<u64>) -> Election {
        Election { lock: self.lock.inside(blocks) }
    }

    /// Makes a campaign part of the work that holds `lease`, so that a closing client admits it. See [`Lock::within`].
    pub fn within(self, lease: &Lease) -> Election {
        Election { lock: self.lock.within(lease) }
    }

    /// Waits until this candidate is the leader, and returns its lease. Candidates are served in FIFO order.
    ///
    /// Errors and cancel safety are as for [`Lock::acquire`].
    pub async fn campaign(&self) -> Result<Lease> {
        self.campaign_with(&self.lock).await
    }

    async fn campaign_with(&self, lock: &Lock) -> Result<Lease> {
        let delay = lock.release_delay;
        lock.refuse_reentry()?;
        loop {
            let lease = lock.acquire().await?;
            if delay.is_zero() {
                return Ok(lease);
            }
            let held = lease.first_lock().clone();
            match lock.handle.run(self.name(), |_| async move { lock_delay::record(&held, delay).await }).await {
                // The lease was lost before the term began, so campaign again.
                Err(error) if error.kind() == ErrorKind::Lost => {}
                recorded => return recorded.map(|()| lease),
            }
        }
    }

    /// Waits until this candidate is the leader, ignoring `wait` and retrying through outages of any length.
    ///
    /// # Errors
    /// Only non-retryable errors are returned: Refused, Closed and Cancelled.
    ///
    /// # Cancel safety
    /// As for [`Lock::acquire`].
    pub async fn next_term(&self) -> Result<Lease> {
        let lock = self.lock.clone().wait(Wait::Forever);
        loop {
            match self.campaign_with(&lock).await {
                Err(error) if error.kind() == ErrorKind::Unavailable => {
                    events::warn!(name = self.name(), %error, "cannot campaign for leadership; retrying");
                }
                result => return result,
            }
        }
    }

    /// Runs `body` while this candidate is the leader, and campaigns again after each loss.
    ///
    /// On a loss, the body's future is dropped. When the body completes, this resigns and returns its output.
    ///
    /// An output produced after the lease was lost is discarded, even if it is an `Err`. To report such a failure, use
    /// state that outlives the term. A panic always propagates.
    ///
    /// # Errors
    /// As for [`Election::next_term`].
    ///
    /// # Cancel safety
    /// Dropping the future drops the body's future, and resigns in the background.
    pub async fn run<T, F: Future<Output = T>>(&self, mut body: impl FnMut(Arc<Lease>) -> F) -> Result<T> {
        loop {
            let lease = Arc::new(self.next_term().await?);
            lease.mark_in_use();
            tokio::select! {
                biased;
                output = body(lease.clone()) => {
                    if completed_in_term(lease.release().await)? {
                        return Ok(output);
                    }
                }
                _ = lease.lost() => {}
            }
        }
    }

    /// Returns the current leader, whose `fence` is the term. Returns `None` if there is none, which includes the lock
    /// delay.
    ///
    /// # Errors
    /// As for [`Client::inspect`](crate::Client::inspect).
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn leader(&self) -> Result<Option<LockInfo>> {
        let keys = keys::for_lock(self.name(), self.lock.handle.settings())?;
        let inspect = |client: Arc<ClientState>| async move { inspect::inspect(&client, &keys).await };
        let (info, owner) = self.lock.handle.run(self.name(), inspect).await?;
        if owner.as_deref() == Some(NO_CLIENT) {
            return Ok(None);
        }
        let remaining = info.remaining.saturating_sub(self.lock.release_delay);
        Ok(Some(LockInfo { remaining, ..info }).filter(|leader| leader.held && !remaining.is_zero()))
    }

    /// Returns a watcher that reports changes of the leader.
    pub fn watch(&self) -> LeaderWatch {
        let state = WatchState { polled_at: AtomicU64::new(0), term: AtomicU64::new(NOT_REPORTED) };
        LeaderWatch { election: self.clone(), state: Arc::new(state) }
    }

    /// Returns the election's name.
    pub fn name(&self) -> &str {
        self.lock.name()
    }
}

/// Returns whether the leader's work completed within its term, judging by the result of the release that followed.
pub(crate) fn completed_in_term(released: Result<bool>) -> Result<bool, Error> {
    match released {
        Err(error) if error.kind() == ErrorKind::Lost => Ok(false),
        // The lease lasted until the work completed, and the release continues in the background.
        Err(error) if error.kind() == ErrorKind::Unavailable => Ok(true),
        released => released.map(|_| true),
    }
}

/// Reports changes of an election's leader. Created by [`Election::watch`].
#[derive(Debug, Clone)]
pub struct LeaderWatch {
    election: Election,
    state: Arc<WatchState>,
}

/// This uses atomics, because another thread could hold a mutex during a fork.
#[derive(Debug)]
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
    /// The first call returns the current state. The watcher polls once per second and retries through outages, so it
    /// may miss a term shorter than a second.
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
