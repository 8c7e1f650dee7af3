//! The blocking lease.

use super::wait;
use crate::{LostReason, Result};
use std::time::Duration;

/// A held lock, valid until it is released, dropped or lost. See [`crate::Lease`].
#[derive(Debug)]
#[must_use = "dropping a lease releases it"]
pub struct Lease(pub(super) crate::Lease);
super::async_conversions!(Lease);

impl From<Lease> for crate::Lease {
    fn from(lease: Lease) -> crate::Lease {
        lease.0
    }
}

impl Lease {
    /// Returns the async lease, for example for a [fenced transaction](crate::sql).
    pub fn as_async(&self) -> &crate::Lease {
        &self.0
    }

    /// Returns the lock's name. For a multi-lock, it is the first name. See [`crate::Lease::name`].
    pub fn name(&self) -> &str {
        self.0.name()
    }

    /// Returns the names of all the lease's locks, in the order in which they were passed.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.names()
    }

    /// Returns the fencing token, which is larger than that of every earlier lease of this lock.
    /// A reader gets the last writer's token. See [`crate::Lease::fence`].
    pub fn fence(&self) -> u64 {
        self.0.fence()
    }

    /// Returns the TTL with which the lease was acquired or last extended.
    pub fn ttl(&self) -> Duration {
        self.0.ttl()
    }

    /// Returns whether the lease is still held, by the local clock. See [`crate::Lease::held`].
    pub fn held(&self) -> bool {
        self.0.held()
    }

    /// Returns the time until the lease's deadline, or zero once it is released or lost. See [`crate::Lease::remaining`].
    pub fn remaining(&self) -> Duration {
        self.0.remaining()
    }

    /// Fails with Lost or Closed unless the lease is still held. This makes no network call. See [`crate::Lease::ensure_held`].
    pub fn ensure_held(&self) -> Result<()> {
        self.0.ensure_held()
    }

    /// Returns why the lease was lost, or `None` if it was not.
    pub fn lost_reason(&self) -> Option<LostReason> {
        self.0.lost_reason()
    }

    /// Returns whether the lease was ended by [`Lease::release`] or [`Lease::export`] while it was still held.
    pub fn released(&self) -> bool {
        self.0.released()
    }

    /// Checks with the servers that the lease is still held, without extending it. See [`crate::Lease::confirm`].
    pub fn confirm(&self) -> Result<()> {
        wait(self.0.confirm())
    }

    /// Resets the remaining time to `ttl` (by default the lease's TTL), and returns the new remaining time. See [`crate::Lease::extend`].
    pub fn extend(&self, ttl: Option<Duration>) -> Result<Duration> {
        wait(self.0.extend(ttl))
    }

    /// Gives up the lease, and returns a secret string with which another process can adopt it once. See [`crate::Lease::export`].
    pub fn export(&self) -> Result<String> {
        wait(self.0.export())
    }

    /// Converts a write lease to a read lease, without letting another writer in between. See [`crate::Lease::downgrade`].
    pub fn downgrade(&self) -> Result<Lease> {
        wait(self.0.downgrade()).map(Lease)
    }

    /// Releases the lease. Returns false if it was already released, and fails with Lost if it was lost. See [`crate::Lease::release`].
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

    /// Waits until somebody waits for this lease's lock. Returns false if the lease ends first, or after `timeout` if there is one. Between
    /// the steps of your work, pass a timeout of zero. See [`crate::Lease::wanted`] and [`crate::Lease::wait_wanted`].
    ///
    /// # Errors
    /// Invalid if this client's own waiters would poll, or if it is called inside a callback. Closed in another process.
    pub fn wait_wanted(&self, timeout: Option<Duration>) -> Result<bool> {
        wait(self.0.wait_wanted(timeout))
    }
}
