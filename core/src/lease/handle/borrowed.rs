//! Leases that acquire nothing themselves, and keep the locks of other leases held instead.

use super::{lease::Lease, reentrancy::Level};
use crate::backend::{keys::Keys, mode::Mode};
use crate::error::{Error, ErrorKind, Result};
use crate::lease::holding::HeldLock;
use futures_util::future::{BoxFuture, FutureExt, join_all};
use std::sync::Arc;

/// One name of a held lock, as its lender has acquired it.
struct Loan<'a> {
    lock: &'a Arc<HeldLock>,
    name: &'a str,
    keys: &'a Keys,
    /// A new level that keeps the lock held.
    support: Arc<Level>,
}

impl Lease {
    /// For bindings: returns another level of this lease, which keeps its locks held after this one is released.
    /// Returns `None` if this lease is no longer held.
    #[doc(hidden)]
    pub fn nest(&self) -> Option<Lease> {
        let level = self.make_reentrant().filter(|_| self.held())?;
        level.enter(level.names.clone()).map(Lease::from_level)
    }

    /// For bindings: returns whether the lease has only some of a semaphore's permits. It then limits load, and protects no data.
    #[doc(hidden)]
    pub fn shares_permits(&self) -> bool {
        matches!(self.lock.keys().mode, Mode::Permits { count, total } if count < total)
    }

    /// For bindings: returns whether the lease holds the write side of a read-write lock.
    #[doc(hidden)]
    pub fn is_writer(&self) -> bool {
        self.lock.keys().mode == Mode::Write
    }

    /// Creates a lease on the `wanted` locks, each of which one of the `lenders` holds.
    pub(crate) fn borrow(lenders: &[&Lease], wanted: &[(String, Keys)]) -> Result<Lease> {
        lenders.iter().try_for_each(|lender| lender.ensure_held())?;
        let (mut locks, mut names, mut supports) = (Vec::new(), Vec::new(), Vec::new());
        for (name, keys) in wanted {
            let Some(loan) = lenders.iter().find_map(|lender| lender.lend(keys)) else {
                supports.into_iter().map(Lease::from_level).for_each(drop);
                return Err(Error::new(ErrorKind::Closed, "the lease was already released").with_name(name));
            };
            if !locks.iter().any(|lock| Arc::ptr_eq(lock, loan.lock)) {
                locks.push(loan.lock.clone());
            }
            names.push((loan.name.to_owned(), loan.keys.clone()));
            supports.push(loan.support);
        }
        Ok(Lease::from_level(Level::borrowed(locks, names, supports)))
    }

    /// Lends the lock that has the key of `wanted`, if this lease holds it.
    fn lend(&self, wanted: &Keys) -> Option<Loan<'_>> {
        let level = self.make_reentrant()?;
        let (index, (name, keys)) =
            level.held_names().into_iter().enumerate().find(|(_, (_, keys))| keys.lock == wanted.lock)?;
        let lock = level.locks().iter().find(|lock| lock.has_key(&keys.lock))?;
        Some(Loan { lock, name, keys, support: level.lend(index, name)? })
    }

    /// Returns what kept a borrowed lease's locks held, once its last level has exited. After an abandoned level, that is abandoned too.
    pub(super) fn take_supports(&self) -> Vec<Lease> {
        let Some(level) = self.level().filter(|level| level.is_borrowed()) else { return Vec::new() };
        let mut supports: Vec<_> = level.take_supports().into_iter().map(Lease::from_level).collect();
        if level.was_abandoned() {
            supports.drain(..).for_each(|support| support.abandon());
        }
        supports
    }
}

/// Releases the supports of a borrowed lease. The box ends the recursion of [`Lease::release`].
pub(super) fn release_supports(supports: Vec<Lease>) -> BoxFuture<'static, Result<()>> {
    async move { join_all(supports.iter().map(Lease::release)).await.into_iter().try_for_each(|it| it.map(drop)) }
        .boxed()
}
