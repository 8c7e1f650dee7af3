//! The life of a lease: acquiring, waiting, renewal, loss and release.
//!
//! A lease is a lock that is held for a limited time. Its secret *owner token* identifies the holder to the servers. Its *fence* (fencing
//! token) increases with each holder. Its local *deadline* precedes the lock's expiry on the servers, with a margin for drift.
//!
//! [`acquiring`] produces a [`grant`]. [`holding`] keeps that lock until its lease ends, and the caller gets a [`handle`] to it.
//! [`closing`] ends the leases of a client that closes or of a process that exits.

pub(crate) mod acquiring;
mod client_config;
pub(crate) mod client_handle;
pub(crate) mod client_state;
mod closing;
mod eviction_checks;
pub(crate) mod export;
pub(crate) mod grant;
pub(crate) mod handle;
pub(crate) mod holding;
mod observer;
pub(crate) mod plain_watches;
mod registry;
pub(crate) mod rollback;
mod wanted;
