//! The core and its scripts under faults, in virtual time. A seed determines a `plan`, the `world` plays it, and the `judge` reads its `history`.
#![cfg(quorlock_sim)]

mod clock;
mod cluster;
mod data_loss;
mod faults;
mod history;
mod judge;
mod machine;
mod maintenance;
mod network;
mod nonsense;
mod options;
mod plan;
mod reports;
mod search;
mod sentinels;
mod servers;
mod workers;
mod world;

pub use search::main;
