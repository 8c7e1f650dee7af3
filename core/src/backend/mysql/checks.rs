//! Reads and judges the settings of a MySQL or MariaDB server.

use super::pool::{self, Pool};
use super::queue;
use crate::backend::checks::{self, Facts, Verdict, ok, risk_if};
use crate::backend::database::{DbResult, ignore_server_error};
use crate::net::risks::{COST_OF_MOVING, Check, MOVE_TO_A_QUORUM, Risk};
use std::sync::Arc;

/// Each returns names and values, and needs no privilege. The session's `max_user_connections` includes the account's own limit.
const QUERIES: [&str; 4] = [
    "SHOW VARIABLES WHERE Variable_name IN ('innodb_flush_log_at_trx_commit', 'log_bin', 'sync_binlog', 'wsrep_on', 'max_connections', \
     'max_user_connections', 'group_replication_group_name', 'rpl_semi_sync_master_timeout', 'rpl_semi_sync_source_timeout', \
     'rpl_semi_sync_master_wait_for_slave_count', 'rpl_semi_sync_source_wait_for_replica_count', 'rpl_semi_sync_master_wait_no_slave', \
     'rpl_semi_sync_source_wait_no_replica', 'version', 'version_comment', 'transaction_isolation', 'tx_isolation')",
    "SHOW GLOBAL STATUS WHERE Variable_name IN ('Threads_connected', 'Slaves_connected', 'Rpl_semi_sync_master_status', \
     'Rpl_semi_sync_source_status', 'Rpl_semi_sync_master_clients', 'Rpl_semi_sync_source_clients')",
    "SELECT 'user_sessions', COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = SUBSTRING_INDEX(USER(), '@', 1)",
    "SELECT 'database', COALESCE(DATABASE(), '')",
];
/// After its timeout, semisynchronous replication becomes asynchronous. A failover is over long before this.
const MIN_SEMISYNC_TIMEOUT_MS: u64 = 3_600_000;

const FORGETS: Risk = Risk::new(
    Check::Persistence,
    "a crash or a power failure can lose a held lock, which admits a second holder",
    "run `SET GLOBAL innodb_flush_log_at_trx_commit = 1` and `SET GLOBAL sync_binlog = 1`, and add both settings to my.cnf",
    "every commit waits for the disk, your application's too",
)
.fenced();
const FAILOVER_LOSES: Risk = Risk::new(
    Check::Replication,
    "a failover can promote a replica that lacks a lock, which admits a second holder if the first is paused, cut off or ignores its loss",
    MOVE_TO_A_QUORUM,
    COST_OF_MOVING,
)
.or(&[(
    "make replication semisynchronous to every replica that a failover can promote, with a timeout of at least an hour that also \
     applies while no replica is connected: see \"Semisynchronous Replication\" in the server's manual",
    "every commit waits for those replicas, and hangs for up to an hour while one does not confirm it, your application's too. That \
     can also happen with healthy replicas: while you turn it on, and on a former primary after a switchover",
)])
.fenced();
const NOT_LOGGED: Risk = Risk::new(
    Check::Replication,
    "no replica receives the locks, so a failover admits a second holder",
    "put a database that the binary log includes into quorlock's URL",
    COST_OF_MOVING,
)
.fenced();
const POLLS: Risk = Risk::new(
    Check::Fifo,
    "waiters poll, and are not served in FIFO order",
    "use a server on which GET_LOCK works",
    COST_OF_MOVING,
);
/// For MariaDB, and MySQL's original plugin.
const MASTER_WAITS: Risk =
    checks::REPLICA_MISSING.or(&[("run `SET GLOBAL rpl_semi_sync_master_enabled = 0`", checks::COST_OF_NOT_WAITING)]);
/// For the plugin of MySQL 8.0.26 and later.
const SOURCE_WAITS: Risk =
    checks::REPLICA_MISSING.or(&[("run `SET GLOBAL rpl_semi_sync_source_enabled = 0`", checks::COST_OF_NOT_WAITING)]);

pub(super) async fn examine(pool: &Arc<Pool>, client: &str) -> DbResult<Vec<(Check, Verdict)>> {
    let mut text = String::new();
    for query in QUERIES {
        for row in ignore_server_error(pool.rows(query).await)? {
            // MySQL 8 has renamed these. The checks use the old names.
            let (name, value): (String, String) = (row.get(0)?, row.get(1)?);
            let old_name = name.replace("_source", "_master").replace("_replica", "_slave");
            text += &format!("{name}:{value}\n{old_name}:{value}\n");
        }
    }
    // Only MariaDB has that counter. MySQL's list needs the privilege REPLICATION SLAVE.
    for query in ["SHOW REPLICAS", "SHOW SLAVE HOSTS"] {
        if !text.contains("Slaves_connected")
            && let Some(replicas) = ignore_server_error(pool.rows(query).await.map(Some))?
        {
            text += &format!("Slaves_connected:{}\n", replicas.len());
        }
    }
    // Commits that wait for a replica can hold the binary log's mutex, which the next statements need.
    let commit_wait = commit_wait(&Facts(Ok(text.clone())));
    let is_stalled = matches!(commit_wait, Some(Ok((Some(_), _))));
    // MySQL 8.4 has only the second form. Both need the privilege REPLICATION CLIENT.
    for query in ["SHOW MASTER STATUS", "SHOW BINARY LOG STATUS"] {
        if !is_stalled && text.contains("log_bin:ON") && !text.contains("Binlog_Do_DB:") {
            for row in ignore_server_error(pool.rows(query).await)? {
                text +=
                    &format!("Binlog_Do_DB:{}\nBinlog_Ignore_DB:{}\n", row.get::<String>(2)?, row.get::<String>(3)?);
            }
        }
    }
    let facts = Facts(Ok(text));
    let fifo = match pool.rows(&format!("SELECT GET_LOCK('{client}', 0), RELEASE_LOCK('{client}')")).await {
        Err(error) if error.code.is_empty() => return Err(error),
        Err(error) => risk_if(true, POLLS, error.cause),
        Ok(_) if is_galera(&facts) => risk_if(true, POLLS, "Galera does not replicate GET_LOCK"),
        Ok(_) => ok("waiters queue with GET_LOCK"),
    };
    let verdicts = [
        (Check::Persistence, persistence(&facts)),
        (Check::Replication, replication(&facts)),
        (Check::Fifo, fifo),
        (Check::Connections, connections(&facts)),
    ];
    let version = look_alike(&facts).map(|verdict| (Check::Version, verdict));
    Ok(verdicts.into_iter().chain(version).chain(commit_wait.map(|verdict| (Check::TestLock, verdict))).collect())
}

/// Judges a server that is not MySQL and is known to be unsafe. Returns `None` for any other.
fn look_alike(facts: &Facts) -> Option<Verdict> {
    let text = |name| facts.text(name).unwrap_or_default();
    // TiDB's version string is configurable.
    let is_tidb = text("version").contains("-TiDB-") || text("version_comment").starts_with("TiDB");
    (is_tidb && ["transaction_isolation", "tx_isolation"].map(text).iter().all(|level| level != "READ-COMMITTED")).then(
        || checks::look_alike("on TiDB, a fenced transaction can lose an update unless it runs at READ COMMITTED"),
    )
}

/// Judges whether enough replicas are connected. `None` if commits wait for none, or that is unknown.
fn commit_wait(facts: &Facts) -> Option<Verdict> {
    for name in ["log_bin", "Rpl_semi_sync_master_status", "rpl_semi_sync_master_wait_no_slave"] {
        facts.text(name).ok().filter(|value| value == "ON")?;
    }
    let required: u32 = facts.get("rpl_semi_sync_master_wait_for_slave_count").unwrap_or(1);
    let connected: u32 = facts.get("Rpl_semi_sync_master_clients").ok()?;
    let detail = format!("commits wait for semisynchronous replicas: {required} needed, {connected} connected");
    Some(risk_if(connected < required, if has_source_plugin(facts) { SOURCE_WAITS } else { MASTER_WAITS }, detail))
}

fn has_source_plugin(facts: &Facts) -> bool {
    facts.text("rpl_semi_sync_source_timeout").is_ok()
}

fn is_galera(facts: &Facts) -> bool {
    facts.text("wsrep_on").is_ok_and(|value| value == "ON")
}

fn persistence(facts: &Facts) -> Verdict {
    let flush: u8 = facts.get("innodb_flush_log_at_trx_commit")?;
    // MariaDB's 3 flushes at least as often as 1.
    let is_flushed = matches!(flush, 1 | 3);
    // Crash recovery rolls back a transaction that the binary log lacks.
    if is_flushed && facts.text("log_bin")? == "ON" && facts.get::<u64>("sync_binlog")? != 1 {
        return risk_if(true, FORGETS, "sync_binlog is not 1");
    }
    risk_if(!is_flushed, FORGETS, format!("innodb_flush_log_at_trx_commit is {flush}"))
}

fn replication(facts: &Facts) -> Verdict {
    if is_galera(facts) {
        let sound = "Galera replicates each write before it commits";
        return if facts.text("log_bin")? == "ON" { unless_filtered(facts, ok(sound)) } else { ok(sound) };
    }
    if facts.text("log_bin")? != "ON" {
        return ok("there is no binary log, and so no replica");
    }
    if facts.text("group_replication_group_name").is_ok_and(|name| !name.is_empty()) {
        return Err("Group Replication is not examined".to_owned());
    }
    if let Some(Ok((Some(_), detail))) = commit_wait(facts) {
        return Err(detail);
    }
    let replicas: u32 =
        facts.get("Slaves_connected").map_err(|_| "cannot list the replicas: grant REPLICATION SLAVE")?;
    if replicas == 0 {
        return ok("no replica is connected");
    }
    if facts.text("Rpl_semi_sync_master_status").unwrap_or_default() != "ON" {
        return risk_if(true, FAILOVER_LOSES, "replication is asynchronous");
    }
    let timeout: u64 = facts.get("rpl_semi_sync_master_timeout")?;
    if timeout < MIN_SEMISYNC_TIMEOUT_MS {
        return risk_if(true, FAILOVER_LOSES, format!("replication becomes asynchronous after {timeout} ms"));
    }
    if facts.text("rpl_semi_sync_master_wait_no_slave")? != "ON" {
        let name = if has_source_plugin(facts) { "source_wait_no_replica" } else { "master_wait_no_slave" };
        return risk_if(true, FAILOVER_LOSES, format!("rpl_semi_sync_{name} is OFF, so the timeout does not apply"));
    }
    let confirmed = match facts.get("rpl_semi_sync_master_wait_for_slave_count").unwrap_or(1) {
        required if required < replicas => {
            Err(format!("{required} of {replicas} replicas must confirm a lock: a failover must promote one that has"))
        }
        _ => ok("replication is semisynchronous"),
    };
    unless_filtered(facts, confirmed)
}

/// Returns `verdict` if the binary log includes the locks' database. A list of included databases overrides that of ignored ones.
fn unless_filtered(facts: &Facts, verdict: Verdict) -> Verdict {
    let read = |name| facts.text(name).map_err(|_| "cannot read the binary log's filters: grant REPLICATION CLIENT");
    let (included, ignored, database) = (read("Binlog_Do_DB")?, read("Binlog_Ignore_DB")?, facts.text("database")?);
    let is_logged = match included.is_empty() {
        true => !ignored.split(',').any(|name| name.eq_ignore_ascii_case(&database)),
        false => included.split(',').any(|name| name == database),
    };
    if is_logged { verdict } else { risk_if(true, NOT_LOGGED, format!("the binary log leaves out {database}")) }
}

fn connections(facts: &Facts) -> Verdict {
    let limits = [
        ("max_connections", facts.get("max_connections")?, facts.get("Threads_connected")?),
        ("max_user_connections", facts.get("max_user_connections")?, facts.get("user_sessions")?),
    ];
    checks::connections(&limits, (pool::MAX_CONNECTIONS + queue::MAX_CONNECTIONS) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::checks::tests::{facts, status};

    #[test]
    fn only_an_unsafe_look_alike_has_a_version_finding() {
        let tidb = "TiDB Server (Apache License 2.0) Community Edition, MySQL 8.0 compatible";
        for (version, comment, isolation, expected) in [
            ("8.0.11-TiDB-v8.5.5", tidb, "REPEATABLE-READ", Some("TiDB")),
            ("8.0.11-TiDB-v8.5.3-serverless", "", "", Some("TiDB")),
            ("8.0.30", tidb, "REPEATABLE-READ", Some("TiDB")),
            ("8.0.11-TiDB-v8.5.5", tidb, "READ-COMMITTED", None),
            ("8.4.3", "MySQL Community Server - GPL", "REPEATABLE-READ", None),
            ("10.11.6-MariaDB-0+deb12u1", "Debian 12", "", None),
            ("8.0.22-13", "Percona Server (GPL), Release '13', Revision '6f7822f'", "REPEATABLE-READ", None),
            ("8.0.30-Vitess", "", "REPEATABLE-READ", None),
        ] {
            let facts = format!("version_comment:{comment}\nversion:{version}\ntransaction_isolation:{isolation}");
            let limit = look_alike(&Facts(Ok(facts))).map(Result::unwrap_err);
            assert_eq!(limit.and_then(|limit| limit.contains("TiDB").then_some("TiDB")), expected);
        }
        assert_eq!(look_alike(&facts("")), None);
    }

    #[test]
    fn both_logs_must_be_flushed() {
        for (flush, rest, expected) in [
            (1, "log_bin:OFF sync_binlog:0", "ok"),
            (1, "log_bin:ON sync_binlog:1", "ok"),
            (1, "log_bin:ON sync_binlog:100", "risk"),
            (2, "log_bin:OFF", "risk"),
            (1, "", "unknown"),
        ] {
            let facts = facts(&format!("innodb_flush_log_at_trx_commit:{flush} {rest}"));
            assert_eq!(status(persistence(&facts)), expected, "{flush} {rest}");
        }
    }

    #[test]
    fn the_command_that_ends_an_outage_has_the_names_of_the_loaded_plugin() {
        let stalled = "log_bin:ON Rpl_semi_sync_master_status:ON rpl_semi_sync_master_wait_no_slave:ON Rpl_semi_sync_master_clients:0";
        for (plugin, expected) in [("", MASTER_WAITS), ("rpl_semi_sync_source_timeout:1", SOURCE_WAITS)] {
            assert_eq!(commit_wait(&facts(&format!("{stalled} {plugin}"))).unwrap().unwrap().0, Some(expected));
        }
    }

    #[test]
    fn replication_must_not_fall_back_to_asynchronous() {
        let sound = "log_bin:ON Slaves_connected:1 Rpl_semi_sync_master_status:ON rpl_semi_sync_master_timeout:3600000 \
                     rpl_semi_sync_master_wait_no_slave:ON database:locks";
        assert_eq!(status(replication(&facts(sound))), "unknown");
        let sound = format!("{sound} Binlog_Do_DB: Binlog_Ignore_DB:");
        // The first line with a name counts.
        for (change, expected) in [
            ("", "ok"),
            ("Rpl_semi_sync_master_status:OFF", "risk"),
            ("Rpl_semi_sync_master_status:OFF Slaves_connected:0", "ok"),
            ("Rpl_semi_sync_master_status:OFF wsrep_on:ON", "ok"),
            ("rpl_semi_sync_master_timeout:10000", "risk"),
            ("rpl_semi_sync_master_wait_no_slave:OFF", "risk"),
            ("Slaves_connected:2", "unknown"),
            ("Slaves_connected:2 rpl_semi_sync_master_wait_for_slave_count:2", "ok"),
            ("group_replication_group_name:a", "unknown"),
            ("Binlog_Do_DB:shop,locks2", "risk"),
            ("Binlog_Do_DB:shop,locks Binlog_Ignore_DB:locks", "ok"),
            ("Binlog_Ignore_DB:shop,locks", "risk"),
            ("Binlog_Ignore_DB:shop", "ok"),
            ("Binlog_Ignore_DB:locks wsrep_on:ON", "risk"),
        ] {
            assert_eq!(status(replication(&facts(&format!("{change} {sound}")))), expected, "{change}");
        }
        assert_eq!(status(replication(&facts("log_bin:ON"))), "unknown");
        assert_eq!(status(replication(&facts("log_bin:OFF"))), "ok");
    }
}
