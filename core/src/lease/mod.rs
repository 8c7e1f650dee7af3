//! The life of a lease: acquiring, waiting, renewal, loss and release.
//!
//! A lease is a lock that is held for a limited time. Its secret *owner token* identifies the holder to the servers. Its *fence* (fencing
//! token) increases with each holder. Its local *deadline* precedes the lock's expiry on the servers, with a margin for drift.
//!
//! [`acquire`] tries a [`round`], and joins the [`wait_queue`] if the lock is busy. Either produces a [`grant`], which becomes a
//! [`held_lock`] with a watchdog ([`renewal`]). The caller gets a [`handle`] to that.

mod abandoned;
pub(crate) mod acquire;
pub(crate) mod acquire_errors;
mod acquire_state;
mod client_config;
pub(crate) mod client_handle;
pub(crate) mod client_state;
mod contenders;
pub(crate) mod export;
pub(crate) mod grant;
pub(crate) mod handle;
pub(crate) mod held_lock;
mod holders;
pub(crate) mod loss_callback;
pub(crate) mod nesting;
mod observer;
mod recheck;
pub(crate) mod reentrancy;
mod registry;
mod renewal;
mod rivals;
pub(crate) mod rollback;
mod round;
pub(crate) mod shared;
mod wait_queue;
mod wakeups;
