//! What a server says of itself on a new connection: whether it is the one that was there before, since when it has forgotten nothing,
//! and whether it may drop locks. Who has no right to ask, or gets no answer that helps, goes on without.

use crate::backend::redis::connection::proxy;
use crate::backend::redis::reply::answer;
use crate::error::backend::BackendError;
use futures_util::future::try_join_all;
use redis::Value;
use redis::aio::MultiplexedConnection;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

/// For how long a promoted server's key is kept, counted from the last connection that has read it.
const PROMOTION_KEPT: Duration = Duration::from_secs(30 * 24 * 3600);

/// See the module.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Info {
    /// Another after each start.
    pub run: String,
    /// Another after each start and each promotion.
    history: String,
    /// It was a replica before, or has loaded the snapshot of a server that had one.
    pub promoted: bool,
    /// What it says it is: `master`, `slave` or `sentinel`; empty if it does not say so.
    pub role: String,
    /// It is a node of a cluster.
    pub cluster: bool,
    /// Since when it runs; a little less, as it counts in whole seconds.
    pub up: Duration,
    /// How it drops keys that have a TTL when it is full, if it does.
    pub evicts: Option<String>,
}

/// What tells one start of one server from all others, in few bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Run(u64);

impl Run {
    pub(crate) fn of(info: &Info) -> Run {
        Run(BuildHasherDefault::<DefaultHasher>::new().hash_one(&info.run))
    }

    /// From the answer to `INFO server`.
    pub(crate) fn read(said: Value) -> Run {
        Run::of(&read(&text(said)))
    }
}

/// Asks on a connection. The connection's driver has to be polled meanwhile.
pub(crate) async fn ask(connection: &MultiplexedConnection) -> Result<Info, BackendError> {
    let sections = ["server", "replication", "memory"].map(|section| {
        let (mut info, connection) = (redis::cmd("INFO"), connection.clone());
        info.arg(section);
        async move { answer(connection, &info).await.map(text) }
    });
    Ok(confirm_cluster(read(&try_join_all(sections).await?.concat()), connection).await)
}

/// Envoy reports `redis_mode:cluster` whatever is behind it. Unlike a node, it reports no role, or cannot answer CLUSTER INFO.
async fn confirm_cluster(mut info: Info, connection: &MultiplexedConnection) -> Info {
    info.cluster &= !info.role.is_empty();
    if info.cluster
        && let Err(failure) = answer(connection.clone(), redis::cmd("CLUSTER").arg("INFO")).await
    {
        info.cluster = !proxy::denies_cluster(&failure, true);
    }
    info
}

/// Whether this reply to `INFO replication` comes from a primary.
pub(crate) fn is_primary(said: Value) -> bool {
    read(&text(said)).role == "master"
}

impl Info {
    /// The time since the server was promoted, or since its start if that is shorter. Redis does not report it, so the first client that
    /// connects afterwards leaves a note.
    pub(crate) async fn since_promotion(
        &self,
        connection: &MultiplexedConnection,
        prefix: &str,
    ) -> Result<Duration, BackendError> {
        let (key, now) = (format!("{prefix}boot:{}", self.history), clock(connection).await?.as_secs());
        let (mut note, mut keep, mut get) = (redis::cmd("SET"), redis::cmd("PEXPIRE"), redis::cmd("GET"));
        note.arg(&key).arg(now).arg("NX").arg("EX").arg(PROMOTION_KEPT.as_secs());
        answer(connection.clone(), &note).await?;
        answer(connection.clone(), keep.arg(&key).arg(PROMOTION_KEPT.as_millis())).await?;
        let noted = text(answer(connection.clone(), get.arg(&key)).await?);
        let since = Duration::from_secs(now.saturating_sub(noted.parse().unwrap_or(now)).saturating_sub(1));
        Ok(since.min(self.up))
    }
}

/// The server's clock, or zero if its reply makes no sense.
pub(crate) async fn clock(connection: &MultiplexedConnection) -> Result<Duration, BackendError> {
    let said = text(answer(connection.clone(), redis::cmd("INFO").arg("server")).await?);
    if let Some(us) = said.lines().find_map(|line| line.strip_prefix("server_time_usec:")?.trim().parse().ok()) {
        return Ok(Duration::from_micros(us));
    }
    let Value::Array(time) = answer(connection.clone(), &redis::cmd("TIME")).await? else { return Ok(Duration::ZERO) };
    let mut parts = time.into_iter().map(|part| text(part).parse().unwrap_or(0));
    let seconds = Duration::from_secs(parts.next().unwrap_or(0));
    Ok(seconds.saturating_add(Duration::from_micros(parts.next().unwrap_or(0))))
}

/// What it is: nothing of it, if it does not say so.
pub(crate) async fn kind(connection: &MultiplexedConnection) -> Info {
    let (mut server, mut replication) = (redis::cmd("INFO"), redis::cmd("INFO"));
    let asked = [server.arg("server"), replication.arg("replication")].map(|info| answer(connection.clone(), info));
    let said = try_join_all(asked).await.map(|said| said.into_iter().map(text).collect::<String>());
    confirm_cluster(said.map_or_else(|_| Info::default(), |said| read(&said)), connection).await
}

pub(crate) fn text(value: Value) -> String {
    match value {
        Value::BulkString(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Value::VerbatimString { text, .. } => text,
        _ => String::new(),
    }
}

fn read(said: &str) -> Info {
    let field = |name: &str| {
        let value = said.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.unwrap_or_default().trim().to_owned()
    };
    let up = field("uptime_in_seconds").parse().unwrap_or(0_u64);
    let evicts = Some(field("maxmemory_policy")).filter(|policy| !["", "noeviction"].contains(&policy.as_str()));
    Info {
        run: field("run_id"),
        history: field("master_replid"),
        promoted: field("master_replid2").contains(|digit| digit != '0'),
        cluster: said.contains("_mode:cluster"),
        role: if said.contains("_mode:sentinel") { "sentinel".to_owned() } else { field("role") },
        up: Duration::from_secs(up.saturating_sub(1)),
        evicts: evicts.filter(|_| field("maxmemory") != "0"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_read_as_far_as_it_goes() {
        let zeros = "0".repeat(40);
        let said = format!(
            "# Server\r\nredis_version:7.0.15\r\nrun_id:ab12\r\nuptime_in_seconds:61\r\n# Replication\r\nrole:master\r\n\
             master_replid:cd34\r\nmaster_replid2:{zeros}\r\n# Memory\r\nmaxmemory:0\r\nmaxmemory_policy:allkeys-lru\r\n"
        );
        let info = read(&said);
        assert_eq!((&*info.run, &*info.role, info.up), ("ab12", "master", Duration::from_secs(60)));
        assert_eq!((info.promoted, &info.evicts), (false, &None), "nothing is evicted without a limit");
        let promoted = read(&said.replace(&zeros, "ef56").replace("maxmemory:0", "maxmemory:9"));
        assert!(promoted.promoted && promoted.evicts.as_deref() == Some("allkeys-lru"));
        assert_eq!(read("nonsense"), Info::default());
    }
}
