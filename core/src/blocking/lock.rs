//! The blocking lock, which can be reentrant.

use super::{Lease, wait};
use crate::primitives::{lock::flight::Step, reentrant, scoped};
use crate::runtime::body::check_output;
use crate::{Result, Wait};
use std::{fmt::Display, time::Duration};

/// A lock's name and options. It is reusable, and threads can share it. See [`crate::Lock`].
#[derive(Clone, Debug)]
#[must_use = "a lock holds nothing until it is acquired"]
pub struct Lock {
    lock: crate::Lock,
    reentrant: bool,
}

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

impl Lock {
    /// Sets how long the backend keeps the lock if it is not renewed. Defaults to the client's setting, else 30 s.
    pub fn ttl(self, ttl: Duration) -> Lock {
        Lock { lock: self.lock.ttl(ttl), ..self }
    }

    /// Sets the timeout for acquiring. Zero makes one attempt. Defaults to the client's setting, else no timeout.
    pub fn wait(self, wait: impl Into<Wait>) -> Lock {
        Lock { lock: self.lock.wait(wait), ..self }
    }

    /// Sets whether the lease is renewed in the background, every third of its TTL. Defaults to true.
    pub fn renew(self, renew: bool) -> Lock {
        Lock { lock: self.lock.renew(renew), ..self }
    }

    /// Sets the time after the grant at which the lease is lost and the lock becomes free. Defaults to no limit.
    pub fn max_hold(self, max_hold: Duration) -> Lock {
        Lock { lock: self.lock.max_hold(max_hold), ..self }
    }

    /// Sets a description of the holder, at most 256 bytes. Defaults to the client's setting.
    pub fn label(self, label: impl Into<String>) -> Lock {
        Lock { lock: self.lock.label(label), ..self }
    }

    /// Makes the acquire part of the work that holds `lease`, on any thread. See [`crate::Lock::within`].
    pub fn within(self, lease: &Lease) -> Lock {
        Lock { lock: self.lock.within(&lease.0), ..self }
    }

    /// Sets whether the thread that holds the lock can acquire it again. Defaults to false.
    ///
    /// A nested acquire through the same client returns another lease immediately, with the same fencing token and no network call. Both
    /// acquires must be reentrant, and only the outer one's options apply. The last lease to be released or dropped releases the lock, and
    /// a loss reaches all of them.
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
    pub fn name(&self) -> &str {
        self.lock.name()
    }

    /// Returns all the lock's names, in the order that you passed them.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.lock.names()
    }

    /// Acquires the lock, runs `body`, releases the lock, and returns the body's output. The lock is also released if `body` panics.
    ///
    /// Nothing interrupts `body` when the lease is lost, so check the lease between the steps of long work. The result is then
    /// [`Lost`](crate::ErrorKind::Lost), whatever `body` returns. See [`crate::Lock::run`] for the other errors.
    ///
    /// # Examples
    /// ```no_run
    /// # let client = quorlock::blocking::Client::new("redis://localhost")?;
    /// client.lock("reports/daily").run(|lease| {
    ///     for page in (1..=100).take_while(|_| lease.held()) {
    ///         println!("page {page}, fencing token {}", lease.fence());
    ///     }
    /// })?;
    /// # Ok::<(), quorlock::Error>(())
    /// ```
    pub fn run<T>(&self, body: impl FnOnce(&Lease) -> T) -> Result<T> {
        check_output::<T>()?;
        let lease = self.acquire()?;
        let output = body(&lease);
        scoped::ended_in_time(lease.release()).map(|()| output)
    }

    /// Returns what `read` finds. Otherwise one caller of all processes runs `make`, which stores what `read` looks for, and returns it.
    ///
    /// Write `??`: the outer error is the lock's, and the inner one is yours. See [`crate::Lock::get_or_run`].
    ///
    /// # Examples
    /// ```no_run
    /// # fn load_page() -> std::io::Result<Option<String>> { Ok(None) }
    /// # fn render_and_save_page() -> std::io::Result<String> { Ok(String::new()) }
    /// # let client = quorlock::blocking::Client::new("redis://localhost")?;
    /// let page = client.lock("pages/home").get_or_run(load_page, |_lease| render_and_save_page())??;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn get_or_run<T, E: Display>(
        &self,
        mut read: impl FnMut() -> Result<Option<T>, E>,
        make: impl FnOnce(&Lease) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        check_output::<T>()?;
        self.lock.check_for_flight()?;
        if let Some(found) = read().transpose() {
            return Ok(found);
        }
        let flight = self.lock.flight();
        let lease = loop {
            if let Some(lease) = self.reenter()? {
                break lease;
            }
            let failure = match wait(flight.next(Vec::new()))? {
                Step::Run(lease) => break self.wrap(lease),
                Step::Read => None,
                Step::Failed(error) => Some(error),
            };
            if let Some(found) = read().transpose() {
                return Ok(found);
            }
            failure.map_or(Ok(()), Err)?;
        };
        let make = || make(&lease).inspect_err(|error| _ = flight.fail(&error.to_string()));
        let output = read().transpose().unwrap_or_else(make);
        scoped::ended_in_time(lease.release()).map(|()| output)
    }

    /// Acquires the lock, blocking for up to its `wait` timeout. Waiters are served in FIFO order. See [`crate::Lock::acquire`].
    pub fn acquire(&self) -> Result<Lease> {
        match self.reenter()? {
            Some(lease) => Ok(lease),
            None => wait(self.lock.acquire()).map(|lease| self.wrap(lease)),
        }
    }

    /// Acquires the lock without waiting. Returns `None` if it is held. See [`crate::Lock::try_acquire`].
    pub fn try_acquire(&self) -> Result<Option<Lease>> {
        match self.reenter() {
            Ok(None) => Ok(wait(self.lock.try_acquire())?.map(|lease| self.wrap(lease))),
            Err(error) if error.deadlock() => Ok(None),
            entered => entered,
        }
    }

    fn reenter(&self) -> Result<Option<Lease>> {
        if self.reentrant { Ok(reentrant::reenter_on_this_thread(&self.lock)?.map(Lease)) } else { Ok(None) }
    }

    fn wrap(&self, lease: crate::Lease) -> Lease {
        if self.reentrant {
            reentrant::own_on_this_thread(&lease);
        }
        Lease(lease)
    }
}
