//! Process shutdown.

mod exit;

pub use exit::*;
