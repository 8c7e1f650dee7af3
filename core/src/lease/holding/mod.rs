//! One lock of a lease: its local state, the requests that it sends, and its restoration on servers that have lost it.

mod expiry_cause;
mod held_lock;
mod long_ttl;
pub(crate) mod loss_callback;
mod quorum_view;
pub(super) mod recheck;
mod requests;
mod restore;
mod watchdog;

pub(crate) use held_lock::HeldLock;
