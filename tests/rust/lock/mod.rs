//! The exclusive lock and its lease.

mod acquire;
mod cancellation;
mod expiry;
mod fairness;
mod fencing;
mod handoff;
mod handoff_faults;
mod keys;
mod reentrancy;
mod release;
mod renewal;
mod scoped;
mod transfer;
mod waiting;
mod wanted;
