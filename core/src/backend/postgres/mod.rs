//! The PostgreSQL backend.

mod connection;
mod operations;
mod schema;

pub(super) use operations::PostgreSql;
