//! Acquires one lock. [`acquire`] tries a [`round`], and joins the [`wait_queue`] if the lock is busy. The callers of one
//! client that want the same lock form a [`line`](mod@line).

pub(crate) mod acquire;
pub(crate) mod errors;
pub(super) mod line;
mod rivals;
mod round;
mod state;
mod wait_queue;
pub(super) mod wakeups;
