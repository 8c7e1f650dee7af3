//! One lock of a lease: its local state, the requests that it sends, and its restoration on servers that have lost it.

mod expiry_cause;
mod long_ttl;
mod quorum_view;
mod requests;
mod restore;
mod state;

pub(crate) use state::HeldLock;
