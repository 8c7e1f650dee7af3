//! The life of a lease: acquiring, waiting, renewal, loss and release.

pub(crate) mod abandoned;
pub(crate) mod acquire;
pub(crate) mod client_handle;
pub(crate) mod client_state;
pub(crate) mod contenders;
pub(crate) mod export;
pub(crate) mod handle;
pub(crate) mod held_lock;
pub(crate) mod loss_callback;
pub(crate) mod reentrancy;
pub(crate) mod renewal;
pub(crate) mod rivals;
pub(crate) mod round;
pub(crate) mod wait_queue;
pub(crate) mod wakeups;
