//! The end of a client: its drain, `close`, and the exit of the process.

pub(super) mod holders;
pub(super) mod left_locks;
