//! [`Lease`], the program's handle to one or more held locks.

mod borrowed;
pub(crate) mod collected;
pub(crate) mod early_release;
mod lease;
mod loss;
pub(crate) mod nesting;
pub(crate) mod reentrancy;
mod release;
pub(crate) mod shared;
mod wanted;

pub use lease::Lease;
