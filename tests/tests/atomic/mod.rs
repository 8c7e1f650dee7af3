//! Atomic updates and fenced writes.

mod chaos;
mod faults;
mod operations;
mod transactions;
