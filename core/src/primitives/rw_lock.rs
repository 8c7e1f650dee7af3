//! The read-write lock, and the downgrade of a write lease.

use crate::backend::capability::Capability;
use crate::backend::keys;
use crate::backend::mode::Mode;
use crate::error::{Error, Result};
use crate::lease::client_handle::ClientHandle;
use crate::lease::handle::Lease;
use crate::lease::rollback::roll_back;
use crate::options::LockOptions;
use crate::primitives::adopt::replace_token;
use crate::primitives::lock::Lock;
use crate::runtime;
use std::time::Duration;

/// A fair read-write lock, held by many readers or one writer. Created by [`Client::rw_lock`](crate::Client::rw_lock); cheap to clone.
///
/// Readers and writers wait in one FIFO queue, so neither starves. The fencing token increases with each writer.
/// Readers get the last writer's token; on a quorum, at least that.
///
/// # Examples
/// ```no_run
/// # async fn demo(client: quorlock::Client) -> quorlock::Result<()> {
/// let prices = client.rw_lock("prices")?;
/// prices.read().run(async |_| println!("reading, beside other readers")).await?;
/// prices.write().run(async |lease| println!("writing with token {}", lease.fence())).await?;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct RwLock(Lock);

impl RwLock {
    pub(crate) fn new(handle: &ClientHandle, name: String) -> Result<RwLock> {
        handle.require(Capability::SharedLocks, "a read-write lock")?;
        Lock::new(handle.clone(), [name], LockOptions::default()).in_mode(Mode::Read).validated().map(RwLock)
    }

    /// Returns a [`Lock`] that acquires shared read access.
    pub fn read(&self) -> Lock {
        self.0.clone()
    }

    /// Returns a [`Lock`] that acquires exclusive write access.
    pub fn write(&self) -> Lock {
        self.0.clone().in_mode(Mode::Write)
    }

    /// Like [`RwLock::read`], but takes the options as a struct and validates them immediately.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): an option is invalid.
    pub fn read_with(&self, options: LockOptions) -> Result<Lock> {
        self.read().with_options(options)
    }

    /// Like [`RwLock::write`], but takes the options as a struct and validates them immediately.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): an option is invalid.
    pub fn write_with(&self, options: LockOptions) -> Result<Lock> {
        self.write().with_options(options)
    }

    /// Returns the read-write lock's name.
    pub fn name(&self) -> &str {
        self.0.name()
    }
}

impl Lease {
    /// Converts a write lease to a read lease, without letting another writer in between.
    ///
    /// This lease ends and the returned one replaces it. Other readers can then enter.
    ///
    /// # Errors
    /// - [`Lost`](crate::ErrorKind::Lost): the lease was lost.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable): the server or the quorum did not respond. If this lease is
    ///   still held, it remains valid; otherwise the lock is released.
    /// - [`Invalid`](crate::ErrorKind::Invalid): this is not a write lease.
    /// - [`Closed`](crate::ErrorKind::Closed): the lease was released, or belongs to another process.
    ///
    /// # Cancel safety
    /// Dropping the future releases the lock in the background.
    pub async fn downgrade(&self) -> Result<Lease> {
        self.ensure_held()?;
        self.ensure_only_level("downgrade")?;
        let held = self.first_lock().clone();
        if held.keys().mode != Mode::Write {
            return Err(Error::invalid("lease", format_args!("{:?}", held.name), "is not a write lease"));
        }
        // This must not be cancelled, because no lease owns the lock between the export and the adoption. If the caller has gone, the new
        // lease is dropped, which releases it.
        runtime::run_to_completion(Box::pin(async move {
            let client = &held.client;
            // Without this, a drain could end between the two leases.
            let _in_progress = client.track_acquire();
            let export = held.export().await?;
            let keys = keys::for_mode(&export.name, &client.settings, Mode::Read)?;
            let lease = replace_token(client, &export, keys, Duration::ZERO).await;
            match &lease {
                Ok(lease) => lease.first_lock().task_bodies.share(&held.task_bodies),
                Err(_) => roll_back(client, held.keys(), &export.token, export.ttl, |_| true),
            }
            lease.map_err(|e| e.with_name(&export.name))
        }))
        .await
    }
}
