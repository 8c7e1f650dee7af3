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
use crate::primitives::{lock_delay, scoped};
use crate::runtime::body::check_output;
use crate::runtime::events;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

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
    pub(super) lock: Lock,
}

impl Election {
    pub(crate) fn new(handle: &ClientHandle, name: String, options: ElectionOptions) -> Result<Election> {
        let lock_delay = options.lock_delay.unwrap_or_default();
        options::check_duration("lock_delay", lock_delay)?;
        let lock = Lock::new(handle.clone(), [name], options.lock).validated()?;
        Ok(Election { lock: lock.with_release_delay(lock_delay).for_election() })
    }

    /// Declares the code blocks that the caller is in. For bindings; see [`Lock::inside`].
    #[doc(hidden)]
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
        let started = Instant::now();
        let first_new_lease = lock.handle.existing_state().map_or(0, |client| client.next_lease_id());
        let mut lease = lock.acquire().await.inspect(Lease::forbid_early_release)?;
        if delay.is_zero() {
            return Ok(lease);
        }
        let (_, settings) = lock.resolve()?;
        let remaining_wait = || match settings.wait {
            Wait::For(timeout) => Wait::For(timeout.saturating_sub(started.elapsed())),
            Wait::Forever => Wait::Forever,
        };
        loop {
            let (held, wait) = (lease.first_lock().clone(), remaining_wait());
            let caller = Some(settings.caller.clone().starting_at(first_new_lease));
            let record =
                |_| async move { held.client.count_failure(lock_delay::record(&held, delay, wait, caller)).await };
            match lock.handle.run(self.name(), record).await {
                // The lease was lost before the term began, so campaign again.
                Err(error) if error.kind() == ErrorKind::Lost => drop(lease),
                recorded => return recorded.map(|()| lease),
            }
            lease = lock.clone().wait(remaining_wait()).acquire().await.inspect(Lease::forbid_early_release)?;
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
    /// On a loss, the body's future is dropped. If it is awaiting [`Lease::lost`], it first runs up to its next `await`; in a `select!`,
    /// use `biased` and put that branch first. When the body completes, this resigns and returns its output.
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
        check_output::<T>()?;
        loop {
            let lease = Arc::new(self.next_term().await?);
            let _body = lease.begin_body()?;
            if let Ok(output) = lease.until_lost_and_handled(body(lease.clone())).await
                && completed_in_term(lease.release().await)?
            {
                return Ok(output);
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

    /// Returns the election's name.
    pub fn name(&self) -> &str {
        self.lock.name()
    }
}

/// Returns whether the leader's work completed within its term, judging by the result of the release that followed.
pub(crate) fn completed_in_term(released: Result<bool>) -> Result<bool, Error> {
    match scoped::ended_in_time(released) {
        Err(error) if error.kind() == ErrorKind::Lost => Ok(false),
        ended => ended.map(|()| true),
    }
}
