//! How full a server is, and what it evicts.

use super::{errors::send_command, info::into_string};
use crate::backend::checks::Facts;
use redis::aio::MultiplexedConnection;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct MemoryUse {
    pub pressure: Pressure,
    /// It is saving a snapshot, rewriting its AOF or copying to a replica. No command marks a key as used meanwhile.
    pub has_child_process: bool,
}

/// While this does not change, no key is in danger.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Pressure {
    /// Since the server's start.
    pub evicted_keys: u64,
    tenths_of_limit: u64,
}

impl MemoryUse {
    pub(super) async fn read(connection: &MultiplexedConnection) -> Option<MemoryUse> {
        MemoryUse::parse(&into_string(send_command(connection.clone(), &redis::cmd("INFO")).await.ok()?))
    }

    fn parse(info: &str) -> Option<MemoryUse> {
        let facts = Facts(Ok(info.to_owned()));
        let number = |name| facts.get::<u64>(name).unwrap_or(0);
        let pressure = Pressure {
            evicted_keys: facts.get("evicted_keys").ok()?,
            tenths_of_limit: number("used_memory").checked_div(number("maxmemory") / 10).unwrap_or(0),
        };
        let children = ["rdb_bgsave_in_progress", "aof_rewrite_in_progress", "module_fork_in_progress"];
        Some(MemoryUse { pressure, has_child_process: children.into_iter().any(|name| number(name) > 0) })
    }
}
