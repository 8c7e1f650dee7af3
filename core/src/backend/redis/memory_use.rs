//! How full a server is, and what it evicts.

use super::{errors::send_command, info::into_string};
use crate::backend::checks::Facts;
use redis::aio::MultiplexedConnection;
use std::time::Duration;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct MemoryUse {
    pub pressure: Pressure,
    /// It is saving a snapshot, rewriting its AOF or copying to a replica. No command marks a key as used meanwhile.
    pub has_child_process: bool,
    uptime: Duration,
    evicts: bool,
    /// Whether its policy evicts only keys with a TTL.
    is_volatile: bool,
    /// How many of the keys in all databases it may evict.
    evictable_keys: u64,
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
        let policy = facts.text("maxmemory_policy").unwrap_or_default();
        let is_volatile = policy.starts_with("volatile");
        let counted = if is_volatile { "expires=" } else { "keys=" };
        // Each database has a line such as `db0:keys=5,expires=2,avg_ttl=0`.
        let counts = info.lines().filter(|line| line.starts_with("db")).flat_map(|line| line.split([':', ',']));
        Some(MemoryUse {
            pressure,
            has_child_process: children.into_iter().any(|name| number(name) > 0),
            uptime: Duration::from_secs(number("uptime_in_seconds").max(1)),
            evicts: policy != "noeviction",
            is_volatile,
            evictable_keys: counts
                .filter_map(|count| count.strip_prefix(counted)?.parse().ok())
                .fold(0, u64::saturating_add),
        })
    }

    /// Estimates how long the server keeps a key that nobody uses: the time in which it evicts as many keys as it has. `None` is no limit.
    ///
    /// The rate is the average since the start, so that one burst stops no job. A server that is not full has been given room since.
    pub(super) fn retention(&self, has_ttl: bool) -> Option<Duration> {
        if !self.evicts || self.pressure.tenths_of_limit < 9 || (self.is_volatile && !has_ttl) {
            return None;
        }
        let seconds = self.uptime.as_secs_f64() * self.evictable_keys as f64 / self.pressure.evicted_keys as f64;
        // Without evictions, that is not a finite number.
        Duration::try_from_secs_f64(seconds).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retention(policy: &str, used: u64, evicted: u64, has_ttl: bool) -> Option<u64> {
        let info = format!(
            "uptime_in_seconds:600\r\nused_memory:{used}\r\nmaxmemory:100\r\nmaxmemory_policy:{policy}\r\nevicted_keys:{evicted}\r\n\
             db0:keys=90,expires=40,avg_ttl=5\r\ndb3:keys=10,expires=10,avg_ttl=5\r\n"
        );
        MemoryUse::parse(&info).unwrap().retention(has_ttl).map(|retention| retention.as_secs())
    }

    #[test]
    fn retention_is_the_turnover_of_the_keys_that_may_be_evicted() {
        assert_eq!(retention("allkeys-lru", 99, 1000, false), Some(60));
        assert_eq!(retention("volatile-lru", 99, 1000, true), Some(30));
        assert_eq!(retention("volatile-lru", 99, 1000, false), None);
    }

    #[test]
    fn a_server_without_evictions_or_with_room_keeps_all_keys() {
        assert_eq!(retention("allkeys-lru", 99, 0, true), None);
        assert_eq!(retention("allkeys-lru", 89, 1000, true), None);
        assert_eq!(retention("noeviction", 99, 1000, true), None, "the policy has been corrected");
    }
}
