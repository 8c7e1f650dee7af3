//! Locks with several concurrent holders: the semaphore and the read-write lock.

use crate::inspect::Holder;
use crate::port::Port;
use napi_derive::napi;
use quorlock::{Lock, LockOptions, Result};

/// The handle of a core semaphore.
#[napi]
pub struct Semaphore {
    semaphore: quorlock::Semaphore,
    port: Port,
}

impl Semaphore {
    pub fn new(semaphore: quorlock::Semaphore, port: Port) -> Semaphore {
        Semaphore { semaphore, port }
    }

    /// Returns the lock that acquires the permits.
    pub fn lock(&self, options: LockOptions) -> Result<Lock> {
        self.semaphore.permit_with(options)
    }
}

#[napi]
impl Semaphore {
    /// Starts counting the free permits.
    #[napi(catch_unwind)]
    pub fn available(&self, call: f64) {
        let semaphore = self.semaphore.clone();
        self.port.run(call, async move { semaphore.available().await }, |free| free);
    }

    /// Starts listing the holders.
    #[napi(catch_unwind)]
    pub fn holders(&self, call: f64) {
        let semaphore = self.semaphore.clone();
        self.port.run(call, async move { semaphore.holders().await }, |holders| {
            holders.into_iter().map(Holder::from).collect::<Vec<_>>()
        });
    }
}

/// The handle of one side of a core read-write lock.
#[napi]
pub struct RwSide {
    lock: quorlock::RwLock,
    write: bool,
}

impl RwSide {
    pub fn new(lock: quorlock::RwLock, write: bool) -> RwSide {
        RwSide { lock, write }
    }

    /// Returns the lock that acquires this side.
    pub fn lock(&self, options: LockOptions) -> Result<Lock> {
        if self.write { self.lock.write_with(options) } else { self.lock.read_with(options) }
    }
}
