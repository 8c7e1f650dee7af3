//! Checks that a block of the caller's code ends in the transaction that has claimed, and works out what became of that transaction.
//!
//! A commit, a deadlock or MySQL's DDL can end a transaction without the driver's knowledge. A savepoint ends with it, in every dialect.
//! In PostgreSQL it also starts a subtransaction, which has its own `xmin` and cannot export a snapshot, so an outermost block compares
//! transaction IDs instead.

use super::dialect::{Dialect, Failure};
use crate::error::{Error, ErrorKind, Outcome, TransactionOutcome};
use crate::lease::handle::Lease;

/// Identifies the transaction of a block. Pass it to the [`Claim`](super::Claim) as [`ClaimOptions::block`](super::ClaimOptions::block).
///
/// Run [`before_commit`](Block::before_commit) or [`before_rollback`](Block::before_rollback) when the block ends. Never commit after
/// a failure of either.
#[derive(Debug, Clone, Copy)]
pub struct Block {
    dialect: Dialect,
    marker: Marker,
}

#[derive(Debug, Clone, Copy)]
enum Marker {
    /// A savepoint that is named after the block's depth.
    Savepoint(u32),
    /// PostgreSQL's transaction ID, once the claim has returned it.
    TransactionId(Option<i64>),
}

const CURRENT_TRANSACTION: &str = "SELECT txid_current()";

impl Block {
    /// Creates a block that a savepoint spans. Its statements fail unless the transaction is still the one that has claimed.
    ///
    /// `depth` must differ between the blocks that are open in one transaction, because MySQL replaces a savepoint of the same name.
    pub fn new(dialect: Dialect, depth: u32) -> Block {
        Block { dialect, marker: Marker::Savepoint(depth) }
    }

    /// Creates a block whose end commits or rolls back the whole transaction. In PostgreSQL, it needs no savepoint.
    ///
    /// After the claim, continue with [`Claim::block`](super::Claim::block). **Pass the result of each check to
    /// [`confirms`](Block::confirms),** because the statement also succeeds in another transaction.
    pub fn outermost(dialect: Dialect) -> Block {
        match dialect {
            Dialect::PostgreSql => Block { dialect, marker: Marker::TransactionId(None) },
            Dialect::MySql | Dialect::Sqlite => Block::new(dialect, 0),
        }
    }

    pub(super) fn in_transaction(self, id: i64) -> Block {
        Block { marker: Marker::TransactionId(Some(id)), ..self }
    }

    pub(super) fn savepoint(self) -> Option<String> {
        let Marker::Savepoint(depth) = self.marker else { return None };
        Some(format!("SAVEPOINT quorlock_block_{depth}"))
    }

    /// Returns the statement to run before the commit.
    pub fn before_commit(self) -> String {
        self.savepoint().map_or(CURRENT_TRANSACTION.into(), |savepoint| format!("RELEASE {savepoint}"))
    }

    /// Returns the statement to run before a rollback. If the transaction has ended, the block may have committed.
    pub fn before_rollback(self) -> String {
        self.savepoint().map_or(CURRENT_TRANSACTION.into(), |savepoint| format!("ROLLBACK TO {savepoint}"))
    }

    /// Returns the statements that replace [`before_rollback`](Block::before_rollback) after it has failed with the database's error
    /// `code`, if any. The result of the last one is that of the check.
    pub fn rollback_fallback(self, code: &str) -> Vec<String> {
        match (self.marker, self.dialect.classify(code, "")) {
            // An aborted transaction answers no query. Chaining leaves the driver an open transaction to roll back.
            (Marker::TransactionId(Some(id)), Some(Failure::Aborted)) => {
                vec!["ROLLBACK AND CHAIN".into(), format!("SELECT {id} AS id WHERE txid_status({id}) = 'aborted'")]
            }
            _ => Vec::new(),
        }
    }

    /// Returns whether a check that has succeeded confirms the transaction. `values` has the first column of each row that it returned.
    /// If not, the transaction has [ended](Block::ended).
    pub fn confirms(self, values: &[i64]) -> bool {
        match self.marker {
            Marker::Savepoint(_) => true,
            Marker::TransactionId(id) => id.is_some_and(|id| values == [id]),
        }
    }

    /// Interprets the failure of a check. The arguments are those of [`Claim::failed`](super::Claim::failed).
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
