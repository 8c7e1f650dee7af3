//! Acquires one lock. [`acquire`] tries a [`round`], and joins the [`wait_queue`] if the lock is busy.

pub(crate) mod acquire;
pub(super) mod contenders;
pub(crate) mod errors;
mod rivals;
mod round;
mod state;
mod wait_queue;
pub(super) mod wakeups;
