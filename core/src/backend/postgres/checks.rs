//! Judges the settings of a PostgreSQL server. Every user may read them.

use crate::backend::checks::{self, Facts, Verdict, ok, risk_if};
use crate::net::risks::{COST_OF_MOVING, Check, MOVE_TO_A_QUORUM, NO_COST, Risk};

/// A standby that is disconnected may still have a slot. A logical subscriber, a WAL archiver or a base backup is no standby.
/// `subscribers` are the receivers that can confirm a commit but cannot be promoted.
/// Only privileged users see a receiver's state, so names are compared.
pub(super) const FACTS: &str = "SELECT string_agg(name || ':' || value, chr(10)) FROM (\
    SELECT name, setting AS value FROM pg_catalog.pg_settings \
        WHERE name IN ('fsync', 'server_version', 'synchronous_commit', 'synchronous_standby_names') \
    UNION ALL SELECT 'neon_timeline', nullif(current_setting('neon.timeline_id', true), '') \
    UNION ALL SELECT 'subscribers', coalesce(string_agg('=' || application_name, chr(9)), '') FROM pg_catalog.pg_stat_replication \
        WHERE application_name IN ('pg_receivewal', 'barman_receive_wal') OR (state = 'streaming' AND replay_lsn IS NULL) \
        OR pid IN (SELECT active_pid FROM pg_catalog.pg_replication_slots WHERE slot_type = 'logical') \
    UNION ALL SELECT 'receivers', coalesce(string_agg('=' || application_name, chr(9)), '') FROM pg_catalog.pg_stat_replication \
    UNION ALL SELECT 'idle_slots', coalesce(string_agg(slot_name, ', ' ORDER BY slot_name), '') FROM pg_catalog.pg_replication_slots \
        WHERE slot_type = 'physical' AND NOT active \
    UNION ALL SELECT name, value::text FROM (VALUES \
    ('idle_subscribers', (SELECT count(*) FROM pg_catalog.pg_replication_slots WHERE slot_type = 'logical' AND NOT active)), \
    ('standbys', (SELECT count(*) FROM pg_catalog.pg_stat_replication r FULL JOIN pg_catalog.pg_replication_slots s ON s.active_pid = r.pid \
        WHERE s.slot_type IS DISTINCT FROM 'logical' AND r.state IS DISTINCT FROM 'backup' \
        AND (r.application_name IN ('pg_basebackup', 'pg_receivewal', 'barman_receive_wal') \
            OR (r.state = 'streaming' AND r.replay_lsn IS NULL)) IS NOT TRUE)), \
    ('max_connections', current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int \
        - coalesce(current_setting('reserved_connections', true)::int, 0)), \
    ('sessions', (SELECT sum(numbackends) FROM pg_catalog.pg_stat_database)), \
    ('datconnlimit', (SELECT datconnlimit FROM pg_catalog.pg_database WHERE datname = current_database())), \
    ('database_sessions', (SELECT count(*) FROM pg_catalog.pg_stat_activity WHERE datname = current_database())), \
    ('rolconnlimit', (SELECT rolconnlimit FROM pg_catalog.pg_roles WHERE rolname = session_user)), \
    ('user_sessions', (SELECT count(*) FROM pg_catalog.pg_stat_activity WHERE usename = session_user))) counts (name, value)) facts";

const FORGETS: Risk = Risk::new(
    Check::Persistence,
    "a power failure can lose a held lock, which admits a second holder",
    "run `ALTER SYSTEM SET fsync = on` and `SELECT pg_reload_conf()`, and then sync on the server's host",
    "every commit waits for the disk, your application's too",
)
.fenced();
const PROMOTES_STALE_STANDBY: &str = "a failover can promote a standby that lacks a lock, which admits a second holder if the first is paused, cut off or ignores its loss";
const FAILOVER_LOSES: Risk = Risk::new(Check::Replication, PROMOTES_STALE_STANDBY, MOVE_TO_A_QUORUM, COST_OF_MOVING)
    .or(&[(
        "make replication synchronous to every standby that a failover can promote, and to no logical subscriber or WAL archiver: see \
         \"Synchronous Replication\" in PostgreSQL's manual",
        "every commit waits for those standbys, and hangs while one is down or misspelled, your application's too",
    )])
    .fenced();
/// Waiting for a standby that is not connected would stop all locks immediately.
const STANDBY_DISCONNECTED: Risk = Risk::new(
    Check::Replication,
    PROMOTES_STALE_STANDBY,
    "reconnect the standby, and then run doctor again for the next step",
    NO_COST,
)
.fenced();
const IDLE_SLOT: Risk = STANDBY_DISCONNECTED.or(&[(
    "if the standby is retired, remove its slot: see \"Replication Slots\" in PostgreSQL's manual",
    "the server deletes the WAL that it kept for the slot, so a standby or backup tool that still uses it may never catch up",
)]);
const COMMITS_LOCALLY: Risk = Risk::new(
    Check::Replication,
    PROMOTES_STALE_STANDBY,
    "add options=-csynchronous_commit%3Don to quorlock's URL",
    "no lock is granted or renewed while the synchronous standbys are down. A pooler may reject or ignore the URL parameter",
)
.or(&[(
    "make synchronous_commit on by default for quorlock's user, and reconnect its clients and any pooler: see \"ALTER ROLE\" in \
     PostgreSQL's manual",
    "every commit of that user hangs while the synchronous standbys are down, so give the locks a user of their own",
)])
.fenced();
const STANDBY_MISSING: Risk = checks::REPLICA_MISSING.or(&[(
    "run `ALTER SYSTEM SET synchronous_standby_names = ''` and `SELECT pg_reload_conf()`",
    checks::COST_OF_NOT_WAITING,
)]);

pub(super) fn judge(facts: &Facts) -> Vec<(Check, Verdict)> {
    let mut verdicts = vec![(Check::Connections, connections(facts))];
    // Neon runs with fsync off, and its storage service appears as a synchronous standby.
    if facts.text("neon_timeline").is_ok() {
        let unknown = Err("Neon flushes and replicates in its storage service, which is not examined".to_owned());
        verdicts.extend([(Check::Persistence, unknown.clone()), (Check::Replication, unknown)]);
    } else {
        verdicts.extend([(Check::Persistence, persistence(facts)), (Check::Replication, replication(facts))]);
        verdicts.extend(commit_wait(facts).map(|verdict| (Check::TestLock, verdict)));
    }
    verdicts
}

/// Returns why a server with this version, and this value of YugabyteDB's setting, is unsafe.
pub(super) fn unsafe_look_alike(version: &str, silences_advisory_locks: Option<&str>) -> Option<&'static str> {
    (version.contains("-YB-") && silences_advisory_locks != Some("off")).then_some(
        "on YugabyteDB, two clients can hold one lock unless yb_silence_advisory_locks_not_supported_error is off",
    )
}

/// A grant turns `synchronous_commit` on if it is off.
fn persistence(facts: &Facts) -> Verdict {
    let fsync = facts.text("fsync")?;
    risk_if(fsync != "on", FORGETS, format!("fsync is {fsync}"))
}

fn replication(facts: &Facts) -> Verdict {
    let (standbys, names) = (facts.get::<u32>("standbys")?, facts.text("synchronous_standby_names")?);
    if standbys == 0 && names.is_empty() {
        return ok("there is no standby");
    }
    let slots = facts.text("idle_slots")?;
    let connected = standbys.saturating_sub(slots.split_terminator(',').count() as u32);
    let note =
        if slots.is_empty() { slots } else { format!("; replication slots without a connected standby: {slots}") };
    if names.is_empty() {
        let risk = if connected < standbys { IDLE_SLOT } else { FAILOVER_LOSES };
        return risk_if(true, risk, format!("synchronous_standby_names is empty{note}"));
    }
    if facts.text("synchronous_commit")? == "local" {
        return match count_synchronous(facts, &names) {
            Some((true, counts)) => {
                risk_if(true, STANDBY_DISCONNECTED, format!("synchronous_commit is local; {counts}"))
            }
            _ => risk_if(true, COMMITS_LOCALLY, "synchronous_commit is local"),
        };
    }
    let (required, listed) = parse_standby_names(&names)?;
    let is_listed = |name: &&String| listed.iter().any(|it| it == "*" || it == *name);
    let subscribers = application_names(facts, "subscribers")?.iter().filter(is_listed).count() as u32;
    if subscribers > 0 && required < subscribers + standbys.max(1) {
        return risk_if(
            true,
            FAILOVER_LOSES,
            format!("a logical subscriber or a WAL archiver can satisfy synchronous_standby_names{note}"),
        );
    }
    let receivers = application_names(facts, "receivers")?;
    if facts.get::<u32>("idle_subscribers")? > 0 && listed.iter().any(|name| name == "*" || !receivers.contains(name)) {
        return Err("a logical subscriber is disconnected, and may match synchronous_standby_names".to_owned());
    }
    if connected == 0 {
        return Err("synchronous_standby_names is set, but no standby is connected".to_owned());
    }
    if required < standbys {
        return Err(format!(
            "{required} of {standbys} standbys must confirm a lock: a failover must promote one that has{note}"
        ));
    }
    ok("replication is synchronous")
}

/// Judges whether enough standbys are connected. `None` if commits wait for none, or that is unknown.
fn commit_wait(facts: &Facts) -> Option<Verdict> {
    let names = facts.text("synchronous_standby_names").ok().filter(|names| !names.is_empty())?;
    facts.text("synchronous_commit").ok().filter(|level| level != "local")?;
    let (is_short, counts) = count_synchronous(facts, &names)?;
    Some(risk_if(is_short, STANDBY_MISSING, format!("commits wait for {counts}")))
}

/// Returns whether too few of the standbys in `names` are connected, and the counts. `None` if that is unknown.
fn count_synchronous(facts: &Facts, names: &str) -> Option<(bool, String)> {
    let ((required, listed), receivers) =
        (parse_standby_names(names).ok()?, application_names(facts, "receivers").ok()?);
    let connected = receivers.iter().filter(|name| listed.iter().any(|it| it == "*" || it == *name)).count() as u32;
    Some((connected < required, format!("synchronous standbys: {required} needed, {connected} connected")))
}

/// Parses `[ANY | FIRST] N (names)`, or only names, into N and the names in lower case.
fn parse_standby_names(names: &str) -> Result<(u32, Vec<String>), String> {
    if names.split('"').skip(1).step_by(2).any(|quoted| quoted.contains([',', '(', ')'])) || names.contains("\"\"") {
        return Err("cannot parse the quoted names in synchronous_standby_names".to_owned());
    }
    let (head, list) = names.trim_end_matches(')').split_once('(').unwrap_or(("", names));
    let required = head.split_whitespace().last().and_then(|count| count.parse().ok()).unwrap_or(1);
    Ok((required, list.split(',').map(|name| name.trim().trim_matches('"').trim().to_lowercase()).collect()))
}

/// Each name follows a `=`, because it may be empty.
fn application_names(facts: &Facts, fact: &str) -> Result<Vec<String>, String> {
    Ok(facts.text(fact)?.split('\t').filter_map(|name| Some(name.strip_prefix('=')?.trim().to_lowercase())).collect())
}

fn connections(facts: &Facts) -> Verdict {
    let limits = [
        ("max_connections", facts.get("max_connections")?, facts.get("sessions")?),
        ("the database's CONNECTION LIMIT", facts.get("datconnlimit")?, facts.get("database_sessions")?),
        ("the user's CONNECTION LIMIT", facts.get("rolconnlimit")?, facts.get("user_sessions")?),
    ];
    checks::connections(&limits, 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::checks::tests::status;

    #[test]
    fn only_yugabytedb_that_may_ignore_advisory_locks_is_unsafe() {
        let yugabyte = "15.2-YB-2025.2.2.1-b0";
        for (version, setting, expected) in [
            (yugabyte, Some("on"), true),
            (yugabyte, None, true),
            (yugabyte, Some("off"), false),
            ("17.2 (Debian 17.2-1.pgdg120+1)", None, false),
        ] {
            assert_eq!(unsafe_look_alike(version, setting).is_some(), expected, "{version} {setting:?}");
        }
    }

    #[test]
    fn every_standby_must_be_synchronous() {
        for (standbys, names, commit, expected) in [
            (0, "", "local", "ok"),
            (1, "", "on", "risk"),
            (1, "a", "local", "risk"),
            (1, "a, b", "off", "ok"),
            (2, "a, b", "on", "unknown"),
            (2, "ANY 1 (a, b)", "on", "unknown"),
            (2, "FIRST 2 (a, b)", "remote_write", "ok"),
            (2, "2(*)", "on", "ok"),
        ] {
            let facts = format!("standbys:{standbys}\nsynchronous_standby_names:{names}\nsynchronous_commit:{commit}");
            let facts = facts + "\nsubscribers:\nreceivers:\nidle_subscribers:0\nidle_slots:";
            assert_eq!(status(replication(&Facts(Ok(facts)))), expected, "{standbys} {names} {commit}");
        }
    }

    #[test]
    fn no_fix_makes_locks_wait_for_a_standby_that_is_not_connected() {
        for (standbys, slots, receivers, names, commit, expected) in [
            (1, "old", "", "", "on", Ok(Some(IDLE_SLOT))),
            (2, "old, older", "", "", "on", Ok(Some(IDLE_SLOT))),
            (2, "old", "=a", "", "on", Ok(Some(IDLE_SLOT))),
            (1, "", "=a", "", "on", Ok(Some(FAILOVER_LOSES))),
            (1, "old", "", "a", "on", Err(())),
            (0, "", "", "a", "local", Ok(Some(STANDBY_DISCONNECTED))),
            (1, "", "=b", "a", "local", Ok(Some(STANDBY_DISCONNECTED))),
            (1, "", "=a", "a", "local", Ok(Some(COMMITS_LOCALLY))),
        ] {
            let facts = format!(
                "standbys:{standbys}\nsynchronous_standby_names:{names}\nsynchronous_commit:{commit}\nsubscribers:\n\
                 receivers:{receivers}\nidle_subscribers:0\nidle_slots:{slots}"
            );
            let verdict = replication(&Facts(Ok(facts.clone())));
            assert!(verdict.iter().all(|(_, detail)| detail.ends_with(slots)), "{verdict:?}");
            assert_eq!(verdict.map(|(risk, _)| risk).map_err(drop), expected, "{facts}");
        }
    }

    #[test]
    fn a_logical_subscriber_must_not_confirm_in_place_of_a_standby() {
        for (standbys, names, subscribers, idle, expected) in [
            (1, "s1", "=cdc", "0", "ok"),
            (1, "CDC", "=cdc", "0", "risk"),
            (1, "s1, \"cdc\"", "=other\t=cdc", "0", "risk"),
            (1, "*", "=", "0", "risk"),
            (0, "*", "=cdc", "0", "risk"),
            (1, "ANY 2 (s1, cdc)", "=cdc", "0", "ok"),
            (2, "ANY 2 (*)", "=cdc", "0", "risk"),
            (1, "s1", "", "1", "ok"),
            (1, "*", "", "1", "unknown"),
            (1, "s1, cdc", "", "1", "unknown"),
            (1, "\"a,b\"", "=a,b", "0", "unknown"),
            (0, "s1", "", "0", "unknown"),
            (1, "s1", "", "", "unknown"),
        ] {
            let facts = format!(
                "standbys:{standbys}\nsynchronous_standby_names:{names}\nsynchronous_commit:on\nsubscribers:{subscribers}\n\
                 receivers:=s1\t{subscribers}\nidle_subscribers:{idle}\nidle_slots:"
            );
            assert_eq!(status(replication(&Facts(Ok(facts)))), expected, "{standbys} {names} {subscribers} {idle}");
        }
    }
}
