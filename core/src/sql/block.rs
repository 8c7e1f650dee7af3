//! Checks that a block of the caller's code ends in the transaction that has claimed, and works out what became of that transaction.
//!
//! A commit, a deadlock or MySQL's DDL can end a transaction without the driver's knowledge. A savepoint ends with it, in every dialect.

use super::dialect::{Dialect, Failure};
use crate::error::{Error, ErrorKind, Outcome, TransactionOutcome};
use crate::lease::handle::Lease;

/// The savepoint that spans a block. A [`Claim`](super::Claim) sets it if [`ClaimOptions::block`](super::ClaimOptions::block) is given.
///
/// Run [`before_commit`](Block::before_commit) or [`before_rollback`](Block::before_rollback) when the block ends. Either fails unless the
/// transaction is still the one that has claimed. Never commit after such a failure.
#[derive(Debug, Clone, Copy)]
pub struct Block {
    dialect: Dialect,
    depth: u32,
}

impl Block {
    /// `depth` must differ between the blocks that are open in one transaction, because MySQL replaces a savepoint of the same name.
    pub fn new(dialect: Dialect, depth: u32) -> Block {
        Block { dialect, depth }
    }

    pub(super) fn savepoint(self) -> String {
        format!("SAVEPOINT quorlock_block_{}", self.depth)
    }

    /// Returns the statement to run before the commit.
    pub fn before_commit(self) -> String {
        format!("RELEASE {}", self.savepoint())
    }

    /// Returns the statement to run before a rollback. If the transaction has ended, the block may have committed.
    pub fn before_rollback(self) -> String {
        format!("ROLLBACK TO {}", self.savepoint())
    }

    /// Interprets the failure of either statement. The arguments are those of [`Claim::failed`](super::Claim::failed).
    ///
    /// Returns [`Invalid`](crate::ErrorKind::Invalid) if the transaction has ended, [`Refused`](crate::ErrorKind::Refused) if PostgreSQL has
    /// aborted it, and otherwise `None`.
    pub fn failed(self, code: &str, message: &str) -> Option<Error> {
        match self.dialect.classify(code, message)? {
            Failure::NoSavepoint | Failure::NoTransaction => Some(Block::ended()),
            Failure::Aborted => Some(Error::new(ErrorKind::Refused, ABORTED).with_outcome(Outcome::NotApplied)),
            _ => None,
        }
    }

    /// Returns the error for a block whose transaction has ended.
    pub fn ended() -> Error {
        Error::new(ErrorKind::Invalid, ENDED).with_outcome(Outcome::Unknown)
    }

    /// Returns the outcome of a block whose transaction has ended, and which failed with the database's error `code`.
    pub fn outcome_after_end(self, code: &str) -> TransactionOutcome {
        // In the other dialects, these errors leave the transaction open, so something else has ended it. MySQL's lock timeout may
        // come from DDL, which has committed before it waits.
        let is_conclusive = self.dialect == Dialect::MySql && code != "1205";
        if is_conclusive { self.outcome_of_failed_commit(code) } else { TransactionOutcome::Unknown }
    }

    /// Returns the outcome of a COMMIT that failed with the database's error `code`, and was followed by a rollback.
    pub fn outcome_of_failed_commit(self, code: &str) -> TransactionOutcome {
        if self.dialect.rejects_transaction(code) {
            TransactionOutcome::RolledBack
        } else {
            TransactionOutcome::Unknown
        }
    }
}

/// Records what became of a lease's latest fenced transaction, for [`Error::transaction_outcome`]. A successful claim records Unknown.
pub fn record_outcome(lease: &Lease, outcome: TransactionOutcome) {
    lease.record_transaction(outcome);
}

const ENDED: &str = "cannot commit: the fenced transaction ended inside its block, so later statements were not fenced; \
    do not commit or roll back there, and in MySQL do not run DDL or catch a deadlock or a lock timeout";
const ABORTED: &str = "cannot commit: PostgreSQL rolled the transaction back, because one of its statements had failed";
