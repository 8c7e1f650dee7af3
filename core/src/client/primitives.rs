//! The methods of [`Client`] that create primitives, and those for monitoring.

use super::Client;
use crate::atomic::Atomic;
use crate::backend::{keys, mode::Mode};
use crate::error::Result;
use crate::lease::handle::Lease;
use crate::limits::{MAX_NAMES, collect_strings};
use crate::options::MAX_NAME_BYTES;
use crate::options::{LockOptions, Wait};
use crate::primitives::admin::inspect::{self, LockInfo};
use crate::primitives::admin::status::{self, Names, Status};
use crate::primitives::election::{Election, ElectionOptions};
use crate::primitives::lock::Lock;
use crate::primitives::plain_lock::PlainLock;
use crate::primitives::rate_limit::{Rate, RateLimit};
use crate::primitives::run_once::{RunOnce, RunOnceOptions};
use crate::primitives::rw_lock::RwLock;
use crate::primitives::scheduled::{self, JobRecord, ScheduledJobBuilder};
use crate::primitives::semaphore::Semaphore;
use crate::primitives::{admin::break_lock, adopt};
use crate::runtime;
use std::{fmt::Display, time::Duration};

impl Client {
    /// Returns a handle for atomic updates, which need a single-server client.
    pub fn atomic(&self) -> Atomic {
        self.handle.atomic()
    }

    /// Force-releases everything held under `name`, and returns a new fencing token.
    ///
    /// This is an operator's tool for a holder that is gone or must be removed. It frees the lock, all permits of the
    /// semaphore and the read-write lock, and hands them to their waiters. It also succeeds if nothing is held.
    ///
    /// The token is larger than that of every earlier lease and smaller than that of every later one. Once a protected
    /// resource has seen it, the old holder's writes are rejected there. The old lease is lost, with the reason
    /// `taken`, at its next renewal, or when it ends if it is not renewed.
    ///
    /// If the holder leads an election with a `lock_delay`, the lock stays taken until its next renewal is due and the
    /// delay has passed.
    ///
    /// # Errors
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the server or the quorum did not confirm it. The error's
    ///   outcome shows whether it may have been applied.
    /// - [`Refused`](crate::ErrorKind::Refused): permissions are missing, the key is not a lock, or the fencing tokens
    ///   are exhausted.
    /// - [`Invalid`](crate::ErrorKind::Invalid): `name` is invalid. Nothing was sent.
    /// - [`Closed`](crate::ErrorKind::Closed): the client is closed.
    ///
    /// # Cancel safety
    /// Dropping the future does not stop the operation.
    pub async fn break_lock(&self, name: &str) -> Result<u64> {
        break_lock::break_lock(&self.handle, name).await
    }

    /// Returns a lock's holder, remaining time and number of waiters, without changing anything.
    ///
    /// On etcd and ZooKeeper, it reports no fencing token for a free lock.
    ///
    /// # Errors
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the server or the quorum did not respond.
    /// - [`Refused`](crate::ErrorKind::Refused): permissions are missing, or the key is not a lock.
    /// - [`Invalid`](crate::ErrorKind::Invalid): `name` is invalid. Nothing was sent.
    /// - [`Closed`](crate::ErrorKind::Closed): the client is closed.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn inspect(&self, name: &str) -> Result<LockInfo> {
        let keys = keys::for_lock(name, self.handle.settings())?;
        self.handle.run(name, |client| async move { Ok(inspect::inspect(&client, &keys).await?.0) }).await
    }

    /// Returns the holders and waiters of the lock, semaphore and read-write lock called `name`.
    ///
    /// Errors and cancel safety are as for [`Client::inspect`].
    pub async fn status(&self, name: &str) -> Result<Status> {
        let [lock, rw, permits] = Mode::KINDS.map(|mode| keys::for_mode(name, self.handle.settings(), mode));
        let keys = [lock?, rw?, permits?];
        self.handle.run(name, |client| async move { status::status(&client, &keys).await }).await
    }

    /// Lists the names that start with `prefix` and are held or waited for on any server.
    ///
    /// With `exact_keys`, recently held names are included. This scans all keys of each server, about 500 per command,
    /// and needs permission to run SCAN.
    ///
    /// On etcd, it can time out from about 100,000 stored job results on, and fails with `not valid etcd gRPC` above 64 MiB. Held locks
    /// are not affected.
    ///
    /// # Errors
    /// Unavailable, Refused or Closed, as for [`Client::inspect`].
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn names(&self, prefix: &str) -> Result<Names> {
        let (client, prefix) = (self.handle.state()?.clone(), prefix.to_owned());
        runtime::run(Box::pin(async move { status::names(&client, &prefix).await })).await
    }

    /// Takes over a lease exported by [`Lease::export`], with its fencing token, TTL, renewal setting and label.
    ///
    /// The client must use the same servers and prefix as the exporting one. The remainder of `max_hold` counts from
    /// the adoption. While the servers are unavailable, it retries for 5 s or a third of the TTL, whichever is less.
    /// If the retries end after a request has timed out, the outcome is unknown. A drain either refuses the call before
    /// it sends anything, or waits for it.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lease expired or was already adopted, or the lock was taken away.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the server or the quorum did not respond. Whatever was taken
    ///   over is released.
    /// - [`Refused`](crate::ErrorKind::Refused): the servers rejected the request permanently.
    /// - [`Invalid`](crate::ErrorKind::Invalid): `export` is not an exported lease, or its TTL is too short for this
    ///   client's options.
    /// - [`Closed`](crate::ErrorKind::Closed): the client is closed.
    ///
    /// # Cancel safety
    /// Dropping the future releases the lock in the background, on the servers where it had been taken over.
    pub async fn adopt(&self, export: &str) -> Result<Lease> {
        adopt::adopt(&self.handle, export).await
    }

    /// Creates a handle for the election `name`, without a network call.
    ///
    /// The election uses the [lock](Client::lock) of the same name, so `inspect` shows its leader and `break_lock`
    /// deposes it.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): the name or an option is invalid.
    pub fn election(&self, name: impl Into<String>, options: ElectionOptions) -> Result<Election> {
        Election::new(&self.handle, name.into(), options)
    }

    /// Creates a lock without a network call. An invalid name or option is reported when you acquire it.
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        Lock::new(self.handle.clone(), [name.into()], LockOptions::default())
    }

    /// Creates a lock, and checks its name and options immediately.
    ///
    /// # Errors
    /// Invalid, with the name and value of the offending argument.
    pub fn lock_with(&self, name: impl Into<String>, options: LockOptions) -> Result<Lock> {
        Lock::new(self.handle.clone(), [name.into()], options).validated()
    }

    /// Returns what `read` finds. Otherwise one caller of all processes runs `make` under the lock `name`.
    ///
    /// See [`Lock::get_or_run`], which also takes the lock's options.
    pub fn get_or_run<N, T, E, R, F, M>(
        &self,
        name: N,
        read: R,
        make: M,
    ) -> impl Future<Output = Result<Result<T, E>>> + use<N, T, E, R, F, M>
    where
        N: Into<String>,
        E: Display,
        R: FnMut() -> F,
        F: Future<Output = Result<Option<T>, E>>,
        M: AsyncFnOnce(&Lease) -> Result<T, E>,
    {
        self.lock(name).get_or_run(read, make)
    }

    /// Creates a multi-lock, which acquires all of `names` or none of them.
    ///
    /// Callers that list the names in different orders cannot deadlock each other. The [`Lease`] has one fencing token
    /// for all the locks, and is lost as soon as any of them is lost. Until the last lock is granted, the earlier ones
    /// are renewed, even if `renew` is off.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `names` is empty, has over 1000 entries or names a lock twice, or a
    ///   name or option is invalid.
    pub fn lock_all(&self, names: impl IntoIterator<Item = impl Into<String>>, options: LockOptions) -> Result<Lock> {
        Lock::all(&self.handle, collect_strings("names", names, MAX_NAMES, MAX_NAME_BYTES)?, options)
    }

    /// Creates a handle for the token bucket `name`, without a network call.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `name` is invalid; `limit` is over 2^32; `burst` is 0, over 2^32, or
    ///   takes over a year to refill; `per` is below 1 ms or over a year; or `batch` is 0 or exceeds the burst.
    pub fn rate_limit(&self, name: impl Into<String>, rate: Rate) -> Result<RateLimit> {
        self.handle.rate_limit(name, rate)
    }

    /// Creates a handle for the run-once job `name`, without a network call.
    ///
    /// The job counts as done while its result is stored, which is for `keep`. With a `keep` of zero, it runs on every
    /// call, but never concurrently. A running job holds the [lock](Client::lock) of the same name.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): the name, `keep` or an option is invalid.
    pub fn run_once(&self, name: impl Into<String>, keep: Duration, options: RunOnceOptions) -> Result<RunOnce> {
        RunOnce::new(&self.handle, name.into(), keep, options)
    }

    /// Starts configuring the [scheduled job](crate::ScheduledJob) `name`, which runs once per tick across all machines.
    ///
    /// A running job holds the [lock](Client::lock) of the same name.
    pub fn scheduled(&self, name: impl Into<String>) -> ScheduledJobBuilder {
        ScheduledJobBuilder::new(self.handle.clone(), name.into())
    }

    /// Returns the last success and the last attempt of the [scheduled job](Client::scheduled) `name`.
    ///
    /// The record expires 400 days after the last run. Errors and cancel safety are as for [`Client::inspect`].
    pub async fn job_record(&self, name: &str) -> Result<JobRecord> {
        scheduled::read_record(&self.handle, name).await
    }

    /// Reads the records of up to 1000 [scheduled jobs](Client::scheduled), and formats them as Prometheus gauges.
    ///
    /// Errors and cancel safety are as for [`Client::inspect`].
    pub async fn job_metrics(&self, names: impl IntoIterator<Item = impl Into<String>>) -> Result<String> {
        scheduled::prometheus(&self.handle, collect_strings("names", names, MAX_NAMES, MAX_NAME_BYTES)?).await
    }

    /// Creates a handle for the read-write lock `name`, without a network call. It is independent of the
    /// [lock](Client::lock) of the same name.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `name` is invalid.
    pub fn rw_lock(&self, name: impl Into<String>) -> Result<RwLock> {
        RwLock::new(&self.handle, name.into())
    }

    /// Creates a handle for the semaphore `name` with `permits` permits, without a network call.
    ///
    /// The number may change between deploys. Each caller is admitted when fewer permits are held than its own number
    /// allows. Callers with a larger number do not wait behind those with a smaller one.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `name` is invalid, `permits` is 0, or the client is a quorum. Three
    ///   servers with two permits each could admit three holders.
    pub fn semaphore(&self, name: impl Into<String>, permits: u32) -> Result<Semaphore> {
        Semaphore::new(&self.handle, name.into(), permits)
    }
}

impl PlainLock {
    /// Creates a handle for `names`, with `wait` as the timeout of each call. With `exact_keys`, a name can be any
    /// bytes. A name that is passed twice counts once.
    ///
    /// The first waiter polls every `poll_interval`, because a release by the other library notifies nobody.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): a name or duration is invalid.
    pub fn new(
        client: &Client,
        names: Vec<impl AsRef<[u8]>>,
        wait: Option<Wait>,
        poll_interval: Duration,
    ) -> Result<PlainLock> {
        PlainLock::with_handle(&client.handle, names, wait, poll_interval)
    }
}
