//! Redis and Valkey: a single server, Sentinel, Cluster, or one member of a quorum.
//!
//! `operations` turns a request into a script call, a `link` (a `server` or a `cluster`) delivers it, and `decode` types the reply.

mod atomic;
mod checks;
mod cluster;
mod cluster_view;
mod connection;
mod constants;
mod decode;
mod demand;
mod errors;
mod factory;
mod gate;
mod info;
mod layout;
mod link;
mod list;
mod list_reply;
#[cfg(feature = "memory")]
pub(crate) mod memory;
mod memory_use;
mod operations;
mod priority;
mod rate_limiter;
mod replica_list;
mod replication;
mod reply;
mod reply_shape;
mod restart_guard;
mod scan;
pub(crate) mod script;
mod sender;
mod sentinel;
mod server;
mod suitability;
mod user_scripts;

pub(super) use factory::KIND;
