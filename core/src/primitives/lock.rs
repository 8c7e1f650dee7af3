//! `Lock`: a name and the options for acquiring it.

mod borrowing;
mod endless_wait;
pub(crate) mod flight;

use crate::backend::keys::{self, Keys};
use crate::backend::mode::Mode;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::acquiring::acquire;
use crate::lease::client_handle::ClientHandle;
use crate::lease::handle::Lease;
use crate::options::{Caller, HolderId, LockOptions, LockSettings, Wait};
use crate::primitives::multi_lock;
use crate::runtime::interrupt::InterruptMark;
use crate::runtime::{self, executor};
use std::sync::Arc;
use std::time::Duration;
use tracing::Instrument;

/// This is limited because each permit is an entry on the server.
const MAX_PERMITS_PER_LEASE: u32 = 1000;

/// A lock's name and options. It is reusable, and threads and tasks can share it.
///
/// [`Lock::run`] holds the lock while a closure runs. [`Lock::acquire`] returns a [`Lease`], which holds it until you release or drop it.
/// A holder that acquires it again waits like any other caller, unless it passes its lease to [`Lock::within`].
///
/// Get one from [`Client::lock`](crate::Client::lock) or [`Client::lock_all`](crate::Client::lock_all), or from a
/// [semaphore](crate::Semaphore) or a [read-write lock](crate::RwLock). The methods that set an option accept any value. [`Lock::acquire`]
/// reports an invalid one before anything is sent.
#[derive(Clone, Debug)]
#[must_use = "a lock holds nothing until it is acquired"]
pub struct Lock {
    pub(super) handle: ClientHandle,
    /// One name, or several for a multi-lock.
    names: Arc<[String]>,
    pub(super) options: LockOptions,
    mode: Mode,
    /// How long the lock stays taken after its holder fails: an election's `lock_delay`, or a job's `retry_after`.
    pub(super) release_delay: Duration,
    /// See [`Lock::inside`].
    blocks: Vec<u64>,
    is_election: bool,
}

impl Lock {
    /// For bindings: a number for [`Lock::inside`] which says that the caller's database transaction has written.
    ///
    /// The holder may be waiting for that transaction's rows or locks, so a wait without a timeout fails as a deadlock after one TTL.
    #[doc(hidden)]
    pub const IN_TRANSACTION: u64 = u64::MAX - 1;

    pub(crate) fn new(handle: ClientHandle, names: impl Into<Arc<[String]>>, options: LockOptions) -> Lock {
        let names = names.into();
        Lock {
            handle,
            names,
            options,
            mode: Mode::Exclusive,
            release_delay: Duration::ZERO,
            blocks: vec![],
            is_election: false,
        }
    }

    /// Creates a multi-lock, and validates its names and options.
    pub(crate) fn all(handle: &ClientHandle, names: Vec<String>, options: LockOptions) -> Result<Lock> {
        if names.is_empty() {
            return Err(Error::invalid("names", "[]", "must contain from 1 to 1000 names"));
        }
        let lock = Lock::new(handle.clone(), names, options).validated()?;
        let mut sorted: Vec<_> =
            lock.names().map(|name| (keys::canonical_name(name, handle.settings()), name)).collect();
        sorted.sort_by_key(|(canonical, _)| *canonical);
        if let Some(pair) = sorted.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(Error::invalid("names", format_args!("{:?}", pair[1].1), "is given twice"));
        }
        Ok(lock)
    }

    pub(super) fn in_mode(self, mode: Mode) -> Lock {
        Lock { mode, ..self }
    }

    pub(super) fn for_election(self) -> Lock {
        Lock { is_election: true, ..self }
    }

    pub(super) fn with_release_delay(self, release_delay: Duration) -> Lock {
        Lock { release_delay, ..self }
    }

    /// For bindings: sets the blocks of code that the caller is inside, as numbered by [`Lease::in_block`].
    ///
    /// If one of them holds the lock, an acquire fails immediately as a deadlock. A caller inside a block that holds any lease is still
    /// served while the client drains. [`SOME_BLOCK`](crate::bridge::SOME_BLOCK) stands for an unknown block.
    #[doc(hidden)]
    pub fn inside(self, blocks: Vec<u64>) -> Lock {
        Lock { blocks, ..self }
    }

    /// Returns a copy with these options, after validating them.
    pub(super) fn with_options(&self, options: LockOptions) -> Result<Lock> {
        Lock { options, ..self.clone() }.validated()
    }

    /// Checks what [`Lock::resolve`] checks, without building the keys.
    pub(crate) fn validated(self) -> Result<Lock> {
        let settings = self.handle.settings();
        self.names().try_for_each(|name| keys::validate_name(name, settings))?;
        self.check_permits()?;
        settings.lock_settings(&self.options)?;
        Ok(self)
    }

    fn check_permits(&self) -> Result<()> {
        let Mode::Permits { count, total } = self.mode else { return Ok(()) };
        let max = total.min(MAX_PERMITS_PER_LEASE);
        if !(1..=max).contains(&count) {
            return Err(Error::invalid("n", count, format_args!("must be from 1 to {max}")));
        }
        Ok(())
    }

    /// Sets how long the backend keeps the lock if it is not renewed. Defaults to the client's setting, else 30 s.
    pub fn ttl(mut self, ttl: Duration) -> Lock {
        self.options.ttl = Some(ttl);
        self
    }

    /// Sets the timeout for acquiring. Zero makes one attempt. Defaults to the client's setting, else no timeout.
    pub fn wait(mut self, wait: impl Into<Wait>) -> Lock {
        self.options.wait = Some(wait.into());
        self
    }

    /// Sets whether the lease is renewed in the background, every third of its TTL. Defaults to true.
    pub fn renew(mut self, renew: bool) -> Lock {
        self.options.renew = Some(renew);
        self
    }

    /// Sets the time after the grant at which the lease is lost and the lock becomes free. Defaults to no limit.
    pub fn max_hold(mut self, max_hold: Duration) -> Lock {
        self.options.max_hold = Some(max_hold);
        self
    }

    /// Sets a description of the holder, at most 256 bytes. Defaults to the client's setting.
    pub fn label(mut self, label: impl Into<String>) -> Lock {
        self.options.label = Some(label.into());
        self
    }

    /// Makes the acquire part of the work that holds `lease`, in any task or thread. This is how locks nest.
    ///
    /// If `lease` holds this lock, the acquire returns another lease immediately, with the same fencing token and no network call. Its
    /// options have no effect, a loss reaches both leases, and the last one to end releases the lock. Callers that pass the same lease do
    /// not exclude each other. For any other lock it is an ordinary acquire, which a [closing](crate::Client::close) client still admits.
    ///
    /// The acquire fails with Lost if `lease` is lost, and with Invalid if it was released or belongs to another client. It fails
    /// immediately with Busy if `lease` has only part of what it asks for, such as the read side of a write lock.
    ///
    /// An election or a job of the same name fails with Invalid, because it needs a lease of its own. [`Lease::extend`]
    /// affects every level of nesting, and an export or a downgrade needs the only remaining level.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn demo(client: quorlock::Client) -> quorlock::Result<()> {
    /// let outer = client.lock("orders/42").acquire().await?;
    /// let inner = client.lock("orders/42").within(&outer).acquire().await?;
    /// assert_eq!(inner.fence(), outer.fence());
    /// # Ok(()) }
    /// ```
    pub fn within(self, lease: &Lease) -> Lock {
        Lock { handle: self.handle.within(lease), ..self }
    }

    /// Enters the lease that was passed to [`Lock::within`], if there is one and it covers `locks`.
    fn enter_outer_lease(&self, locks: &[(String, Keys)]) -> Result<Option<Lease>> {
        let Some(within) = &self.handle.within else { return Ok(None) };
        within.enter(self.handle.existing_state(), locks)
    }

    /// Checks the lease that was passed to [`Lock::within`], for an election or a job, which needs a lease of its own.
    pub(super) fn refuse_reentry(&self) -> Result<()> {
        match &self.handle.within {
            Some(within) if self.enter_outer_lease(&self.resolve()?.0)?.is_some() => {
                Err(within.invalid("an election or a job needs a lease of its own, so it needs another name"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the lock's name. For a multi-lock, it is the first name.
    pub fn name(&self) -> &str {
        &self.names[0]
    }

    /// Returns all the lock's names, in the order that you passed them.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }

    /// Validates the lock, and returns each name with its keys, and the options with their defaults filled in.
    pub(super) fn resolve(&self) -> Result<(Vec<(String, Keys)>, LockSettings)> {
        self.check_permits()?;
        let settings = self.handle.settings();
        let mut locks = Vec::with_capacity(self.names.len());
        for name in self.names.iter() {
            locks.push((name.clone(), keys::for_mode(name, settings, self.mode)?));
        }
        let blocks = self.blocks.iter().copied().map(HolderId::of_block);
        let ids = blocks.chain(self.handle.holder_ids());
        let caller = Caller { ids: ids.collect(), is_standby: self.is_election, ..Caller::default() };
        Ok((locks, LockSettings { lock_delay: self.release_delay, caller, ..settings.lock_settings(&self.options)? }))
    }

    /// Acquires the lock, waiting up to its `wait` timeout. Waiters are served in FIFO order.
    ///
    /// At exit, the lease belongs to the thread on which it was acquired, even if its task has moved. So does that of a
    /// [`Lock::run`] whose closure began outside a task. Prefer `run` inside the task.
    ///
    /// # Errors
    /// - [`Busy`](ErrorKind::Busy): the lock was still held when `wait` expired. Without a timeout, it is held by the job of
    ///   `quorlock run` that started this process.
    /// - [`Unavailable`](ErrorKind::Unavailable): the server, or a majority of the quorum, was unavailable until then. Without a timeout,
    ///   for longer than one TTL.
    /// - [`Refused`](ErrorKind::Refused): the server rejected the credentials, permissions or key type.
    /// - [`Invalid`](ErrorKind::Invalid): the name or an option is invalid. Nothing was sent.
    /// - [`Closed`](ErrorKind::Closed): the client is closed, or was closed during the wait.
    /// - [`Cancelled`](ErrorKind::Cancelled): [`Client::interrupt`](crate::Client::interrupt) was called.
    ///
    /// # Cancel safety
    /// Dropping the future cancels the attempt immediately and undoes it in the background, so nothing stays locked.
    pub fn acquire(&self) -> impl Future<Output = Result<Lease>> + Send + use<> {
        // The future owns a copy of the lock, so that it can be passed to `join!` and `spawn`.
        let lock = self.clone();
        async move {
            let (locks, settings) = lock.resolve()?;
            lock.acquire_with(locks, settings, None).await
        }
    }

    /// Like [`Lock::acquire`], as part of a call that began at `since`. An interrupt after that point cancels it.
    pub(super) async fn acquire_since(&self, since: InterruptMark) -> Result<Lease> {
        let (locks, settings) = self.resolve()?;
        self.acquire_with(locks, settings, Some(since)).await
    }

    /// Acquires the lock without waiting, whatever its `wait` is. Returns `None` if it is held.
    ///
    /// The other errors and the cancel safety are those of [`Lock::acquire`].
    pub fn try_acquire(&self) -> impl Future<Output = Result<Option<Lease>>> + Send + use<> {
        let lock = self.clone();
        async move {
            let (locks, settings) = lock.resolve()?;
            match lock.acquire_with(locks, LockSettings { wait: Wait::For(Duration::ZERO), ..settings }, None).await {
                Ok(lease) => Ok(Some(lease)),
                Err(e) if e.kind() == ErrorKind::Busy => Ok(None),
                Err(e) => Err(e),
            }
        }
    }

    pub(super) async fn acquire_with(
        &self,
        mut locks: Vec<(String, Keys)>,
        mut settings: LockSettings,
        since: Option<InterruptMark>,
    ) -> Result<Lease> {
        if let Some(lease) = self.enter_outer_lease(&locks)? {
            runtime::unless_dying().await;
            return Ok(lease);
        }
        let named = |e: Error| e.with_name(self.name());
        let client = self.handle.state().map_err(named)?.clone();
        settings.caller.first_new_lease = client.next_lease_id();
        if client.refuses(&settings.caller) {
            runtime::unless_dying().await;
            return Err(named(client.refusal()));
        }
        client.refuse_reentry_in_transaction(&settings.caller, &locks)?;
        let since = since.unwrap_or_else(|| self.handle.interrupt_mark(&client));
        // A span calls the subscriber, which must not run on the executor.
        let span = match executor::in_task() {
            true => tracing::Span::none(),
            false => tracing::info_span!(target: "quorlock", "quorlock.acquire", quorlock.name = self.name()),
        };
        let process = client.process;
        let may_be_endless = settings.wait == Wait::Forever;
        let is_limited = may_be_endless && self.blocks.contains(&Lock::IN_TRANSACTION);
        if is_limited {
            settings.wait = Wait::For(settings.ttl);
        }
        let work = Box::pin(async move {
            if may_be_endless && let Some(job) = endless_wait::enclosing_job(&client.settings, &locks) {
                Box::pin(endless_wait::refuse_lock_of(job, &client)).await?;
            }
            match locks.pop() {
                Some((name, keys)) if locks.is_empty() => acquire::acquire(&client, name, keys, settings, &since).await,
                last => {
                    locks.extend(last);
                    client.count_failure(Box::pin(multi_lock::acquire(&client, locks, &settings, &since))).await
                }
            }
        });
        let result = process.run(work).instrument(span).await;
        if is_limited { result.map_err(endless_wait::as_deadlock) } else { result }
    }
}
