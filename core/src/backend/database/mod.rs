//! What PostgreSQL, etcd and MySQL share: connection management, and the mapping of requests to a small set of operations.
#![cfg_attr(
    not(all(feature = "postgresql", feature = "etcd", feature = "mysql")),
    allow(dead_code, reason = "no store needs all of it")
)]

pub(crate) mod adapter;
pub(crate) mod cancellation;
pub(crate) mod connector;
pub(crate) mod executor;
pub(crate) mod login_backoff;
pub(crate) mod nodes;
pub(crate) mod session;
