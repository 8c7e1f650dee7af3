//! The steps of a claim, and what their results mean.
//!
//! A transaction must not continue on a snapshot from before the previous holder's commit. PostgreSQL and SQLite refuse the claim's write in
//! that case. MySQL accepts it, so a claim that is not the first statement compares the row in its snapshot with the current one.

use super::dialect::{Dialect, Failure};
use super::{rows, statements};
use crate::error::{Error, ErrorKind, Outcome, Result};
use crate::lease::handle::Lease;
use std::collections::VecDeque;
use std::time::Duration;

/// How often to begin a transaction whose claim fails with Conflict. Each conflict means that another claim has succeeded.
pub const MAX_CLAIM_ATTEMPTS: u32 = 100;

/// The options of a [`Claim`].
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct ClaimOptions {
    /// Promises that a transaction is open and has run no statement yet. The claim then skips its checks for autocommit mode and for an
    /// outdated snapshot.
    pub first_statement: bool,
    /// How long to wait for a row that another transaction has locked. It defaults to the connection's lock timeout, or to 10 s if
    /// PostgreSQL has none. MySQL rounds it up to whole seconds.
    pub wait: Option<Duration>,
    /// Asks PostgreSQL to close the connection if this transaction is idle for so long, which frees the row of a frozen holder.
    pub idle_timeout: Option<Duration>,
}

impl ClaimOptions {
    fn validate(&self, dialect: Dialect) -> Result<()> {
        let invalid = |name, value: Duration, reason| Err(Error::invalid(name, format_args!("{value:?}"), reason));
        match (self.wait, self.idle_timeout) {
            (Some(wait), _) if wait > rows::DAY => invalid("wait", wait, "must be at most 24 h"),
            (_, Some(idle)) if dialect != Dialect::PostgreSql => {
                invalid("idle_timeout", idle, "is supported only on PostgreSQL")
            }
            (_, Some(idle)) if idle.as_millis() == 0 || idle > rows::DAY => {
                invalid("idle_timeout", idle, "must be from 1 ms to 24 h")
            }
            _ => Ok(()),
        }
    }
}

/// Returns the claim as one statement, which must be the first of its transaction. [`Claim`] has no such condition.
///
/// The lease is stale if the first column of any returned row exceeds its token, or if MySQL reports error 1690. Otherwise, call
/// [`Lease::ensure_held`] and continue. Roll back after any failure.
///
/// # Errors
/// - [`Invalid`](crate::ErrorKind::Invalid): the lease is a read lock or a semaphore permit, or its TTL is above 24 h.
pub fn claim_statement(lease: &Lease, dialect: Dialect) -> Result<String> {
    Ok(statements::raise(dialect, &rows::ids(lease)?, lease.fence(), None, None))
}

/// How to interpret a statement's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Execute,
    /// Runs even after a failure.
    CleanUp,
    /// Returns the connection's lock timeout, which is restored with this assignment.
    SaveTimeout(&'static str),
    SnapshotVersions,
    CurrentVersions,
    Fences,
    /// Returns the tokens after MySQL has rejected ours.
    NewerFences,
    /// SQLite's BEGIN, which must fail.
    NestedBegin,
}

/// Claims a lease's rows in an open transaction, through any driver.
///
/// Run each [`statement`](Claim::statement), and report its result with [`succeeded`](Claim::succeeded) or [`failed`](Claim::failed). When
/// none is left, [`finish`](Claim::finish) says whether the transaction may continue.
#[derive(Debug)]
#[must_use = "the transaction is not fenced until `finish` succeeds"]
pub struct Claim {
    dialect: Dialect,
    ids: Vec<String>,
    fence: u64,
    steps: VecDeque<(Step, String)>,
    snapshot: Vec<i64>,
    error: Option<Error>,
}

impl Claim {
    /// Prepares a claim. Nothing is sent.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): the lease is a read lock or a semaphore permit, its TTL is above 24 h, or an option is
    ///   invalid.
    pub fn new(lease: &Lease, dialect: Dialect, options: ClaimOptions) -> Result<Claim> {
        options.validate(dialect)?;
        let (ids, fence) = (rows::ids(lease)?, lease.fence());
        let mut steps = VecDeque::new();
        let mut add = |step, sql: &str| steps.push_back((step, sql.to_owned()));
        let checked = (!options.first_statement).then_some(dialect);

        if let (Dialect::PostgreSql, Some(wait)) = (dialect, options.wait) {
            add(Step::Execute, &statements::lock_table(wait));
        }
        // These statements fail outside a transaction, and take no snapshot.
        if checked == Some(Dialect::PostgreSql) {
            add(Step::Execute, "LOCK TABLE quorlock_fences IN ROW EXCLUSIVE MODE");
        } else if checked == Some(Dialect::MySql) {
            add(Step::Execute, "SAVEPOINT quorlock_claim");
            add(Step::Execute, "RELEASE SAVEPOINT quorlock_claim");
        }
        let timeout = options.wait.and_then(|wait| match dialect {
            Dialect::PostgreSql => None,
            Dialect::MySql => Some((
                "SELECT CAST(@@innodb_lock_wait_timeout AS SIGNED)",
                "SET innodb_lock_wait_timeout",
                wait.as_millis().div_ceil(1000).max(1),
            )),
            Dialect::Sqlite => Some(("PRAGMA busy_timeout", "PRAGMA busy_timeout", wait.as_millis())),
        });
        if let Some((read, assign, value)) = timeout {
            add(Step::SaveTimeout(assign), read);
            add(Step::Execute, &format!("{assign} = {value}"));
        }
        if checked == Some(Dialect::MySql) {
            // The lock comes first, so that a transaction without a snapshot takes one only after the wait.
            add(Step::Execute, &statements::lock_unchanged(&ids, fence));
            add(Step::SnapshotVersions, &statements::read("claimed_at", &ids, ""));
            add(Step::CurrentVersions, &statements::read("claimed_at", &ids, "FOR UPDATE"));
        }
        let raise = statements::raise(dialect, &ids, fence, options.wait, options.idle_timeout);
        add(if dialect == Dialect::MySql { Step::Execute } else { Step::Fences }, &raise);
        if checked == Some(Dialect::Sqlite) {
            // This check comes last, because Python's driver begins its transaction only at the first write.
            add(Step::NestedBegin, "BEGIN");
        }
        Ok(Claim { dialect, ids, fence, steps, snapshot: Vec::new(), error: None })
    }

    /// Returns the statement to run now, or `None` if it is time to call [`finish`](Claim::finish).
    pub fn statement(&self) -> Option<&str> {
        self.steps.front().map(|(_, sql)| sql.as_str())
    }

    /// Reports that the statement succeeded. `values` has the first column of each row that it returned.
    pub fn succeeded(&mut self, values: &[i64]) {
        let Some((step, _)) = self.steps.pop_front() else { return };
        match (step, values.iter().max().and_then(|&max| u64::try_from(max).ok())) {
            (Step::Execute | Step::CleanUp, _) => {}
            (Step::SaveTimeout(assign), Some(saved)) => {
                self.steps.push_back((Step::CleanUp, format!("{assign} = {saved}")))
            }
            (Step::SnapshotVersions, _) => self.snapshot = values.to_vec(),
            (Step::CurrentVersions, _) if values.len() == self.ids.len() => {
                if self.snapshot != values {
                    self.stop(cannot(ErrorKind::Conflict, CONFLICT));
                }
            }
            (Step::Fences, Some(fence)) if fence == self.fence => {}
            (Step::Fences | Step::NewerFences, Some(fence)) if fence > self.fence => {
                self.stop(Error::stale(self.fence, fence))
            }
            (Step::NestedBegin, _) => {
                self.steps.push_front((Step::CleanUp, "ROLLBACK".into()));
                self.stop(cannot(ErrorKind::Invalid, NO_TRANSACTION));
            }
            _ => self.stop(cannot(ErrorKind::Refused, UNEXPECTED_ROWS)),
        }
    }

    /// Reports that the statement failed. `code` is PostgreSQL's SQLSTATE, MySQL's error number or SQLite's extended result code.
    ///
    /// Returns false if the error is not specific to claims, so that you may prefer it to the one from [`finish`](Claim::finish). Either
    /// way, continue with the next statement, which may restore a setting.
    pub fn failed(&mut self, code: &str, message: &str) -> bool {
        let step = self.steps.pop_front().map(|(step, _)| step);
        let (kind, reason) = match self.dialect.classify(code, message) {
            Some(Failure::InTransaction) if step == Some(Step::NestedBegin) => return true,
            Some(Failure::Overflow) if step == Some(Step::Execute) => {
                self.steps.push_front((Step::NewerFences, statements::read("fence", &self.ids, "FOR UPDATE")));
                return true;
            }
            Some(Failure::MissingTable) => (ErrorKind::Refused, MISSING_TABLE),
            Some(Failure::LockTimeout) => (ErrorKind::Busy, LOCK_TIMEOUT),
            Some(Failure::Conflict) => (ErrorKind::Conflict, CONFLICT),
            Some(Failure::NoTransaction) => (ErrorKind::Invalid, NO_TRANSACTION),
            _ => {
                self.stop(cannot(ErrorKind::Refused, message));
                return false;
            }
        };
        self.stop(cannot(kind, reason));
        true
    }

    fn stop(&mut self, error: Error) {
        self.error.get_or_insert(error);
        self.steps.retain(|(step, _)| *step == Step::CleanUp);
    }

    /// Succeeds if the transaction is now fenced. Pass the lease from [`Claim::new`], and roll back after any error.
    ///
    /// # Errors
    /// - [`Stale`](crate::ErrorKind::Stale): a newer holder has committed a claim.
    /// - [`Lost`](crate::ErrorKind::Lost), [`Closed`](crate::ErrorKind::Closed): the lease was lost or released.
    /// - [`Busy`](crate::ErrorKind::Busy): another transaction kept the row locked for the whole wait.
    /// - [`Conflict`](crate::ErrorKind::Conflict): the snapshot is outdated, or there was a deadlock. Retry in a new transaction.
    /// - [`Refused`](crate::ErrorKind::Refused): the table is missing, or a statement failed for another reason.
    /// - [`Invalid`](crate::ErrorKind::Invalid): no transaction is open, or statements are left to run.
    pub fn finish(&self, lease: &Lease) -> Result<()> {
        let unfinished =
            || self.statement().map(|_| cannot(ErrorKind::Invalid, "the claim has statements left to run"));
        match self.error.clone().or_else(unfinished) {
            Some(error) => Err(error.with_name(lease.name()).with_outcome(Outcome::NotApplied)),
            // This rejects a stale lease whose successor's row has been pruned.
            None => lease.ensure_held(),
        }
    }
}

const MISSING_TABLE: &str = "the table quorlock_fences does not exist; create it in a migration, or with create_fence_table(db) in Python, \
    createFenceTable(db) in Node.js or sql::create_table_statement in Rust";
const LOCK_TIMEOUT: &str =
    "timed out waiting for another transaction that has locked quorlock_fences; an earlier holder may be frozen";
const CONFLICT: &str =
    "it overlaps another transaction, so it may see outdated data; roll back and retry the whole transaction";
const NO_TRANSACTION: &str =
    "no transaction is open; pass the transaction's own connection, not a pool or one in autocommit mode";
const UNEXPECTED_ROWS: &str = "a query on quorlock_fences did not return the expected rows";

fn cannot(kind: ErrorKind, reason: &str) -> Error {
    Error::cannot(kind, "fence a transaction for", reason)
}
