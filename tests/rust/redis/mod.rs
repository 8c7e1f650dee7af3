//! Redis deployments, and how they fail.

mod acl;
mod cluster;
mod default_replicas;
mod eviction;
mod failover;
mod fast_paths;
mod grace_record;
mod handshake;
mod long_ttl;
mod memory;
mod memory_engine;
mod moved_addresses;
mod proxies;
mod quorum;
mod replicas;
mod restart_guard;
mod restarts;
mod restores;
mod scripts;
mod sentinel;
mod server_errors;
mod split_votes;
mod support;
mod undone_releases;
mod write_pauses;
