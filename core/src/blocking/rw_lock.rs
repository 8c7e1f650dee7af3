//! The blocking read-write lock.

use super::Lock;
use crate::{LockOptions, Result};

/// A read-write lock, held by any number of readers or by one writer. See [`crate::RwLock`].
#[derive(Clone, Debug)]
pub struct RwLock(pub(super) crate::RwLock);
super::async_conversions!(RwLock);

impl RwLock {
    /// Returns the lock for shared (read) access. See [`crate::RwLock::read`].
    pub fn read(&self) -> Lock {
        self.0.read().into()
    }

    /// Returns the lock for exclusive (write) access. See [`crate::RwLock::write`].
    pub fn write(&self) -> Lock {
        self.0.write().into()
    }

    /// Returns the lock for shared (read) access, and checks `options` immediately. See [`crate::RwLock::read_with`].
    pub fn read_with(&self, options: LockOptions) -> Result<Lock> {
        self.0.read_with(options).map(Lock::from)
    }

    /// Returns the lock for exclusive (write) access, and checks `options` immediately. See [`crate::RwLock::write_with`].
    pub fn write_with(&self, options: LockOptions) -> Result<Lock> {
        self.0.write_with(options).map(Lock::from)
    }

    /// Returns the read-write lock's name.
    pub fn name(&self) -> &str {
        self.0.name()
    }
}
