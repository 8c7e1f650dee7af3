//! Exhaustively checked models of shared locks (semaphores and read-write locks), lines of waiters, jobs, server restarts and fences. See README.md.

pub mod clients;
pub mod engine;
pub mod fences;
pub mod invariants;
pub mod jobs;
pub mod lines;
pub mod permits;
pub mod restarts;
pub mod rules;
pub mod scripts;
pub mod skew;
pub mod state;
