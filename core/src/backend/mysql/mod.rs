//! The MySQL and MariaDB backend.

mod authentication;
mod backlog;
mod checks;
mod connection;
mod errors;
mod identity;
mod login;
mod operations;
mod pool;
mod promotion;
mod queue;
mod record;
mod rsa;
mod schema;
mod sessions;
mod wire;

pub(super) use operations::MySql;
