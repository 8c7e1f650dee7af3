//! For bindings that keep a released lock until their caller's transaction ends: acquires that borrow such locks.
//!
//! A binding asks which of its kept leases are lenders, acquires the rest as usual, and then borrows from all of them.

use super::Lock;
use crate::backend::{keys::Keys, mode::Mode};
use crate::error::Result;
use crate::lease::handle::Lease;
use crate::lease::handle::nesting::{Coverage, coverage};
use crate::primitives::scheduled::ScheduledJob;
use crate::runtime;
use futures_util::future::try_join_all;
use std::sync::Arc;
use std::time::Duration;

impl Lock {
    /// Returns the indices of the `kept` leases that this lock can borrow from, and the lock for its other names, if there are any.
    ///
    /// A lock that one of the `open` leases has is in use, so only a reader may borrow it.
    ///
    /// # Errors
    /// Busy, as a deadlock: the caller keeps the read lock, and asks for the write lock. Invalid, as for [`Lock::acquire`].
    #[doc(hidden)]
    pub fn find_lenders(&self, kept: &[&Lease], open: &[&Lease]) -> Result<(Vec<usize>, Option<Lock>)> {
        let (mut lenders, mut other_names) = (Vec::new(), Vec::new());
        for wanted in self.resolve()?.0 {
            let has_lock = |lease: &&Lease| self.is_held_by(lease, &wanted.1);
            let is_in_use = self.mode != Mode::Read && open.iter().any(has_lock);
            let Some(lender) = kept.iter().position(has_lock).filter(|_| !is_in_use) else {
                other_names.push(wanted.0);
                continue;
            };
            if let Coverage::Deadlock(error) = coverage(&kept[lender].held_names(), &[wanted]) {
                return Err(error);
            }
            lenders.push(lender);
        }
        Ok((lenders, (!other_names.is_empty()).then(|| Lock { names: other_names.into(), ..self.clone() })))
    }

    /// Returns a lease on this lock's names, which `lenders` must hold between them. Their locks stay held until that lease has ended too.
    ///
    /// Locks with different fencing tokens are raised to the largest, as in any multi-lock. Otherwise nothing is sent.
    ///
    /// # Errors
    /// Lost or Closed if a lender has ended. Unavailable if a token cannot be raised.
    #[doc(hidden)]
    pub async fn borrow_from(&self, lenders: &[&Lease]) -> Result<Lease> {
        let lease = Lease::borrow(lenders, &self.resolve()?.0)?;
        let fence = lease.locks().map(|lock| lock.fence()).max().unwrap_or_default();
        let behind: Vec<_> = lease.locks().filter(|lock| lock.fence() < fence).cloned().collect();
        if !behind.is_empty() {
            let raise = async move { try_join_all(behind.iter().map(|lock| lock.raise_fence(fence))).await };
            runtime::run(Box::pin(raise)).await?;
        }
        Ok(lease)
    }

    /// Returns whether this lock's client has granted `lease` in this process.
    #[doc(hidden)]
    pub fn has_client_of(&self, lease: &Lease) -> bool {
        self.handle.existing_state().is_some_and(|client| Arc::ptr_eq(client, &lease.first_lock().client))
    }

    fn is_held_by(&self, lease: &Lease, keys: &Keys) -> bool {
        self.has_client_of(lease) && lease.held() && lease.held_names().iter().any(|(_, held)| held.lock == keys.lock)
    }
}

impl ScheduledJob {
    /// Returns the job with a `wait` of zero, for a caller that keeps the job's lock and only needs to learn its own tick.
    #[doc(hidden)]
    #[must_use]
    pub fn without_waiting(mut self) -> ScheduledJob {
        self.lock = self.lock.wait(Duration::ZERO);
        self
    }
}
