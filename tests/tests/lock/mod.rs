//! The exclusive lock and its lease.

mod acquire;
mod cancellation;
mod expiry;
mod fencing;
mod handoff_faults;
mod keys;
mod reentrancy;
mod renewal;
mod transfer;
mod waiting;
