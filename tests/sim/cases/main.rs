//! Scripted cases on the simulated clock. See `docs/simulation.md`.
//!
//! Bounds are in milliseconds. They are the manual's times, plus the round trips of 2 ms that follow.
#![cfg(quorlock_sim)]

mod drain;
mod elections;
mod expiry;
mod failover;
mod jobs;
mod key_lifetimes;
mod rate_limits;
mod restarts;
mod timeouts;
mod transactions;
mod waiting;
