//! Statements that MySQL and MariaDB need around a transaction that a binding begins itself.

/// Fails with [`TRANSACTION_STARTED`] if the connection is in a transaction that has begun or has used a table. Drivers do not notice one
/// that has only read, and BEGIN would silently commit it. Only TiDB runs the comment: its snapshot would precede the claim.
pub const TRANSACTION_PROBE: &str = "SET TRANSACTION /*T! ISOLATION LEVEL READ COMMITTED, */ READ WRITE";

/// The error number with which [`TRANSACTION_PROBE`] fails in a transaction.
pub const TRANSACTION_STARTED: &str = "1568";

/// Replaces BEGIN in autocommit mode. The server may roll back in the middle of a block, and must not commit the statements after that.
pub const AUTOCOMMIT_OFF: &str = "SET autocommit = 0";

/// Undoes [`AUTOCOMMIT_OFF`]. It commits, so send it only after a successful COMMIT or ROLLBACK.
pub const AUTOCOMMIT_ON: &str = "SET autocommit = 1";
