//! The library inside its host process.

mod blocking_calls;
mod callbacks;
mod close;
mod event_loops;
mod exit;
mod exit_in_task;
mod fork;
mod memory_leaks;
mod races;
mod resource_limits;
