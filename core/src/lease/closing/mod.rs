//! The end of a client: its drain, `close`, and the exit of the process.

mod admission;
mod close;
mod exit;
pub(super) mod left_locks;
