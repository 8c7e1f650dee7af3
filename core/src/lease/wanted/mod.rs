//! Finds out for a holder whether somebody waits for its lock.
//!
//! A lock has no [`signal`] until its holder asks. The first question starts a [`watch`], which is a task that ends with the answer or
//! with the lease. A client keeps its signals in a [`table`], so that the other leases need no memory for one.

pub(super) mod signal;
mod table;
pub(super) mod watch;
