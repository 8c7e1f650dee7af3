//! Blocking leader election.

use super::{Lease, wait};
use crate::runtime::body::check_output;
use crate::{LockInfo, Result};

/// A leader election. See [`crate::Election`].
#[derive(Clone, Debug)]
pub struct Election(pub(super) crate::Election);
super::async_conversions!(Election);

/// Reports the current leader and each later change, for example to a `for` loop. See [`crate::LeaderWatch`].
#[derive(Clone, Debug)]
pub struct LeaderWatch(crate::LeaderWatch);
super::async_conversions!(LeaderWatch);

impl Election {
    /// Makes a campaign part of the work that holds `lease`. See [`crate::Election::within`].
    pub fn within(self, lease: &Lease) -> Election {
        Election(self.0.within(&lease.0))
    }

    /// Waits to become the leader, and returns the lease for this term. See [`crate::Election::campaign`].
    pub fn campaign(&self) -> Result<Lease> {
        wait(self.0.campaign()).map(Lease)
    }

    /// Waits to become the leader, without a timeout and through outages. See [`crate::Election::next_term`].
    pub fn next_term(&self) -> Result<Lease> {
        wait(self.0.next_term()).map(Lease)
    }

    /// Runs `body` whenever this process is the leader, until it returns during a term.
    ///
    /// Nothing interrupts `body` when the lease is lost, so it must check the lease and return. See [`crate::Election::run`] for errors.
    pub fn run<T>(&self, mut body: impl FnMut(&Lease) -> T) -> Result<T> {
        check_output::<T>()?;
        loop {
            let lease = self.next_term()?;
            let output = body(&lease);
            if crate::primitives::election::completed_in_term(lease.release())? {
                return Ok(output);
            }
        }
    }

    /// Returns the current leader, or `None` if there is none. See [`crate::Election::leader`].
    pub fn leader(&self) -> Result<Option<LockInfo>> {
        wait(self.0.leader())
    }

    /// Returns a watch that reports the current leader and each later change. See [`crate::Election::watch`].
    pub fn watch(&self) -> LeaderWatch {
        LeaderWatch(self.0.watch())
    }

    /// Returns the election's name.
    pub fn name(&self) -> &str {
        self.0.name()
    }
}

impl LeaderWatch {
    /// Returns the current leader on the first call, and then waits for each change. See [`crate::LeaderWatch::next`].
    pub fn next(&self) -> Result<Option<LockInfo>> {
        wait(self.0.next())
    }
}

// With `Iterator` itself, a call of `next` on a `&mut LeaderWatch` would change its meaning.
impl IntoIterator for LeaderWatch {
    type Item = Result<Option<LockInfo>>;
    type IntoIter = Box<dyn Iterator<Item = Self::Item> + Send>;

    /// Returns an iterator over the results of [`LeaderWatch::next`], which ends after an error.
    fn into_iter(self) -> Self::IntoIter {
        let mut has_failed = false;
        Box::new(std::iter::from_fn(move || {
            let item = (!has_failed).then(|| self.next())?;
            has_failed = item.is_err();
            Some(item)
        }))
    }
}
