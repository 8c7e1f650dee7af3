//! The PostgreSQL backend.

mod checks;
mod connection;
mod operations;
mod schema;

pub(super) use operations::PostgreSql;
