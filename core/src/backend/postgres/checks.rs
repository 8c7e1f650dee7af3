//! Judges the settings of a PostgreSQL server. Every user may read them.

use crate::backend::checks::{self, Facts, Verdict, ok, risk_if};
use crate::net::risks::{Check, Risk};

/// A standby that is disconnected may still have a slot. A logical subscriber is no standby.
pub(super) const FACTS: &str = "SELECT string_agg(name || ':' || value, chr(10)) FROM (\
    SELECT name, setting AS value FROM pg_catalog.pg_settings WHERE name IN ('fsync', 'synchronous_commit', 'synchronous_standby_names') \
    UNION ALL SELECT name, value::text FROM (VALUES \
    ('standbys', (SELECT count(*) FROM pg_catalog.pg_stat_replication r FULL JOIN pg_catalog.pg_replication_slots s ON s.active_pid = r.pid \
        WHERE s.slot_type IS DISTINCT FROM 'logical')), \
    ('max_connections', current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int), \
    ('sessions', (SELECT sum(numbackends) FROM pg_catalog.pg_stat_database)), \
    ('datconnlimit', (SELECT datconnlimit FROM pg_catalog.pg_database WHERE datname = current_database())), \
    ('database_sessions', (SELECT count(*) FROM pg_catalog.pg_stat_activity WHERE datname = current_database())), \
    ('rolconnlimit', (SELECT rolconnlimit FROM pg_catalog.pg_roles WHERE rolname = session_user)), \
    ('user_sessions', (SELECT count(*) FROM pg_catalog.pg_stat_activity WHERE usename = session_user))) counts (name, value)) facts";

const FORGETS: Risk = Risk::new(
    Check::Persistence,
    "a power failure can lose a held lock, which admits a second holder",
    "set fsync = on",
);
const FAILOVER_LOSES: Risk = Risk::new(
    Check::Replication,
    "a failover can promote a standby that lacks a lock, which admits a second holder",
    "set synchronous_standby_names, and synchronous_commit = on",
);

pub(super) fn judge(facts: &Facts) -> [(Check, Verdict); 3] {
    [
        (Check::Persistence, persistence(facts)),
        (Check::Replication, replication(facts)),
        (Check::Connections, connections(facts)),
    ]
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
    if names.is_empty() || facts.text("synchronous_commit")? == "local" {
        let cause = if names.is_empty() { "synchronous_standby_names is empty" } else { "synchronous_commit is local" };
        return risk_if(true, FAILOVER_LOSES, cause);
    }
    // `[ANY | FIRST] N (names)`, or only names.
    let required =
        names.split_once('(').and_then(|(head, _)| head.split_whitespace().last()?.parse().ok()).unwrap_or(1);
    if required < standbys {
        return Err(format!(
            "{required} of {standbys} standbys must confirm a lock: a failover must promote one that has"
        ));
    }
    ok("replication is synchronous")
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
            assert_eq!(status(replication(&Facts(Ok(facts)))), expected, "{standbys} {names} {commit}");
        }
    }
}
