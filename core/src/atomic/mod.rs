//! Atomic updates on a single server: compare-and-set, bounded counters, transfers, transactions, scripts, fenced reads and
//! writes, and whole-value replacement.
//!
//! Each operation runs at most once: it is never resent when its reply is missing. The error's [outcome](crate::Error::outcome) then shows
//! whether it may have been applied.

mod compare_and_set;
mod counter;
mod fence_gate;
mod fenced;
mod handle;
mod replace;
mod transaction;

pub use crate::backend::atomic::Kind;
pub use counter::Balances;
pub use fence_gate::FenceGate;
pub use handle::Atomic;
pub use replace::Replacement;
pub use transaction::{Transaction, TransactionOptions};
