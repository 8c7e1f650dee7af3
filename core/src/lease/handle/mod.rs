//! [`Lease`], the program's handle to one or more held locks.

mod lease;
pub(crate) mod nesting;
pub(crate) mod reentrancy;
pub(crate) mod shared;

pub use lease::Lease;
