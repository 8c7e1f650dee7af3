//! Process shutdown: which leases are released, and when.
//!
//! A lease must outlast the work that it protects. A normal exit therefore releases as its very last act, and only the leases of threads
//! whose work is over. It also waits for releases that are still in flight, such as that of a lease dropped at the end of `main`.
//! A signal, `_exit` and a crash leave leases to their TTL, unless the program opts in with [`release_on_signal`].

mod close;
pub(super) mod exit;
pub(super) mod signal;

pub use close::EXIT_BUDGET;
pub use exit::{at_end, close_all};
