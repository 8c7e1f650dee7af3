//! Checked models: what several can hold (semaphores, readers and writers), and servers that restart. README.md says what is in them.

pub mod clients;
pub mod engine;
pub mod fences;
pub mod invariants;
pub mod restarts;
pub mod rules;
pub mod scripts;
pub mod skew;
pub mod state;
