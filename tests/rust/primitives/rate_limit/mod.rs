//! Rate limits.

mod backlog;
mod batches;
mod changed_limits;
mod strict;
mod support;
mod tokens;
mod waiting;
