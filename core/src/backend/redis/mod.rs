//! Redis and Valkey: a single server, Sentinel, Cluster, or one member of a quorum.

pub(crate) mod cluster;
pub(crate) mod connection;
pub(crate) mod info;
pub(crate) mod link;
#[cfg(feature = "memory")]
pub(crate) mod memory;
pub(crate) mod replicas;
pub(crate) mod reply;
pub(crate) mod reply_shape;
pub(crate) mod restart_guard;
pub(crate) mod scan;
pub(crate) mod script;
pub(crate) mod sentinel;
pub(crate) mod server;
