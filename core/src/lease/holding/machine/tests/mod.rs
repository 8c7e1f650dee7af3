//! [`tables`] pins what the manual says, and [`walk`] checks the invariants in every reachable state.

mod fixture;
mod tables;
mod walk;
