//! The connection policy of all backends: when to connect, to retry and to replace a connection, and which requests go first.
//!
//! A [`Transport`] dials and serves connections. It also keeps the order and the timeouts of its requests: Redis orders them by its pipeline,
//! and the databases by token.

pub(super) mod address_check;
pub(super) mod admission;
mod connection;
pub(super) mod health_check;
pub(super) mod recent_releases;

pub(super) use connection::{Supervisor, Transport};
