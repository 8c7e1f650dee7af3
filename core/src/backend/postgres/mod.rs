//! The PostgreSQL backend.

mod checks;
mod connection;
mod operations;
mod promotion;
mod schema;

pub(super) use operations::PostgreSql;
