//! Atomic updates and fenced writes.

mod attempts;
mod chaos;
mod faults;
mod fenced_writes;
mod operations;
mod replace;
mod script_errors;
mod scripts;
mod server_errors;
mod support;
mod transactions;
