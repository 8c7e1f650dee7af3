//! Reads INFO on a new connection: whether the server is the same as before, how long it has had all its data, and whether it may
//! evict locks. A client that may not run INFO, or gets no useful reply, continues without this.

use super::checks::{self, Imitation};
use super::connection::proxy;
use super::errors::send_command;
use super::replica_list::ReplicaList;
use crate::backend::checks::Facts;
use crate::error::backend::BackendError;
use futures_util::future::try_join_all;
use redis::Value;
use redis::aio::MultiplexedConnection;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

/// The TTL of the key that records a promotion. Each connection that reads the key renews it.
const PROMOTION_KEY_TTL: Duration = Duration::from_hours(30 * 24);

/// The fields of INFO that the client uses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Info {
    /// Changes with each restart.
    pub run_id: String,
    /// Changes with each restart and each promotion.
    pub replication_id: String,
    /// The replication ID of the server's former primary, or of the snapshot that it has loaded.
    pub former_replication_id: Option<String>,
    /// Whether it is a replica whose link to its primary is up.
    pub follows_primary: bool,
    pub replicas: ReplicaList,
    /// `master`, `slave` or `sentinel`; empty if the server does not report it.
    pub role: String,
    /// What the server claims to be, such as `standalone`; empty if it does not say.
    pub mode: String,
    pub is_cluster: bool,
    /// A lower bound, because the server reports whole seconds.
    pub uptime: Duration,
    /// The server's clock, or zero if it does not report it.
    pub time: Duration,
    /// `maxmemory-policy`, if the server evicts keys when it is full.
    pub eviction_policy: Option<String>,
    pub imitation: Option<Imitation>,
    pub has_io_threads: bool,
}

/// A hash of `run_id`, which identifies one start of one server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RunId(u64);

impl RunId {
    pub(crate) fn of(info: &Info) -> RunId {
        RunId(BuildHasherDefault::<DefaultHasher>::new().hash_one(&info.run_id))
    }

    /// Parses the reply to `INFO server`.
    pub(super) fn from_reply(reply: Value) -> RunId {
        RunId::of(&parse(&into_string(reply)))
    }
}

/// Reads all fields in one round trip. `is_cluster` needs [`confirm_cluster`]. The caller must keep polling the connection's driver.
pub(super) async fn fetch(connection: &MultiplexedConnection) -> Result<Info, BackendError> {
    read_sections(connection, &["server", "replication", "memory"]).await
}

/// Reads how often replicas have connected to the server since its start.
pub(super) async fn replica_syncs(connection: &MultiplexedConnection) -> Option<u64> {
    let facts = Facts(Ok(read_text(connection, &["stats"]).await.ok()?));
    facts.get::<u64>("sync_full").ok()?.checked_add(facts.get("sync_partial_ok").ok()?)
}

/// Reads the role and the mode. All fields are empty if the server does not report them.
pub(super) async fn fetch_role(connection: &MultiplexedConnection) -> Info {
    confirm_cluster(read_sections(connection, &["server", "replication"]).await.unwrap_or_default(), connection).await
}

async fn read_sections(connection: &MultiplexedConnection, sections: &[&str]) -> Result<Info, BackendError> {
    Ok(parse(&read_text(connection, sections).await?))
}

async fn read_text(connection: &MultiplexedConnection, sections: &[&str]) -> Result<String, BackendError> {
    let read_one = |section| async move {
        send_command(connection.clone(), redis::cmd("INFO").arg(section)).await.map(into_string)
    };
    Ok(try_join_all(sections.iter().map(read_one)).await?.concat())
}

/// Envoy reports `redis_mode:cluster` whatever is behind it. Unlike a node, it reports no role, or cannot answer CLUSTER INFO.
pub(super) async fn confirm_cluster(mut info: Info, connection: &MultiplexedConnection) -> Info {
    info.is_cluster &= !info.role.is_empty();
    if info.is_cluster
        && let Err(error) = send_command(connection.clone(), redis::cmd("CLUSTER").arg("INFO")).await
    {
        info.is_cluster = !proxy::denies_cluster(&error, true);
    }
    info
}

/// Reads the role and the replicas. While one `is_syncing`, this also finds out whether its snapshot has begun.
pub(super) async fn fetch_replication(
    connection: &MultiplexedConnection,
    is_syncing: bool,
) -> Result<Info, BackendError> {
    // In the other order, a snapshot that ends between the two replies would seem not to have begun.
    read_sections(connection, if is_syncing { &["persistence", "replication"] } else { &["replication"] }).await
}

/// Whether this reply to `INFO replication` comes from a primary.
pub(super) fn is_primary(reply: Value) -> bool {
    parse(&into_string(reply)).role == "master"
}

impl Info {
    /// Identifies one start or promotion of one server.
    pub(crate) fn term(&self) -> String {
        format!("{}/{}", self.run_id, self.former_replication_id.as_deref().unwrap_or_default())
    }

    /// Whether the server was a replica before, or has loaded the snapshot of a server that had one.
    pub(crate) fn was_promoted(&self) -> bool {
        self.former_replication_id.is_some()
    }

    /// Forgets a former replication ID that the server has only loaded from a snapshot, as Redis does from version 7.
    pub(crate) async fn forget_loaded_id(&mut self, connection: &MultiplexedConnection) -> Result<(), BackendError> {
        if self.was_promoted() {
            let stats = into_string(send_command(connection.clone(), redis::cmd("INFO").arg("stats")).await?);
            self.former_replication_id.take_if(|_| stats.lines().any(|line| line == "total_net_repl_input_bytes:0"));
        }
        Ok(())
    }

    /// Whether this primary has taken over from `other`: it was its replica, or `other` is no primary any more.
    pub(super) fn succeeds(&self, other: &Info) -> bool {
        other.role == "slave" || self.former_replication_id.as_ref() == Some(&other.replication_id)
    }

    /// The time since the server was promoted, or since its start if that is shorter. Redis does not report it, so the first client that
    /// connects afterwards `records` it in a key.
    pub(crate) async fn since_promotion(
        &self,
        connection: &MultiplexedConnection,
        prefix: &str,
        records: bool,
    ) -> Result<Duration, BackendError> {
        let (key, now) = (format!("{prefix}boot:{}", self.replication_id), server_time(connection).await?.as_secs());
        let (mut set, mut renew, mut get) = (redis::cmd("SET"), redis::cmd("PEXPIRE"), redis::cmd("GET"));
        set.arg(&key).arg(now).arg("NX").arg("EX").arg(PROMOTION_KEY_TTL.as_secs());
        if records {
            send_command(connection.clone(), &set).await?;
            send_command(connection.clone(), renew.arg(&key).arg(PROMOTION_KEY_TTL.as_millis())).await?;
        }
        let recorded = into_string(send_command(connection.clone(), get.arg(&key)).await?);
        let since = Duration::from_secs(now.saturating_sub(recorded.parse().unwrap_or(now)).saturating_sub(1));
        Ok(since.min(self.uptime))
    }
}

/// The server's clock, or zero if its reply makes no sense.
pub(crate) async fn server_time(connection: &MultiplexedConnection) -> Result<Duration, BackendError> {
    let reply = into_string(send_command(connection.clone(), redis::cmd("INFO").arg("server")).await?);
    if let Some(us) = reply.lines().find_map(|line| line.strip_prefix("server_time_usec:")?.trim().parse().ok()) {
        return Ok(Duration::from_micros(us));
    }
    Ok(parse_time(send_command(connection.clone(), &redis::cmd("TIME")).await?).unwrap_or_default())
}

/// Parses the reply to TIME.
pub(super) fn parse_time(reply: Value) -> Option<Duration> {
    let Value::Array(parts) = reply else { return None };
    let mut parts = parts.into_iter().map(|part| into_string(part).parse().ok());
    Some(Duration::from_secs(parts.next()??).saturating_add(Duration::from_micros(parts.next()??)))
}

/// Whether a `maxmemory-policy` is known to spare a lock that its holder reads every second.
pub(crate) fn is_safe_policy(policy: &str) -> bool {
    policy == "noeviction" || policy.ends_with("-lru")
}

/// Whether a list of flags, such as `master,nofailover`, has this one.
pub(super) fn has_flag(flags: &str, wanted: &str) -> bool {
    flags.split(',').any(|flag| flag == wanted)
}

pub(crate) fn into_string(value: Value) -> String {
    match value {
        Value::BulkString(bytes) => String::from_utf8_lossy_owned(bytes),
        Value::VerbatimString { text, .. } => text,
        _ => String::new(),
    }
}

fn parse(reply: &str) -> Info {
    let facts = Facts(Ok(reply.to_owned()));
    let field = |name| facts.text(name).unwrap_or_default();
    let uptime = field("uptime_in_seconds").parse().unwrap_or(0_u64);
    let mode = facts.text("redis_mode").unwrap_or_else(|_| field("server_mode"));
    Info {
        run_id: field("run_id"),
        replication_id: field("master_replid"),
        former_replication_id: Some(field("master_replid2")).filter(|id| id.contains(|digit| digit != '0')),
        follows_primary: field("master_link_status") == "up",
        replicas: ReplicaList::parse(reply),
        time: Duration::from_micros(field("server_time_usec").parse().unwrap_or_default()),
        is_cluster: mode == "cluster",
        role: if mode == "sentinel" { "sentinel".to_owned() } else { field("role") },
        mode,
        uptime: Duration::from_secs(uptime.saturating_sub(1)),
        eviction_policy: matches!(checks::eviction(&facts), Ok((Some(_), _))).then(|| field("maxmemory_policy")),
        imitation: Imitation::of(&facts),
        has_io_threads: field("io_threads_active") == "1",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_fields_that_are_present() {
        let zeros = "0".repeat(40);
        let reply = format!(
            "# Server\r\nredis_version:7.0.15\r\nrun_id:ab12\r\nuptime_in_seconds:61\r\n# Replication\r\nrole:master\r\n\
             master_replid:cd34\r\nmaster_replid2:{zeros}\r\n# Memory\r\nmaxmemory:0\r\nmaxmemory_policy:allkeys-lru\r\n"
        );
        let info = parse(&reply);
        assert_eq!((&*info.run_id, &*info.role, info.uptime), ("ab12", "master", Duration::from_secs(60)));
        assert_eq!((info.was_promoted(), &info.eviction_policy), (false, &None), "nothing is evicted without a limit");
        let promoted = parse(&reply.replace(&zeros, "ef56").replace("maxmemory:0", "maxmemory:9"));
        assert!(promoted.was_promoted() && promoted.eviction_policy.as_deref() == Some("allkeys-lru"));
        assert_eq!(parse("nonsense"), Info::default());
    }

    #[test]
    fn only_policies_that_are_known_to_spare_a_lock_are_safe() {
        assert!(["noeviction", "allkeys-lru", "volatile-lru"].into_iter().all(is_safe_policy));
        assert!(
            !["volatile-lrm", "optimistic-volatile", "allkeys-lfu", "volatile-ttl"].into_iter().any(is_safe_policy)
        );
    }
}
