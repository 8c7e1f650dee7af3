//! Releases a lease while its fenced transaction is still open. The locked fence row keeps the next holder out until that one ends.
//!
//! The work continues, so the lease stays in its client's registry: a drain waits for it, and its holder cannot queue for the same lock.

use super::lease::Lease;
use crate::backend::{keys::Keys, mode::Mode};
use crate::error::{Error, ErrorKind, Result};
use crate::lease::{client_state::ClientState, holding::HeldLock};
use crate::options::{Caller, HolderId};
use crate::runtime::{self, ProcessLocal, events};
use std::sync::{Arc, atomic::Ordering};

const NESTED: &str = "the lease is nested in another, or another is nested in it, and that one still needs the lock";

/// A transaction that outlasts its lease. Drop it after the commit or the rollback.
#[must_use = "a drain waits for the transaction only until this is dropped"]
pub struct OpenTransaction(Vec<Arc<HeldLock>>);

impl Drop for OpenTransaction {
    fn drop(&mut self) {
        for lock in self.0.drain(..) {
            if lock.client.is_current() {
                lock.client.end_transaction(&lock);
            } else {
                // A forked child must not touch anything that belongs to its parent.
                std::mem::forget(lock);
            }
        }
    }
}

impl Lease {
    /// Records that the lease stands for more than one transaction, such as a job's run or a leader's term.
    pub(crate) fn forbid_early_release(&self) {
        self.lock.forbids_early_release.store(true, Ordering::Relaxed);
    }

    /// Fails unless this is the only level of a plain lock or multi-lock.
    pub(crate) fn check_early_release(&self) -> Result<()> {
        self.ensure_held()?;
        if self.lock.keys().mode != Mode::Exclusive {
            Err(refusal("needs a lock or multi-lock, because readers and permit holders do not claim"))
        } else if self.lock.forbids_early_release.load(Ordering::Relaxed) {
            Err(refusal("a job, an election, get_or_run or an adopted lease must keep its lock until its own end"))
        } else if self.level().is_some_and(|level| !level.outermost || level.open_levels() > 1) {
            Err(refusal(NESTED))
        } else {
            Ok(())
        }
    }

    /// Warns once per client that a transaction keeps its lock despite `release_after_claim`.
    pub(crate) fn warn_of_kept_lock(&self, reason: &'static str) {
        if !self.lock.client.warned_of_kept_lock.swap(true, Ordering::Relaxed) {
            events::warn!(
                name = self.name(),
                "release_after_claim has no effect {reason}, so the lock is kept until you release it; this is logged once"
            );
        }
    }

    /// Starts the release, and does not wait for it. No later [`Lease::release`] fails because of its result.
    pub(crate) fn release_early(&self) -> Result<OpenTransaction> {
        self.check_early_release()?;
        if !self.exit_if_last() {
            return Err(refusal(NESTED));
        }
        let releases = self.lock.early_releases.get_or_init(Default::default);
        self.locks().for_each(|lock| lock.client.begin_transaction(lock));
        let transaction = OpenTransaction(self.locks().cloned().collect());
        for (lock, _) in self.end_work().filter(|(_, is_due)| *is_due) {
            let (lock, process) = (lock.clone(), lock.client.process);
            let pending = (releases.enter(), process.background.enter());
            process.spawn(async move {
                let _ = lock.release().await;
                drop(pending);
            });
        }
        // The lease may have expired just now.
        if self.released() { Ok(transaction) } else { Err(self.loss_error()) }
    }

    /// Fails if the lease was released early. Another claim of it could wait for the first one's transaction.
    pub(crate) fn ensure_not_released_early(&self) -> Result<()> {
        if self.lock.early_releases.get().is_some() { self.ensure_held() } else { Ok(()) }
    }

    /// Waits for the replies to an early release, so that the caller's next attempt does not find the lock busy.
    pub(super) async fn wait_for_early_release(&self) {
        if self.lock.early_releases.get().is_some_and(|releases| releases.count() > 0) {
            let lock = Arc::clone(&self.lock);
            let wait = async move {
                lock.early_releases.get_or_init(Default::default).wait().await;
                Ok(())
            };
            let _ = runtime::run(Box::pin(wait)).await;
        }
    }
}

/// Returns the error for a use of `release_after_claim` that is not safe.
fn refusal(reason: &str) -> Error {
    Error::invalid("release_after_claim", true, reason)
}

impl HeldLock {
    /// Whether the lock was released early, and its transaction is still open.
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.client.is_in_transaction(self)
    }

    /// Fails if the holder of this lock would queue for it again, behind a successor that waits for the holder's transaction.
    pub(crate) fn refuse_reentry_in_transaction(&self, wanted: &[(String, Keys)]) -> Result<()> {
        let is_wanted = |(_, held): &(&str, &Keys)| wanted.iter().any(|(_, keys)| keys.lock == held.lock);
        if self.is_in_transaction()
            && let Some((name, _)) = self.names().find(is_wanted)
        {
            let reason = "the caller has released this lock early (release_after_claim), and cannot acquire it again in that \
                transaction or in its commit callbacks";
            return Err(Error::new(ErrorKind::Busy, reason).with_name(name).with_deadlock());
        }
        Ok(())
    }
}

impl ClientState {
    /// Applies [`HeldLock::refuse_reentry_in_transaction`] to the leases of the blocks that `caller` is in.
    pub(crate) fn refuse_reentry_in_transaction(&self, caller: &Caller, wanted: &[(String, Keys)]) -> Result<()> {
        if !caller.ids.iter().any(|id| matches!(id, HolderId::Block(_))) {
            return Ok(());
        }
        let is_callers = |id| matches!(id, HolderId::Block(_)) && caller.ids.contains(&id);
        let mut own = self.leases_in_transaction().into_iter().filter(|lock| lock.holders().any(is_callers));
        own.try_for_each(|lock| lock.refuse_reentry_in_transaction(wanted))
    }
}
