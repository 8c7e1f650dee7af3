//! The blocking semaphore.

use super::{Lock, wait};
use crate::{Holder, LockOptions, Result};

/// A semaphore, which limits the number of concurrent holders. See [`crate::Semaphore`].
#[derive(Clone, Debug)]
pub struct Semaphore(pub(super) crate::Semaphore);

impl Semaphore {
    /// Returns the lock that acquires this semaphore's permits. See [`crate::Semaphore::permit`].
    pub fn permit(&self) -> Lock {
        self.0.permit().into()
    }

    /// Returns the lock that acquires this semaphore's permits, and checks `options` immediately. See [`crate::Semaphore::permit_with`].
    pub fn permit_with(&self, options: LockOptions) -> Result<Lock> {
        self.0.permit_with(options).map(Lock::from)
    }

    /// Returns the same semaphore, for leases that take `n` permits together. See [`crate::Semaphore::taking`].
    pub fn taking(&self, n: u32) -> Result<Semaphore> {
        self.0.taking(n).map(Semaphore)
    }

    /// Returns the number of free permits. See [`crate::Semaphore::available`].
    pub fn available(&self) -> Result<u32> {
        wait(self.0.available())
    }

    /// Returns the current holders of permits. See [`crate::Semaphore::holders`].
    pub fn holders(&self) -> Result<Vec<Holder>> {
        wait(self.0.holders())
    }
}
