//! Keeps one lock of a lease, from its grant to its release. It may have several [`names`].
//!
//! The [`machine`] takes every decision. [`held_lock`] passes events to it and carries out its actions, and the [`watchdog`] supplies the
//! timer. [`requests`], [`restore`] and [`release`] talk to the servers.

mod errors;
mod held_lock;
pub(crate) mod loss_callback;
pub(crate) mod machine;
mod names;
mod quorum_view;
pub(super) mod recheck;
mod release;
mod requests;
mod restore;
mod watchdog;

pub(super) use errors::worst;
pub(crate) use held_lock::HeldLock;
