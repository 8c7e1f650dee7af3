//! Optimistic transactions: read, decide and write atomically, and retry if another client has changed what was read.
//!
//! A transaction that writes nothing is committed too, to validate its reads, unless it made only one.

mod commands;
mod handle;
mod key_queues;
mod state;

pub use handle::{Transaction, TransactionOptions};
pub(super) use key_queues::KeyQueues;
