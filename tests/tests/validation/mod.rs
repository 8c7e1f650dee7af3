//! Invalid and oversized input.

pub mod fuzz;
mod limits;
