//! The blocking API, for programs without an async runtime. It mirrors the async API, and adds [reentrant locks](Lock::reentrant).
//!
//! Inside a quorlock callback, a method that would block fails with Invalid instead of deadlocking.

use crate::atomic::{Balances, Kind, TransactionOptions};
use crate::bridge::{block_on, on_runtime_thread};
use crate::error::{Error, ErrorKind, Result};
use crate::primitives::reentrant;
use crate::{
    ClientOptions, Decision, ElectionOptions, Holder, IntoUrls, JobResult, LockInfo, LockOptions, LostReason, Rate,
    RunOnceOptions, ServerStatus, Stats, Value, Wait,
};
use std::future::Future;
use std::time::Duration;

/// A blocking client for one deployment or a quorum. Create one per process; it is thread-safe and cheap to clone.
///
/// See [`crate::Client`] for details.
#[derive(Clone, Debug)]
pub struct Client(crate::Client);

/// A lock's name and options. It is reusable, and threads can share it.
///
/// See [`crate::Lock`] for details.
#[derive(Clone, Debug)]
#[must_use = "a lock holds nothing until it is acquired"]
pub struct Lock {
    lock: crate::Lock,
    reentrant: bool,
}

/// A held lock, valid until it is released, dropped or lost.
///
/// See [`crate::Lease`] for details.
#[derive(Debug)]
#[must_use = "dropping a lease releases it"]
pub struct Lease(crate::Lease);

/// Atomic updates of Redis values.
///
/// See [`crate::Atomic`] for details.
#[derive(Clone, Debug)]
pub struct Atomic(crate::Atomic);

/// A rate limit, shared by all clients that use its name.
///
/// See [`crate::RateLimit`] for details.
#[derive(Clone, Debug)]
pub struct RateLimit(crate::RateLimit);

/// A semaphore, which limits the number of concurrent holders.
///
/// See [`crate::Semaphore`] for details.
#[derive(Clone, Debug)]
pub struct Semaphore(crate::Semaphore);

/// A read-write lock, held by any number of readers or by one writer.
///
/// See [`crate::RwLock`] for details.
#[derive(Clone, Debug)]
pub struct RwLock(crate::RwLock);

/// A leader election.
///
/// See [`crate::Election`] for details.
#[derive(Clone, Debug)]
pub struct Election(crate::Election);

/// Reports the current leader and each later change.
///
/// See [`crate::LeaderWatch`] for details.
#[derive(Clone, Debug)]
pub struct LeaderWatch(crate::LeaderWatch);

/// A job that runs once across all workers.
///
/// See [`crate::RunOnce`] for details.
#[derive(Clone, Debug)]
pub struct RunOnce(crate::RunOnce);

/// The result of [`RunOnce::begin`].
///
/// See [`crate::Begun`] for details.
#[derive(Debug)]
pub enum Begun {
    /// The caller should run the job under this lease.
    Ours(Lease),
    /// The job has already run, and this is its cached result.
    Done(JobResult),
}

/// An optimistic transaction on watched keys.
///
/// See [`crate::atomic::Transaction`] for details.
#[derive(Debug)]
pub struct Transaction(crate::atomic::Transaction);

/// A value that is uploaded in parts and then replaces a key atomically.
///
/// See [`crate::atomic::Replacement`] for details.
#[derive(Debug)]
pub struct Replacement(crate::atomic::Replacement);

fn wait<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    if on_runtime_thread() {
        return Err(Error::new(
            ErrorKind::Invalid,
            "cannot make a blocking call inside a quorlock callback: make it on another thread",
        ));
    }
    block_on(future)
}

/// Converts between each blocking type and the async type that it wraps.
macro_rules! twins {
    ($($name:ident),*) => { $(
        impl From<crate::$name> for $name {
            fn from(default_keys: crate::$name) -> $name {
                $name(default_keys)
            }
        }

        impl AsRef<crate::$name> for $name {
            fn as_ref(&self) -> &crate::$name {
                &self.0
            }
        }
    )* };
}
twins!(Client, Lease, Election, RunOnce, RateLimit);

impl From<crate::Lock> for Lock {
    fn from(lock: crate::Lock) -> Lock {
        Lock { lock, reentrant: false }
    }
}

/// Returns the async lock, which is never reentrant.
impl AsRef<crate::Lock> for Lock {
    fn as_ref(&self) -> &crate::Lock {
        &self.lock
    }
}

impl From<Lease> for crate::Lease {
    fn from(lease: Lease) -> crate::Lease {
        lease.0
    }
}

impl Client {
    /// Creates a client for one URL, or for a quorum of several. It connects on first use.
    ///
    /// See [`crate::Client::new`] for details and errors.
    pub fn new(urls: impl IntoUrls) -> Result<Client> {
        crate::Client::new(urls).map(Client)
    }

    /// Creates a client with options. It connects on first use.
    ///
    /// See [`crate::Client::with_options`] for details and errors.
    pub fn with_options(urls: impl IntoUrls, options: ClientOptions) -> Result<Client> {
        crate::Client::with_options(urls, options).map(Client)
    }

    /// Creates a lock without a network call. An invalid name or option is reported when you acquire it.
    ///
    /// See [`crate::Client::lock`] for details.
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        self.0.lock(name).into()
    }

    /// Creates a lock, and checks its name and options immediately.
    ///
    /// See [`crate::Client::lock_with`] for details and errors.
    pub fn lock_with(&self, name: impl Into<String>, options: LockOptions) -> Result<Lock> {
        self.0.lock_with(name, options).map(Lock::from)
    }

    /// Creates a multi-lock, which acquires all the named locks or none.
    ///
    /// See [`crate::Client::lock_all`] for details and errors.
    pub fn lock_all(&self, names: impl IntoIterator<Item = impl Into<String>>, options: LockOptions) -> Result<Lock> {
        self.0.lock_all(names, options).map(Lock::from)
    }

    /// Creates a semaphore with `permits` permits.
    ///
    /// See [`crate::Client::semaphore`] for details and errors.
    pub fn semaphore(&self, name: impl Into<String>, permits: u32) -> Result<Semaphore> {
        self.0.semaphore(name, permits).map(Semaphore)
    }

    /// Creates a read-write lock, which is independent of the plain lock with the same name.
    ///
    /// See [`crate::Client::rw_lock`] for details and errors.
    pub fn rw_lock(&self, name: impl Into<String>) -> Result<RwLock> {
        self.0.rw_lock(name).map(RwLock)
    }

    /// Creates a leader election.
    ///
    /// See [`crate::Client::election`] for details and errors.
    pub fn election(&self, name: impl Into<String>, options: ElectionOptions) -> Result<Election> {
        self.0.election(name, options).map(Election)
    }

    /// Creates a job that runs once, and whose result is cached for `keep`.
    ///
    /// See [`crate::Client::run_once`] for details and errors.
    pub fn run_once(&self, name: impl Into<String>, keep: Duration, options: RunOnceOptions) -> Result<RunOnce> {
        self.0.run_once(name, keep, options).map(RunOnce)
    }

    /// Returns a lock's holder, remaining time and number of waiters, without changing it.
    ///
    /// See [`crate::Client::inspect`] for details and errors.
    pub fn inspect(&self, name: &str) -> Result<LockInfo> {
        wait(self.0.inspect(name))
    }

    /// Force-releases a lock, and returns a fencing token that is larger than those of all earlier leases.
    ///
    /// See [`crate::Client::break_lock`] for details and errors.
    pub fn break_lock(&self, name: &str) -> Result<u64> {
        wait(self.0.break_lock(name))
    }

    /// Takes over a lease from the string that [`Lease::export`] returned.
    ///
    /// See [`crate::Client::adopt`] for details and errors.
    pub fn adopt(&self, export: &str) -> Result<Lease> {
        wait(self.0.adopt(export)).map(Lease)
    }

    /// Creates a rate limit.
    ///
    /// See [`crate::Client::rate_limit`] for details and errors.
    pub fn rate_limit(&self, name: impl Into<String>, rate: Rate) -> Result<RateLimit> {
        self.0.rate_limit(name, rate).map(RateLimit)
    }

    /// Returns the interface for atomic updates of Redis values.
    ///
    /// See [`crate::Client::atomic`] for details.
    pub fn atomic(&self) -> Atomic {
        Atomic(self.0.atomic())
    }

    /// Returns this client's counters and histograms, without a network call.
    ///
    /// See [`crate::Client::stats`] for details.
    pub fn stats(&self) -> Stats {
        self.0.stats()
    }

    /// Checks every server for up to `timeout`, and returns one status per server.
    ///
    /// See [`crate::Client::ping`] for details and errors.
    pub fn ping(&self, timeout: Duration) -> Result<Vec<ServerStatus>> {
        wait(self.0.ping(timeout))
    }

    /// Shuts the client down gracefully. Holders have up to `drain` to release their leases.
    ///
    /// See [`crate::Client::close`] for details and errors.
    pub fn close(&self, drain: Duration) -> Result<()> {
        wait(self.0.close(drain))
    }

    /// Returns whether [`Client::close`] was called.
    ///
    /// See [`crate::Client::closed`] for details.
    pub fn closed(&self) -> bool {
        self.0.closed()
    }

    /// Returns a handle to the same client whose waits can be interrupted separately.
    ///
    /// See [`crate::Client::for_request`] for details.
    pub fn for_request(&self) -> Client {
        Client(self.0.for_request())
    }

    /// Cancels the current waits with Cancelled. It is async-signal-safe.
    ///
    /// See [`crate::Client::interrupt`] for details.
    pub fn interrupt(&self) {
        self.0.interrupt();
    }
}

impl Lock {
    /// Sets how long the backend keeps the lock if it is not renewed. Defaults to the client's setting, else 30 s.
    ///
    /// See [`crate::Lock::ttl`] for details.
    pub fn ttl(self, ttl: Duration) -> Lock {
        Lock { lock: self.lock.ttl(ttl), ..self }
    }

    /// Sets the timeout for acquiring. Zero makes one attempt. Defaults to the client's setting, else no timeout.
    ///
    /// See [`crate::Lock::wait`] for details.
    pub fn wait(self, wait: impl Into<Wait>) -> Lock {
        Lock { lock: self.lock.wait(wait), ..self }
    }

    /// Sets whether the lease is renewed in the background, every third of its TTL. Defaults to true.
    ///
    /// See [`crate::Lock::renew`] for details.
    pub fn renew(self, renew: bool) -> Lock {
        Lock { lock: self.lock.renew(renew), ..self }
    }

    /// Sets the time after the grant at which the lease is lost and the lock becomes free. Defaults to no limit.
    ///
    /// See [`crate::Lock::max_hold`] for details.
    pub fn max_hold(self, max_hold: Duration) -> Lock {
        Lock { lock: self.lock.max_hold(max_hold), ..self }
    }

    /// Sets a description of the holder, at most 256 bytes. Defaults to the client's setting.
    ///
    /// See [`crate::Lock::label`] for details.
    pub fn label(self, label: impl Into<String>) -> Lock {
        Lock { lock: self.lock.label(label), ..self }
    }

    /// Sets whether the thread that holds the lock can acquire it again. Defaults to false.
    ///
    /// A nested acquire through the same client returns another lease immediately, with the same fencing token and no network call. Both
    /// acquires must be reentrant, and only the outer one's options apply. The last lease to be released or dropped releases the lock, and a
    /// loss reaches all of them.
    ///
    /// A thread can also enter part of its multi-lock, or the read side of its write lock. Asking for more than it holds fails immediately
    /// with Busy, entering a lost lease fails with Lost, and a reentrant semaphore permit fails with Invalid.
    ///
    /// The thread stays the owner if you send the lease elsewhere, so do not pass a reentrant lease to unrelated work.
    ///
    /// # Examples
    /// ```no_run
    /// let client = quorlock::blocking::Client::new("redis://localhost")?;
    /// let lock = client.lock("orders/42").reentrant(true);
    /// let outer = lock.acquire()?;
    /// let inner = lock.acquire()?;
    /// assert_eq!(inner.fence(), outer.fence());
    /// # Ok::<(), quorlock::Error>(())
    /// ```
    pub fn reentrant(self, reentrant: bool) -> Lock {
        Lock { reentrant, ..self }
    }

    /// Returns the lock's name. For a multi-lock, it is the first name.
    ///
    /// See [`crate::Lock::name`] for details.
    pub fn name(&self) -> &str {
        self.lock.name()
    }

    /// Acquires the lock, blocking for up to its `wait` timeout. Waiters are served in FIFO order.
    ///
    /// See [`crate::Lock::acquire`] for details and errors.
    pub fn acquire(&self) -> Result<Lease> {
        match self.reenter()? {
            Some(lease) => Ok(lease),
            None => wait(self.lock.acquire()).map(|lease| self.own(lease)),
        }
    }

    /// Acquires the lock without waiting. Returns `None` if it is held.
    ///
    /// See [`crate::Lock::try_acquire`] for details and errors.
    pub fn try_acquire(&self) -> Result<Option<Lease>> {
        match self.reenter() {
            Ok(None) => Ok(wait(self.lock.try_acquire())?.map(|lease| self.own(lease))),
            Err(error) if error.deadlock() => Ok(None),
            entered => entered,
        }
    }

    fn reenter(&self) -> Result<Option<Lease>> {
        if self.reentrant { Ok(reentrant::reenter_on_this_thread(&self.lock)?.map(Lease)) } else { Ok(None) }
    }

    fn own(&self, lease: crate::Lease) -> Lease {
        if self.reentrant {
            reentrant::own_on_this_thread(&lease);
        }
        Lease(lease)
    }
}

impl Lease {
    /// Returns the async lease, for its other non-blocking methods such as `on_lost` and `abandon`.
    pub fn as_async(&self) -> &crate::Lease {
        &self.0
    }

    /// Returns the lock's name. For a multi-lock, it is the first name.
    ///
    /// See [`crate::Lease::name`] for details.
    pub fn name(&self) -> &str {
        self.0.name()
    }

    /// Returns the fencing token, which is larger than that of every earlier lease of this lock.
    ///
    /// See [`crate::Lease::fence`] for details.
    pub fn fence(&self) -> u64 {
        self.0.fence()
    }

    /// Returns whether the lease is still held, by the local clock.
    ///
    /// See [`crate::Lease::held`] for details.
    pub fn held(&self) -> bool {
        self.0.held()
    }

    /// Returns the time until the lease's deadline, or zero once it is released or lost.
    ///
    /// See [`crate::Lease::remaining`] for details.
    pub fn remaining(&self) -> Duration {
        self.0.remaining()
    }

    /// Fails with Lost or Closed unless the lease is still held. This makes no network call.
    ///
    /// See [`crate::Lease::ensure_held`] for details and errors.
    pub fn ensure_held(&self) -> Result<()> {
        self.0.ensure_held()
    }

    /// Checks with the servers that the lease is still held, without extending it.
    ///
    /// See [`crate::Lease::confirm`] for details and errors.
    pub fn confirm(&self) -> Result<()> {
        wait(self.0.confirm())
    }

    /// Resets the remaining time to `ttl` (by default the lease's TTL), and returns the new remaining time.
    ///
    /// See [`crate::Lease::extend`] for details and errors.
    pub fn extend(&self, ttl: Option<Duration>) -> Result<Duration> {
        wait(self.0.extend(ttl))
    }

    /// Gives up the lease, and returns a secret string with which another process can adopt it once.
    ///
    /// See [`crate::Lease::export`] for details and errors.
    pub fn export(&self) -> Result<String> {
        wait(self.0.export())
    }

    /// Converts a write lease to a read lease, without letting another writer in between.
    ///
    /// See [`crate::Lease::downgrade`] for details and errors.
    pub fn downgrade(&self) -> Result<Lease> {
        wait(self.0.downgrade()).map(Lease)
    }

    /// Releases the lease. Returns false if it was already released, and fails with Lost if it was lost.
    ///
    /// See [`crate::Lease::release`] for details and errors.
    pub fn release(&self) -> Result<bool> {
        wait(self.0.release())
    }

    /// Waits until the lease is lost, for up to `timeout` or else indefinitely. Returns the reason, or `None` if the timeout expired or the
    /// lease was released.
    ///
    /// # Errors
    /// Invalid if it is called inside a callback.
    pub fn wait_lost(&self, timeout: Option<Duration>) -> Result<Option<LostReason>> {
        wait(self.0.wait_lost(timeout))
    }
}

impl Semaphore {
    /// Returns the lock that acquires this semaphore's permits.
    ///
    /// See [`crate::Semaphore::permit`] for details.
    pub fn permit(&self) -> Lock {
        self.0.permit().into()
    }

    /// Returns the lock that acquires this semaphore's permits, and checks `options` immediately.
    ///
    /// See [`crate::Semaphore::permit_with`] for details and errors.
    pub fn permit_with(&self, options: LockOptions) -> Result<Lock> {
        self.0.permit_with(options).map(Lock::from)
    }

    /// Returns the same semaphore, for leases that take `n` permits together.
    ///
    /// See [`crate::Semaphore::taking`] for details and errors.
    pub fn taking(&self, n: u32) -> Result<Semaphore> {
        self.0.taking(n).map(Semaphore)
    }

    /// Returns the number of free permits.
    ///
    /// See [`crate::Semaphore::available`] for details and errors.
    pub fn available(&self) -> Result<u32> {
        wait(self.0.available())
    }

    /// Returns the current holders of permits.
    ///
    /// See [`crate::Semaphore::holders`] for details and errors.
    pub fn holders(&self) -> Result<Vec<Holder>> {
        wait(self.0.holders())
    }
}

impl RwLock {
    /// Returns the lock for shared (read) access.
    ///
    /// See [`crate::RwLock::read`] for details.
    pub fn read(&self) -> Lock {
        self.0.read().into()
    }

    /// Returns the lock for exclusive (write) access.
    ///
    /// See [`crate::RwLock::write`] for details.
    pub fn write(&self) -> Lock {
        self.0.write().into()
    }

    /// Returns the lock for shared (read) access, and checks `options` immediately.
    ///
    /// See [`crate::RwLock::read_with`] for details and errors.
    pub fn read_with(&self, options: LockOptions) -> Result<Lock> {
        self.0.read_with(options).map(Lock::from)
    }

    /// Returns the lock for exclusive (write) access, and checks `options` immediately.
    ///
    /// See [`crate::RwLock::write_with`] for details and errors.
    pub fn write_with(&self, options: LockOptions) -> Result<Lock> {
        self.0.write_with(options).map(Lock::from)
    }
}

impl Election {
    /// Waits to become the leader, and returns the lease for this term.
    ///
    /// See [`crate::Election::campaign`] for details and errors.
    pub fn campaign(&self) -> Result<Lease> {
        wait(self.0.campaign()).map(Lease)
    }

    /// Waits to become the leader, without a timeout and through outages.
    ///
    /// See [`crate::Election::next_term`] for details and errors.
    pub fn next_term(&self) -> Result<Lease> {
        wait(self.0.next_term()).map(Lease)
    }

    /// Runs `body` whenever this process is the leader, until it returns during a term.
    ///
    /// Nothing interrupts `body` when the lease is lost, so it must check the lease and return. See [`crate::Election::run`] for errors.
    pub fn run<T>(&self, mut body: impl FnMut(&Lease) -> T) -> Result<T> {
        loop {
            let lease = self.next_term()?;
            let given = body(&lease);
            if crate::primitives::election::resigned(lease.release())? {
                return Ok(given);
            }
        }
    }

    /// Returns the current leader, or `None` if there is none.
    ///
    /// See [`crate::Election::leader`] for details and errors.
    pub fn leader(&self) -> Result<Option<LockInfo>> {
        wait(self.0.leader())
    }

    /// Returns a watch that reports the current leader and each later change.
    ///
    /// See [`crate::Election::watch`] for details.
    pub fn watch(&self) -> LeaderWatch {
        LeaderWatch(self.0.watch())
    }
}

impl LeaderWatch {
    /// Returns the current leader on the first call, and then waits for each change.
    ///
    /// See [`crate::LeaderWatch::next`] for details and errors.
    pub fn next(&self) -> Result<Option<LockInfo>> {
        wait(self.0.next())
    }
}

impl RunOnce {
    /// Returns a lease if the caller should run the job, or else its cached result. It waits for a worker that is running it.
    ///
    /// See [`crate::RunOnce::begin`] for details and errors.
    pub fn begin(&self) -> Result<Begun> {
        Ok(match wait(self.0.begin())? {
            crate::Begun::Ours(lease) => Begun::Ours(Lease(lease)),
            crate::Begun::Done(result) => Begun::Done(result),
        })
    }

    /// Limits how often the job is attempted before callers get Refused. Defaults to no limit.
    ///
    /// See [`crate::RunOnce::max_attempts`] for details and errors.
    pub fn max_attempts(self, max_attempts: u32) -> Result<RunOnce> {
        self.0.max_attempts(max_attempts).map(RunOnce)
    }

    /// Records that the job is done, caches `result` and releases the lease.
    ///
    /// See [`crate::RunOnce::finish`] for details and errors.
    pub fn finish(&self, lease: &Lease, result: Option<&[u8]>) -> Result<()> {
        wait(self.0.finish(&lease.0, result))
    }

    /// Runs `body` and caches its result, unless the job has already run.
    ///
    /// Nothing interrupts `body` when the lease is lost, and the job may then run again elsewhere. See [`crate::RunOnce::run`] for errors.
    pub fn run<E: From<Error>>(&self, body: impl FnOnce(&Lease) -> Result<JobResult, E>) -> Result<JobResult, E> {
        match self.begin()? {
            Begun::Done(result) => Ok(result),
            Begun::Ours(lease) => {
                let result = body(&lease)?;
                self.finish(&lease, result.as_deref())?;
                Ok(result)
            }
        }
    }

    /// Returns the cached result, or `None` if the job has not run or the result has expired.
    ///
    /// See [`crate::RunOnce::result`] for details and errors.
    pub fn result(&self) -> Result<Option<JobResult>> {
        wait(self.0.result())
    }

    /// Clears the job's result and attempt count, so that it runs again.
    ///
    /// See [`crate::RunOnce::forget`] for details and errors.
    pub fn forget(&self) -> Result<()> {
        wait(self.0.forget())
    }
}

impl Atomic {
    /// Sets `key` to `new` if its value is `expected`, and returns whether it did. `None` means that the key is absent.
    ///
    /// See [`crate::Atomic::compare_and_set`] for details and errors.
    pub fn compare_and_set(
        &self,
        key: &str,
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
        ttl: Option<Duration>,
    ) -> Result<bool> {
        wait(self.0.compare_and_set(key, expected, new, ttl))
    }

    /// Subtracts `n` and returns the new value, or `None` if it would be below `floor`.
    ///
    /// See [`crate::Atomic::decrement_if_at_least`] for details and errors.
    pub fn decrement_if_at_least(&self, key: &str, n: i64, floor: i64) -> Result<Option<i64>> {
        wait(self.0.decrement_if_at_least(key, n, floor))
    }

    /// Adds `n` and returns the new value, or `None` if it would be above `ceiling`.
    ///
    /// See [`crate::Atomic::increment_if_at_most`] for details and errors.
    pub fn increment_if_at_most(&self, key: &str, n: i64, ceiling: i64) -> Result<Option<i64>> {
        wait(self.0.increment_if_at_most(key, n, ceiling))
    }

    /// Subtracts like [`Atomic::decrement_if_at_least`], and creates a missing key with `start` and `ttl`.
    ///
    /// See [`crate::Atomic::decrement_from`] for details and errors.
    pub fn decrement_from(
        &self,
        key: &str,
        n: i64,
        floor: i64,
        start: i64,
        ttl: Option<Duration>,
    ) -> Result<Option<i64>> {
        wait(self.0.decrement_from(key, n, floor, start, ttl))
    }

    /// Adds like [`Atomic::increment_if_at_most`], and creates a missing key with `start` and `ttl`.
    ///
    /// See [`crate::Atomic::increment_from`] for details and errors.
    pub fn increment_from(
        &self,
        key: &str,
        n: i64,
        ceiling: i64,
        start: i64,
        ttl: Option<Duration>,
    ) -> Result<Option<i64>> {
        wait(self.0.increment_from(key, n, ceiling, start, ttl))
    }

    /// Moves `amount` between two counters and returns both balances, or `None` if `from` has too little.
    ///
    /// See [`crate::Atomic::transfer`] for details and errors.
    pub fn transfer(&self, from: &str, to: &str, amount: i64) -> Result<Option<Balances>> {
        wait(self.0.transfer(from, to, amount))
    }

    /// Runs `body` in an optimistic transaction, and runs it again if one of `keys` changes before the commit.
    ///
    /// See [`crate::Atomic::transaction`] for details and errors.
    pub fn transaction<T, E: From<Error>>(
        &self,
        keys: impl IntoIterator<Item = impl Into<String>>,
        options: TransactionOptions,
        mut body: impl FnMut(&Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        let transaction = self.begin(keys, options)?;
        loop {
            transaction.attempt()?;
            match body(&transaction) {
                Ok(given) if transaction.commit()? => return Ok(given),
                Ok(_) => {}
                Err(_) if wait(async { Ok(transaction.0.must_retry().await) })? => {}
                Err(error) => {
                    transaction.discard()?;
                    return Err(error);
                }
            }
        }
    }

    /// Creates a transaction whose attempts and commit you control.
    ///
    /// See [`crate::Atomic::begin`] for details and errors.
    pub fn begin(
        &self,
        keys: impl IntoIterator<Item = impl Into<String>>,
        options: TransactionOptions,
    ) -> Result<Transaction> {
        self.0.begin(keys, options).map(Transaction)
    }

    /// Starts replacing a large value, which readers see either entirely old or entirely new.
    ///
    /// See [`crate::Atomic::replace`] for details and errors.
    pub fn replace(&self, key: &str, kind: Kind, ttl: Option<Duration>) -> Result<Replacement> {
        self.0.replace(key, kind, ttl).map(Replacement)
    }

    /// Sets `key`, or fails with Stale if it was written with a larger fencing token.
    ///
    /// See [`crate::Atomic::fenced_set`] for details and errors.
    pub fn fenced_set(&self, key: &str, value: &[u8], fence: u64, ttl: Option<Duration>) -> Result<()> {
        wait(self.0.fenced_set(key, value, fence, ttl))
    }

    /// Runs a Lua script, or fails with Stale if a larger fencing token has been seen.
    ///
    /// See [`crate::Atomic::fenced_update`] for details and errors.
    pub fn fenced_update(&self, keys: &[&str], fence: u64, script: &str, args: &[&[u8]]) -> Result<Value> {
        wait(self.0.fenced_update(keys, fence, script, args))
    }
}

impl Transaction {
    /// Starts the next attempt, and watches the keys.
    ///
    /// See [`crate::atomic::Transaction::attempt`] for details and errors.
    pub fn attempt(&self) -> Result<()> {
        wait(self.0.attempt())
    }

    /// Returns the value of a key, or `None` if it is absent.
    ///
    /// See [`crate::atomic::Transaction::get`] for details and errors.
    pub fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        wait(self.0.get(key))
    }

    /// Runs a read-only command and returns its reply.
    ///
    /// See [`crate::atomic::Transaction::read`] for details and errors.
    pub fn read(&self, command: &[&[u8]]) -> Result<Value> {
        wait(self.0.read(command))
    }

    /// Queues a command for the commit.
    ///
    /// See [`crate::atomic::Transaction::queue`] for details and errors.
    pub fn queue(&self, command: &[&[u8]]) -> Result<()> {
        self.0.queue(command)
    }

    /// Runs the queued commands. Returns false if a watched key has changed, and nothing was written.
    ///
    /// See [`crate::atomic::Transaction::commit`] for details and errors.
    pub fn commit(&self) -> Result<bool> {
        wait(self.0.commit())
    }

    /// Ends the attempt without writing.
    ///
    /// See [`crate::atomic::Transaction::discard`] for details and errors.
    ///
    /// # Errors
    /// Invalid if it is called inside a callback.
    pub fn discard(&self) -> Result<()> {
        wait(async {
            self.0.discard().await;
            Ok(())
        })
    }

    /// Returns the number of attempts so far.
    ///
    /// See [`crate::atomic::Transaction::attempts`] for details.
    pub fn attempts(&self) -> u32 {
        self.0.attempts()
    }
}

impl Replacement {
    /// Adds parts to the new value.
    ///
    /// See [`crate::atomic::Replacement::add`] for details and errors.
    pub fn add(&self, parts: Vec<Vec<u8>>) -> Result<u64> {
        wait(self.0.add(parts))
    }

    /// Replaces the key with the new value, and returns its size.
    ///
    /// See [`crate::atomic::Replacement::commit`] for details and errors.
    pub fn commit(&self) -> Result<u64> {
        wait(self.0.commit())
    }

    /// Deletes the uploaded parts and leaves the key unchanged.
    ///
    /// See [`crate::atomic::Replacement::discard`] for details and errors.
    ///
    /// # Errors
    /// Invalid if it is called inside a callback.
    pub fn discard(&self) -> Result<()> {
        wait(async {
            self.0.discard().await;
            Ok(())
        })
    }
}

impl RateLimit {
    /// Takes `n` tokens if they are available, without waiting for a refill.
    ///
    /// See [`crate::RateLimit::take`] for details and errors.
    pub fn take(&self, n: u64) -> Result<Decision> {
        match self.0.take_local(n) {
            Some(decision) => Ok(decision),
            None => wait(self.0.take(n)),
        }
    }

    /// Takes `n` tokens, waiting up to `limit` for them.
    ///
    /// See [`crate::RateLimit::acquire`] for details and errors.
    pub fn acquire(&self, n: u64, limit: impl Into<Wait>) -> Result<Decision> {
        wait(self.0.acquire(n, limit))
    }

    /// Returns `n` unused tokens.
    ///
    /// See [`crate::RateLimit::give_back`] for details and errors.
    pub fn give_back(&self, n: u64) -> Result<()> {
        wait(self.0.give_back(n))
    }

    /// Returns a limit that allows at most its number of tokens in any window.
    ///
    /// See [`crate::RateLimit::strict`] for details and errors.
    pub fn strict(&self) -> Result<RateLimit> {
        self.0.strict().map(RateLimit)
    }

    /// Returns a limit that also takes `each` tokens from `other` for every token of this one.
    ///
    /// See [`crate::RateLimit::plus`] for details and errors.
    pub fn plus(&self, other: &RateLimit, each: u64) -> Result<RateLimit> {
        self.0.plus(&other.0, each).map(RateLimit)
    }

    /// Returns the current state without taking a token.
    ///
    /// See [`crate::RateLimit::peek`] for details and errors.
    pub fn peek(&self) -> Result<Decision> {
        wait(self.0.peek())
    }

    /// Refills the limit completely.
    ///
    /// See [`crate::RateLimit::reset`] for details and errors.
    pub fn reset(&self) -> Result<()> {
        wait(self.0.reset())
    }

    /// Returns the limit's name.
    ///
    /// See [`crate::RateLimit::name`] for details.
    pub fn name(&self) -> &str {
        self.0.name()
    }
}
