//! Invalid and oversized input.

mod fuzz;
mod limits;
