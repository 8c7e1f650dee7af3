//! [`RunOnce`]: starts a job under its lock, and records its completion.

use super::encoding::{self, Given, JobResult};
use super::results::ReadFrom;
use super::waiters::Waiters;
use super::{attempts, delay};
use crate::backend::keys;
use crate::backend::request::{JobKeys, StoreResult};
use crate::error::{Error, ErrorKind, Result};
use crate::lease::client_handle::ClientHandle;
use crate::lease::client_state::ClientState;
use crate::lease::handle::Lease;
use crate::lease::holding::HeldLock;
use crate::lease::holding::machine::Event;
use crate::options::{self, LockOptions};
use crate::primitives::{completion, lock::Lock};
use crate::quorum::ballot;
use crate::runtime::interrupt::InterruptMark;
use crate::runtime::{self, events};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A waiter reads the result once more, this long and two round trips before its wait expires.
const LAST_READ_MARGIN: Duration = Duration::from_millis(20);

/// Options for a run-once job. `None` selects the default.
#[derive(Debug, Clone, Default)]
pub struct RunOnceOptions {
    /// The options of the job's lock. `wait` is how long to wait for a worker that is running the job, and zero does
    /// not wait. `max_hold` is how long a hung worker may block the next one.
    pub lock: LockOptions,
    /// How long nobody may run the job after a failure or crash. Default: no delay.
    pub retry_after: Option<Duration>,
    /// The minimum time for which the job counts as running, to tolerate clock skew between schedulers. Default: none.
    /// It also applies to a run that completes after its lease was lost, if the servers still have its lock.
    pub at_least_for: Option<Duration>,
}

/// A job that runs once across all workers, and stores its result. Created by [`Client::run_once`](crate::Client::run_once); cheap to
/// clone.
///
/// A crash before the result is stored makes the job run again, with a larger fencing token, so fencing does not prevent a duplicate. For a
/// payment, a credential or a cache, use [`Lock::get_or_run`].
#[derive(Debug, Clone)]
pub struct RunOnce {
    lock: Lock,
    keys: JobKeys,
    keep: Duration,
    at_least_for: Duration,
    max_attempts: Option<u32>,
}

/// The outcome of [`RunOnce::begin`].
#[derive(Debug)]
pub enum Begun<R = JobResult> {
    /// The caller must run the job under this lease. Call [`RunOnce::finish`] on success, and release the lease on
    /// failure.
    Ours(Lease),
    /// The job has already run, with this result.
    Done(R),
}

impl RunOnce {
    pub(crate) fn new(handle: &ClientHandle, name: String, keep: Duration, options: RunOnceOptions) -> Result<RunOnce> {
        let retry_after = options.retry_after.unwrap_or_default();
        let at_least_for = options.at_least_for.unwrap_or_default();
        for (parameter, duration) in [("keep", keep), ("retry_after", retry_after), ("at_least_for", at_least_for)] {
            options::check_duration(parameter, duration)?;
        }
        let keys = JobKeys::new(keys::side_key(&name, handle.settings(), "result")?);
        let lock = Lock::new(handle.clone(), [name], options.lock).validated()?.with_release_delay(retry_after);
        Ok(RunOnce { lock, keys, keep, at_least_for, max_attempts: None })
    }

    /// Limits how often the job may start without completing, whether it fails or crashes its worker. Default: no
    /// limit.
    ///
    /// Once the limit is reached, nobody runs the job for `retry_after` plus `keep` and up to 1.5 TTLs longer, or until
    /// [`RunOnce::forget`] is called. A call that is cancelled just as it gets the lock may count as a failed attempt.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `max_attempts` or `keep` is zero.
    pub fn max_attempts(self, max_attempts: u32) -> Result<RunOnce> {
        if max_attempts == 0 {
            return Err(Error::invalid("max_attempts", max_attempts, "must be at least 1"));
        }
        if self.keep.is_zero() {
            let reason = "needs a keep above 0, which is how long the attempts are remembered";
            return Err(Error::invalid("max_attempts", max_attempts, reason));
        }
        Ok(RunOnce { max_attempts: Some(max_attempts), ..self })
    }

    /// Declares the code blocks that the caller is in. For bindings; see [`Lock::inside`].
    #[doc(hidden)]
    pub fn inside(self, blocks: Vec<u64>) -> RunOnce {
        RunOnce { lock: self.lock.inside(blocks), ..self }
    }

    /// Makes the job part of the work that holds `lease`, so that a closing client admits it. See [`Lock::within`].
    pub fn within(self, lease: &Lease) -> RunOnce {
        RunOnce { lock: self.lock.within(lease), ..self }
    }

    /// Starts the job if it has not run yet, or returns its stored result.
    ///
    /// This waits for a worker that is running the job, and retries through outages.
    ///
    /// # Errors
    /// As for [`Lock::acquire`], and:
    /// - [`Busy`](crate::ErrorKind::Busy): the wait expired while the job was running elsewhere, or had failed within
    ///   `retry_after`.
    /// - [`Refused`](crate::ErrorKind::Refused): the job has reached [`RunOnce::max_attempts`], or the server is a
    ///   full cache that would evict the result within `keep`.
    /// - [`Invalid`](crate::ErrorKind::Invalid): the job has already run, but its result could not be stored.
    ///
    /// # Cancel safety
    /// As for [`Lock::acquire`].
    #[doc(hidden)]
    pub async fn begin(&self) -> Result<Begun> {
        Ok(match self.begin_given().await? {
            Begun::Ours(lease) => Begun::Ours(lease),
            Begun::Done(result) => Begun::Done(result.into_bytes(self.name())?),
        })
    }

    /// Like [`RunOnce::begin`], but also returns the result's encoding.
    #[doc(hidden)]
    pub async fn begin_given(&self) -> Result<Begun<Given>> {
        self.lock.refuse_reentry()?;
        let start = |job: RunOnce, client: Arc<ClientState>| {
            // Start watching for interrupts now, so that one during the first read also cancels the wait.
            let since = job.lock.handle.interrupt_mark(&client);
            // Boxing keeps this large future off the caller's stack, which may be a coroutine's.
            async move {
                client.cancellable(&since, client.count_failure(Box::pin(job.start(&client, since.clone())))).await
            }
        };
        let begun = self.run_on_executor(start).await?;
        if matches!(begun, Begun::Done(_)) {
            events::info!(
                @events::JOB_SKIPPED,
                name = self.name(),
                "skipping a job that has already run; it can run again when its stored result expires"
            );
        }
        Ok(begun)
    }

    async fn start(&self, client: &Arc<ClientState>, since: InterruptMark) -> Result<Begun<Given>> {
        let (_, settings) = self.lock.resolve()?;
        let retry = client.retry_for(settings.caller, settings.wait, settings.ttl);
        let waiters = Waiters::of(client, &self.keys);
        let (woken, asked) = (waiters.subscribe(), Instant::now());
        if let Some(result) = retry.run(|| self.read_result(client, ReadFrom::Majority)).await? {
            waiters.wake();
            return Ok(Begun::Done(result));
        }
        let lock = self.lock.clone().wait(retry.remaining_wait());
        let last_read =
            retry.time_left().checked_sub(2 * asked.elapsed() + LAST_READ_MARGIN).map(|it| Instant::now() + it);
        let stored = waiters.result(client, &self.keys, woken, self.poll_interval(), last_read);
        let lease = tokio::select! {
            biased;
            lease = lock.acquire_since(since) => lease.map_err(|error| self.explain_busy(error))?,
            result = stored, if !self.keep.is_zero() => return Ok(Begun::Done(result)),
        };
        // The previous holder may have completed the job.
        if let Some(result) = retry.run(|| self.read_result(client, ReadFrom::All)).await? {
            waiters.wake();
            lease.release_quietly().await;
            return Ok(Begun::Done(result));
        }
        if !self.keep.is_zero()
            && let Err(error) = ballot::check_retention(client, &self.keys.result, self.keep).await
        {
            lease.release_quietly().await;
            return Err(error);
        }
        if let Some(max_attempts) = self.max_attempts {
            let count =
                || attempts::count(lease.first_lock(), &self.keys, max_attempts, self.keep, self.lock.release_delay);
            let counted = retry.run(count).await;
            if counted.as_ref().is_err_and(|error| error.kind() == ErrorKind::Refused) {
                lease.release_quietly().await;
            }
            counted?;
        }
        lease.handle(Event::ApplyLockDelay);
        lease.forbid_early_release();
        lease.first_lock().record_release_at(&self.keys.ended_run);
        Ok(Begun::Ours(lease))
    }

    /// A delay keeps the lock taken although no client holds it.
    fn explain_busy(&self, error: Error) -> Error {
        let reason = if !self.lock.release_delay.is_zero() {
            "the job is running, or its last run delays it (retry_after): forget ends the delay, or break_lock after a crash"
        } else if self.at_least_for > self.keep {
            "the job is running, or its last run delays it (at_least_for): forget ends the delay"
        } else {
            return error;
        };
        error.replace_reason(reason)
    }

    /// Stores the result of the job that was started under `lease`, and then releases the lease.
    ///
    /// The write is retried until the servers confirm it or the lease expires, and the lock is not released before
    /// that. The lease reports that it is no longer held as soon as this call starts. A result over 64 KiB is not
    /// stored. The job still counts as done, and later callers get an error.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lease ended before the server or the quorum confirmed the write. The job
    ///   may run again.
    /// - [`Invalid`](crate::ErrorKind::Invalid): `lease` does not belong to this job.
    /// - [`Closed`](crate::ErrorKind::Closed): the lease was released, or belongs to another process.
    ///
    /// # Cancel safety
    /// Dropping the future does not stop the operation.
    #[doc(hidden)]
    pub async fn finish(&self, lease: &Lease, result: Option<&[u8]>) -> Result<()> {
        self.finish_given(lease, result.map(<[u8]>::to_vec).into()).await
    }

    /// Like [`RunOnce::finish`], but also stores the result's encoding.
    #[doc(hidden)]
    pub async fn finish_given(&self, lease: &Lease, given: Given) -> Result<()> {
        let held = lease.first_lock().clone();
        if held.name != self.name() {
            return Err(Error::invalid("lease", format_args!("{:?}", held.name), "does not belong to this job"));
        }
        runtime::unless_dying().await;
        if !lease.released() {
            lease.handle(Event::Completed { until: held.acquired_at() + self.at_least_for });
        }
        let record = |remaining| {
            let job = self.clone();
            async move { job.record(&held, &given, remaining).await }
        };
        completion::record_and_release(lease, record).await
    }

    /// Stores the result, retrying for the lease's `remaining` time.
    async fn record(&self, held: &Arc<HeldLock>, result: &Given, remaining: Duration) -> Result<()> {
        if !self.keep.is_zero() {
            let value = encoding::encode(self.name(), held.fence(), result);
            let request = StoreResult { grant: held.grant(), job: &self.keys, value: &value, ttl: self.keep };
            let stored =
                completion::store(held, remaining, "the result", |backend| backend.store_result(&request)).await;
            self.keys.replicate(&held.client, stored?);
            Waiters::of(&held.client, &self.keys).wake();
        }
        held.handle(Event::Recorded { keep: self.keep });
        Ok(())
    }

    /// Runs `body` unless the job has already run, and returns the new or stored result.
    ///
    /// This waits for a worker that is running the job, and retries through outages. The result is stored before the lock is released.
    /// One over 64 KiB reaches only this caller, and later ones get an error. If the lease is lost, the body's future is dropped.
    ///
    /// # Errors
    /// Those of `body` and [`Lock::acquire`], and:
    /// - [`Busy`](crate::ErrorKind::Busy): the wait expired while the job was running elsewhere, or had failed within `retry_after`.
    /// - [`Refused`](crate::ErrorKind::Refused): the job has reached [`RunOnce::max_attempts`], or the server is a
    ///   full cache that would evict the result within `keep`.
    /// - [`Invalid`](crate::ErrorKind::Invalid): the job has already run, but its result could not be stored.
    /// - [`Lost`](crate::ErrorKind::Lost): the lease ended before the result was stored. The job may run again.
    ///
    /// # Cancel safety
    /// Dropping the future drops the body's future, and the job counts as failed.
    pub async fn run<E: From<Error>, F: Future<Output = Result<JobResult, E>>>(
        &self,
        body: impl FnOnce(Arc<Lease>) -> F,
    ) -> Result<JobResult, E> {
        let lease = match self.begin().await? {
            Begun::Done(result) => return Ok(result),
            Begun::Ours(lease) => Arc::new(lease),
        };
        let _body = lease.begin_body()?;
        let result = lease.until_lost_and_handled(body(lease.clone())).await??;
        self.finish(&lease, result.as_deref()).await?;
        Ok(result)
    }

    /// Returns the stored result, or `None` if the job has not run or its result has expired.
    ///
    /// # Errors
    /// Unavailable, Refused or Closed, as for [`Client::inspect`](crate::Client::inspect). Invalid if the result could not be stored.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn result(&self) -> Result<Option<JobResult>> {
        self.given().await?.map(|result| result.into_bytes(self.name())).transpose()
    }

    /// Like [`RunOnce::result`], but also returns the result's encoding.
    #[doc(hidden)]
    pub async fn given(&self) -> Result<Option<Given>> {
        self.run_on_executor(|job, client| async move { job.read_result(&client, ReadFrom::All).await }).await
    }

    /// How often a client's waiters look for the result. It could expire before any of them gets the lock: behind many other clients, and
    /// always if the lock stays taken for longer than the result is stored.
    fn poll_interval(&self) -> Duration {
        let (min_ms, max_ms) = if self.at_least_for > self.keep { (10, 1_000) } else { (1_000, 5_000) };
        (self.keep / 3).clamp(Duration::from_millis(min_ms), Duration::from_millis(max_ms))
    }

    async fn read_result(&self, client: &Arc<ClientState>, read_from: ReadFrom) -> Result<Option<Given>> {
        if self.keep.is_zero() {
            return Ok(None);
        }
        self.keys.read_result(client, read_from).await
    }

    /// Deletes the job's result and attempt count, and ends `retry_after` and `at_least_for`, so that it can run again.
    ///
    /// A run in progress keeps its lock. So does a worker that has crashed or lost its lease, because it may still be
    /// working: [`Client::break_lock`](crate::Client::break_lock) ends that delay.
    ///
    /// # Errors
    /// Unavailable, Refused or Closed, as for [`Client::inspect`](crate::Client::inspect).
    pub async fn forget(&self) -> Result<()> {
        self.run_on_executor(|job, client| async move {
            // This comes first, because a waiter starts as soon as the lock is free.
            job.keys.forget(&client, job.keep).await?;
            delay::end(&client, &keys::for_lock(job.name(), &client.settings)?, &job.keys).await
        })
        .await
    }

    async fn run_on_executor<T, F>(&self, work: impl FnOnce(RunOnce, Arc<ClientState>) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.lock.handle.run(self.name(), |client| work(self.clone(), client)).await
    }

    /// Returns the job's name.
    pub fn name(&self) -> &str {
        self.lock.name()
    }
}
