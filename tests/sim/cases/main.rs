//! Scripted cases on the simulated clock. See `tests/sim/README.md`.
//!
//! Bounds are in milliseconds. They are the manual's times, plus the round trips of 2 ms that follow.
#![cfg(quorlock_sim)]

mod addresses;
mod adoption;
mod blind_clients;
mod bursts;
mod cancellation;
mod claims;
mod copies;
mod cut_off_nodes;
mod databases;
mod drain;
mod drop_ins;
mod elections;
mod eviction;
mod expiry;
mod failover;
mod flushes;
mod grace_record;
mod handoff_faults;
mod harness;
mod idle;
mod job_waiters;
mod jobs;
mod key_lifetimes;
mod lease_ends;
mod lines;
mod lock_delay;
mod partitions;
mod quorum;
mod races;
mod rate_limits;
mod rate_overload;
mod rate_refunds;
mod replicas;
mod restarts;
mod slow_links;
mod support;
mod timeouts;
mod traffic;
mod transactions;
mod turns;
mod waiting;
