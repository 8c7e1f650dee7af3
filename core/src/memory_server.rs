//! Fault injection for tests whose clients use `memory://NAME`.

use crate::backend::keys;
use crate::backend::mode::Mode;
use crate::backend::redis::memory::{InProcessServer, MemoryServers};
use crate::error::{Error, LostReason, Result};
use crate::lease::client_state::ClientState;
use crate::lease::holding::machine::Event;
use crate::net::url::{Location, parse_memory_name};
use crate::options::{ClientOptions, check_duration};
use crate::runtime;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

/// Injects faults into the in-process test server that clients reach as `memory://NAME`.
///
/// The server lives from its first use until the process exits, with or without this handle. A forked child has its
/// own. In a script, `pcall(redis.call, …)` catches a table instead of a string.
///
/// Every method fails with Unavailable if the system cannot create a thread or file descriptor.
///
/// # Commands
/// Lua has `string`, `table` and `math`, but no `cjson`, `bit`, `redis.log`, `redis.setresp`, `redis.replicate_commands` or RESP3 types.
/// Only these commands exist:
///
/// | Type | Commands |
/// |---|---|
/// | Keys | DEL, UNLINK, EXISTS, TYPE, RENAME, EXPIRE, PEXPIRE, PERSIST, TTL, PTTL |
/// | Strings | GET, MGET, SET (NX, XX, EX, PX, KEEPTTL, GET), MSET, INCR, DECR, INCRBY, DECRBY, APPEND, STRLEN |
/// | Hashes | HGET, HMGET, HGETALL, HEXISTS, HLEN, HSET, HDEL, HINCRBY |
/// | Lists | LPUSH, RPUSH, LPOP, RPOP, LRANGE, LLEN |
/// | Sets | SADD, SREM, SMEMBERS, SISMEMBER, SCARD |
/// | Sorted sets | ZADD, ZREM, ZSCORE, ZRANK, ZCARD, ZRANGE and ZRANGEBYSCORE (WITHSCORES or LIMIT) |
/// | Other | TIME, PING, PUBLISH |
#[derive(Debug, Clone)]
pub struct MemoryServer {
    name: String,
}

impl MemoryServer {
    /// Returns a handle to the server with this name or `memory://` URL.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): the name is longer than 1024 characters, or has characters other than
    ///   letters, digits and `-_./`.
    pub fn new(name: &str) -> Result<MemoryServer> {
        let url_parts = name.trim().split_once("://").filter(|(scheme, _)| scheme.eq_ignore_ascii_case("memory"));
        // The error omits the name, because it may be another kind of URL with a password.
        let invalid = |reason| Error::invalid("name", "(not shown)", reason);
        Ok(MemoryServer { name: parse_memory_name(url_parts.map_or(name, |(_, name)| name)).map_err(invalid)? })
    }

    /// Returns the URL to pass to a client.
    pub fn url(&self) -> String {
        Location::Memory(self.name.clone()).to_string()
    }

    /// Expires everything held under `name`: the lock, permits, readers and writers.
    ///
    /// Their leases are lost by the time this returns. On a quorum, only this server loses them, and holders notice
    /// when they confirm or renew.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `name` is invalid.
    pub fn expire(&self, name: &str) -> Result<()> {
        let (defaults, clients) = (ClientOptions::default().resolve_for(1)?, self.clients()?);
        keys::validate_name(name, &defaults)?;
        let settings = clients.iter().map(|client| &*client.settings).chain([&defaults]);
        let held: Vec<_> =
            settings.flat_map(|it| Mode::KINDS.map(|mode| keys::for_mode(name, it, mode))).flatten().collect();
        self.delete_keys(|key| held.iter().any(|keys| key == keys.lock.as_bytes() || key == keys.label.as_bytes()))
    }

    /// Stops the server from reading and answering requests. Its clock keeps running.
    pub fn freeze(&self) -> Result<()> {
        self.update(|server| server.frozen = true)
    }

    /// Resumes a frozen server, which then processes the requests sent in the meantime.
    pub fn thaw(&self) -> Result<()> {
        self.update(|server| server.frozen = false)
    }

    /// Runs the next `count` calls, but breaks the connection instead of replying. A `count` of 0 cancels this.
    pub fn drop_answers(&self, count: u32) -> Result<()> {
        self.update(|server| server.replies_to_drop = count)
    }

    /// Moves the server's clock forward, which ages locks, results and rate limits by `by`. Holders notice at their
    /// next request.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): `by` is over a year.
    pub fn clock_forward(&self, by: Duration) -> Result<()> {
        self.step_clock(by, 1)
    }

    /// Moves the server's clock back. Errors are as for [`MemoryServer::clock_forward`].
    pub fn clock_back(&self, by: Duration) -> Result<()> {
        self.step_clock(by, -1)
    }

    /// Deletes all keys, clears all faults and resets the clock. Leases are lost as with [`MemoryServer::expire`].
    pub fn reset(&self) -> Result<()> {
        self.update(|server| (server.frozen, server.replies_to_drop, server.clock_ahead_us) = (false, 0, 0))?;
        self.delete_keys(|_| true)
    }

    fn step_clock(&self, by: Duration, direction: i64) -> Result<()> {
        check_duration("by", by)?;
        self.update(|server| {
            server.keyspace().remove_expired();
            server.clock_ahead_us += direction * by.as_micros() as i64;
        })
    }

    /// Deletes the matching keys, and marks the leases that depend on them as lost.
    fn delete_keys(&self, matches: impl Fn(&[u8]) -> bool) -> Result<()> {
        let single_server = self.clients()?.into_iter().filter(|client| client.backends.len() == 1);
        // As with a real expiry, holders lose their leases before the lock is free, so that it never has two holders.
        for lease in single_server.flat_map(|client| client.leases_where(|_| true)) {
            if let Some(index) = lease.all_keys().position(|keys| matches(keys.lock.as_bytes())) {
                lease.record_lost_name(index);
                lease.handle(Event::Lose(LostReason::Expired));
            }
        }
        self.update(|server| server.keyspace().keys.retain(|key, _| !matches(key)))
    }

    /// Returns the clients of this server.
    fn clients(&self) -> Result<Vec<Arc<ClientState>>> {
        let (all, url) = (runtime::process()?.clients().into_iter(), self.url());
        let all = all.flat_map(|client| (client as Arc<dyn Any + Send + Sync>).downcast::<ClientState>());
        Ok(all.filter(|client| client.backends.iter().any(|backend| backend.address() == url)).collect())
    }

    fn update(&self, action: impl FnOnce(&mut InProcessServer)) -> Result<()> {
        let process = runtime::process()?;
        let memory = MemoryServers::of(process)?;
        // Run client tasks afterwards, so that they immediately see the replies of a thawed server.
        process.executor.run_after(|| memory.with_server(&self.name, action));
        Ok(())
    }
}
