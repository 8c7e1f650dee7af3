//! Fenced transactions, which make a lock on any backend safe for data in PostgreSQL, MySQL, MariaDB or SQLite.
//!
//! A transaction starts with a *claim*: it raises the lock's row in the table `quorlock_fences` to the lease's fencing token, and fails if
//! the row has a larger one. The database keeps that row locked until the commit. Transactions under one lock therefore run one at a time
//! and in token order.
//!
//! This module does no I/O. It produces statements, which you run with your own driver. [`Claim`] also interprets their results and
//! errors, and [`Block`] confirms that the transaction is still the same before you commit.
//!
//! # Writing the claim yourself
//!
//! Let `id` be the SHA-256 of the lock's key, such as `lock:{orders/42}`, in hex, and `now` the microseconds since 1970. Use the statement
//! as [`claim_statement`] describes.
//!
//! ```sql
//! -- PostgreSQL, where the real statement also bounds its wait. SQLite has max instead of GREATEST.
//! INSERT INTO quorlock_fences (id, fence, claimed_at) VALUES (:id, :fence, :now)
//! ON CONFLICT (id) DO UPDATE SET fence = GREATEST(quorlock_fences.fence, excluded.fence),
//!   claimed_at = GREATEST(quorlock_fences.claimed_at + 1, excluded.claimed_at) RETURNING fence;
//!
//! -- MySQL and MariaDB. A stale token causes an overflow on purpose, which is error 1690.
//! INSERT INTO quorlock_fences (id, fence, claimed_at) VALUES (:id, :fence, :now)
//! ON DUPLICATE KEY UPDATE fence = IF(fence <= :fence, :fence, fence + 9223372036854775807),
//!   claimed_at = GREATEST(claimed_at + 1, :now);
//! ```

mod block;
mod claim;
mod dialect;
pub(crate) mod early_release;
pub mod mysql;
mod parameters;
mod rows;
mod statements;

pub use block::{Block, record_outcome};
pub use claim::{Claim, ClaimOptions, MAX_CLAIM_ATTEMPTS, claim_statement};
pub use dialect::Dialect;
pub use parameters::Placeholders;
pub use statements::{create_table_statement, prune_statement};
