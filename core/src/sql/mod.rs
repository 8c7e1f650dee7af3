//! Fenced transactions, which make a lock on any backend safe for data in PostgreSQL, MySQL, MariaDB or SQLite.
//!
//! A transaction starts with a *claim*: it raises the lock's row in the table `quorlock_fences` to the lease's fencing token, and fails if
//! the row has a larger one. The database keeps that row locked until the commit. Transactions under one lock therefore run one at a time
//! and in token order.
//!
//! This module does no I/O. It produces statements, which you run with your own driver. [`Claim`] also interprets their results and
//! errors, and [`Block`] confirms that the transaction is still the same before you commit.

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
