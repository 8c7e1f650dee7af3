//! The library inside its host process.

mod blocking_calls;
mod callbacks;
mod close;
mod event_loops;
mod exit;
mod fork;
mod memory_leaks;
mod resource_limits;
