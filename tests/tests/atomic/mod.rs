//! Atomic updates and fenced writes.

mod chaos;
mod faults;
mod fenced_writes;
mod operations;
mod replace;
mod server_errors;
mod support;
mod transactions;
