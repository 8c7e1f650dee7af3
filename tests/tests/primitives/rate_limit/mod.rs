//! Rate limits.

mod strict;
mod tokens;
mod waiting;
