//! Decides which transactions may release their lease right after the claim, so that the handoff overlaps their work.

use super::{claim::Claim, dialect::Dialect};
use crate::error::Result;
use crate::lease::handle::Lease;
use crate::lease::handle::early_release::{OpenTransaction, refusal};

/// Checks, before the claim, that [`release_after_claim`] is safe. `is_new` says that the caller has begun the transaction itself, and
/// will end it.
///
/// # Errors
/// - [`Invalid`](crate::ErrorKind::Invalid): the database is SQLite, the transaction is not new, or the lease is not the only level of a
///   plain lock or multi-lock.
/// - [`Lost`](crate::ErrorKind::Lost), [`Closed`](crate::ErrorKind::Closed): the lease was lost or released.
pub fn check_release_after_claim(lease: &Lease, dialect: Dialect, is_new: bool) -> Result<()> {
    if dialect == Dialect::Sqlite {
        return Err(refusal("is not supported on SQLite, where the next claim would poll for the whole database"));
    }
    if !is_new {
        // A rollback to a savepoint would unlock the row while the outer transaction continues.
        return Err(refusal("needs a transaction that this call begins, not an open one or a savepoint in it"));
    }
    lease.check_early_release()
}

/// Finishes `claim`, and then releases `lease` without waiting for the reply.
///
/// # Errors
/// Those of [`Claim::finish`], and those of [`check_release_after_claim`] that concern the lease. Roll back after any of them.
pub fn release_after_claim(claim: &Claim, lease: &Lease) -> Result<OpenTransaction> {
    claim.finish(lease)?;
    lease.release_early()
}
