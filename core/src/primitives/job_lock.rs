//! The lock of `quorlock run`: one exclusive job, or any number of shared ones, which a semaphore may limit.
//!
//! An exclusive job holds the plain lock of its name, so that it excludes `client.lock(name)`. The other jobs hold the read-write lock of
//! that name for reading. The plain lock is the turnstile between the two, so all jobs share its FIFO queue and its fencing tokens:
//!
//! - An exclusive job acquires the plain lock, and then the write lock. It keeps both, so it also excludes the readers of other programs.
//! - A shared job acquires its permit if it needs one, the plain lock, and a read lease. It then releases the plain lock.
//!
//! A lease may be broken during the wait for the next, so the servers confirm each one after the last wait. `tests/model/src/jobs.rs` checks
//! this protocol.

use crate::backend::keys;
use crate::backend::mode::Mode;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::client_handle::ClientHandle;
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::options::{LockOptions, MAX_DURATION, Wait};
use crate::primitives::admin::inspect::inspect;
use crate::primitives::lock::Lock;
use crate::primitives::run_once::{Begun, RunOnce, RunOnceOptions};
use crate::primitives::rw_lock::RwLock;
use crate::primitives::scheduled::{JobRun, Scheduled, ScheduledJob};
use crate::primitives::semaphore::Semaphore;
use crate::quorum::ballot::Ballot;
use crate::quorum::retry::{NO_WAIT, expired, try_then_wait};
use crate::quorum::votes::Verdict;
use futures_util::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The label of the plain lock while a shared job passes through it. Earlier versions compare it too.
const TURNSTILE_LABEL: &str = "(joining as a shared holder)";
/// A shared job that holds the plain lock for this long has crashed, or is waiting for a writer.
const TURNSTILE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a shared job whose wait has expired checks who holds the plain lock.
const INSPECT_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How a job shares its name with other jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobMode {
    /// Runs alone.
    Exclusive,
    /// Runs alone, unless the [`RunOnce`] job of this name, with this `keep`, has a result.
    Once(Duration),
    /// Runs alongside all jobs that are not exclusive.
    Shared,
    /// Like `Shared`, but also holds one of this many permits.
    Permits(u32),
}

/// What a job holds while it runs.
#[derive(Debug)]
#[non_exhaustive]
pub struct JobGrant {
    /// Covers all of the job's locks.
    pub lease: Lease,
    /// The job's fencing token, to be used instead of the lease's. It is unique, above that of every earlier exclusive job, and below that
    /// of every later one.
    pub fence: u64,
}

/// See [`bridge::acquire_job`](crate::bridge::acquire_job).
pub(crate) async fn acquire(
    handle: &ClientHandle,
    name: &str,
    mode: JobMode,
    options: LockOptions,
    mut on_retry: impl FnMut(&Error),
) -> Result<Option<JobGrant>> {
    let deadline = match handle.settings().lock_settings(&options)?.wait {
        Wait::For(timeout) => Some(Instant::now() + timeout),
        Wait::Forever => None,
    };
    let mut delay = None;
    loop {
        let attempt = |client: Arc<ClientState>| {
            let (handle, name, options) = (handle.clone(), name.to_owned(), options.clone());
            async move {
                if let Some(delay) = delay {
                    sleep(delay).await;
                }
                Attempt { handle, client, name, options, deadline }.run(mode).await
            }
        };
        let result = handle.run(name, attempt).await;
        let has_time = deadline.is_none_or(|deadline| Instant::now() + RETRY_DELAY < deadline);
        match result {
            Err(error) if has_time && matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Lost) => {
                on_retry(&error)
            }
            result => return result,
        }
        delay = Some(RETRY_DELAY);
    }
}

/// See [`bridge::acquire_scheduled_job`](crate::bridge::acquire_scheduled_job).
pub(crate) async fn acquire_scheduled(job: &ScheduledJob) -> Result<Scheduled<(JobRun, JobGrant)>> {
    let (handle, name, options) = (job.lock.handle.clone(), job.name().to_owned(), job.lock.options.clone());
    let client = handle.state().map_err(|error| error.with_name(&name))?.clone();
    let acquire_writer = move |wait| {
        let deadline = if let Wait::For(timeout) = wait { Some(Instant::now() + timeout) } else { None };
        let (handle, client, name, options) = (handle.clone(), client.clone(), name.clone(), options.clone());
        async move { Attempt { handle, client, name, options, deadline }.acquire_writer().await }.boxed()
    };
    Ok(match job.outwaiting_dying_run().begin_with(acquire_writer).await? {
        Scheduled::Run((run, lease)) => {
            // This lets the job start with a full TTL.
            lease.extend(None).await?;
            Scheduled::Run((run, JobGrant { fence: lease.fence(), lease }))
        }
        Scheduled::Skipped(skip) => Scheduled::Skipped(skip),
    })
}

/// One pass through a job's locks. An error drops the leases that it has acquired, which releases them.
struct Attempt {
    handle: ClientHandle,
    client: Arc<ClientState>,
    name: String,
    options: LockOptions,
    /// The end of the wait for all locks together.
    deadline: Option<Instant>,
}

impl Attempt {
    async fn run(&self, mode: JobMode) -> Result<Option<JobGrant>> {
        let grant = match mode {
            JobMode::Exclusive => self.exclusive(Duration::ZERO).await?,
            JobMode::Once(keep) => self.exclusive(keep).await?,
            JobMode::Shared => Some(self.shared(None).await?),
            JobMode::Permits(total) => Some(self.shared(Some(total)).await?),
        };
        if let Some(grant) = &grant {
            // This confirms the locks after the last wait, and lets the job start with a full TTL.
            grant.lease.extend(None).await?;
        }
        Ok(grant)
    }

    async fn exclusive(&self, keep: Duration) -> Result<Option<JobGrant>> {
        let begin = |wait| async move {
            let lock = LockOptions { wait: Some(wait), ..self.options.clone() };
            let options = RunOnceOptions { lock, ..RunOnceOptions::default() };
            RunOnce::new(&self.handle, self.name.clone(), keep, options)?.begin_given().await
        };
        let Begun::Ours(lease) = try_then_wait(&self.client, || self.wait(), begin).await? else { return Ok(None) };
        let writer = self.acquire_writer().await?;
        Ok(Some(JobGrant { fence: lease.fence(), lease: Lease::combine(lease, writer) }))
    }

    async fn shared(&self, permits: Option<u32>) -> Result<JobGrant> {
        let mut permit = Vec::new();
        if let Some(total) = permits {
            permit.push(self.acquire(Semaphore::new(&self.handle, self.name.clone(), total)?.permit()).await?);
        }
        let rw_lock = RwLock::new(&self.handle, self.name.clone())?;
        let turnstile = self.enter_turnstile().await?;
        let reader = self.acquire(rw_lock.read()).await?;
        // If the turnstile was lost, an exclusive job may have started before we became a reader.
        turnstile.confirm().await?;
        turnstile.release_quietly().await;
        Ok(JobGrant { fence: turnstile.fence(), lease: Lease::combine(reader, permit) })
    }

    /// Acquires the write lock, if the backend and the ACL have one. The caller holds the plain lock, so no job can become a reader.
    async fn acquire_writer(&self) -> Result<Vec<Lease>> {
        let Ok(rw_lock) = RwLock::new(&self.handle, self.name.clone()) else { return Ok(Vec::new()) };
        match self.acquire(rw_lock.write()).await {
            // An ACL for plain locks does not allow a write lock.
            Err(error) if error.kind() == ErrorKind::Refused && self.sees_no_readers().await? => Ok(Vec::new()),
            writer => Ok(vec![writer?]),
        }
    }

    /// Returns whether a majority reports that the read-write lock is free, and no server that replies disagrees.
    async fn sees_no_readers(&self) -> Result<bool> {
        let (client, started) = (&self.client, self.client.clock.now());
        let keys = keys::for_mode(&self.name, &client.settings, Mode::Read)?;
        let mut ballot = Ballot::send(client, |backend| backend.holders(&keys), |_| true);
        while ballot.next().await {}
        if ballot.tally.verdict() != Verdict::Yes {
            return Err(ballot.error(client, "list the readers of", started));
        }
        Ok(ballot.replies().all(|reply| reply.holders.is_empty()))
    }

    /// Acquires the plain lock for a shared job. Other shared jobs are no conflict, so it stays queued behind them even after the deadline.
    async fn enter_turnstile(&self) -> Result<Lease> {
        let lock = Lock::new(self.handle.clone(), [self.name.clone()], self.options.clone()).label(TURNSTILE_LABEL);
        let entered = match lock.clone().wait(NO_WAIT).acquire().await {
            Err(error) if error.kind() == ErrorKind::Unavailable && self.wait() != NO_WAIT => {
                lock.clone().wait(self.wait()).acquire().await
            }
            entered => entered,
        };
        // Only a wait without a timeout is refused inside a job of the same name, and this one has its deadline.
        let is_inside_job = self.client.settings.enclosing_job.as_ref().is_some_and(|job| job.name == self.name);
        let wait = if is_inside_job && self.deadline.is_some() { Wait::For(MAX_DURATION) } else { Wait::Forever };
        match entered {
            Err(busy) if busy.kind() == ErrorKind::Busy => tokio::select! {
                biased;
                entered = lock.wait(wait).acquire() => entered,
                blocked = self.blocked_after_deadline() => blocked.and(Err(busy)),
            },
            entered => entered,
        }
    }

    /// Completes when the deadline has passed, and the holder of the plain lock is not just passing through.
    async fn blocked_after_deadline(&self) -> Result<()> {
        expired(self.deadline).await;
        let keys = keys::for_lock(&self.name, &self.client.settings)?;
        let claim_window = self.client.settings.claim_window;
        // The last fence of each kind, and when it was first seen. Only a claim is progress: during the restart guard, servers keep
        // reserving the lock for a waiter that cannot claim it.
        let (mut granted, mut claimed) = ((None, Instant::now()), (None, Instant::now()));
        loop {
            let sent = Instant::now();
            let (lock, _) = inspect(&self.client, &keys).await?;
            let is_claimed = lock.remaining > claim_window;
            if lock.fence != granted.0 {
                granted = (lock.fence, Instant::now());
            }
            if is_claimed && lock.fence != claimed.0 {
                claimed = (lock.fence, Instant::now());
            }
            let is_conflict = match lock.holder.as_ref().map(|holder| holder.label.as_deref()) {
                None | Some(Some(TURNSTILE_LABEL)) => false,
                // A lock that was handed off has no label until its waiter claims it.
                Some(None) if !is_claimed => sent > granted.1 + claim_window,
                Some(_) => true,
            };
            if is_conflict || sent > claimed.1 + TURNSTILE_TIMEOUT.max(claim_window) {
                return Ok(());
            }
            sleep(INSPECT_INTERVAL).await;
        }
    }

    async fn acquire(&self, lock: Lock) -> Result<Lease> {
        let lock = lock.with_options(self.options.clone())?;
        try_then_wait(&self.client, || self.wait(), |wait| lock.clone().wait(wait).acquire()).await
    }

    /// Returns what is left of the wait.
    fn wait(&self) -> Wait {
        self.deadline.map_or(Wait::Forever, |deadline| Wait::For(deadline.saturating_duration_since(Instant::now())))
    }
}
