//! The blocking client.

use super::{Atomic, Election, Lease, Lock, RateLimit, RunOnce, RwLock, ScheduledJobBuilder, Semaphore, wait};
use crate::{
    ClientOptions, ElectionOptions, IntoUrls, JobRecord, LockInfo, LockOptions, Names, Rate, RateLimitStats, Result,
    RunOnceOptions, ServerStatus, Stats, Status,
};
use std::{fmt::Display, time::Duration};

/// A blocking client for one deployment or a quorum. Create one per process; it is thread-safe and cheap to clone. See [`crate::Client`].
#[derive(Clone, Debug)]
pub struct Client(crate::Client);
super::async_conversions!(Client);

impl Client {
    /// Creates a client for one URL, or for a quorum of several. It connects on first use. See [`crate::Client::new`].
    pub fn new(urls: impl IntoUrls) -> Result<Client> {
        crate::Client::new(urls).map(Client)
    }

    /// Creates a client with options. It connects on first use. See [`crate::Client::with_options`].
    pub fn with_options(urls: impl IntoUrls, options: ClientOptions) -> Result<Client> {
        crate::Client::with_options(urls, options).map(Client)
    }

    /// Creates a lock without a network call. An invalid name or option is reported when you acquire it. See [`crate::Client::lock`].
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        self.0.lock(name).into()
    }

    /// Creates a lock, and checks its name and options immediately. See [`crate::Client::lock_with`].
    pub fn lock_with(&self, name: impl Into<String>, options: LockOptions) -> Result<Lock> {
        self.0.lock_with(name, options).map(Lock::from)
    }

    /// Returns what `read` finds. Otherwise one caller of all processes runs `make` under the lock `name`. See [`Lock::get_or_run`].
    pub fn get_or_run<T, E: Display>(
        &self,
        name: impl Into<String>,
        read: impl FnMut() -> Result<Option<T>, E>,
        make: impl FnOnce(&Lease) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        self.lock(name).get_or_run(read, make)
    }

    /// Creates a multi-lock, which acquires all the named locks or none. See [`crate::Client::lock_all`].
    pub fn lock_all(&self, names: impl IntoIterator<Item = impl Into<String>>, options: LockOptions) -> Result<Lock> {
        self.0.lock_all(names, options).map(Lock::from)
    }

    /// Creates a semaphore with `permits` permits. See [`crate::Client::semaphore`].
    pub fn semaphore(&self, name: impl Into<String>, permits: u32) -> Result<Semaphore> {
        self.0.semaphore(name, permits).map(Semaphore)
    }

    /// Creates a read-write lock, which is independent of the plain lock with the same name. See [`crate::Client::rw_lock`].
    pub fn rw_lock(&self, name: impl Into<String>) -> Result<RwLock> {
        self.0.rw_lock(name).map(RwLock)
    }

    /// Creates a leader election. See [`crate::Client::election`].
    pub fn election(&self, name: impl Into<String>, options: ElectionOptions) -> Result<Election> {
        self.0.election(name, options).map(Election)
    }

    /// Creates a job that runs once, and whose result is cached for `keep`. See [`crate::Client::run_once`].
    pub fn run_once(&self, name: impl Into<String>, keep: Duration, options: RunOnceOptions) -> Result<RunOnce> {
        self.0.run_once(name, keep, options).map(RunOnce)
    }

    /// Starts configuring a job that runs once per tick across all machines. See [`crate::Client::scheduled`].
    pub fn scheduled(&self, name: impl Into<String>) -> ScheduledJobBuilder {
        ScheduledJobBuilder(self.0.scheduled(name))
    }

    /// Returns the last success and the last attempt of a scheduled job. See [`crate::Client::job_record`].
    pub fn job_record(&self, name: &str) -> Result<JobRecord> {
        wait(self.0.job_record(name))
    }

    /// Formats the records of scheduled jobs as Prometheus gauges. See [`crate::Client::job_metrics`].
    pub fn job_metrics(&self, names: impl IntoIterator<Item = impl Into<String>>) -> Result<String> {
        wait(self.0.job_metrics(names))
    }

    /// Returns a lock's holder, remaining time and number of waiters, without changing it. See [`crate::Client::inspect`].
    pub fn inspect(&self, name: &str) -> Result<LockInfo> {
        wait(self.0.inspect(name))
    }

    /// Returns the holders and waiters of the lock, semaphore and read-write lock called `name`. See [`crate::Client::status`].
    pub fn status(&self, name: &str) -> Result<Status> {
        wait(self.0.status(name))
    }

    /// Lists the names that start with `prefix` and are held or waited for. See [`crate::Client::names`].
    pub fn names(&self, prefix: &str) -> Result<Names> {
        wait(self.0.names(prefix))
    }

    /// Force-releases a lock, and returns a fencing token that is larger than those of all earlier leases.
    /// See [`crate::Client::break_lock`].
    pub fn break_lock(&self, name: &str) -> Result<u64> {
        wait(self.0.break_lock(name))
    }

    /// Takes over a lease from the string that [`Lease::export`] returned. See [`crate::Client::adopt`].
    pub fn adopt(&self, export: &str) -> Result<Lease> {
        wait(self.0.adopt(export)).map(Lease)
    }

    /// Creates a rate limit. See [`crate::Client::rate_limit`].
    pub fn rate_limit(&self, name: impl Into<String>, rate: Rate) -> Result<RateLimit> {
        self.0.rate_limit(name, rate).map(RateLimit)
    }

    /// Returns the interface for atomic updates of Redis values. See [`crate::Client::atomic`].
    pub fn atomic(&self) -> Atomic {
        Atomic(self.0.atomic())
    }

    /// Returns this client's counters and histograms, without a network call. See [`crate::Client::stats`].
    pub fn stats(&self) -> Stats {
        self.0.stats()
    }

    /// Returns the counters of this client's rate limits. See [`crate::Client::rate_limit_stats`].
    pub fn rate_limit_stats(&self) -> RateLimitStats {
        self.0.rate_limit_stats()
    }

    /// Returns all metrics in the Prometheus text format. See [`crate::Client::prometheus`].
    pub fn prometheus(&self, labels: &[(&str, &str)]) -> Result<String> {
        self.0.prometheus(labels)
    }

    /// Returns the servers' addresses, without credentials.
    pub fn addresses(&self) -> Vec<String> {
        self.0.addresses()
    }

    /// Checks every server for up to `timeout`, and returns one status per server. See [`crate::Client::ping`].
    pub fn ping(&self, timeout: Duration) -> Result<Vec<ServerStatus>> {
        wait(self.0.ping(timeout))
    }

    /// Shuts the client down gracefully. Holders have up to `drain` to release their leases. See [`crate::Client::close`].
    pub fn close(&self, drain: Duration) -> Result<()> {
        wait(self.0.close(drain))
    }

    /// Returns whether [`Client::close`] was called. See [`crate::Client::closed`].
    pub fn closed(&self) -> bool {
        self.0.closed()
    }

    /// Returns a handle to the same client whose waits can be interrupted separately. See [`crate::Client::for_request`].
    pub fn for_request(&self) -> Client {
        Client(self.0.for_request())
    }

    /// Returns a handle to the same client that acquires everything within `lease`. See [`crate::Client::within`].
    pub fn within(&self, lease: &Lease) -> Client {
        Client(self.0.within(&lease.0))
    }

    /// Cancels the current waits with Cancelled. It is async-signal-safe. See [`crate::Client::interrupt`].
    pub fn interrupt(&self) {
        self.0.interrupt();
    }
}
