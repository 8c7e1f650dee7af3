//! A deterministic simulation of the core and its scripts under faults, in virtual time. A seed determines a `plan`, the `world` runs it,
//! and the `checker` verifies the resulting `history`. A scripted [`case`] runs in the same world.
#![cfg(quorlock_sim)]

pub mod case;

mod checker;
mod clock;
mod cluster;
mod data_loss;
mod database;
mod faults;
mod followers;
mod history;
mod lists;
mod machine;
mod maintenance;
mod malformed;
mod names;
mod network;
mod options;
mod partitions;
mod plan;
mod reports;
mod search;
mod sentinels;
mod servers;
mod workers;
mod world;

pub use search::main;
